//! Finds the likely mistakes in a change of tenants. It is a pure function, and judges only what changes, so a file
//! that was accepted once has no doubts again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_console::output::word;
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::PrefixLimit;

use super::keyspaces::Keyspaces;
use super::ranges::{Access, Entry, Range, RangeIndex, allows_writes};
use super::rights::{describe, kind};

/// One permission gets so many doubts of each kind at most, however many tenants it touches.
const MAX_NAMED_TENANTS: usize = 3;

/// What a plan does to the cluster.
#[derive(Default)]
pub(super) struct Change {
    /// It has all users. Those with the role root have no permissions here.
    pub(super) before: Access,
    pub(super) after: Access,
    /// The permissions that users lose because their entries lack one of the two lists.
    pub(super) unlisted: Vec<(String, Permission)>,
    /// Those after the change.
    pub(super) keyspaces: Keyspaces,
    /// The old and the new limits of the prefixes whose limits change.
    pub(super) prefixes: Vec<(PrefixLimit, PrefixLimit)>,
    /// The users that get new limits.
    pub(super) limited_users: Vec<String>,
    /// Zero if the store has no quota.
    pub(super) store_quota_bytes: u64,
}

/// What the store holds below a prefix.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) keys: u64,
    /// Of the keys and their values.
    pub(super) bytes: u64,
    pub(super) history_bytes: u64,
}

/// What was measured for a [`Change`].
#[derive(Default)]
pub(super) struct Measurements {
    /// By prefix.
    pub(super) contents: BTreeMap<Bytes, Contents>,
    /// For a prefix without a final slash, a key that it would lack with one.
    pub(super) stray_keys: BTreeMap<Bytes, Option<Bytes>>,
}

/// Sentences that name a user or a prefix.
#[derive(Default)]
pub(super) struct Review {
    /// They need `--force`.
    pub(super) doubts: BTreeSet<String>,
    pub(super) warnings: BTreeSet<String>,
}

impl Change {
    /// The permissions that give their users access which they did not have.
    pub(super) fn new_permissions(&self) -> Vec<(&str, &Permission)> {
        let writers = RangeIndex::new(&self.before, allows_writes);
        let holders = RangeIndex::new(&self.before, |_| true);
        let mut found = Vec::new();
        for (user, permissions) in &self.after {
            if self.before.get(user) == Some(permissions) {
                continue;
            }
            for permission in permissions {
                let earlier = if allows_writes(permission) { &writers } else { &holders };
                let range = Range::of(permission);
                if !earlier.containing(&range).any(|it| it.users.contains(user.as_str())) {
                    found.push((user.as_str(), permission));
                }
            }
        }
        found
    }

    /// The ranges that an operator writes above the prefixes of other users. A new prefix inside one is no mistake.
    fn umbrellas(&self) -> BTreeSet<Range> {
        let writers = RangeIndex::new(&self.before, allows_writes);
        let mut umbrellas = BTreeSet::new();
        for (user, permissions) in &self.before {
            for inner in permissions.iter().filter(|it| allows_writes(it)).map(Range::of) {
                let outer = writers.containing(&inner).filter(|it| it.range != inner);
                let foreign = outer.filter(|it| !it.users.contains(user.as_str()));
                umbrellas.extend(foreign.map(|it| it.range.clone()));
            }
        }
        umbrellas
    }
}

/// Whether a quota is new, or lower than before.
pub(super) fn is_tightened(old: i64, new: i64) -> bool {
    new > 0 && (old == 0 || new < old)
}

/// The prefix of a range, if that ends amid a name. One that ends with another separator, as `team-` does, is complete.
pub(super) fn prefix_without_slash(range: &Range) -> Option<Bytes> {
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || !byte.is_ascii();
    range.prefix().filter(|prefix| prefix.last().is_some_and(is_in_name))
}

pub(super) fn review(change: &Change, measured: &Measurements) -> Review {
    let mut review = Review::default();
    let state = State {
        writers: RangeIndex::new(&change.after, allows_writes),
        holders: RangeIndex::new(&change.after, |_| true),
        umbrellas: change.umbrellas(),
        keyspaces: &change.keyspaces,
    };
    for (user, permission) in change.new_permissions() {
        let doubts = state.doubts(user, permission, measured);
        // A keyspace hides the history of its prefix, and the keys that it has raise a doubt of their own.
        let has_keyspace = change.keyspaces.users.contains_key(user);
        if doubts.is_empty() && allows_writes(permission) && !has_keyspace {
            review.warnings.extend(earlier_contents(user, permission, measured));
        }
        review.warnings.extend(keyspace_warnings(user, &change.keyspaces));
        review.doubts.extend(doubts);
    }
    for (user, permission) in &change.unlisted {
        review.doubts.insert(format!(
            "user {} loses {}, since its entry lacks that list: write `{}: []` if you mean that",
            word(user),
            describe(permission),
            kind(permission)
        ));
    }
    for (old, new) in &change.prefixes {
        review.doubts.extend(quotas_below_use(old, new, measured));
        review.warnings.extend(quota_above_store(old, new, change.store_quota_bytes));
        review.warnings.extend(state.unused_prefix(old, new));
    }
    for user in change.limited_users.iter().filter(|it| !change.after.contains_key(*it)) {
        review.warnings.insert(format!(
            "user {} does not exist, so its limits bind only a certificate or a host of that name",
            word(user)
        ));
    }
    review
}

/// The permissions after the change. The keys that a user may write count as its own.
struct State<'a> {
    writers: RangeIndex<'a>,
    holders: RangeIndex<'a>,
    umbrellas: BTreeSet<Range>,
    keyspaces: &'a Keyspaces,
}

impl State<'_> {
    /// The doubts about a new permission.
    fn doubts(&self, user: &str, permission: &Permission, measured: &Measurements) -> Vec<String> {
        let range = Range::of(permission);
        let mut doubts = self.included_tenants(user, &range);
        if allows_writes(permission) {
            doubts.extend(self.including_tenants(user, &range));
            doubts.extend(self.other_writers(user, &range));
        }
        if doubts.is_empty() {
            doubts.extend(self.included_key(user, &range, measured));
        }
        doubts
    }

    fn other_writers(&self, user: &str, range: &Range) -> Vec<String> {
        let is_operators = |other: &Range| {
            other.is_everything() || (other.exceeds(range) && self.umbrellas.contains(other))
        };
        let owned = self.writers.overlapping(range).filter(|it| !is_operators(&it.range));
        let keyspace = self.keyspaces.users.get(user);
        let shares_keyspace =
            |owner: &str| keyspace.is_some() && self.keyspaces.users.get(owner) == keyspace;
        // A missing slash has a doubt of its own.
        let others = pairs(owned, user).filter(|(owner, _)| !shares_keyspace(owner)).filter(
            |(owner, owned)| {
                !self.needs_slash(user, range, owned) && !self.needs_slash(owner, owned, range)
            },
        );
        let doubt = |(owner, owned): (&str, &Range)| {
            let whose = format!("the keys of user {}, which has {owned}", word(owner));
            format!("user {} gets write access to {range}, and so to {whose}", word(user))
        };
        others.take(MAX_NAMED_TENANTS).map(doubt).collect()
    }

    /// The tenants whose keys a new range has only because it lacks a slash.
    fn included_tenants(&self, user: &str, range: &Range) -> Vec<String> {
        if prefix_without_slash(range).is_none() {
            return Vec::new();
        }
        let owned = self.writers.overlapping(range);
        let included = owned.filter(|it| self.needs_slash(user, range, &it.range));
        let doubt = |(owner, owned): (&str, &Range)| {
            missing_slash(user, range, &format!("{owned} of user {}", word(owner)))
        };
        pairs(included, user).take(MAX_NAMED_TENANTS).map(doubt).collect()
    }

    /// The users who get the keys of a new range only because a prefix of theirs lacks a slash.
    fn including_tenants(&self, owner: &str, owned: &Range) -> Vec<String> {
        let outer =
            self.holders.containing(owned).filter(|it| only_without_slash(&it.range, owned));
        let including =
            pairs(outer, owner).filter(|(user, range)| self.needs_slash(user, range, owned));
        let doubt = |(user, range): (&str, &Range)| {
            missing_slash(user, range, &format!("{owned} of user {}", word(owner)))
        };
        including.take(MAX_NAMED_TENANTS).map(doubt).collect()
    }

    fn included_key(&self, user: &str, range: &Range, measured: &Measurements) -> Option<String> {
        let key = measured.stray_keys.get(&range.prefix()?)?.clone()?;
        let key = Range::new(key, Bytes::new());
        self.needs_slash(user, range, &key).then(|| missing_slash(user, range, &key.to_string()))
    }

    /// Whether a user would have no access to `inner` if its `range` ended with a slash.
    fn needs_slash(&self, user: &str, range: &Range, inner: &Range) -> bool {
        let gives_access = |other: &Entry<'_>| {
            other.users.contains(user) && !only_without_slash(&other.range, inner)
        };
        only_without_slash(range, inner) && !self.holders.containing(inner).any(gives_access)
    }

    /// Warns of the first limit of a prefix in which no user has a permission, unless no user has any.
    fn unused_prefix(&self, old: &PrefixLimit, new: &PrefixLimit) -> Option<String> {
        let is_first = *old == PrefixLimit { prefix: old.prefix.clone(), ..PrefixLimit::default() };
        let has_tenants = self.holders.overlapping(&Range::of_prefix(b"")).next().is_some();
        let range = Range::of_prefix(&new.prefix);
        let is_used = self.holders.overlapping(&range).next().is_some();
        (is_first && has_tenants && !is_used).then(|| {
            let prefix = word(&new.prefix);
            format!("prefix {prefix}: its limits bind no tenant, since none has a permission in it")
        })
    }
}

/// The users of entries except for one, each with its range.
fn pairs<'e, 'a: 'e>(
    entries: impl Iterator<Item = &'e Entry<'a>>,
    except: &str,
) -> impl Iterator<Item = (&'a str, &'e Range)> {
    entries.flat_map(move |entry| entry.others(except).map(move |user| (user, &entry.range)))
}

/// Whether a prefix has `inner`, as `/shop` has `/shop-payments/`, but would not with a final slash.
fn only_without_slash(range: &Range, inner: &Range) -> bool {
    prefix_without_slash(range).is_some_and(|prefix| {
        let with_slash = Range::of_prefix(&[&prefix[..], b"/"].concat());
        let own_key = Range::new(prefix, Bytes::new());
        range.exceeds(inner) && !with_slash.contains(inner) && *inner != own_key
    })
}

fn missing_slash(user: &str, range: &Range, included: &str) -> String {
    format!("user {}: {range} lacks a final slash, and so includes {included}", word(user))
}

fn earlier_contents(
    user: &str,
    permission: &Permission,
    measured: &Measurements,
) -> Option<String> {
    let range = Range::of(permission);
    let contents = measured.contents.get(&range.prefix()?)?;
    let held = match contents.keys {
        0 if contents.history_bytes == 0 => return None,
        0 => "history, from which it can read deleted keys until a compaction".to_owned(),
        1 => "a key".to_owned(),
        keys => format!("{keys} keys"),
    };
    Some(format!("user {}: its new prefix {range} already has {held}", word(user)))
}

/// The warnings for a user that has got a keyspace.
fn keyspace_warnings(user: &str, keyspaces: &Keyspaces) -> Vec<String> {
    let Some(prefix) = keyspaces.users.get(user) else { return Vec::new() };
    let subject = format!("user {}: its keyspace {}", word(user), word(prefix));
    let other = keyspaces.users_of(prefix).find(|other| *other != user);
    let shared = other.map(|other| format!("{subject} is also that of user {}", word(other)));
    let is_closed = keyspaces.stored.get(prefix) == Some(&false);
    let closed =
        is_closed.then(|| format!("{subject} is closed until `etcdctl tenant restore` finishes"));
    shared.into_iter().chain(closed).collect()
}

fn quotas_below_use(old: &PrefixLimit, new: &PrefixLimit, measured: &Measurements) -> Vec<String> {
    let Some(contents) = measured.contents.get(&new.prefix) else { return Vec::new() };
    let prefix = word(&new.prefix);
    let quotas = [
        ("max-keys", old.max_keys, new.max_keys, contents.keys),
        ("max-bytes", old.max_bytes, new.max_bytes, contents.bytes),
    ];
    let doubt = |(name, old, new, used): (&str, i64, i64, u64)| {
        (is_tightened(old, new) && new.unsigned_abs() < used)
            .then(|| format!("prefix {prefix}: {name} {new} is below its present use of {used}"))
    };
    quotas.into_iter().filter_map(doubt).collect()
}

fn quota_above_store(old: &PrefixLimit, new: &PrefixLimit, store_bytes: u64) -> Option<String> {
    let exceeds = store_bytes > 0 && new.max_bytes.unsigned_abs() > store_bytes;
    (exceeds && new.max_bytes != old.max_bytes).then(|| {
        let prefix = word(&new.prefix);
        format!("prefix {prefix}: max-bytes {} exceeds the quota of the store", new.max_bytes)
    })
}

#[cfg(test)]
#[path = "doubts_tests.rs"]
mod tests;
