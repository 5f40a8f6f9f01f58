//! The background tasks of a member, and what it does once before it serves clients.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use etcd_api::Api;
use etcd_bootstrap::{peer_client, peers_file};
use etcd_config::{Clustering, Member, Tuning};
use etcd_membership::MemberId;
use etcd_monitors::cluster_version::VersionMonitor;
use etcd_monitors::corruption::CorruptionChecker;
use etcd_monitors::{
    checksum_alarm, clock_drift, disk_space, file_maintenance, flush, slow_disk, stalled_disk,
};
use etcd_raft::Agreement;
use etcd_transport::Dialer;
use futures_util::FutureExt;

use super::Server;
use crate::{Error, publish, settings};

/// How often a member without a quorum checks whether another member runs etcd.
const ETCD_CHECK_INTERVAL: Duration = Duration::from_secs(2);

impl Server {
    /// Publishes the name and client URLs of this member, and waits until it is a voter and has compared its data.
    ///
    /// # Errors
    /// `Removed` if the member was removed, `Configuration` if another member runs etcd, or any fatal error.
    pub(super) async fn publish(
        self,
        id: MemberId,
        member: &Member,
        clustering: &Clustering,
        dialer: &Dialer,
        timeout: Duration,
    ) -> Result<Server, Error> {
        let urls = clustering.advertise_client_urls.iter().map(|url| url.as_str().to_owned());
        let urls = urls.collect();
        let publishing = async {
            publish::attributes(&self.raft, id, member.name.clone(), urls, timeout).await;
            publish::wait_until_voter(&self.raft).await;
            if self.raft.compare_checksums().await == Agreement::Outvoted {
                // `failed` has the error.
                std::future::pending().await
            }
        };
        tokio::select! {
            () = publishing => {}
            error = self.failed() => {
                // `stop` would flush the state to a disk that may have failed.
                self.clients.cancel();
                self.peers.cancel();
                return Err(error);
            }
            error = self.wait_for_etcd(id, dialer) => {
                self.stop().await;
                return Err(error);
            }
            () = self.removed() => {
                self.stop().await;
                return Err(Error::Removed);
            }
        }
        // All entries that were in the log before this start are applied.
        self.views.auth.tokens().catch_up();
        let has_peers = self.views.cluster().members.len() > 1;
        if has_peers && self.authentication.issues_simple_tokens(&self.views.auth) {
            tracing::info!("waiting for the newest auth tokens");
            // etcd's Go client logs in just before it opens a stream, and gives up if that token is unknown here.
            tokio::time::sleep(member.election_timeout / 2).await;
        }
        Ok(self)
    }

    /// Compares the keys of a restarted member with those of the others, if that is enabled. The member must
    /// have applied all entries that were committed when it was started.
    pub(super) async fn check_corruption_once(
        self,
        is_restart: bool,
        checker: &CorruptionChecker,
        member: &Member,
    ) -> Result<Server, Error> {
        if is_restart
            && member.feature_gates.initial_corrupt_check
            && let Err(error) = checker.initial_check().await
        {
            self.stop().await;
            return Err(error);
        }
        Ok(self)
    }

    /// Completes if another member runs etcd.
    async fn wait_for_etcd(&self, own: MemberId, dialer: &Dialer) -> Error {
        loop {
            let cluster = self.views.cluster();
            let others = cluster.members.iter().filter(|member| member.id != own);
            if let Err(error) =
                peer_client::ensure_no_etcd(dialer, &others.collect::<Vec<_>>()).await
            {
                return error;
            }
            tokio::time::sleep(ETCD_CHECK_INTERVAL).await;
        }
    }

    /// Starts the tasks that run as long as clients are served.
    pub(super) fn start_background_tasks(
        &self,
        api: &Api,
        clustering: &Clustering,
        dialer: &Dialer,
    ) -> Result<(), Error> {
        let directories = vec![self.paths.member(), self.paths.log()];
        self.spawn_until_stop(disk_space::monitor(
            self.raft.clone(),
            self.views.storage.clone(),
            directories,
        ));
        self.spawn_until_stop(clock_drift::monitor(
            api.member_id,
            self.views.clone(),
            dialer.clone(),
        ));
        let (views, tasks) = (self.views.clone(), self.client_tasks.clone());
        self.spawn_until_stop(file_maintenance::run(api.member_id, views, dialer.clone(), tasks));
        self.spawn_until_stop(peers_file::update(self.raft.clone(), self.paths.member()));
        self.spawn_until_stop(flush::run(self.views.storage.clone()));
        self.spawn_until_stop(slow_disk::monitor(self.raft.clone()));
        self.spawn_until_stop(stalled_disk::monitor(self.raft.clone()));
        self.spawn_until_stop(etcd_api::expire_leases(api.clone()));
        self.spawn_until_stop(etcd_api::raise_alarms(api.clone()));
        self.spawn_until_stop(etcd_api::reap_tokens(self.views.auth.clone()));
        let fresh = etcd_api::keep_tokens_fresh(self.views.auth.clone(), self.raft.clone());
        self.spawn_until_stop(fresh);
        if let Some(retention) = settings::retention(clustering)? {
            self.spawn_until_stop(etcd_api::auto_compact(api.clone(), retention));
        }
        Ok(())
    }

    /// The backup outlasts the clients, for the sake of their last writes.
    pub(super) fn start_backup(&self) {
        let backup = self.backup.clone().run();
        self.peer_tasks.spawn(self.peers.clone().run_until_cancelled_owned(backup));
    }

    /// Starts the alarm for checksums, and the periodic corruption checks that are enabled.
    pub(super) fn start_corruption_checks(
        &self,
        checker: CorruptionChecker,
        member: &Member,
        tuning: &Tuning,
        timeout: Duration,
    ) {
        let (raft, views) = (self.raft.clone(), self.views.clone());
        self.spawn_until_stop(checksum_alarm::monitor(raft, views, timeout));
        let period = tuning.corrupt_check_time;
        if !period.is_zero() {
            let checker = checker.clone();
            self.spawn_until_stop(checker.check_periodically(self.raft.clone(), period, timeout));
        }
        if member.feature_gates.compact_hash_check {
            let period = tuning.compact_hash_check_time;
            self.spawn_until_stop(checker.check_compactions(self.raft.clone(), period, timeout));
        }
    }

    /// Spawns a task that runs until clients are no longer served.
    pub(super) fn spawn_until_stop(&self, work: impl Future<Output = ()> + Send + 'static) {
        let (stop, task_panicked) = (self.clients.clone(), self.task_panicked.clone());
        self.client_tasks.spawn(async move {
            let work = AssertUnwindSafe(work).catch_unwind();
            if let Some(Err(_)) = stop.run_until_cancelled(work).await {
                // Without this task leases may never expire, or alarms never be raised.
                task_panicked.cancel();
            }
        });
    }

    /// Starts to update the cluster version while this member is the leader.
    pub(super) fn start_version_updates(
        &self,
        dialer: Dialer,
        timeout: Duration,
        downgrade_check: Duration,
    ) {
        let (raft, views) = (self.raft.clone(), self.views.clone());
        let versions = VersionMonitor::new(raft, views, dialer, timeout);
        self.spawn_until_stop(versions.clone().update());
        self.spawn_until_stop(versions.end_downgrade(downgrade_check));
    }
}
