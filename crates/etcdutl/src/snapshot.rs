//! The commands `snapshot status` and `snapshot restore`.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, thread};

use etcd_cli::{Failure, Format, ParsedArgs, quote, size};
use etcd_follow::NewCluster;
use etcd_membership::{InitialCluster, PeerUrls, cluster_id, member_id};
use etcd_migration::{DataPaths, NewMember, SnapshotDigest, SnapshotRestore, SnapshotStatus};
use serde::Serialize;
use serde_json::json;

use crate::arguments::{snapshot_source, warn_without_log};
use crate::report::{Recovered, Report, render};
use crate::{follow, log};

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
    let [snapshot] = &parsed.arguments[..] else {
        return Err(Failure::bad_arguments("snapshot restore requires exactly one argument"));
    };
    let bump = parsed.uint("bump-revision");
    if (bump > 0) != parsed.is_true("mark-compacted") {
        let message = "--mark-compacted required if --revision-bump > 0";
        return Err(Failure::bad_arguments(message));
    }
    let restore = Restore {
        source: DataPaths { data_dir: snapshot_source(snapshot).to_owned(), wal_dir: None },
        member: new_member(&follow::new_cluster(parsed))?,
        paths: output_paths(parsed)?,
        skips_hash_check: parsed.is_true("skip-hash-check"),
        timeout: parsed.time_limit("timeout"),
    };
    let fields = [
        ("path", json!(restore.source.data_dir.display().to_string())),
        ("wal-dir", json!(restore.paths.etcd_wal().display().to_string())),
        ("data-dir", json!(restore.paths.data_dir.display().to_string())),
        ("snap-dir", json!(restore.paths.etcd_snap().display().to_string())),
        ("initial-memory-map-size", json!(parsed.uint("initial-memory-map-size"))),
    ];
    log::info("restoring snapshot", &fields);
    let copy = restore.run(|snapshot| {
        log::info("Trimming membership information from the backend...", &[]);
        if bump > 0 {
            log_bump(snapshot.bump_revision(bump)?, bump);
        }
        log_members(&restore.member);
        Ok(snapshot.describe().ok())
    })?;
    log::info("restored snapshot", &fields);
    Ok(Recovered { output: String::new(), copy })
}

/// A restore to etcd's layout.
pub(crate) struct Restore {
    /// A snapshot file, or the directories of a member.
    pub(crate) source: DataPaths,
    pub(crate) member: NewMember,
    /// Where it writes.
    pub(crate) paths: DataPaths,
    pub(crate) skips_hash_check: bool,
    pub(crate) timeout: Option<Duration>,
}

impl Restore {
    /// Opens the source, lets `edit` change it, and writes the result.
    pub(crate) fn run<T>(
        &self,
        edit: impl FnOnce(&mut SnapshotRestore) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let Restore { source, member, paths, timeout, .. } = self;
        let snapshot = &source.data_dir;
        let file = fs::File::open(snapshot).and_then(|file| file.metadata());
        let file = file.map_err(|error| Failure::io("open", snapshot, &error))?;
        if !file.is_dir() {
            // No member must start empty here if the snapshot turns out to be damaged.
            SnapshotRestore::reserve(&paths.data_dir)?;
        }
        let prepare = || -> Result<_, Failure> {
            let mut restore = match file.is_dir() {
                true => SnapshotRestore::open_directory(source, &paths.data_dir, *timeout)?,
                false => SnapshotRestore::open(snapshot, *timeout)?,
            };
            let edited = edit(&mut restore)?;
            Ok((restore.prepare(paths, member)?, edited))
        };
        let (prepared, edited) = if file.is_dir() || self.skips_hash_check {
            prepare()?
        } else if SnapshotDigest::is_present(file.len()) {
            while_checking_digest(snapshot, prepare)?
        } else {
            return Err(Failure::error(MISSING_DIGEST));
        };
        prepared.commit()?;
        Ok(edited)
    }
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

fn log_bump(revision: i64, bump: u64) {
    let fields = [
        ("latest-revision", json!(revision.saturating_sub_unsigned(bump))),
        ("bump-amount", json!(bump)),
        ("new-latest-revision", json!(revision)),
    ];
    log::info("bumping latest revision", &fields);
    log::info("marking revision compacted", &[("revision", json!(revision))]);
}

fn log_members(member: &NewMember) {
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
}

/// Derives the restored member and its cluster from the flags.
pub(crate) fn new_member(flags: &NewCluster) -> Result<NewMember, Failure> {
    let NewCluster { name, initial_cluster_token: token, .. } = flags;
    let advertised = PeerUrls::parse(flags.initial_advertise_peer_urls.split(','))?;
    let cluster = InitialCluster::parse(&flags.initial_cluster)?;
    let Some(urls) = cluster.get(name) else {
        return Err(Failure::error(etcd_membership::Error::LocalNameMissing(name.clone())));
    };
    etcd_srv::wait_for_names(|resolve| cluster.check_new(name, &advertised, resolve))
        .map_err(Failure::error)?;
    let members = cluster.members(token)?;
    let cluster = cluster_id(members.iter().map(|member| member.id));
    Ok(NewMember { id: member_id(urls, token, None), cluster, members })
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
