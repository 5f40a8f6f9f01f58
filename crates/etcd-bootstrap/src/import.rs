//! Imports the data of an etcd at the first start.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use etcd_apply::Version;
use etcd_config::Clustering;
use etcd_membership::{Member, MemberId, Members};
use etcd_migration::{DataPaths, EtcdDirectory, StagedImport};
use etcd_raft::{Identity, calling_member};
use etcd_transport::Dialer;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, interval_at, sleep};

use crate::blocking::blocking;
use crate::peer_client::{self, ETCD_PROBE_PATH, Program, VERSION_TIMEOUT, has_served};
use crate::{Error, check_cluster_version, rejoin};

/// The pause before a peer is probed again.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// A member that has not dialed for this long may have gone back to etcd.
const CALLER_TIMEOUT: Duration = Duration::from_secs(5);
/// When a waiting member first logs why it waits, and how often it repeats that.
const FIRST_LOG_DELAY: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A converted copy of an etcd's data that has passed all local checks. etcd can still start on the directory, and
/// dropping this removes the copy.
///
/// A peer that rejects this member or is silent may run etcd, so only a response proves that it does not. The copy
/// replaces etcd's files once a quorum has responded as this server, or has dialed this member as such.
/// No member could serve before that anyway.
pub struct Import {
    staged: StagedImport,
    own: Identity,
    /// The members at the end of the log.
    members: Members,
    needs_quorum: bool,
    /// When each member last dialed this one, after it had converted its own data.
    callers: watch::Sender<BTreeMap<MemberId, Instant>>,
    dialer: Dialer,
}

/// The settings that an import depends on.
pub(crate) struct ImportOptions<'c> {
    pub(crate) paths: DataPaths,
    pub(crate) clustering: &'c Clustering,
    pub(crate) max_learners: usize,
    pub(crate) quota_bytes: i64,
    pub(crate) force_new_cluster: bool,
}

impl Import {
    /// Returns `None` if the data directory has no data of an etcd.
    pub(crate) async fn prepare(
        options: ImportOptions<'_>,
        dialer: &Dialer,
    ) -> Result<Option<Import>, Error> {
        let ImportOptions { paths, clustering, max_learners, quota_bytes, force_new_cluster } =
            options;
        let found = blocking(move || EtcdDirectory::find(&paths, max_learners)).await?;
        let Some(directory) = found else { return Ok(None) };
        check_cluster_version(directory.cluster_version().and_then(Version::parse))?;
        let own = directory.identity();
        let staged = blocking(move || {
            let staged = directory.stage()?;
            staged.check_quota(quota_bytes).map(|()| staged)
        });
        let staged = staged.await?;
        let members = staged.members().clone();
        // As in etcd, the flag has no effect once there are data, so it may be out of date.
        let differing = members.get(own.member).filter(|it| !rejoin::is_own(it, clustering));
        if let Some(stored) = differing {
            tracing::warn!(
                stored_peer_urls = stored.peer_urls.join(","),
                "the stored peer URLs of this member differ from --initial-advertise-peer-urls; \
                 members dial the stored ones, so keep those reachable, or \
                 change them with `etcdctl member update`"
            );
        }
        let needs_quorum = !force_new_cluster;
        Ok(Some(Import {
            staged,
            own,
            members,
            needs_quorum,
            callers: watch::Sender::default(),
            dialer: dialer.clone(),
        }))
    }

    /// The routes that the peer listener must serve during [`Import::finish`]. They respond to the probe as a running
    /// member does, and refuse all else.
    pub fn routes(&self) -> Router {
        let (own, members, callers) = (self.own, self.members.clone(), self.callers.clone());
        Router::new().fallback(move |uri: Uri, headers: HeaderMap| async move {
            let (from, to) = parse_probe_query(uri.query().unwrap_or_default());
            let is_addressed_here = to == Some(own.member);
            let prober = from.filter(|id| is_addressed_here && members.get(*id).is_some());
            if let Some(caller) =
                prober.or(calling_member(&headers, own)).and_then(|id| members.get(id))
            {
                callers.send_modify(|callers| _ = callers.insert(caller.id, Instant::now()));
            }
            match uri.path() == ETCD_PROBE_PATH {
                // The stored URL of a peer may lead here, as one on `localhost` does.
                true if uri.query().is_some() && !is_addressed_here => {
                    StatusCode::MISDIRECTED_REQUEST
                }
                true => StatusCode::NOT_FOUND,
                false => StatusCode::SERVICE_UNAVAILABLE,
            }
        })
    }

    /// Waits until a quorum of the members runs this server, and then replaces etcd's files.
    ///
    /// # Errors
    /// `Configuration` if another member runs etcd; nothing was changed. `Data` if a rename fails.
    pub fn finish(self) -> BoxFuture<'static, Result<(), Error>> {
        Box::pin(async move {
            if self.needs_quorum {
                self.wait_for_quorum().await?;
            }
            self.commit().await
        })
    }

    /// Replaces etcd's files, unless a peer responds as etcd.
    pub(crate) async fn commit(self) -> Result<(), Error> {
        peer_client::ensure_no_etcd(&self.dialer, &others(&self.members, self.own.member)).await?;
        let staged = self.staged;
        Ok(blocking(move || staged.commit()).await?)
    }

    async fn wait_for_quorum(&self) -> Result<(), Error> {
        let (mut probes, mut imports) = (FuturesUnordered::new(), FuturesUnordered::new());
        // The URLs whose latest probe has not found this server, with the reason.
        let mut missing: BTreeMap<&str, String> = BTreeMap::new();
        for peer in others(&self.members, self.own.member) {
            for url in &peer.peer_urls {
                missing.insert(url, format!("{url}: no answer yet"));
                probes.push(self.probe(peer, url, Duration::ZERO));
            }
        }
        let mut callers = self.callers.subscribe();
        let mut log = interval_at(Instant::now() + FIRST_LOG_DELAY, LOG_INTERVAL);
        while !self.has_quorum(&missing) {
            tokio::select! {
                Some((peer, url, program)) = probes.next() => {
                    if matches!(program, Program::ThisServer) {
                        imports.push(self.has_imported(peer));
                    }
                    match program {
                        Program::Etcd => return Err(peer_client::running_etcd(url)),
                        Program::ThisServer => missing.remove(url),
                        Program::Unknown(reason) => missing.insert(url, reason),
                    };
                    probes.push(self.probe(peer, url, PROBE_INTERVAL));
                }
                Some(has_imported) = imports.next() => if has_imported {
                    break;
                },
                _ = callers.changed() => {}
                _ = log.tick() => tracing::warn!(
                    peers = missing.values().cloned().collect::<Vec<_>>().join("; "),
                    "the import waits until a quorum of the members runs etcd-rust, and answers or \
                     dials this one; until then etcd can still start on these data"
                ),
            }
        }
        Ok(())
    }

    async fn probe<'p>(
        &self,
        peer: &'p Member,
        url: &'p str,
        delay: Duration,
    ) -> (&'p Member, &'p str, Program) {
        sleep(delay).await;
        let path = format!("{ETCD_PROBE_PATH}?{}", probe_query(self.own.member, peer.id));
        (peer, url, peer_client::probe(&self.dialer, url, &path, VERSION_TIMEOUT).await)
    }

    /// Whether a peer runs on this cluster's imported data. It has then seen a quorum that this member may not reach.
    async fn has_imported(&self, peer: &Member) -> bool {
        let knows_this = |it: &Member| it.id == self.own.member && has_served(it);
        let response = peer_client::fetch_cluster(&self.dialer, peer, VERSION_TIMEOUT).await;
        response.is_ok_and(|it| it.cluster == self.own.cluster && it.members.iter().any(knows_this))
    }

    /// A voter that has never served counts as present: it may have to join through this member first.
    fn has_quorum(&self, missing: &BTreeMap<&str, String>) -> bool {
        let absent = self.members.voters().filter(|voter| {
            let has_responded = voter.peer_urls.iter().any(|it| !missing.contains_key(it.as_str()));
            let has_dialed = self
                .callers
                .borrow()
                .get(&voter.id)
                .is_some_and(|at| at.elapsed() < CALLER_TIMEOUT);
            has_served(voter) && !has_responded && !has_dialed
        });
        absent.count() <= self.members.voters().count().saturating_sub(1) / 2
    }
}

fn probe_query(from: MemberId, to: MemberId) -> String {
    format!("from={from}&to={to}")
}

/// The ids `from` and `to` of a [`probe_query`].
fn parse_probe_query(query: &str) -> (Option<MemberId>, Option<MemberId>) {
    let id = |prefix: &str| -> Option<MemberId> {
        query.split('&').find_map(|pair| pair.strip_prefix(prefix))?.parse().ok()
    };
    (id("from="), id("to="))
}

fn others(members: &Members, own: MemberId) -> Vec<&Member> {
    members.iter().filter(|member| member.id != own).collect()
}
