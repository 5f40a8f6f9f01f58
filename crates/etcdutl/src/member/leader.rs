//! Asks the peers whether the cluster that a command would leave still serves.

use std::time::Duration;

use etcd_cli::{Failure, ParsedArgs, shell_word};
use etcd_membership::{ClusterId, Member};
use etcd_recovery::urls_of;
use etcd_transport::{DialOptions, Dialer, Tls};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::backup::complete;
use crate::progress::print_error;
use crate::settings::Settings;

/// A peer that takes longer to list its members counts as down. All are asked at once.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(5);
/// Long enough for the election that follows the stop of a leader.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// A peer whose cluster has a leader.
struct Serving {
    url: String,
    /// Whether this member's peer URL is among those of that cluster.
    lists_own: bool,
}

/// Fails if a cluster other than `restored` has a leader, and lists this member. Each of `clusters` is a list of peer
/// URLs. Returns the URL of a former peer that leads a cluster without this member, unless the flags accept that.
pub(super) fn ensure_none(
    parsed: &ParsedArgs,
    settings: &Settings,
    clusters: &[Vec<String>],
    restored: Option<ClusterId>,
) -> Result<Option<String>, Failure> {
    let mut serving = serving(settings, clusters, move |cluster| Some(cluster) != restored)?;
    if let Some(peer) = serving.iter().find(|it| it.lists_own) {
        return Err(still_serves(&peer.url));
    }
    Ok(serving.pop().map(|it| it.url).filter(|_| !parsed.is_true("accept-second-cluster")))
}

/// The peer URL of one of these members, if they serve as the cluster `restored`.
pub(super) fn of_restored(
    settings: &Settings,
    members: Vec<String>,
    restored: ClusterId,
) -> Result<Option<String>, Failure> {
    let serving = serving(settings, &[members], move |cluster| cluster == restored)?;
    Ok(serving.into_iter().next().map(|it| it.url))
}

/// The line that makes this member join the cluster at `url`.
pub(super) fn join_command(settings: &Settings, url: &str) -> String {
    settings.command_and_start(&format!("member empty --peer-urls {}", shell_word(url.as_bytes())))
}

/// It has no command to paste: the others may have been started by mistake, and joining them would undo a recovery.
fn still_serves(url: &str) -> Failure {
    Failure::error(format!(
        "this member's cluster still has a leader and serves at {url}, so nothing was changed\n\
         If only this member needs data, see deploy/manual/runbook-lost-member.md#rejoin-the-cluster\n\
         To replace the data of the whole cluster, stop all members, and repeat this command"
    ))
}

/// The peers that serve, as far as `is_wanted` takes their cluster id. A list of `clusters` that lacks this member's
/// URL is not asked, since this host then has only a copy of its data.
fn serving(
    settings: &Settings,
    clusters: &[Vec<String>],
    is_wanted: impl Fn(ClusterId) -> bool + Copy + Send + 'static,
) -> Result<Vec<Serving>, Failure> {
    let host = settings.host();
    let urls = clusters.iter().filter(|urls| host.is_among(urls)).flatten();
    let urls = host.others(urls.cloned().collect());
    if urls.is_empty() {
        return Ok(Vec::new());
    }
    complete(async {
        let dialer = dialer(settings);
        let mut probes = JoinSet::new();
        for url in urls {
            probes.spawn(if_serving(dialer.clone(), url, host.peer_urls.clone(), is_wanted));
        }
        probes.join_all().await.into_iter().flatten().collect()
    })
}

async fn if_serving(
    dialer: Dialer,
    url: String,
    own: Vec<String>,
    is_wanted: impl Fn(ClusterId) -> bool,
) -> Option<Serving> {
    let (cluster, members) = members_at(&dialer, &url).await?;
    let lists_own = urls_of(&members).iter().any(|it| own.contains(it));
    if !is_wanted(cluster) {
        return None;
    }
    // This is a linearizable read, also in etcd since 3.5.
    let status = dialer.get(&url, "/downgrade/enabled", READ_TIMEOUT).await.ok()?.status();
    let serves = match status.as_u16() {
        404 => majority_answers(&dialer, cluster, members).await,
        _ => status.is_success(),
    };
    serves.then_some(Serving { url, lists_own })
}

/// etcd 3.4 does not tell a peer whether it has a leader, but a majority that runs elects one.
async fn majority_answers(dialer: &Dialer, cluster: ClusterId, members: Vec<Member>) -> bool {
    let mut probes = JoinSet::new();
    for voter in members.into_iter().filter(|member| !member.is_learner) {
        let dialer = dialer.clone();
        probes.spawn(async move {
            for url in &voter.peer_urls {
                if members_at(&dialer, url).await.is_some_and(|(id, _)| id == cluster) {
                    return true;
                }
            }
            false
        });
    }
    let answers = probes.join_all().await;
    answers.iter().filter(|has_answered| **has_answered).count() > answers.len() / 2
}

async fn members_at(dialer: &Dialer, url: &str) -> Option<(ClusterId, Vec<Member>)> {
    let listed = dialer.get(url, "/members", MEMBERS_TIMEOUT).await.ok()?;
    let cluster = listed.headers().get("x-etcd-cluster-id")?.to_str().ok()?.parse().ok()?;
    let records: Vec<Value> = serde_json::from_slice(listed.body()).ok()?;
    let members = records.iter().filter_map(|it| Member::decode(it.to_string().as_bytes()).ok());
    Some((cluster, members.collect()))
}

fn dialer(settings: &Settings) -> Dialer {
    let mut tls = etcd_bootstrap::tls::peer_settings(&settings.config.security);
    let Tls { cert_file, key_file, client_cert_file, client_key_file, trusted_ca_file, .. } =
        &mut tls;
    for file in [cert_file, key_file, client_cert_file, client_key_file, trusted_ca_file] {
        *file = file.take().map(|it| settings.directory().join(it));
    }
    let tls = tls.client().inspect_err(|error| {
        print_error(&format!("cannot ask peers with TLS whether they still serve: {error}\n"));
    });
    Dialer::new(DialOptions {
        tls: tls.ok(),
        connect_timeout: MEMBERS_TIMEOUT,
        ..DialOptions::default()
    })
}
