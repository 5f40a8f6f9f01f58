//! The commands `member restore`, `member force-new-cluster` and `member empty`.

mod peers;
mod earlier;
mod leader;
mod new_cluster;
mod next_steps;
mod source;
mod restore;

use etcd_cli::{Failure, ParsedArgs};
use etcd_membership::PeerUrls;
use etcd_migration::known_peers;

use self::earlier::Earlier;
use self::next_steps::kept;
use self::peers::{configured_peers, confirm_own_url, last_peers, others, urls_of};
pub(crate) use self::restore::restore;
use crate::backup;
use crate::settings::Settings;

/// Removes all other members from the member's data.
pub(crate) fn force_new_cluster(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (_, settings) = Settings::after_arguments(parsed, 0)?;
    let recovery = settings.begin_recovery(parsed)?;
    confirm_own_url(&settings, || urls_of(Earlier::read(&settings.paths).members(&settings)))?;
    leader::ensure_none_to_force(&settings, last_peers(&settings, &known_peers(&settings.paths)))?;
    let outcome = match backup::block_on(recovery.prepare_new_cluster())? {
        true => "is now a cluster of one",
        false => "is a cluster of one already",
    };
    let (kept, name) = (kept(&recovery.finish()?), &settings.config.member.name);
    Ok(format!("{kept}{name} {outcome}. Start it, and add the other members anew\n"))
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
