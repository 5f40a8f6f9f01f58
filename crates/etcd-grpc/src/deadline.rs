//! The deadline of a request, and who has set it.

use std::time::Duration;

use axum::http::HeaderMap;
use etcd_proto::grpc_timeout;
use etcd_proto::grpc_timeout::GRPC_TIMEOUT;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

use crate::header_lookup::find_header;

/// When a request began, and when it ends: at the client's or the member's limit, whichever is
/// earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deadline {
    /// When the request began.
    pub started: Instant,
    /// When it ends.
    pub at: Instant,
    /// Whose limit that is.
    pub set_by: SetBy,
}

/// Who has set a deadline. The errors at the client's and at the member's limit differ, as in etcd.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetBy {
    /// The client, by `grpc-timeout`.
    Client,
    /// The member, by its own limit.
    Member,
}

impl Deadline {
    /// The deadline of a request that arrives now; `limit` is the member's.
    pub fn of(metadata: &MetadataMap, limit: Duration) -> Deadline {
        Deadline::after(Instant::now(), metadata, limit)
    }

    /// The deadline of a request that this member makes itself, and that begins now.
    pub fn own(limit: Duration) -> Deadline {
        let started = Instant::now();
        Deadline { started, at: started + limit, set_by: SetBy::Member }
    }

    /// The same deadline for a step that begins now.
    pub fn begun_now(self) -> Deadline {
        Deadline { started: Instant::now(), ..self }
    }

    /// Takes the client's deadline for a request that the member does not limit. Removes the
    /// timeout from the metadata, because every step of the request would restart it.
    pub fn take_client_deadline(metadata: &mut MetadataMap) -> Option<Instant> {
        let deadline = Deadline::of_client(metadata.as_ref());
        metadata.remove(GRPC_TIMEOUT);
        deadline
    }

    /// The client's deadline for a request that arrives now.
    pub fn of_client(headers: &HeaderMap) -> Option<Instant> {
        Instant::now().checked_add(client_timeout(headers)?)
    }

    fn after(now: Instant, metadata: &MetadataMap, limit: Duration) -> Deadline {
        match client_timeout(metadata.as_ref()) {
            Some(timeout) if timeout < limit => {
                Deadline { started: now, at: now + timeout, set_by: SetBy::Client }
            }
            _ => Deadline { started: now, at: now + limit, set_by: SetBy::Member },
        }
    }
}

fn client_timeout(headers: &HeaderMap) -> Option<Duration> {
    grpc_timeout::parse(find_header(headers, GRPC_TIMEOUT)?.to_str().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_limit_counts() {
        let (now, limit) = (Instant::now(), Duration::from_secs(7));
        let with = |timeout: &'static str| {
            let mut metadata = MetadataMap::new();
            metadata.insert(GRPC_TIMEOUT, timeout.parse().expect("ASCII"));
            Deadline::after(now, &metadata, limit)
        };
        let at = |seconds, set_by| Deadline {
            started: now,
            at: now + Duration::from_secs(seconds),
            set_by,
        };
        assert_eq!(with("5S"), at(5, SetBy::Client));
        assert_eq!(with("9S"), at(7, SetBy::Member));
        assert_eq!(with("soon"), at(7, SetBy::Member));
        assert_eq!(Deadline::after(now, &MetadataMap::new(), limit), at(7, SetBy::Member));
    }
}
