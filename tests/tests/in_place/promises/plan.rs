//! What an operator does in one recovery of a series.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

/// With three voters, a forced member may have lost writes.
pub(super) const HOSTS: usize = 3;

#[derive(Debug, Clone, Copy)]
pub(super) struct Recovery {
    /// The host that decides.
    pub(super) host: usize,
    pub(super) method: Method,
    /// That of all hosts, until the next recovery.
    pub(super) clock: Clock,
    /// Whether the recovered members write the continuous backup. The first cluster does.
    pub(super) writes_backup: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Method {
    /// `member force-new-cluster`, on the data that the host has. They may be from before earlier recoveries.
    Force,
    MemberRestore(Source, Members, Disks),
    /// `backup restore`, which needs new disks.
    BackupRestore(Members),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Source {
    /// The snapshot of the cluster that so many recoveries have led to.
    Snapshot(usize),
    /// The data of a member of the last cluster.
    Directory,
    /// The last timeline of the continuous backup.
    Archive,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Members {
    /// The other hosts stay down, and keep their data.
    One,
    All,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Disks {
    Kept,
    New,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Clock {
    Right,
    YearAhead,
    DayBehind,
    In1970,
}

impl Recovery {
    /// With a right clock, and without a backup afterwards.
    pub(super) fn on(host: usize, method: Method) -> Recovery {
        Recovery { host, method, clock: Clock::Right, writes_backup: false }
    }

    /// Two or three recoveries in a row.
    pub(super) fn draw_series(random: &mut StdRng) -> Vec<Recovery> {
        // The force of a single-member cluster does nothing.
        let mut has_peers = [true; HOSTS];
        let draw = |earlier| {
            let host = random.random_range(..HOSTS);
            let is_forced = has_peers[host] && random.random_ratio(1, 3);
            let method = if is_forced { Method::Force } else { draw_restore(random, earlier) };
            match method.members() {
                Members::One => has_peers[host] = false,
                Members::All => has_peers = [true; HOSTS],
            }
            let wrong = pick(random, &[Clock::YearAhead, Clock::DayBehind, Clock::In1970]);
            let clock = if random.random_ratio(1, 3) { wrong } else { Clock::Right };
            Recovery { host, method, clock, writes_backup: random.random_ratio(1, 3) }
        };
        let mut series = Vec::from_iter((0..3).map(draw));
        series.truncate(random.random_range(2..=3));
        series
    }
}

impl Method {
    pub(super) fn members(self) -> Members {
        match self {
            Method::Force => Members::One,
            Method::MemberRestore(_, members, _) | Method::BackupRestore(members) => members,
        }
    }
}

impl Clock {
    pub(super) fn offset_seconds(self) -> i64 {
        const DAY: i64 = 24 * 3600;
        match self {
            Clock::Right => 0,
            Clock::YearAhead => 365 * DAY,
            Clock::DayBehind => -DAY,
            Clock::In1970 => DAY - chrono::Utc::now().timestamp(),
        }
    }
}

/// A restore that follows so many `earlier` recoveries.
fn draw_restore(random: &mut StdRng, earlier: usize) -> Method {
    let members = pick(random, &[Members::One, Members::All]);
    if random.random_ratio(1, 3) {
        return Method::BackupRestore(members);
    }
    let snapshot = Source::Snapshot(random.random_range(..=earlier));
    let source = pick(random, &[snapshot, snapshot, Source::Directory, Source::Archive]);
    Method::MemberRestore(source, members, pick(random, &[Disks::Kept, Disks::New]))
}

fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).expect("a choice")
}
