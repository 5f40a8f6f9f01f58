//! The commands `member restore`, `member force-new-cluster` and `member empty`.

use std::path::{Path, PathBuf};

use chrono::Utc;
use etcd_cli::{Dispatch, Failure, ParsedArgs, dispatch};
use etcd_membership::{InitialCluster, PeerUrls};
use etcd_migration::known_peers;

use crate::command::PROGRAM;
use crate::compare::MemberData;
use crate::settings::Settings;
use crate::{backup, compare, snapshot};

/// The flags that choose a state of a backup.
const TARGET: [&str; 4] = ["timeline", "to-index", "to-revision", "to-time"];

/// Restores a snapshot, a data directory or a backup in the place of the member's data.
pub(crate) fn restore(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (sources, settings) = arguments(parsed, 1)?;
    let source = sources.first().unwrap_or(&settings.config.backup.backup_url);
    if source.is_empty() {
        return Err(Failure::bad_arguments(
            "the member has no --backup-url: name a snapshot or a backup",
        ));
    }
    parsed.check_once(&TARGET)?;
    let (mut flags, size) = cluster_flags(parsed, &settings)?;
    let path = Path::new(source);
    let is_archive = source.contains("://") || path.is_absolute() && is_archive_directory(path);
    flags.extend(if is_archive { backup_flags(parsed, size)? } else { snapshot_flags(parsed)? });

    let recovery = settings.begin_recovery(parsed)?;
    flags.push(format!("--data-dir={}", recovery.new_data_dir().display()));
    let (parent, recover): (_, fn(&ParsedArgs) -> _) = match is_archive {
        true => ("backup", backup::restore_quietly),
        false => ("snapshot", snapshot::restore),
    };
    let arguments = restore_arguments(parent, source, flags)?;
    let output = compare::after_with(MemberData::AreReplaced, recover, &arguments)?;
    let next = match size {
        1 => "Start the member: it is a cluster of one".to_owned(),
        _ => format!("Start the member, and do the same for all {size}"),
    };
    let data_dir = settings.paths.data_dir.display();
    Ok(format!("{output}{}{data_dir} is restored. {next}\n", kept(&recovery.finish()?)))
}

/// Removes all other members from the member's data.
pub(crate) fn force_new_cluster(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (_, settings) = arguments(parsed, 0)?;
    let recovery = settings.begin_recovery(parsed)?;
    let outcome = match backup::block_on(recovery.prepare_new_cluster())? {
        true => "is now a cluster of one",
        false => "is a cluster of one already",
    };
    let (kept, name) = (kept(&recovery.finish()?), &settings.config.member.name);
    Ok(format!("{kept}{name} {outcome}. Start it, and add the other members anew\n"))
}

/// Moves the member's data aside, and makes its next start join the running cluster.
pub(crate) fn empty(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (_, settings) = arguments(parsed, 0)?;
    let given =
        parsed.is_set("peer-urls").then(|| PeerUrls::parse(parsed.text("peer-urls").split(',')));
    let given =
        given.transpose().map_err(|it| Failure::bad_arguments(format!("--peer-urls: {it}")))?;
    // An interrupted run may have moved the list of peers, so that run is finished first.
    let recovery = settings.begin_recovery(parsed)?;
    let peers = match given {
        Some(urls) => others(&settings, urls.into_vec()),
        None => {
            others(&settings, [known_peers(&settings.paths), configured_peers(&settings)].concat())
        }
    };
    if peers.is_empty() {
        return Err(Failure::error(
            "no other member is known, so nothing was changed: name one that runs with --peer-urls",
        ));
    }
    recovery.prepare_empty(&peers)?;
    let (kept, name) = (kept(&recovery.finish()?), &settings.config.member.name);
    Ok(format!("{kept}{name} is empty. Start it: it joins the cluster at {}\n", peers.join(",")))
}

/// Returns up to `most` arguments before `--`, and the settings. The member's flags follow `--`.
fn arguments(parsed: &ParsedArgs, most: usize) -> Result<(&[String], Settings), Failure> {
    let (own, flags) =
        parsed.arguments.split_at(parsed.separator.unwrap_or(parsed.arguments.len()));
    match own.get(most) {
        Some(surplus) => Err(Failure::bad_arguments(format!(
            "unexpected argument {surplus:?}: the member's flags come after --"
        ))),
        None => Ok((own, Settings::adopt(parsed, flags)?)),
    }
}

fn kept(directories: &[PathBuf]) -> String {
    let line = |directory: &PathBuf| {
        let path = directory.display();
        format!("The earlier data are now in {path}, which `etcdutl member restore` can take\n")
    };
    directories.iter().map(line).collect()
}

fn own_urls(settings: &Settings) -> Vec<String> {
    let urls = &settings.config.clustering.initial_advertise_peer_urls;
    urls.iter().map(|url| url.as_str().to_owned()).collect()
}

fn configured_peers(settings: &Settings) -> Vec<String> {
    let Ok(cluster) = InitialCluster::parse(&settings.config.clustering.initial_cluster) else {
        return Vec::new();
    };
    let others = cluster.iter().filter(|(name, _)| *name != settings.config.member.name);
    others.flat_map(|(_, urls)| urls.clone().into_vec()).collect()
}

/// These peer URLs, each once, without the member's own.
fn others(settings: &Settings, mut urls: Vec<String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::from_iter(own_urls(settings));
    urls.retain(|url| seen.insert(url.clone()));
    urls
}

/// The flags that describe the new cluster, and its size.
///
/// The settings cannot say who is restored: their list is often that of the day on which this member joined, and
/// members with different lists would form different clusters.
fn cluster_flags(
    parsed: &ParsedArgs,
    settings: &Settings,
) -> Result<(Vec<String>, usize), Failure> {
    let (name, urls) = (&settings.config.member.name, own_urls(settings));
    let alone = Vec::from_iter(urls.iter().map(|url| format!("{name}={url}"))).join(",");
    let known = Some(known_peers(&settings.paths)).filter(|it| !it.is_empty());
    let has_peers = !others(settings, known.unwrap_or_else(|| configured_peers(settings)))
        .is_empty()
        || settings.config.clustering.initial_cluster.is_empty();
    let members = match parsed.is_set("initial-cluster") {
        true => parsed.text("initial-cluster"),
        false if has_peers => {
            return Err(Failure::bad_arguments(format!(
                "this member has peers: list all members that you restore with --initial-cluster. To \
                 restore only this one, and add the others later, give --initial-cluster {alone}"
            )));
        }
        false => alone,
    };
    let size = InitialCluster::parse(&members).map_err(Failure::bad_arguments)?.iter().count();
    let token = match parsed.text("initial-cluster-token") {
        token if !token.is_empty() => token,
        _ if size == 1 => format!("restore-{}", Utc::now().timestamp_micros()),
        _ => {
            return Err(Failure::bad_arguments(
                "give --initial-cluster-token: the same for all members, and a new one for each restore",
            ));
        }
    };
    let flags = vec![
        format!("--name={name}"),
        format!("--initial-advertise-peer-urls={}", urls.join(",")),
        format!("--initial-cluster={members}"),
        format!("--initial-cluster-token={token}"),
    ];
    Ok((flags, size))
}

fn is_archive_directory(path: &Path) -> bool {
    path.is_dir() && !path.join("member").exists() && !path.ends_with("member/snap/db")
}

fn backup_flags(parsed: &ParsedArgs, members: usize) -> Result<Vec<String>, Failure> {
    let is_exact = parsed.is_set("timeline")
        && parsed.is_set("bump-revision")
        && (parsed.is_set("to-index") || parsed.is_set("to-revision"));
    if members > 1 && !is_exact {
        return Err(Failure::bad_arguments(
            "all members must restore the same state: give the last three flags that `etcdutl backup \
             restore --dry-run` prints",
        ));
    }
    let given = TARGET.into_iter().chain(["bump-revision"]).filter(|flag| parsed.is_set(flag));
    let given = given.map(|flag| format!("--{flag}={}", parsed.display(flag)));
    let key_file = std::env::var("ETCD_BACKUP_KEY_FILE").unwrap_or_default();
    Ok(given.chain([format!("--backup-key-file={key_file}")]).collect())
}

fn snapshot_flags(parsed: &ParsedArgs) -> Result<Vec<String>, Failure> {
    if let Some(flag) = TARGET.into_iter().find(|flag| parsed.is_set(flag)) {
        return Err(Failure::bad_arguments(format!(
            "--{flag} is for a backup: a snapshot has one state"
        )));
    }
    let bump = parsed.uint("bump-revision");
    Ok(vec![format!("--bump-revision={bump}"), format!("--mark-compacted={}", bump > 0)])
}

/// The arguments of `snapshot restore` or `backup restore`.
fn restore_arguments(
    parent: &str,
    source: &str,
    flags: Vec<String>,
) -> Result<ParsedArgs, Failure> {
    let words = [parent, "restore"].map(str::to_owned).into_iter().chain(flags);
    match dispatch(PROGRAM, &Vec::from_iter(words.chain(["--".to_owned(), source.to_owned()])))? {
        Dispatch::Run(_, parsed) => Ok(parsed),
        Dispatch::Print(text) => Err(Failure::error(text)),
    }
}
