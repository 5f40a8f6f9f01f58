//! The commands `snapshot status` and `snapshot restore`.

use std::path::{Path, PathBuf};
use std::{fs, thread};

use etcd_cli::{Failure, Format, ParsedArgs, quote, size};
use etcd_membership::{InitialCluster, PeerUrls, cluster_id, member_id};
use etcd_migration::{
    DataPaths, NewMember, PreparedRestore, SnapshotDigest, SnapshotRestore, SnapshotStatus,
    UsedRevisions,
};
use serde::Serialize;
use serde_json::json;

use crate::arguments::{snapshot_source, warn_without_log};
use crate::past::Past;
use crate::report::{Recovered, Report, render};
use crate::{log, plan};

const MISSING_DIGEST: &str = "snapshot missing hash but --skip-hash-check=false";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    hash: u32,
    revision: i64,
    total_key: usize,
    total_size: u64,
    version: String,
}

impl Report for Status {
    fn columns(&self) -> Vec<(&'static str, String)> {
        vec![
            ("hash", format!("{:x}", self.hash)),
            ("revision", self.revision.to_string()),
            ("total keys", self.total_key.to_string()),
            ("total size", size(self.total_size)),
            ("version", self.version.clone()),
        ]
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![
            ("Hash", self.hash.to_string()),
            ("Revision", self.revision.to_string()),
            ("Keys", self.total_key.to_string()),
            ("Size", self.total_size.to_string()),
            ("Version", self.version.clone()),
        ]
    }
}

/// Reports the hash, revision, key count, size and version of a snapshot.
pub(crate) fn status(parsed: &ParsedArgs) -> Result<String, Failure> {
    let [path] = &parsed.arguments[..] else {
        return Err(Failure::bad_arguments("snapshot status requires exactly one argument"));
    };
    let path = snapshot_source(path);
    fs::metadata(path).map_err(|error| Failure::io("stat", path, &error))?;
    let format = Format::parse(&parsed.text("write-out"))?;
    warn_without_log(path);
    let status = SnapshotStatus::read(path, parsed.time_limit("timeout"))?;
    render(
        format,
        &Status {
            hash: status.hash,
            revision: status.revision,
            total_key: status.keys,
            total_size: status.byte_size,
            version: status.version.unwrap_or_default(),
        },
    )
}

/// Makes a member's data directory from a snapshot.
pub(crate) fn restore(parsed: &ParsedArgs) -> Result<Recovered, Failure> {
    let used = plan::used_revision()?;
    restore_with(parsed, |snapshot, bump| match used.filter(|_| bump > 0) {
        Some(highest) => {
            let used = UsedRevisions { highest, ..UsedRevisions::default() };
            Ok(bump.max(used.bump(snapshot.revision()?)))
        }
        None => Ok(bump),
    })
}

/// Like [`restore`]. `adapt` gets the opened snapshot and the bump of the flags, and returns the bump to use.
pub(crate) fn restore_with(
    parsed: &ParsedArgs,
    adapt: impl FnOnce(&mut SnapshotRestore, u64) -> Result<u64, Failure>,
) -> Result<Recovered, Failure> {
    let [snapshot] = &parsed.arguments[..] else {
        return Err(Failure::bad_arguments("snapshot restore requires exactly one argument"));
    };
    let snapshot = snapshot_source(snapshot);
    let bump = parsed.uint("bump-revision");
    if (bump > 0) != parsed.is_true("mark-compacted") {
        let message = "--mark-compacted required if --revision-bump > 0";
        return Err(Failure::bad_arguments(message));
    }
    let member = new_member(parsed)?;
    let paths = output_paths(parsed)?;
    let wal_dir = paths.etcd_wal();
    let fields = [
        ("path", json!(snapshot.display().to_string())),
        ("wal-dir", json!(wal_dir.display().to_string())),
        ("data-dir", json!(paths.data_dir.display().to_string())),
        ("snap-dir", json!(paths.etcd_snap().display().to_string())),
        ("initial-memory-map-size", json!(parsed.uint("initial-memory-map-size"))),
    ];
    log::info("restoring snapshot", &fields);
    let file = fs::File::open(snapshot).and_then(|file| file.metadata());
    let file = file.map_err(|error| Failure::io("open", snapshot, &error))?;
    if !file.is_dir() {
        // No member must start empty here if the snapshot turns out to be damaged.
        SnapshotRestore::reserve(&paths.data_dir)?;
    }
    let timeout = parsed.time_limit("timeout");
    let prepare = || {
        let mut restore = match file.is_dir() {
            true => SnapshotRestore::open_directory(snapshot, &paths.data_dir, timeout)?,
            false => SnapshotRestore::open(snapshot, timeout)?,
        };
        let bump = adapt(&mut restore, bump)?;
        prepare(restore, &paths, &member, bump)
    };
    let (prepared, recovered) = if file.is_dir() || parsed.is_true("skip-hash-check") {
        prepare()?
    } else if SnapshotDigest::is_present(file.len()) {
        while_checking_digest(snapshot, prepare)?
    } else {
        return Err(Failure::error(MISSING_DIGEST));
    };
    prepared.commit()?;
    log::info("restored snapshot", &fields);
    Ok(recovered)
}

/// Checks the digest while `work` runs, since both take about as long. A wrong digest explains any other error.
fn while_checking_digest<T>(
    snapshot: &Path,
    work: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failure> {
    thread::scope(|scope| {
        let checking = thread::Builder::new().spawn_scoped(scope, || check_digest(snapshot));
        let result = work();
        match checking {
            Ok(checking) => checking.join().expect("hashing does not panic")?,
            Err(_) => check_digest(snapshot)?,
        }
        result
    })
}

fn prepare(
    mut restore: SnapshotRestore,
    paths: &DataPaths,
    member: &NewMember,
    bump: u64,
) -> Result<(PreparedRestore, Recovered), Failure> {
    log::info("Trimming membership information from the backend...", &[]);
    let revision = if bump > 0 {
        let revision = restore.bump_revision(bump)?;
        let fields = [
            ("latest-revision", json!(revision.from)),
            ("bump-amount", json!(bump)),
            ("new-latest-revision", json!(revision.to)),
        ];
        log::info("bumping latest revision", &fields);
        log::info("marking revision compacted", &[("revision", json!(revision.to))]);
        Some(revision.from)
    } else {
        restore.revision().ok()
    };
    for added in member.members.iter() {
        let fields = [
            ("cluster-id", json!(member.cluster.to_string())),
            ("local-member-id", json!("0")),
            ("added-peer-id", json!(added.id.to_string())),
            ("added-peer-peer-urls", json!(added.peer_urls)),
            ("added-peer-is-learner", json!(false)),
        ];
        log::info("added member", &fields);
    }
    let provenance = restore.provenance();
    let past = revision.map(|it| Past::of_data(&provenance, it)).unwrap_or_default();
    let prepared = restore.prepare(paths, member)?;
    let state_flags = Vec::from_iter(revision.map(|it| format!("--to-revision={it}")));
    // Snapshots with one revision can have different users and leases.
    let users_flag = Some(format!("--users-index={}", provenance.index.unwrap_or_default()));
    let (auth, output) = (provenance.auth, String::new());
    Ok((prepared, Recovered { output, revision, past, bump, state_flags, users_flag, auth }))
}

/// Derives the restored member and its cluster from the flags.
fn new_member(parsed: &ParsedArgs) -> Result<NewMember, Failure> {
    let (name, token) = (parsed.text("name"), parsed.text("initial-cluster-token"));
    let advertised = parsed.text("initial-advertise-peer-urls");
    let advertised = PeerUrls::parse(advertised.split(',')).map_err(Failure::error)?;
    let cluster = InitialCluster::parse(&parsed.text("initial-cluster")).map_err(Failure::error)?;
    if cluster.get(&name).is_none() {
        return Err(Failure::error(etcd_membership::Error::LocalNameMissing(name)));
    }
    etcd_srv::wait_for_names(|resolve| cluster.check_new(&name, &advertised, resolve))
        .map_err(Failure::error)?;
    let members = cluster.members(&token).map_err(Failure::error)?;
    let urls = cluster.get(&name).expect("it was checked that the member is there");
    let cluster = cluster_id(members.iter().map(|member| member.id));
    Ok(NewMember { id: member_id(urls, &token, None), cluster, members })
}

/// Returns the output paths, which must not hold any data.
fn output_paths(parsed: &ParsedArgs) -> Result<DataPaths, Failure> {
    let non_empty = |name: &str| Some(parsed.text(name)).filter(|path| !path.is_empty());
    let data_dir = non_empty("data-dir").unwrap_or_else(|| format!("{}.etcd", parsed.text("name")));
    let wal_dir = non_empty("wal-dir").map(PathBuf::from);
    let paths = DataPaths { data_dir: data_dir.clone().into(), wal_dir };
    if !SnapshotRestore::can_write_to(&paths.data_dir) {
        let data_dir = quote(&data_dir);
        return Err(Failure::error(format!("data-dir {data_dir} not empty or could not be read")));
    }
    let wal_dir = paths.etcd_wal();
    if wal_dir.exists() {
        let wal_dir = quote(wal_dir.display().to_string());
        return Err(Failure::error(format!("wal-dir {wal_dir} exists")));
    }
    Ok(paths)
}

pub(crate) fn check_digest(snapshot: &Path) -> Result<(), Failure> {
    let list = |digest: &[u8]| digest.iter().map(u8::to_string).collect::<Vec<_>>().join(" ");
    match SnapshotDigest::check(snapshot)? {
        SnapshotDigest::Valid => Ok(()),
        SnapshotDigest::Missing => Err(Failure::error(MISSING_DIGEST)),
        SnapshotDigest::Mismatch { expected, found } => Err(Failure::error(format!(
            "expected sha256 [{}], got [{}]: {} is damaged or truncated, take another snapshot",
            list(&expected),
            list(&found),
            snapshot.display(),
        ))),
    }
}
