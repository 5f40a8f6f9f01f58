//! Reads the target of a restore from the cluster's history, or from a snapshot file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcd_cli::{Failure, ParsedArgs, print_error, quote, shell_word, time};
use etcd_console::Result;
use etcd_console::arguments::conflict;
use etcd_proto::etcdserverpb::LeaseTimeToLiveRequest;
use etcd_proto::{authpb, leasepb};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::keyspace::Keyspace;
use super::target::Target;
use crate::past::reader::{PastReader, Replayed, Values, detach, is_lost};
use crate::past::snapshot_file::{Record, SnapshotFile};
use crate::past::tenant::{CLOSED_IN_FILE, EARLIER_TIMELINE, commands_for_earlier_timeline};
use crate::past::time::{Found, GivenTime, UNKNOWN_REVISION};
use crate::undo::plan::compacted;

/// How many leases are looked up at a time.
const CONCURRENT_LOOKUPS: usize = 16;

pub(super) enum Source {
    Time(GivenTime),
    /// The keys with a prefix in a file.
    Snapshot {
        path: PathBuf,
        prefix: String,
    },
}

/// What a target was read from.
pub(super) struct Origin {
    /// The tenant's clients may have seen it.
    pub(super) revision: i64,
    /// The flag that names the same source later, and in another directory.
    pub(super) flag: String,
    /// The revisions of this cluster that another run would have to read again.
    pub(super) cluster_revisions: Vec<i64>,
    /// Reasons to demand `--force`.
    pub(super) doubts: Vec<String>,
}

impl Source {
    pub(super) fn of(args: &ParsedArgs) -> Result<Source> {
        args.check_once(&["from-snapshot", "keyspace", "prefix"])?;
        match (args.is_set("to"), args.is_set("from-snapshot")) {
            (true, false) => match ["prefix", "keyspace"].into_iter().find(|it| args.is_set(it)) {
                Some(flag) => Err(conflict("to", flag)),
                None => GivenTime::of_flag(args, "to").map(Source::Time),
            },
            (false, true) if args.is_set("prefix") => Ok(Source::Snapshot {
                path: args.text("from-snapshot").into(),
                prefix: args.text("prefix"),
            }),
            (false, true) => Err(Failure::bad_arguments(
                "--from-snapshot needs --prefix, such as /registry/, since the file may have the keys of other \
                 tenants. --prefix '' takes all keys",
            )),
            _ => Err(Failure::bad_arguments(
                "tenant restore needs exactly one of --to and --from-snapshot",
            )),
        }
    }

    /// Fills an empty target, and says how the command is understood. The reader has the keys to restore.
    pub(super) async fn read(
        &self,
        reader: &PastReader,
        keyspace: &Keyspace,
        target: &mut Target,
    ) -> Result<Origin> {
        let origin = match self {
            Source::Time(time) => read_history(reader, keyspace, *time, target).await?,
            Source::Snapshot { path, prefix } => read_file(path, prefix, keyspace, target)?,
        };
        if target.keys().next().is_none() {
            return Err(Failure::error(
                "nothing was written: the source has no such keys, and a control plane that finds an empty store \
                 deletes everything",
            ));
        }
        Ok(origin)
    }
}

async fn read_history(
    reader: &PastReader,
    keyspace: &Keyspace,
    time: GivenTime,
    target: &mut Target,
) -> Result<Origin> {
    let found = time.exactly(reader, "`etcdctl undo --tenant NAME --to-revision`").await;
    let Found { revision, time_micros, .. } = found.map_err(|failure| {
        if !failure.message.starts_with(UNKNOWN_REVISION) {
            return failure;
        }
        let commands = commands_for_earlier_timeline(&keyspace.user).join("\n  ");
        Failure::error(format!("{}\n{EARLIER_TIMELINE}\n  {commands}", failure.message))
    })?;
    let time = time::format(time_micros);
    print_error(&format!(
        "Taking the keyspace {} back to {time}, which is revision {revision}.\n",
        quote(&keyspace.prefix)
    ));
    read_revision(reader, revision, target).await?;
    let look_up = async |id| {
        let lease = reader.client.timed().call(LeaseTimeToLiveRequest { id, keys: false }).await?;
        Ok::<_, Failure>((id, lease.granted_ttl))
    };
    let lookups = stream::iter(target.lease_ids()).map(look_up);
    let granted_seconds = lookups.buffer_unordered(CONCURRENT_LOOKUPS).try_collect().await?;
    target.replace_leases(&granted_seconds);
    let flag = format!("--to={time}");
    let doubts = Vec::from_iter(keyspace.doubt_revision(revision));
    Ok(Origin { revision, flag, cluster_revisions: vec![revision], doubts })
}

/// Fails unless every value can be read.
async fn read_revision(reader: &PastReader, revision: i64, target: &mut Target) -> Result {
    let mut lost = Values::new();
    let add = |replayed| match replayed {
        Replayed::Put(kv) if is_lost(&kv) => {
            let kv = detach(kv);
            lost.insert(kv.key.clone(), kv);
            Ok(())
        }
        Replayed::Put(kv) => {
            lost.remove(&kv.key);
            target.put(&kv.key, &kv, kv.mod_revision)
        }
        Replayed::Deletion(key) => {
            lost.remove(&key);
            target.remove(&key);
            Ok(())
        }
    };
    if !reader.replay(revision, add).await? {
        return Err(compacted(revision));
    }
    lost.retain(|key, _| !target.ignores(key));
    reader.recover_lost(&mut lost, revision).await;
    if let Some(first) = lost.values().find(|kv| is_lost(kv)) {
        return Err(Failure::error(format!(
            "nothing was written: the value of {} at that time is damaged, or withheld since its resource is \
             encrypted now. Use --from-snapshot",
            quote(&first.key)
        )));
    }
    // The cluster's copy of these values is damaged, so they are written again.
    lost.values().try_for_each(|kv| target.put(&kv.key, kv, 0))
}

/// Of root's snapshot, only this keyspace is read, or else the one that a user of the same name has there.
fn read_file(
    path: &Path,
    prefix: &str,
    keyspace: &Keyspace,
    target: &mut Target,
) -> Result<Origin> {
    let file = SnapshotFile::open(path)?;
    let mut keyspaces = BTreeMap::new();
    file.for_each_message("authUsers", |user: authpb::User| {
        if !user.keyspace.is_empty() {
            keyspaces.insert(String::from_utf8_lossy(&user.name).into_owned(), user.keyspace);
        }
    })?;
    let rows = file.keyspaces()?;
    let own_row = rows.iter().find(|row| keyspace.is_own(row.id));
    let own = own_row.map(|row| &row.prefix).or(keyspaces.get(&keyspace.user));
    let mut own = own.map_or("", String::as_str);
    let mut revision = copy_keys(&file, own, prefix, keyspace, target)?;
    // A restore of the cluster keeps the newest users, so the file's keys may be from before the tenant's move.
    let is_user_newer = !own.is_empty() && !rows.iter().any(|row| row.prefix == own);
    if is_user_newer && !prefix.is_empty() && target.keys().next().is_none() {
        own = "";
        revision = copy_keys(&file, own, prefix, keyspace, target)?;
    }
    let place =
        if own.is_empty() { String::new() } else { format!("the keyspace {} of ", quote(own)) };
    print_error(&format!(
        "Giving the keyspace {} the keys with the prefix {} in {place}the snapshot {} of revision {revision}.\n",
        quote(&keyspace.prefix),
        quote(prefix),
        quote(path.as_os_str().as_encoded_bytes())
    ));

    let ids = target.lease_ids();
    let mut granted_seconds = BTreeMap::new();
    file.for_each_message("lease", |lease: leasepb::Lease| {
        if ids.contains(&lease.id) {
            granted_seconds.insert(lease.id, lease.ttl);
        }
    })?;
    target.replace_leases(&granted_seconds);

    let foreign = own.is_empty().then(|| foreign_keyspace(&keyspaces, prefix)).flatten();
    let is_own = own_row.is_some() || file.keyspace_id()?.is_some_and(|id| keyspace.is_own(id));
    let other = keyspace.doubt_foreign_file().filter(|_| !is_own);
    let is_whole = own.is_empty() || rows.iter().any(|row| row.prefix == own && row.is_open);
    let closed = (!is_whole).then(|| CLOSED_IN_FILE.to_owned());
    let sibling = sibling_key(target, keyspace, prefix);
    let doubts = [foreign, other, closed, sibling].into_iter().flatten().collect();
    let absolute = std::path::absolute(path)?;
    let flag = format!("--from-snapshot={}", shell_word(absolute.as_os_str().as_encoded_bytes()));
    Ok(Origin { revision, flag, cluster_revisions: Vec::new(), doubts })
}

/// Gives the target the keys with `prefix` in the file's keyspace `own`. Returns the file's revision.
fn copy_keys(
    file: &SnapshotFile<'_>,
    own: &str,
    prefix: &str,
    keyspace: &Keyspace,
    target: &mut Target,
) -> Result<i64> {
    let wanted = format!("{own}{prefix}");
    file.for_each_record(|Record { is_deletion, kv, .. }| {
        if !kv.key.starts_with(wanted.as_bytes()) || kv.key.len() == own.len() {
            return Ok(());
        }
        let key = [keyspace.prefix.as_bytes(), &kv.key[own.len()..]].concat();
        if is_deletion {
            target.remove(&key);
            return Ok(());
        }
        target.put(&key, &kv, 0)
    })
}

/// Doubts a prefix that reaches into the keyspace of one of the file's users.
fn foreign_keyspace(keyspaces: &BTreeMap<String, String>, prefix: &str) -> Option<String> {
    let overlaps = |other: &str| other.starts_with(prefix) || prefix.starts_with(other);
    let (user, keyspace) = keyspaces.iter().find(|(_, keyspace)| overlaps(keyspace))?;
    Some(format!(
        "in the file, {} is the keyspace of the user {}, and its keys would keep that prefix",
        quote(keyspace),
        quote(user)
    ))
}

/// Doubts a prefix such as `/cp-1`, which has the keys of `/cp-1/` and also those of `/cp-17/`.
fn sibling_key(target: &Target, keyspace: &Keyspace, prefix: &str) -> Option<String> {
    if prefix.is_empty() || prefix.ends_with('/') {
        return None;
    }
    let directory = format!("{prefix}/");
    let names = || target.keys().map(|key| &key[keyspace.prefix.len()..]);
    let is_inside = |name: &[u8]| name.starts_with(directory.as_bytes());
    let sibling = names().find(|name| !is_inside(name))?;
    names().any(is_inside).then(|| {
        format!(
            "the prefix also matches {}, which may be another tenant's: --prefix {} does not",
            quote(sibling),
            quote(&directory)
        )
    })
}
