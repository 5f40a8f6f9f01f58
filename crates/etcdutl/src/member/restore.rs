//! The command `member restore`.
//!
//! Without a token, this is the first host: it prints its plan as the command for the other hosts. With that command they
//! make the same plan or refuse, so all hosts get the same data.

use etcd_cli::{Failure, ParsedArgs};
use etcd_membership::InitialCluster;
use etcd_recovery::{NewCluster, Options, Task, urls_of};

use super::earlier::{Earlier, confirm_own_url};
use super::source::RestoreSource;
use super::{leader, next_steps};
use crate::settings::Settings;
use crate::{compare, situation};

/// Restores a snapshot, a data directory or a backup in the place of the member's data.
pub(crate) fn restore(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (arguments, settings) = Settings::after_arguments(parsed, 1)?;
    let mut source = RestoreSource::new(parsed, &settings, arguments.first())?;
    let recovery = settings.begin_recovery(parsed)?;
    let beside = situation::member_paths();
    let mut earlier = Earlier::read(&settings, beside.as_ref().unwrap_or(&settings.paths));
    let host = &earlier.host;
    confirm_own_url(&settings, || host.members.clone())?;
    let mut situation = situation::of(parsed, Task::RestoreInPlace(Box::new(host.clone())))?;
    situation.earlier.extend(earlier.copies.iter().map(|(_, it)| it.copy.clone()));
    let cluster = NewCluster::choose(host, &situation).map_err(|it| source.explain(&it))?;
    let peers = [host.known_peers.clone(), urls_of(&host.members), urls_of(cluster.members.iter())];
    let former_peer = leader::ensure_none(parsed, &settings, &peers, Some(cluster.id()))?;
    if let Some(url) = former_peer {
        return Err(Failure::error(format!(
            "a former peer still leads a cluster at {url}, so nothing was changed\n\
             To keep its writes, add this member to it: see deploy/manual/members.md#add-a-member\n\
             To discard them, stop it, and repeat this command. To run two clusters, give --accept-second-cluster"
        )));
    }
    if cluster.members.len() > 1 {
        source.share(&cluster)?;
    }
    if source.given.token.is_some() {
        let members = InitialCluster::parse(&cluster.list)?;
        situation.has_running_peer = situation::has_running_peer(&members, &cluster.name);
    }

    let url = &settings.config.backup.backup_url;
    let is_own_backup = *url == source.location;
    // Members that were restored first may already write a timeline.
    let compares = !url.is_empty() && (source.given.token.is_none() || !is_own_backup);
    let mut timelines = if compares { compare::timelines(url) } else { Vec::new() };
    situation.timelines.extend(timelines.iter().map(|it| it.copy.clone()));
    let (plan, mut text) = source.restore(situation, &cluster, recovery.new_data_dir())?;
    let kept = recovery.finish()?;
    situation::warn(&plan);
    if beside.is_some() {
        // The chart's second job restores this state. It chooses the users and the bump once the members have stopped.
        let Options { users_index, bump, .. } = source.given;
        let options = Options { users_index, bump, ..plan.options.for_new_restore() };
        text += &format!("plan: {}\n", options.flags().join(" "));
    }

    let moved = earlier.copies.first_mut().filter(|(path, _)| *path == settings.paths.data_dir);
    if let Some(((path, _), now)) = moved.zip(kept.last()) {
        path.clone_from(now);
    }
    text += &(next_steps::kept(&kept) + &next_steps::way_back(&earlier, &cluster));
    timelines.retain(|_| !is_own_backup);
    next_steps::report_other_copies(&plan.source, earlier, timelines);
    Ok(text + &next_steps::onward(&source, &cluster, &plan.options))
}
