//! Recognizes commands that were probably meant otherwise.

use etcd_cli::{ParsedArgs, quote};
use etcd_client_core::key_range::prefix_end;

use super::revisions::Revisions;
use super::step::{Status, Step};
use crate::past::keys::Keys;

pub(crate) const BEFORE_ALL: &str =
    "that time is before the cluster's first write, so all would be deleted";
pub(super) const UNRELATED: &str = "keys would be deleted for a snapshot that has none of these keys as they were created, so it may be of another cluster";

/// A second key, or a word that has slipped out of a flag's value, becomes the end of the range and widens it.
pub(super) fn stray_word(args: &ParsedArgs) -> Option<String> {
    let [key, end] = &args.raw_arguments[..] else { return None };
    let is_related = match (&key[..], &end[..]) {
        ([first, second, ..], [other, next, ..]) if (first, second) == (other, next) => true,
        // A lone digit may be a revision.
        ([first, ..], [other]) if !other.is_ascii_digit() || first.is_ascii_digit() => true,
        _ => end.starts_with(key) || prefix_end(key) == end[..],
    };
    (!end.is_empty() && (!is_related || end <= key)).then(|| {
        let (key, end) = (quote(key), quote(end));
        format!(
            "{end} would be the end of a range that begins at {key}. A time or a key with a space needs \
             quotes, and several keys need a --match each"
        )
    })
}

/// Detects a snapshot of another cluster. In the same cluster, a key that was created before the
/// snapshot must be in it, with the same create revision.
pub(super) fn other_cluster(steps: &[Step], snapshot_revision: i64) -> Option<String> {
    let step = steps.iter().filter(|step| step.status == Status::Planned).find(|step| {
        let created = step.target.as_ref().map(|kv| kv.create_revision);
        (1..=snapshot_revision).contains(&step.create_revision)
            && created != Some(step.create_revision)
    })?;
    Some(format!(
        "the snapshot is of another cluster, or this is a proxy with a --namespace: {} was created at \
         revision {}, but not so in the snapshot of revision {snapshot_revision}",
        quote(&step.key),
        step.create_revision
    ))
}

/// In `--revision 2 3`, the 3 is a key.
pub(super) fn revision_as_key(args: &ParsedArgs) -> Option<String> {
    let word =
        args.arguments.iter().find(|it| Revisions::parse(it.trim_start_matches(',')).is_ok())?;
    args.is_set("revision")
        .then(|| format!("{word} was taken as a key: join revisions by commas, as in 7,9-12"))
}

/// Why a plan may be empty.
pub(super) fn hint(args: &ParsedArgs, keys: &Keys) -> &'static str {
    if args.arguments.iter().any(|it| it.contains('*')) {
        " A * in a key is no wildcard: use --prefix or --match."
    } else if args.is_set("match") {
        " A pattern must match the whole key: it may need a * at its end."
    } else if keys.is_single() {
        " For the keys that begin with this one, add --prefix."
    } else {
        ""
    }
}
