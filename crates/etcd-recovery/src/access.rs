//! No recovery lets in a client that another copy keeps out, unless the operator asks for that.

use std::cmp::Reverse;

use crate::{AuthState, DataCopy, Options, Refusal, Situation};

/// A cluster that was bootstrapped by mistake stays below this, and each default bump ends above it.
const MAX_MISTAKEN_REVISION: i64 = 500_000_000;

/// What a recovery does to the clients that another state keeps out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// They stay out.
    Kept,
    /// They may get in, as the options ask.
    Opened,
    /// They may get in, so it must not go on.
    Refused,
}

impl Access {
    /// Compares the `recovered` state with an `other` one of the same past.
    pub fn decide(recovered: AuthState, other: AuthState, options: &Options) -> Access {
        let is_as_strict = recovered.is_enabled && recovered.revision >= other.revision;
        if is_as_strict { Access::Kept } else { Access::with_other_users(other, options) }
    }

    /// Compares two copies. A recovery goes on from the auth revision of its source, so a later past may have locked a
    /// user out at any auth revision. A past with fewer revisions came before the source, or was bootstrapped to take it.
    fn between(source: &DataCopy, other: &DataCopy, options: &Options) -> Access {
        if source.may_share_past(other) || other.revision < source.revision {
            return Access::decide(source.auth, other.auth, options);
        }
        let has_same_users = match (source.auth.users, other.auth.users) {
            (Some(own), Some(others)) => own == others,
            // Archives before format 8 have no auth revision either.
            _ => [0, source.auth.revision].contains(&other.auth.revision),
        };
        let is_as_strict = source.auth.is_enabled && has_same_users;
        if is_as_strict { Access::Kept } else { Access::with_other_users(other.auth, options) }
    }

    /// The result if the recovered users may let in more clients than those of `other`.
    fn with_other_users(other: AuthState, options: &Options) -> Access {
        match options.wants_old_users {
            _ if !other.is_enabled => Access::Kept,
            true => Access::Opened,
            false => Access::Refused,
        }
    }
}

/// Compares the source with the member's data, its backup and all other states. Returns a warning if it turns
/// authentication off.
pub(crate) fn check(source: &DataCopy, situation: &Situation) -> Result<Option<String>, Refusal> {
    let mut timelines = situation.timelines.clone();
    timelines.sort_by_key(|it| Reverse(it.written_micros));
    let latest = [&situation.earlier, &timelines].map(|copies| last_closed(source, copies));
    let decide = |it: &DataCopy| Access::between(source, it, &situation.options);
    let mut copies = latest.into_iter().flatten().chain(&situation.others);
    let Some(closed) = copies.find(|it| decide(it) != Access::Kept) else { return Ok(None) };
    let (reason, remedy) = match source.auth.is_enabled {
        true => ("users or roles have changed since this copy", "repeat those changes"),
        false => ("authentication is off in this copy, but on in another", "turn it on"),
    };
    match decide(closed) {
        Access::Refused => Err(Refusal::Unsafe(format!(
            "{reason}, so it may let in clients that are locked out. Nothing was changed\n\
             The other users are in {}\n\
             To use this copy all the same, give --old-users, and {remedy} before clients connect",
            closed.name
        ))),
        _ => Ok((!source.auth.is_enabled).then(|| {
            format!(
                "{reason}: anybody who reaches the cluster can read and write all keys. Check its \
                 users and roles, and run `etcdctl auth enable`"
            )
        })),
    }
}

/// The first of `copies` that has authentication on, unless one before it shows that the operator has opened it since.
/// Members on new disks may have bootstrapped an open cluster by mistake, and that shows nothing.
fn last_closed<'c>(source: &DataCopy, copies: &'c [DataCopy]) -> Option<&'c DataCopy> {
    let at = copies.iter().position(|it| it.auth.is_enabled)?;
    let closed = &copies[at];
    let is_meant = |open: &DataCopy| {
        let is_recovered = open.revision > closed.revision.max(MAX_MISTAKEN_REVISION);
        let is_source_chosen = open.shares_past(source) && !closed.may_share_past(source);
        is_recovered || is_source_chosen || open.may_share_past(closed)
    };
    let is_opened = copies[..at].iter().any(|it| it.revision >= source.revision && is_meant(it));
    (!is_opened).then_some(closed)
}
