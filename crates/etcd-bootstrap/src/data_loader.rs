//! Loads the data of a member at its start. If they are damaged, it gets them from the other members.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use etcd_apply::{Applier, Views};
use etcd_budget::Budget;
use etcd_config::{Clustering, Discovery, Member, ServerConfig};
use etcd_membership::Member as Peer;
use etcd_migration::DataPaths;
use etcd_raft::{Identity, Membership};
use etcd_storage::{Log, StorageOptions};
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::blocking::blocking;
use crate::data_directory::{
    Bootstrapped, DataDirectory, DataLocation, FirstStart, ensure_no_damaged_copy,
    has_damaged_copy, move_damaged_data, stored_members, unmark_damaged,
};
use crate::founders::Founders;
use crate::import::{Import, ImportOptions};
use crate::initial_cluster::{initial_cluster, others};
use crate::{Error, bootstrap, file_owner, rejoin};

/// The inputs needed to load the data of a member.
///
/// It creates the directory `member` with the mode 0700. The files of the state in it follow the umask of the process.
pub struct DataLoader<'c> {
    location: DataLocation,
    member: &'c Member,
    clustering: &'c Clustering,
    discovery: &'c Discovery,
    dialer: &'c Dialer,
    bootstrap_dialer: &'c Dialer,
    max_learners: usize,
    force_new_cluster: bool,
    budget: Budget,
    asks_founders: watch::Sender<bool>,
    /// Why the member must not start, unless it joins a running cluster.
    refusal: Option<&'c str>,
}

/// The data of a member.
#[non_exhaustive]
pub struct LoadedData {
    /// The member and its cluster.
    pub identity: Identity,
    /// The members that an empty log begins with; `None` if the member joins a running cluster.
    pub initial_members: Option<Membership>,
    /// The raft log.
    pub log: Log,
    /// The state machine.
    pub applier: Applier,
    /// The read side of the state machine.
    pub views: Views,
    /// Whether the member was started before with these data.
    pub is_restart: bool,
    /// Where the data are.
    pub paths: DataPaths,
    /// Detects that the cluster was founded beside a running one.
    pub founders: Founders,
}

impl<'c> DataLoader<'c> {
    /// `dialer` reaches the members that the data name, and `bootstrap_dialer` those that only the
    /// configuration names.
    pub fn for_member(
        config: &'c ServerConfig,
        storage: StorageOptions,
        budget: Budget,
        dialer: &'c Dialer,
        bootstrap_dialer: &'c Dialer,
    ) -> DataLoader<'c> {
        let ServerConfig { member, clustering, discovery, tuning, unsafe_flags, .. } = config;
        DataLoader {
            location: DataLocation::of(member, unsafe_flags, storage),
            member,
            clustering,
            discovery,
            dialer,
            bootstrap_dialer,
            max_learners: tuning.max_learners,
            force_new_cluster: unsafe_flags.force_new_cluster,
            budget,
            asks_founders: watch::Sender::new(false),
            refusal: None,
        }
    }

    /// With a `refusal`, only a member without data that joins a running cluster is loaded. Any other fails with that
    /// text, before it imports or changes data, or founds a cluster.
    #[must_use]
    pub fn refusing_unless_joining(self, refusal: Option<&'c str>) -> DataLoader<'c> {
        DataLoader { refusal, ..self }
    }

    /// True while [`DataLoader::load`] has found no data, and asks the other initial members whether they serve a
    /// cluster. They may be asking the same, so the peer port should refuse their requests meanwhile. At other times a
    /// request should wait: the answer of a member with data keeps them from founding a second cluster.
    pub fn asks_founders(&self) -> watch::Receiver<bool> {
        self.asks_founders.subscribe()
    }

    /// Converts a copy of etcd's data, if the directory has any. Finish that import before [`DataLoader::load`].
    ///
    /// # Errors
    /// The data cannot be used or exceed the quota. Nothing was changed.
    pub fn prepare_import(&self) -> BoxFuture<'_, Result<Option<Import>, Error>> {
        Box::pin(async move {
            let options = ImportOptions {
                paths: self.location.paths.clone(),
                clustering: self.clustering,
                max_learners: self.max_learners,
                quota_bytes: self.member.quota_backend_bytes,
                force_new_cluster: self.force_new_cluster,
            };
            let import = self.explain(Import::prepare(options, self.dialer).await).await?;
            if import.is_some() {
                self.check_refusal()?;
            }
            Ok(import)
        })
    }

    /// Loads the data. If they are damaged, moves them away and rejoins the cluster with the same id, provided
    /// that the other members agree. Data of an etcd that are still there are imported without waiting for a quorum,
    /// which needs a listener: see [`DataLoader::prepare_import`].
    pub fn load(&self) -> BoxFuture<'_, Result<LoadedData, Error>> {
        Box::pin(async move {
            etcd_migration::check_format(&self.location.paths.member())?;
            if self.force_new_cluster {
                unmark_damaged(&self.location.paths.member());
            }
            match self.explain(self.load_own().await).await {
                Err(damage) if damage.is_damage() && !self.force_new_cluster => {
                    self.replace_damaged(damage).await
                }
                loaded => loaded,
            }
        })
    }

    fn check_refusal(&self) -> Result<(), Error> {
        self.refusal.map_or(Ok(()), |reason| Err(Error::Configuration(reason.to_owned())))
    }

    /// Adds the remedy to an error that files of another user have caused.
    async fn explain<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        let paths = self.location.paths.clone();
        match result {
            Ok(done) => Ok(done),
            Err(error) => Err(blocking(move || file_owner::explain(error, &paths)).await),
        }
    }

    async fn load_own(&self) -> Result<LoadedData, Error> {
        if let Some(import) = self.prepare_import().await? {
            import.commit().await?;
        }
        let mut data = self.open_directory().await?;
        file_owner::warn_if_root(&self.location.paths);
        data.log.use_reserve_of(&data.storage);
        let is_restart = data.identity.is_some();
        let Bootstrapped { identity, first_start } = self.identify(&mut data).await?;
        let initial_members = first_start.into_initial_members();
        let dialer = if is_restart { self.dialer } else { self.bootstrap_dialer };
        let directory = self.location.paths.member();
        let founders = Founders::new(identity, initial_members.as_ref(), dialer, &directory);
        if self.force_new_cluster {
            data.storage.internals().begin_to_write()?;
            let now = UNIX_EPOCH.elapsed().map_or(0, |it| it.as_micros() as i64);
            etcd_raft::force_new_cluster_at(&data.log, &data.storage, identity.member, now).await?;
        } else if is_restart && founders.has_refused().await {
            founders.wait_for_other_cluster().await;
        }
        let DataDirectory { log, storage, .. } = data;
        let (is_forced, paths) = (self.force_new_cluster, self.location.paths.clone());
        let budget = self.budget.clone();
        let open = move || {
            let members = etcd_raft::Applied::load(&storage)?.membership.members;
            storage.internals().set_only_copy(is_forced || members.len() == 1);
            let opened = Applier::with_budget(storage.clone(), budget)?;
            // Everything was read without an error, and nothing was changed yet.
            storage.internals().begin_to_write()?;
            // A full disk must not keep the member from starting.
            if let Err(error) = etcd_migration::guard_against_etcd(&paths) {
                tracing::warn!(%error, "failed to guard the data directory; never start etcd on it");
            }
            etcd_migration::note_format(&paths, &opened.1);
            if is_restored(&opened.1) {
                log.write(etcd_raft::mark_restored(&log, opened.1.mvcc.revision().unsigned_abs()))?;
                // A lone member needs no checksum yet, because members that join it get a copy of
                // its state.
                if members.len() > 1 {
                    opened.0.checksum_state()?;
                }
            }
            Ok::<_, Error>((opened, log))
        };
        let ((applier, views), log) = blocking(open).await?;
        let paths = self.location.paths.clone();
        Ok(LoadedData {
            identity,
            initial_members,
            log,
            applier,
            views,
            is_restart,
            paths,
            founders,
        })
    }

    async fn open_directory(&self) -> Result<DataDirectory, Error> {
        let location = self.location.clone();
        blocking(move || DataDirectory::open(&location)).await
    }

    /// Returns the identity of this member. If the data have none, determines it and stores it.
    async fn identify(&self, data: &mut DataDirectory) -> Result<Bootstrapped, Error> {
        if let Some(identity) = data.identity {
            self.check_refusal()?;
            // Raft uses the initial members only if the log is empty, because the first start was
            // interrupted.
            let first_start = data
                .initial_members
                .clone()
                .map_or(FirstStart::Join(Vec::new()), FirstStart::Found);
            return Ok(Bootstrapped { identity, first_start });
        }
        let paths = self.location.paths.clone();
        let rejoined = match blocking(move || etcd_migration::peers_to_join(&paths)).await? {
            Some(urls) => {
                let DataLoader { clustering, bootstrap_dialer: dialer, max_learners, .. } = *self;
                Some(bootstrap::join_through(urls, clustering, dialer, max_learners).await?)
            }
            // An earlier start has moved damaged data away, and was interrupted before it could rejoin.
            None if has_damaged_copy(&self.location.paths) => {
                self.find_cluster(&self.others().await).await?
            }
            None => None,
        };
        let bootstrapped = match rejoined {
            Some(bootstrapped) => bootstrapped,
            None => {
                let DataLoader { member, clustering, discovery, max_learners, .. } = *self;
                let dialer = self.bootstrap_dialer;
                let directory = self.location.paths.member();
                let name = &member.name;
                bootstrap::bootstrap(
                    name,
                    clustering,
                    discovery,
                    dialer,
                    max_learners,
                    &directory,
                    &self.asks_founders,
                )
                .await?
            }
        };
        if matches!(bootstrapped.first_start, FirstStart::Found(_)) {
            self.check_refusal()?;
        }
        data.set_identity(&bootstrapped).await?;
        Ok(bootstrapped)
    }

    async fn find_cluster(&self, others: &[Peer]) -> Result<Option<Bootstrapped>, Error> {
        rejoin::find_cluster(others, self.clustering, self.bootstrap_dialer).await
    }

    /// The other members that the damaged data or the configuration name. The flags of a cluster's first member
    /// name none.
    async fn others(&self) -> Vec<Peer> {
        let DataLoader { member, clustering, discovery, .. } = *self;
        let location = self.location.clone();
        let mut peers = blocking(move || stored_members(&location)).await;
        if let Ok(initial) = initial_cluster(&member.name, clustering, discovery).await {
            peers.extend(others(&initial, &member.name));
        }
        let mut seen = BTreeSet::new();
        peers.retain(|it| !rejoin::is_own(it, clustering) && seen.insert(it.peer_urls.clone()));
        peers
    }

    async fn replace_damaged(&self, damage: Error) -> Result<LoadedData, Error> {
        let others = self.others().await;
        if others.is_empty() {
            tracing::warn!(
                "the damaged data name no other member; if there are others, list them in \
                 --initial-cluster, and this member recovers from them"
            );
            return Err(Error::Data(format!(
                "{damage}; nothing was changed: `etcdutl compare` says whether a backup, a snapshot or \
                 `etcdutl salvage` of these data has the most"
            )));
        }
        tracing::warn!(%damage, "the data of this member are damaged; recovering from the other members");
        let refused = |reason: String| {
            Error::Data(format!("{damage}; cannot recover from the other members: {reason}"))
        };
        ensure_no_damaged_copy(&self.location.paths).map_err(|error| refused(error.to_string()))?;
        let rejoined =
            self.find_cluster(&others).await.map_err(|error| refused(error.to_string()))?;
        let bootstrapped =
            rejoined.ok_or_else(|| refused("it is not a member of the cluster".to_owned()))?;
        let paths = self.location.paths.clone();
        let kept = blocking(move || move_damaged_data(&paths)).await;
        let kept = kept.map_err(|error| refused(error.to_string()))?;
        tracing::warn!(
            kept = %kept.display(),
            "rejoining with the data of the other members; remove the damaged data when no longer needed"
        );
        self.open_directory().await?.set_identity(&bootstrapped).await?;
        self.load_own().await
    }
}

/// Whether the state is as `etcdutl snapshot restore` leaves it: one entry of the first term has added each member.
fn is_restored(views: &Views) -> bool {
    let (applied, cluster) = (views.applied(), views.cluster());
    (applied.term, applied.index) == (1, cluster.members.len() as u64)
        && cluster.members.iter().all(|member| member.client_urls.is_empty())
}
