//! The command `member restore`.
//!
//! Without a token, this is the first host: it decides the token, the members, the state and the revision, and prints
//! them as the command for the other hosts. With a token, the flags alone decide, so all hosts get the same data.

use etcd_cli::{Failure, ParsedArgs};

use super::earlier::Earlier;
use super::later_data::LaterData;
use super::new_cluster::NewCluster;
use super::peers::{confirm_own_url, urls_of};
use super::source::RestoreSource;
use super::{leader, next_steps};
use crate::progress::print_error;
use crate::report::Recovered;
use crate::settings::Settings;
use crate::{compare, plan};

/// Restores a snapshot, a data directory or a backup in the place of the member's data.
pub(crate) fn restore(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (given, settings) = Settings::after_arguments(parsed, 1)?;
    let mut source = RestoreSource::new(parsed, &settings, given.first())?;
    let recovery = settings.begin_recovery(parsed)?;
    let mut earlier =
        Earlier::read(&plan::member_paths().unwrap_or_else(|| settings.paths.clone()));
    let stored = earlier.members(&settings);
    confirm_own_url(&settings, || urls_of(stored))?;
    let cluster = NewCluster::plan(parsed, &settings, &earlier)?;
    if earlier.shares_ids_with(&cluster.members) {
        return Err(source.refusal(&format!(
            "this member has served under the token {} before. If that was this restore, just start it",
            cluster.token
        )));
    }
    let peers = [earlier.peers.clone(), urls_of(stored), urls_of(cluster.members.iter())];
    let former_peer = leader::ensure_none(parsed, &settings, &peers, Some(cluster.id()))?;
    if let Some(url) = former_peer {
        return Err(Failure::error(format!(
            "a former peer still leads a cluster at {url}, so nothing was changed\n\
             To keep its writes, add this member to it: see deploy/manual/operate.md#add-a-member\n\
             To discard them, stop it, and repeat this command. To run two clusters, give --accept-second-cluster"
        )));
    }
    if cluster.members.len() > 1 {
        source.share(&cluster)?;
    }

    let url = &settings.config.backup.backup_url;
    let is_own_backup = *url == source.location;
    // Members that were restored first may already write a timeline.
    let compares = !url.is_empty() && (cluster.is_first_host || !is_own_backup);
    let mut timelines = if compares { compare::timelines(url) } else { Vec::new() };
    let later = LaterData::new(parsed, &cluster, &earlier, &timelines, is_own_backup)?;
    let restored = source.restore(&cluster, &recovery.new_data_dir(), &later)?;
    if let Some(reason) = reused_revision(&restored, &earlier) {
        return Err(refuse_revision(&settings, &source, &cluster, &reason)?);
    }
    let kept = recovery.finish()?;
    plan::write(&restored)?;

    let moved = earlier.copies.first_mut().filter(|(path, _)| *path == settings.paths.data_dir);
    if let Some(((path, _), now)) = moved.zip(kept.last()) {
        path.clone_from(now);
    }
    let way_back = next_steps::way_back(&settings, &earlier, &cluster);
    timelines.retain(|_| !is_own_backup);
    next_steps::report_other_copies(&restored, earlier, timelines);
    let onward = next_steps::onward(&settings, &source, &cluster, &restored);
    Ok(restored.output + &next_steps::kept(&kept) + &way_back + &onward)
}

/// Why the restored data must not serve. A client that resumes a watch at a revision that is used again misses changes,
/// and gets no error.
fn reused_revision(restored: &Recovered, earlier: &Earlier) -> Option<String> {
    let (own, used) = restored.revision.zip(earlier.revision())?;
    let new = own.saturating_add_unsigned(restored.bump);
    let reason =
        format!("this member has served up to revision {used}, and would go on from {new}");
    match restored.bump {
        // That asks for the old revisions, which etcd's restore gives too.
        0 if new < used => print_error(&format!("{reason}: restart all clients that watch\n")),
        1.. if new <= used => return Some(reason),
        _ => {}
    }
    None
}

/// The next step is a new restore, unless that would discard the writes of restored members that serve already.
fn refuse_revision(
    settings: &Settings,
    source: &RestoreSource<'_>,
    cluster: &NewCluster,
    reason: &str,
) -> Result<Failure, Failure> {
    let serving = leader::of_restored(settings, urls_of(cluster.members.iter()), cluster.id())?;
    let Some(url) = serving else { return Ok(source.refusal(reason)) };
    Ok(Failure::error(format!(
        "{reason}. Nothing was changed\nThe restored members serve already, and a new restore discards \
         their writes. To join them, run this here, and restart all clients that watch:\n  {}",
        leader::join_command(settings, &url)
    )))
}
