//! The tolerance for remaining lease TTLs, which depend on each server's clock.
//!
//! Both servers grant and renew a lease at nearly the same time, so their TTLs differ by the slower
//! one's latency, plus a second of rounding. In etcd a lock or an election may renew its lease as a
//! side effect, so such a lease only has to be alive on both.

use super::call_result::CallResult;
use super::service_response::ServiceResponse;
use std::collections::BTreeSet;

const TOLERANCE_SECONDS: i64 = 3;

/// Copies the reference's TTL into the subject's response if the difference is tolerated. `renewed`
/// holds the leases of locks and elections.
pub(crate) fn normalise(renewed: &BTreeSet<i64>, reference: &CallResult, subject: &mut CallResult) {
    let (
        CallResult::ServiceResponse(ServiceResponse::LeaseTimeToLive(reference)),
        CallResult::ServiceResponse(ServiceResponse::LeaseTimeToLive(subject)),
    ) = (reference, subject)
    else {
        return;
    };
    // For a lease that is gone, both must report the same negative TTL.
    let both_live = reference.granted_ttl > 0 && subject.granted_ttl > 0;
    let is_close = reference.ttl.abs_diff(subject.ttl) <= TOLERANCE_SECONDS.unsigned_abs();
    let is_renewed = renewed.contains(&reference.id) && reference.ttl >= 0 && subject.ttl >= 0;
    if both_live && (is_close || is_renewed) {
        subject.ttl = reference.ttl;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_proto::etcdserverpb::LeaseTimeToLiveResponse;

    fn of(id: i64, ttl: i64, granted_ttl: i64) -> CallResult {
        let response = LeaseTimeToLiveResponse { id, ttl, granted_ttl, ..Default::default() };
        CallResult::ServiceResponse(ServiceResponse::LeaseTimeToLive(response))
    }

    fn are_alike(reference: &CallResult, mut subject: CallResult) -> bool {
        normalise(&BTreeSet::from([9]), reference, &mut subject);
        *reference == subject
    }

    #[test]
    fn small_ttl_differences_are_tolerated() {
        assert!(are_alike(&of(1, 600, 600), of(1, 598, 600)));
        assert!(!are_alike(&of(1, 600, 600), of(1, 590, 600)));
        assert!(!are_alike(&of(1, -1, 0), of(1, 1, 600)));
        assert!(!are_alike(&of(1, -1, 0), of(1, 0, 0)));
        assert!(are_alike(&of(9, 600, 600), of(9, 400, 600)));
    }
}
