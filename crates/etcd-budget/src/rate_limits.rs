//! Leaky buckets for users and key prefixes. A request is charged when its cost is known, and later
//! ones wait until that has drained. Small requests do not wait for large responses: one list may cost minutes.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::time::Instant;

use crate::client::{Client, Tenant};
use crate::{Cost, PrefixMap};

/// A bucket holds the allowance of this time.
const BURST: Duration = Duration::from_secs(1);
/// The maximum number of buckets that are not empty. Further tenants are not limited.
const MAX_BUCKETS: usize = 1 << 16;

/// From these rates on, a sample of the small requests is precise enough.
const MIN_SAMPLED_RATE: Rate = Rate { requests: 100_000, bytes: 1 << 30 };

/// An allowance for each second; zero means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rate {
    /// The most requests a second.
    pub requests: u64,
    /// The most bytes of requests and responses a second.
    pub bytes: u64,
}

/// The rates of one member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RateLimits {
    /// For each user that is not listed, and for the anonymous clients of each host.
    pub default: Rate,
    /// For all connections of a user together.
    pub users: BTreeMap<String, Rate>,
    /// For all requests whose key has the prefix, except those of users who are listed without a limit.
    pub prefixes: BTreeMap<String, Rate>,
}

/// The rate that a refused request is too far ahead of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverRate {
    /// `None` if it is the rate of the client's user or host.
    pub prefix: Option<String>,
    /// The name of the limit and its value, as in the limits file.
    pub limit: (&'static str, u64),
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Subject {
    Tenant(Tenant),
    /// An index into the prefixes.
    Prefix(usize),
}

impl RateLimits {
    /// Whether any rate is so low that each request must be counted.
    pub(crate) fn has_low_rate(&self) -> bool {
        let is_low = |rate: &Rate| {
            (1..MIN_SAMPLED_RATE.requests).contains(&rate.requests)
                || (1..MIN_SAMPLED_RATE.bytes).contains(&rate.bytes)
        };
        is_low(&self.default) || self.users.values().chain(self.prefixes.values()).any(is_low)
    }

    fn matching(
        &self,
        prefixes: &PrefixMap<(usize, Rate)>,
        client: &Client,
        key: &[u8],
    ) -> impl Iterator<Item = (Subject, Rate)> {
        let listed = self.users.get(&client.user);
        let is_exempt = listed == Some(&Rate::default());
        let own = listed.unwrap_or(&self.default);
        prefixes
            .matching(key)
            .filter(move |_| !is_exempt)
            .map(|(index, rate)| (Subject::Prefix(*index), *rate))
            .chain([(Subject::Tenant(client.tenant()), *own)])
            .filter(|(_, rate)| *rate != Rate::default())
    }
}

/// Which bytes a request waits for, or a charge counts as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Large responses, and requests that are large or may get one. These wait for all bytes.
    Bulk,
    /// All other bytes. Small requests wait only for these.
    Ordinary,
}

/// When the buckets of one subject will be empty.
#[derive(Debug, Clone, Copy)]
struct EmptyAt {
    requests: Instant,
    /// Invariant: not before `ordinary_bytes`.
    all_bytes: Instant,
    ordinary_bytes: Instant,
}

impl EmptyAt {
    fn for_traffic(&self, traffic: Traffic) -> Instant {
        self.requests.max(match traffic {
            Traffic::Bulk => self.all_bytes,
            Traffic::Ordinary => self.ordinary_bytes,
        })
    }

    fn charge(&mut self, now: Instant, rate: Rate, cost: Cost, traffic: Traffic) {
        let fill = |at: &mut Instant, cost: u64, rate: u64| {
            if rate > 0 {
                *at = now.max(*at) + Duration::from_secs_f64(cost as f64 / rate as f64);
            }
        };
        fill(&mut self.requests, cost.requests, rate.requests);
        fill(&mut self.all_bytes, cost.bytes, rate.bytes);
        if traffic == Traffic::Ordinary {
            fill(&mut self.ordinary_bytes, cost.bytes, rate.bytes);
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Buckets {
    limits: RateLimits,
    /// Those of `limits`, with their indexes.
    prefixes: PrefixMap<(usize, Rate)>,
    empty_at: HashMap<Subject, EmptyAt>,
}

impl Buckets {
    pub(crate) fn new(limits: RateLimits) -> Buckets {
        let prefixes = limits.prefixes.iter().enumerate();
        let prefixes =
            prefixes.map(|(index, (prefix, rate))| (prefix.clone().into(), (index, *rate)));
        Buckets { prefixes: prefixes.collect(), limits, empty_at: HashMap::new() }
    }

    pub(crate) fn limits(&self) -> &RateLimits {
        &self.limits
    }

    /// The rate that a request has to wait for the longest.
    pub(crate) fn cause(&self, client: &Client, key: &[u8], traffic: Traffic) -> Option<OverRate> {
        let subjects = self.limits.matching(&self.prefixes, client, key);
        let buckets = subjects.filter_map(|it| Some((self.empty_at.get(&it.0)?, it)));
        let (empty_at, (subject, rate)) = buckets.max_by_key(|(at, _)| at.for_traffic(traffic))?;
        let prefix = match subject {
            Subject::Prefix(index) => self.limits.prefixes.keys().nth(index).cloned(),
            Subject::Tenant(_) => None,
        };
        let limit = match empty_at.requests == empty_at.for_traffic(traffic) {
            true => ("requests-per-second", rate.requests),
            false => ("bytes-per-second", rate.bytes),
        };
        Some(OverRate { prefix, limit })
    }

    /// How long a request has to wait.
    pub(crate) fn delay(&self, client: &Client, key: &[u8], traffic: Traffic) -> Duration {
        let subjects = self.limits.matching(&self.prefixes, client, key);
        let buckets = subjects.filter_map(|(subject, _)| self.empty_at.get(&subject));
        let latest = buckets.map(|empty_at| empty_at.for_traffic(traffic)).max();
        latest.map_or(Duration::ZERO, |at| at.saturating_duration_since(Instant::now() + BURST))
    }

    /// Returns whether one of its buckets overflows, so that later requests have to wait.
    pub(crate) fn charge(
        &mut self,
        client: &Client,
        key: &[u8],
        cost: Cost,
        traffic: Traffic,
    ) -> bool {
        let (now, mut overflows) = (Instant::now(), false);
        for (subject, rate) in self.limits.matching(&self.prefixes, client, key) {
            if self.empty_at.len() >= MAX_BUCKETS && !self.empty_at.contains_key(&subject) {
                continue;
            }
            let empty = EmptyAt { requests: now, all_bytes: now, ordinary_bytes: now };
            let empty_at = self.empty_at.entry(subject).or_insert(empty);
            empty_at.charge(now, rate, cost, traffic);
            overflows |= empty_at.for_traffic(Traffic::Bulk) > now + BURST;
        }
        overflows
    }

    /// Whether any bucket overflows.
    pub(crate) fn overflows(&self) -> bool {
        let full_at = Instant::now() + BURST;
        self.empty_at.values().any(|empty_at| empty_at.for_traffic(Traffic::Bulk) > full_at)
    }

    pub(crate) fn remove_empty(&mut self) {
        let now = Instant::now();
        self.empty_at.retain(|_, empty_at| empty_at.for_traffic(Traffic::Bulk) > now);
    }
}
