//! The commands `member restore`, `member force-new-cluster` and `member empty`.

mod earlier;
mod leader;
mod source;
mod next_steps;
mod restore;

use std::os::unix::ffi::OsStrExt as _;

use etcd_cli::{Failure, ParsedArgs, shell_word};
use etcd_membership::PeerUrls;
use etcd_migration::Error;
use etcd_recovery::{Refusal, Survivor, Task};

use self::earlier::{Earlier, confirm_own_url};
use self::next_steps::kept;
pub(crate) use self::restore::restore;
use crate::settings::Settings;
use crate::{backup, compare, situation};

/// Removes all other members from the member's data.
pub(crate) fn force_new_cluster(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (_, settings) = Settings::after_arguments(parsed, 0)?;
    let recovery = settings.begin_recovery(parsed)?;
    confirm_own_url(&settings, || Earlier::read(&settings, &settings.paths).host.members)?;
    let peers = settings.host().last_peers();
    if let Some(url) = leader::ensure_none(parsed, &settings, &[peers], None)? {
        return Err(Failure::error(format!(
            "a former peer already leads a cluster at {url}, without this member, so nothing was changed\n\
             If this member has more writes, see deploy/manual/runbook-wrong-start.md#undo-a-forced-new-cluster. To run two \
             clusters, give --accept-second-cluster\n\
             Otherwise add it with `etcdctl member add`, and then run here:\n  {}",
            leader::join_command(&settings, &url)
        )));
    }
    let url = Some(&settings.config.backup.backup_url).filter(|url| !url.is_empty());
    let timelines = url.map(|url| compare::timelines(url)).unwrap_or_default();
    let mut situation = situation::of(parsed, Task::Force(Survivor::MayLackWrites))?;
    situation.timelines.extend(timelines.iter().map(|it| it.copy.clone()));
    let forced = backup::complete(recovery.prepare_new_cluster(&mut situation))?;
    let plan = forced.map_err(|error| match error {
        Error::Refused(Refusal::NeedsRestore(_)) => advise_restore(&settings, &error),
        _ => Failure::error(error),
    })?;
    let mut text = kept(&recovery.finish()?);
    situation::warn(&plan);
    if plan.bump > 0 {
        // After the bump, the member itself cannot tell that the backup has more.
        compare::report(&plan.source, timelines);
        text += &format!(
            "Writes after revision {} may be lost. So that clients notice, the revision is now {}, \
             and the leases have new ids\n",
            plan.source.revision,
            plan.revision()
        );
    }
    let outcome = match situation.task {
        Task::Force(Survivor::Alone) => "is a cluster of one already",
        _ => "is now a cluster of one",
    };
    let name = &settings.config.member.name;
    Ok(format!("{text}{name} {outcome}. Start it, and add the other members anew\n"))
}

fn advise_restore(settings: &Settings, refusal: &Error) -> Failure {
    let data_dir = shell_word(settings.paths.data_dir.as_os_str().as_bytes());
    Failure::error(format!(
        "{refusal}\n`etcdutl compare` says which copy has the most writes\n\
         To keep these data, restore them, so that clients notice the loss:\n  {}",
        settings.command_and_start(&format!("member restore {data_dir}"))
    ))
}

/// Moves the member's data aside, and makes its next start join the running cluster.
pub(crate) fn empty(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (_, settings) = Settings::after_arguments(parsed, 0)?;
    let given =
        parsed.is_set("peer-urls").then(|| PeerUrls::parse(parsed.text("peer-urls").split(',')));
    let given =
        given.transpose().map_err(|it| Failure::bad_arguments(format!("--peer-urls: {it}")))?;
    // An interrupted run may have moved the list of peers, so that run is finished first.
    let recovery = settings.begin_recovery(parsed)?;
    let host = settings.host();
    let known = || [host.known_peers.clone(), host.configured_peers()].concat();
    let peers = host.others(given.map_or_else(known, PeerUrls::into_vec));
    if peers.is_empty() {
        return Err(Failure::error(
            "no other member is known, so nothing was changed: name one that runs with --peer-urls",
        ));
    }
    recovery.prepare_empty(&peers)?;
    let (kept, name) = (kept(&recovery.finish()?), &settings.config.member.name);
    Ok(format!("{kept}{name} is empty. Start it: it joins the cluster at {}\n", peers.join(",")))
}
