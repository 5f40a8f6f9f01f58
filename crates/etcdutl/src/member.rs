//! The commands `member restore`, `member force-new-cluster` and `member empty`.

mod peers;
mod earlier;
mod leader;
mod new_cluster;
mod later_data;
mod source;
mod next_steps;
mod restore;

use std::os::unix::ffi::OsStrExt as _;

use etcd_cli::{Failure, ParsedArgs, shell_word};
use etcd_membership::PeerUrls;
use etcd_migration::{ForcedCluster, known_peers};

use self::earlier::Earlier;
use self::next_steps::kept;
use self::peers::{configured_peers, confirm_own_url, last_peers, others, urls_of};
pub(crate) use self::restore::restore;
use crate::compare::source::Source;
use crate::past::Past;
use crate::report::Recovered;
use crate::settings::Settings;
use crate::{backup, compare, plan};

/// Removes all other members from the member's data.
pub(crate) fn force_new_cluster(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (_, settings) = Settings::after_arguments(parsed, 0)?;
    let recovery = settings.begin_recovery(parsed)?;
    confirm_own_url(&settings, || urls_of(Earlier::read(&settings.paths).members(&settings)))?;
    let peers = last_peers(&settings, &known_peers(&settings.paths));
    if let Some(url) = leader::ensure_none(parsed, &settings, &[peers], None)? {
        return Err(Failure::error(format!(
            "a former peer already leads a cluster at {url}, without this member, so nothing was changed\n\
             If this member has more writes, see deploy/manual/mistakes.md#forcing-a-new-cluster. To run two \
             clusters, give --accept-second-cluster\n\
             Otherwise add it with `etcdctl member add`, and then run here:\n  {}",
            leader::join_command(&settings, &url)
        )));
    }
    let url = Some(&settings.config.backup.backup_url).filter(|url| !url.is_empty());
    let timelines = url.map(|url| compare::timelines(url)).unwrap_or_default();
    let used = timelines.iter().map(|it| it.revision).chain(plan::used_revision()?).max();
    let forced = backup::block_on(recovery.prepare_new_cluster_beyond(used.unwrap_or_default()))?;
    match &forced {
        Some(_) if parsed.is_true("old-users") => {}
        Some(it) => {
            later_data::check_access_by_backup(it.provenance.auth, it.revision, &timelines)?
        }
        None => used.map_or(Ok(()), |used| ensure_reaches(&settings, used))?,
    }
    let mut text = kept(&recovery.finish()?);
    let outcome =
        if forced.is_some() { "is now a cluster of one" } else { "is a cluster of one already" };
    if let Some(ForcedCluster { revision, bump: bump @ 1.., provenance, .. }) = forced {
        // After the bump, the member itself cannot tell that the backup has more.
        let past = Past::of_data(&provenance, revision);
        compare::report(
            &Recovered { revision: Some(revision), past, ..Recovered::default() },
            timelines,
        );
        text += &format!(
            "Writes after revision {revision} may be lost. So that clients notice, the revision is now {}, \
             and the leases have new ids\n",
            revision.saturating_add_unsigned(bump)
        );
    }
    let name = &settings.config.member.name;
    Ok(format!("{text}{name} {outcome}. Start it, and add the other members anew\n"))
}

/// Fails if a lone member lacks the revision `used`, as on an earlier copy of its disk.
fn ensure_reaches(settings: &Settings, used: i64) -> Result<(), Failure> {
    let own = Source::data(&settings.paths)?.revision;
    if own >= used {
        return Ok(());
    }
    let restore =
        format!("member restore {}", shell_word(settings.paths.data_dir.as_os_str().as_bytes()));
    Err(Failure::error(format!(
        "this member is alone already, but ends at revision {own}, and clients may have seen revision {used}. \
         Nothing was changed\n`etcdutl compare` says which copy has the most writes\n\
         To keep these data, restore them, so that clients notice the loss:\n  {}",
        settings.command_and_start(&restore)
    )))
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
