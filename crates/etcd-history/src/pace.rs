//! Keeps a bulk command within the rates of its keys.
//!
//! A member admits a txn of any size, and charges it afterwards. One that takes many seconds' worth of a prefix's rate
//! would make the member refuse all other writers of that prefix meanwhile.

use etcd_cli::{print_error, size};
use etcd_client_core::{Client, TXN_BYTES};
use etcd_proto::etcdserverpb::{TenantListRequest, TenantListResponse};

/// The most requests that are in flight together.
const MAX_REQUESTS: usize = 128;
/// A job that its rate makes last this long says so.
const NOTICEABLE_SECONDS: u64 = 3;

/// The lowest rates that apply to some writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pace {
    requests_per_second: u64,
    bytes_per_second: u64,
}

/// The limits that the caller may see. There are none if the server does not tell them, as etcd does not.
pub(crate) async fn tenant_limits(client: &Client) -> TenantListResponse {
    client.patient().timed().call(TenantListRequest::default()).await.unwrap_or_default()
}

impl Pace {
    /// The pace for writes under the prefixes that are `written`. It may be lower than an exempt user needs.
    pub(crate) fn of(list: &TenantListResponse, written: impl Fn(&[u8]) -> bool) -> Pace {
        let prefixes = list.limits.iter().flat_map(|it| &it.prefixes);
        let prefixes = prefixes.filter(|it| written(&it.prefix));
        let mut rates =
            Vec::from_iter(prefixes.map(|it| (it.requests_per_second, it.bytes_per_second)));
        // Only root sees other users.
        let users = list.limits.iter().flat_map(|it| &it.users);
        let own = users.filter(|_| list.users.len() == 1).find_map(|it| it.rates);
        let own = own.or(list.default_rates);
        rates.extend(own.map(|it| (it.requests_per_second, it.bytes_per_second)));
        Pace {
            requests_per_second: lowest(rates.iter().map(|it| it.0)),
            bytes_per_second: lowest(rates.iter().map(|it| it.1)),
        }
    }

    /// The most bytes to have in flight: one second's worth.
    pub(crate) fn bytes_at_once(self) -> usize {
        self.bytes_per_second.min(TXN_BYTES as u64) as usize
    }

    /// The most requests to have in flight: one second's worth.
    pub(crate) fn requests_at_once(self) -> usize {
        self.requests_per_second.min(MAX_REQUESTS as u64) as usize
    }

    /// Splits items that take a request each into those that may be in flight together.
    pub(crate) fn batches<T>(self, mut items: &[T], bytes: impl Fn(&T) -> usize) -> Vec<&[T]> {
        let mut batches = Vec::new();
        while !items.is_empty() {
            let mut sum = 0;
            let fitting = items.iter().take(self.requests_at_once()).take_while(|item| {
                sum += bytes(item);
                sum <= self.bytes_at_once()
            });
            let (batch, rest) = items.split_at(fitting.count().max(1));
            batches.push(batch);
            items = rest;
        }
        batches
    }

    /// Says how long the writes take, if that is long. A member delays them without a word.
    pub(crate) fn announce(self, bytes: u64) {
        let seconds = bytes / self.bytes_per_second;
        if seconds >= NOTICEABLE_SECONDS {
            print_error(&format!(
                "Writing {} takes about {seconds} s at the rate limit of {} a second.\n",
                size(bytes),
                size(self.bytes_per_second)
            ));
        }
    }
}

/// Zero means no limit.
fn lowest(rates: impl Iterator<Item = u64>) -> u64 {
    rates.filter(|rate| *rate > 0).min().unwrap_or(u64::MAX)
}
