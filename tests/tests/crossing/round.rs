//! What a round consists of, and how it is drawn.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

/// So many rounds in a row have each job on each way.
pub(super) const JOBS_AND_WAYS: usize = JOBS.len() * WAYS.len();

const JOBS: [Job; 9] = [
    Job::ListAndWatch,
    Job::Lock,
    Job::Lease,
    Job::Export,
    Job::Import,
    Job::Undo,
    Job::Mirror,
    Job::Ls,
    Job::Du,
];
const WAYS: [Way; 2] = [Way::Direct, Way::Proxy];
const LIMITS: [Limit; 5] =
    [Limit::RequestRate, Limit::ByteRate, Limit::FullQuota, Limit::Watchers, Limit::Leases];
const DISTURBANCES: [Disturbance; 5] = [
    Disturbance::Exports,
    Disturbance::CopiesValues,
    Disturbance::LeaksLeases,
    Disturbance::TakesLeases,
    Disturbance::AddsTeams,
];

const CHANCE_OF_A_LIMIT: f64 = 0.6;
const CHANCE_OF_A_DISTURBANCE: f64 = 0.3;

#[derive(Debug)]
pub(super) struct Round {
    pub(super) job: Job,
    pub(super) size: Size,
    pub(super) way: Way,
    pub(super) team: Access,
    /// Of the neighbour and the quiet tenant.
    pub(super) others: Access,
    pub(super) limits: Vec<Limit>,
    pub(super) disturbances: Vec<Disturbance>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Job {
    ListAndWatch,
    Lock,
    Lease,
    Export,
    Import,
    Undo,
    Mirror,
    Ls,
    Du,
}

/// What a job that writes does to the number of the team's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    Same,
    Larger,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Way {
    Direct,
    Proxy,
}

/// How a tenant gets to its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Permissions,
    Keyspace,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    /// Of the team's user.
    RequestRate,
    /// Of the team's prefix.
    ByteRate,
    /// The prefix has exactly its `max-keys`.
    FullQuota,
    Watchers,
    Leases,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disturbance {
    /// The neighbour exports the team's prefix, which it may read unless it has a keyspace.
    Exports,
    /// The neighbour sends many small txns at once, which store its large values again.
    CopiesValues,
    LeaksLeases,
    /// The neighbour revokes the team's new leases, and attaches its keys to them.
    TakesLeases,
    /// An operator adds teams, which changes the revision of the users and roles.
    AddsTeams,
}

pub(super) fn draw(rng: &mut StdRng, count: usize) -> Vec<Round> {
    let mut pairs = Vec::from_iter(JOBS.into_iter().flat_map(|job| WAYS.map(|way| (job, way))));
    pairs.shuffle(rng);
    let round = |(job, way)| Round {
        job,
        size: if rng.random() { Size::Same } else { Size::Larger },
        way,
        team: access(rng),
        others: access(rng),
        limits: some_of(rng, &LIMITS, CHANCE_OF_A_LIMIT),
        disturbances: some_of(rng, &DISTURBANCES, CHANCE_OF_A_DISTURBANCE),
    };
    pairs.into_iter().cycle().take(count).map(round).collect()
}

fn access(rng: &mut StdRng) -> Access {
    if rng.random() { Access::Keyspace } else { Access::Permissions }
}

fn some_of<T: Copy>(rng: &mut StdRng, all: &[T], chance: f64) -> Vec<T> {
    all.iter().copied().filter(|_| rng.random_bool(chance)).collect()
}
