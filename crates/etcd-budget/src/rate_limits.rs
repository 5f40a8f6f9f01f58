//! Leaky buckets for users and key prefixes. A request is charged when its cost is known, and later
//! ones wait until that has drained. One list may cost minutes, so each reader has buckets of its own for large responses.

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
    /// The most bytes of requests and small responses a second. Each reader gets as many for large responses.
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
    /// After this time the request would not be delayed, unless others use the rate meanwhile.
    pub retry_after: Duration,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Subject {
    Tenant(Tenant),
    /// An index into the prefixes.
    Prefix(usize),
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct BucketId {
    subject: Subject,
    /// Whose large responses it counts; `None` for all other traffic.
    reader: Option<Tenant>,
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
        traffic: Traffic,
    ) -> impl Iterator<Item = (BucketId, Rate)> {
        let listed = self.users.get(&client.user);
        let is_exempt = listed == Some(&Rate::default());
        let own = listed.unwrap_or(&self.default);
        let id = move |subject| BucketId {
            subject,
            reader: (traffic == Traffic::LargeResponse).then(|| client.tenant()),
        };
        prefixes
            .matching(key)
            .filter(move |_| !is_exempt)
            .map(|(index, rate)| (Subject::Prefix(*index), *rate))
            .chain([(Subject::Tenant(client.tenant()), *own)])
            .filter(|(_, rate)| *rate != Rate::default())
            .map(move |(subject, rate)| (id(subject), rate))
    }
}

/// Which buckets a request waits for, or a charge fills.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Only the reader's own requests wait for these, and only if they may get another.
    LargeResponse,
    /// Requests and small responses. All requests wait for these.
    Ordinary,
}

#[derive(Debug, Clone, Copy)]
struct Bucket {
    /// When the requests will have drained.
    requests: Instant,
    /// When the bytes will have drained.
    bytes: Instant,
    /// How long the bytes of writes in progress would take to drain. They start to drain once they are charged.
    booked: Duration,
}

impl Bucket {
    fn empty_at(&self, now: Instant) -> Instant {
        self.requests.max(self.bytes.max(now) + self.booked)
    }
}

/// How long a cost takes to drain; zero without a limit.
fn drain_time(cost: u64, rate: u64) -> Duration {
    match rate {
        0 => Duration::ZERO,
        _ => Duration::from_secs_f64(cost as f64 / rate as f64),
    }
}

#[derive(Debug, Default)]
pub(crate) struct Buckets {
    limits: RateLimits,
    /// Those of `limits`, with their indexes.
    prefixes: PrefixMap<(usize, Rate)>,
    filled: HashMap<BucketId, Bucket>,
    /// How often the limits were replaced. A booking is in the buckets of one generation.
    pub(crate) generation: u64,
}

impl Buckets {
    /// Replaces the limits. If they differ, it empties all buckets.
    pub(crate) fn set_limits(&mut self, limits: RateLimits) {
        if self.limits == limits {
            return;
        }
        let prefixes = limits.prefixes.iter().enumerate();
        let prefixes =
            prefixes.map(|(index, (prefix, rate))| (prefix.clone().into(), (index, *rate)));
        let generation = self.generation + 1;
        *self =
            Buckets { prefixes: prefixes.collect(), limits, filled: HashMap::new(), generation };
    }

    pub(crate) fn limits(&self) -> &RateLimits {
        &self.limits
    }

    /// The rate that a request has to wait for the longest.
    pub(crate) fn cause(&self, client: &Client, key: &[u8], traffic: Traffic) -> Option<OverRate> {
        let now = Instant::now();
        let ids = self.limits.matching(&self.prefixes, client, key, traffic);
        let buckets = ids.filter_map(|(id, rate)| Some((self.filled.get(&id)?, id, rate)));
        let (bucket, id, rate) = buckets.max_by_key(|(bucket, ..)| bucket.empty_at(now))?;
        let prefix = match id.subject {
            Subject::Prefix(index) => self.limits.prefixes.keys().nth(index).cloned(),
            Subject::Tenant(_) => None,
        };
        let empty_at = bucket.empty_at(now);
        let limit = match bucket.requests == empty_at {
            true => ("requests-per-second", rate.requests),
            false => ("bytes-per-second", rate.bytes),
        };
        let retry_after = empty_at.saturating_duration_since(now + BURST);
        Some(OverRate { prefix, limit, retry_after })
    }

    /// How long a request has to wait.
    pub(crate) fn delay(&self, client: &Client, key: &[u8], traffic: Traffic) -> Duration {
        let now = Instant::now();
        let ids = self.limits.matching(&self.prefixes, client, key, traffic);
        let buckets = ids.filter_map(|(id, _)| self.filled.get(&id));
        let latest = buckets.map(|bucket| bucket.empty_at(now)).max();
        latest.map_or(Duration::ZERO, |at| at.saturating_duration_since(now + BURST))
    }

    /// Returns whether one of its buckets overflows, so that later requests have to wait.
    pub(crate) fn charge(
        &mut self,
        client: &Client,
        key: &[u8],
        cost: Cost,
        traffic: Traffic,
    ) -> bool {
        self.change(client, key, traffic, |bucket, rate, now| {
            bucket.requests = bucket.requests.max(now) + drain_time(cost.requests, rate.requests);
            bucket.bytes = bucket.bytes.max(now) + drain_time(cost.bytes, rate.bytes);
        })
    }

    /// Counts bytes until [`Buckets::settle`]. Returns whether one of their buckets overflows.
    pub(crate) fn book(&mut self, client: &Client, key: &[u8], bytes: u64) -> bool {
        self.change(client, key, Traffic::Ordinary, |bucket, rate, _| {
            bucket.booked += drain_time(bytes, rate.bytes);
        })
    }

    /// Replaces the `booked` bytes by a charge of the `used` ones. Returns whether one of their buckets overflows.
    pub(crate) fn settle(&mut self, client: &Client, key: &[u8], booked: u64, used: u64) -> bool {
        self.change(client, key, Traffic::Ordinary, |bucket, rate, now| {
            bucket.booked = bucket.booked.saturating_sub(drain_time(booked, rate.bytes));
            bucket.bytes = bucket.bytes.max(now) + drain_time(used, rate.bytes);
        })
    }

    fn change(
        &mut self,
        client: &Client,
        key: &[u8],
        traffic: Traffic,
        change: impl Fn(&mut Bucket, Rate, Instant),
    ) -> bool {
        let now = Instant::now();
        let mut overflows = false;
        for (id, rate) in self.limits.matching(&self.prefixes, client, key, traffic) {
            if self.filled.len() >= MAX_BUCKETS && !self.filled.contains_key(&id) {
                continue;
            }
            let empty = Bucket { requests: now, bytes: now, booked: Duration::ZERO };
            let bucket = self.filled.entry(id).or_insert(empty);
            change(bucket, rate, now);
            overflows |= bucket.empty_at(now) > now + BURST;
        }
        overflows
    }

    /// Whether any bucket overflows.
    pub(crate) fn overflows(&self) -> bool {
        let now = Instant::now();
        self.filled.values().any(|bucket| bucket.empty_at(now) > now + BURST)
    }

    pub(crate) fn remove_empty(&mut self) {
        let now = Instant::now();
        self.filled.retain(|_, bucket| bucket.empty_at(now) > now);
    }
}
