//! Checks that a user who has lost a permission gets nothing new, and changes nothing.
//!
//! A member that lags may still serve the user. But a write that is sent after a revocation was acknowledged follows it in
//! the Raft log. So no member has that write without the revocation, whatever its clock says.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;

use super::event_log::EventLog;
use super::violation::{Property, Violation};

/// The ways in which a user loses its access to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Revocation {
    RevokePermission,
    RevokeRole,
    DeleteRole,
    ChangePassword,
    DeleteUser,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Author {
    Root,
    Guest,
}

/// The life of one guest: a user that gets access to one key, loses it, and never gets it back.
#[derive(Debug, Default)]
pub(super) struct Visit {
    /// The revocation, and when it was acknowledged.
    pub(super) revoked: Option<(Revocation, Instant)>,
    /// The puts of the key, answered or not, with the time when each was sent. No two of a run have the same value.
    pub(super) writes: Vec<(Author, Instant, Bytes)>,
    /// The values that the guest has read or watched, with the member that gave each.
    pub(super) received: Vec<(usize, Bytes)>,
}

/// Checks all visits. None may span a recovery, which can take a revocation back.
pub(super) fn check(visits: &[Visit], log: &EventLog) -> Result<(), Violation> {
    let mut forbidden = BTreeMap::new();
    for visit in visits {
        let Some((revocation, acknowledged)) = visit.revoked else { continue };
        for (author, _, value) in visit.writes.iter().filter(|(_, sent, _)| *sent > acknowledged) {
            if let Some((member, _)) = visit.received.iter().find(|(_, it)| it == value) {
                let name = member + 1;
                return Err(Property::Access.violated(format!(
                    "m{name} gave the guest {value:?}, which was written after {revocation:?}"
                )));
            }
            if *author == Author::Guest {
                forbidden.insert(value, revocation);
            }
        }
    }
    log.iter().flat_map(|(_, revision)| &revision.events).try_for_each(|event| {
        let Some(revocation) = forbidden.get(&event.value) else { return Ok(()) };
        Err(Property::Access.violated(format!("the guest has put {event:?} after {revocation:?}")))
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use etcd_proto::mvccpb::KeyValue;

    use super::*;

    /// The revocation is acknowledged at second 5. The guest receives `received`, and the put of `applied` takes effect.
    fn check_visit(received: &'static str, applied: &'static str) -> Result<(), Property> {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let visit = Visit {
            revoked: Some((Revocation::RevokeRole, at(5))),
            writes: vec![
                (Author::Root, at(4), "early by root".into()),
                (Author::Guest, at(4), "early by guest".into()),
                (Author::Root, at(6), "late by root".into()),
                (Author::Guest, at(6), "late by guest".into()),
            ],
            received: vec![(0, received.into())],
        };
        let mut log = EventLog::default();
        let event = KeyValue { value: applied.into(), version: 1, ..KeyValue::default() };
        log.insert(2, vec![event]).expect("the first revision");
        check(&[visit], &log).map_err(|violation| violation.property)
    }

    #[test]
    fn only_what_was_sent_after_the_revocation_is_forbidden() {
        assert_eq!(check_visit("early by root", "early by guest"), Ok(()));
        assert_eq!(check_visit("early by guest", "late by root"), Ok(()));
        assert_eq!(check_visit("late by root", "late by root"), Err(Property::Access));
        assert_eq!(check_visit("early by root", "late by guest"), Err(Property::Access));
    }
}
