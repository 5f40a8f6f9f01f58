//! Recognizes watchers that resume at a revision which a recovery has taken back.
//!
//! A restore without a bump uses revisions again. A client that resumes its watch where the earlier cluster has left it
//! would wait for that revision, and skip all changes before it without an error. etcd also lets a watcher start in the
//! future on purpose, so such watchers are canceled only while clients reconnect after a recovery.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcd_proto::etcdserverpb::{ResponseHeader, WatchResponse};

/// For how long after a recovery no watcher may start in the future.
const RECONNECT_PERIOD: Duration = Duration::from_hours(1);
/// A Unix time in 2001. No cluster holds so many elections.
const FIRST_RECOVERED_TERM: u64 = 1_000_000_000;

/// Whether a watcher starts beyond the next revision of a cluster that was just restored or forced. The member of
/// `header` may only lag, so ask again with the header of a linearizable read before you cancel the watcher.
pub fn is_beyond_recovery(start_revision: i64, header: ResponseHeader) -> bool {
    start_revision > header.revision.saturating_add(1)
        && is_term_of_recent_recovery(header.raft_term, SystemTime::now())
}

/// The response that cancels such a watcher as compacted at the revision of `header`, so that its client lists again.
pub fn cancellation(watch_id: i64, header: ResponseHeader) -> WatchResponse {
    WatchResponse {
        // etcd leaves the revision out of this header.
        header: Some(ResponseHeader { revision: 0, ..header }),
        watch_id,
        canceled: true,
        compact_revision: header.revision,
        ..WatchResponse::default()
    }
}

/// The first term of a restored or forced cluster is the Unix time in seconds, and each election adds one. So all
/// members and proxies know the time of the recovery, also after a restart. The clock that gave it may have been ahead.
fn is_term_of_recent_recovery(term: u64, now: SystemTime) -> bool {
    let now_seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    term >= FIRST_RECOVERED_TERM && term.abs_diff(now_seconds) <= RECONNECT_PERIOD.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_shows_a_recovery_for_an_hour() {
        const RECOVERED: u64 = 1_800_000_000;
        const YEAR: u64 = 365 * 24 * 3600;
        for (term, now_seconds, expected, case) in [
            (RECOVERED, RECOVERED, true, "at once"),
            (RECOVERED, RECOVERED + 3600, true, "after an hour"),
            (RECOVERED, RECOVERED + 3601, false, "later"),
            (RECOVERED + 60, RECOVERED, true, "recovered by a clock that is a little ahead"),
            (RECOVERED + YEAR, RECOVERED, false, "a wrong clock must not cancel for a year"),
            (2, RECOVERED, false, "never recovered"),
            (2, 30, false, "never recovered, on a host that boots in 1970"),
        ] {
            let now = UNIX_EPOCH + Duration::from_secs(now_seconds);
            assert_eq!(is_term_of_recent_recovery(term, now), expected, "{case}");
        }
    }
}
