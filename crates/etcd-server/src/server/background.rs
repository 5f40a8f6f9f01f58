//! The background tasks of a member, and what it does once before it serves clients.

use std::time::Duration;

use etcd_bootstrap::{peer_client, peers_file};
use etcd_config::ServerConfig;
use etcd_monitors::cluster_version::VersionMonitor;
use etcd_monitors::corruption::CorruptionChecker;
use etcd_monitors::limits_file::LocalLimits;
use etcd_monitors::{
    checksum_alarm, clock_drift, disk_space, etcd_peers, kept_data, memory, slow_disk,
};
use etcd_monitors::{file_maintenance, flush};
use etcd_raft::Agreement;

use super::Server;
use crate::{Error, publish, settings, start_files};

/// How often a member without data and without a quorum checks whether another member runs etcd.
const ETCD_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Whether the member has its process to itself, so that all resident memory is its own.
#[derive(Clone, Copy)]
pub(crate) enum Process {
    Own,
    Shared,
}

impl Server {
    /// Publishes the name and client URLs of this member, and waits until it is a voter and has compared its data.
    ///
    /// # Errors
    /// `Removed` if the member was removed, `Configuration` if another member serves another cluster, or runs etcd while
    /// this one starts without data, or any fatal error.
    pub(super) async fn publish(self, is_restart: bool) -> Result<Server, Error> {
        let (id, name) = (self.identity.member, self.config.member.name.clone());
        let publishing = async {
            publish::attributes(
                &self.raft,
                id,
                name,
                self.client_urls(),
                self.http.request_timeout,
            )
            .await;
            publish::wait_until_voter(&self.raft).await;
            if self.raft.compare_checksums().await == Agreement::Outvoted {
                // An outvoted member fails, so the branch for `failed` below returns the error.
                std::future::pending::<()>().await;
            }
            self.founders.check(&self.views).await
        };
        tokio::select! {
            checked = publishing => if let Err(error) = checked {
                self.stop().await;
                return Err(error);
            },
            // `stop` would flush the state to a disk that may have failed.
            error = self.failed() => return Err(error),
            error = self.wait_for_etcd(), if !is_restart => {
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
            tokio::time::sleep(self.config.member.election_timeout / 2).await;
        }
        Ok(self)
    }

    /// Compares the keys of a restarted member with those of the others, if that is enabled. The member must
    /// have applied all entries that were committed when it was started.
    pub(super) async fn check_corruption_once(self, is_restart: bool) -> Result<Server, Error> {
        if is_restart
            && self.config.member.feature_gates.initial_corrupt_check
            && let Err(error) = self.corruption_checker().initial_check().await
        {
            self.stop().await;
            return Err(error);
        }
        Ok(self)
    }

    /// Completes if another member runs etcd.
    async fn wait_for_etcd(&self) -> Error {
        let (own, dialer) = (self.identity.member, &self.dialer);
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

    /// Starts the tasks that need no quorum.
    pub(super) fn start_background_tasks(
        &self,
        limits: LocalLimits,
        process: Process,
    ) -> Result<(), Error> {
        let Server { config, raft, views, dialer, services, tasks, paths, .. } = self;
        let id = self.identity.member;
        if let Some(retention) = settings::retention(&config.clustering)? {
            tasks.spawn(services.auto_compact(retention));
        }
        tasks.spawn(services.expire_leases());
        tasks.spawn(services.raise_alarms());
        tasks.spawn(etcd_api::reap_tokens(views.auth.clone()));
        tasks.spawn(etcd_api::keep_tokens_fresh(views.auth.clone(), raft.clone()));

        tasks.spawn(file_maintenance::run(views.storage.clone(), tasks.background.clone()));
        tasks.spawn(flush::run(views.storage.clone()));
        tasks.spawn(peers_file::update(raft.clone(), paths.member()));

        raft.set_leader_priority(config.role.leader_priority);
        if config.role.read_replica {
            views.serve_as_read_replica();
        }
        tasks.spawn(limits.start(&self.http));
        tasks.spawn(etcd_monitors::prefix_history::monitor(views.clone()));
        let directories = vec![paths.state(), paths.log()];
        tasks.spawn(disk_space::monitor(raft.clone(), views.storage.clone(), directories));
        tasks.spawn(kept_data::monitor(&self.http, paths));
        tasks.spawn(etcd_monitors::start_files::monitor(
            &self.http,
            start_files::list(config, views),
        ));
        tasks.spawn(slow_disk::monitor(raft.clone()));
        tasks.spawn(clock_drift::monitor(raft.clone(), views.clone(), dialer.clone()));
        tasks.spawn(etcd_peers::monitor(&self.http, id, dialer.clone()));
        match process {
            Process::Own => tasks.spawn(memory::monitor(views.clone())),
            Process::Shared => tasks.spawn(memory::estimate(views.clone())),
        }
        self.start_corruption_checks();
        tasks.spawn(self.backup.clone().report_newest());
        Ok(())
    }

    /// Starts the alarm for checksums, and the periodic corruption checks that are enabled.
    fn start_corruption_checks(&self) {
        let Server { config: ServerConfig { member, tuning, .. }, raft, tasks, .. } = self;
        let (checker, timeout) = (self.corruption_checker(), self.http.request_timeout);
        tasks.spawn(checksum_alarm::monitor(raft.clone(), self.views.clone(), timeout));
        let period = tuning.corrupt_check_time;
        if !period.is_zero() {
            tasks.spawn(checker.clone().check_periodically(raft.clone(), period, timeout));
        }
        if member.feature_gates.compact_hash_check {
            tasks.spawn(checker.check_compactions(
                raft.clone(),
                tuning.compact_hash_check_time,
                timeout,
            ));
        }
    }

    fn corruption_checker(&self) -> CorruptionChecker {
        CorruptionChecker::new(self.identity, self.views.clone(), self.dialer.clone())
    }

    /// Starts the updates of the cluster version, and the backup.
    pub(super) fn start_tasks_with_quorum(&self) {
        let Server { raft, views, dialer, tasks, .. } = self;
        let versions = VersionMonitor::new(
            raft.clone(),
            views.clone(),
            dialer.clone(),
            self.http.request_timeout,
        );
        tasks.spawn(versions.clone().update());
        tasks.spawn(versions.end_downgrade(self.config.tuning.downgrade_check_time));
        // The backup outlasts the clients, for the sake of their last writes.
        tasks
            .peers
            .spawn(tasks.stop_peers.clone().run_until_cancelled_owned(self.backup.clone().run()));
    }
}
