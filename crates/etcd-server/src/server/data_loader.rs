//! Loads the data of a member at its start. If they are damaged, it gets them from the other members.

use etcd_apply::{Applier, Views};
use etcd_config::{Clustering, Discovery, Member};
use etcd_migration::DataPaths;
use etcd_storage::Log;
use etcd_transport::Dialer;

use crate::blocking::blocking;
use crate::data_directory::{
    Bootstrapped, DataDirectory, DataLocation, ensure_no_damaged_copy, has_damaged_copy,
    move_damaged_data,
};
use crate::import::import_etcd;
use crate::initial_cluster::initial_cluster;
use crate::{Error, bootstrap, file_permissions, rejoin};

/// The inputs needed to load the data of a member.
pub(super) struct DataLoader<'c> {
    pub(super) location: DataLocation,
    pub(super) member: &'c Member,
    pub(super) clustering: &'c Clustering,
    pub(super) discovery: &'c Discovery,
    pub(super) dialer: &'c Dialer,
    /// The dialer for members that the configuration names, while the data name none.
    pub(super) bootstrap_dialer: &'c Dialer,
    pub(super) max_learners: usize,
    pub(super) force_new_cluster: bool,
}

/// The data of a member.
pub(super) struct LoadedData {
    pub(super) log: Log,
    pub(super) applier: Applier,
    pub(super) views: Views,
    pub(super) bootstrapped: Bootstrapped,
    /// Whether the member was started before with these data.
    pub(super) is_restart: bool,
    pub(super) paths: DataPaths,
}

impl DataLoader<'_> {
    /// Loads the data. If they are damaged, moves them away and rejoins the cluster with the same id, provided
    /// that the other members agree.
    pub(super) async fn load(&self) -> Result<LoadedData, Error> {
        // Must come after Unix sockets are bound: their permissions depend on the operator's umask.
        file_permissions::keep_new_files_private();
        match self.load_own().await {
            Err(damage) if damage.is_damage() && self.has_others().await => {
                self.replace_damaged(damage).await
            }
            loaded => loaded,
        }
    }

    async fn load_own(&self) -> Result<LoadedData, Error> {
        import_etcd(self.location.paths.clone(), self.max_learners, self.dialer).await?;
        let mut data = self.open_directory().await?;
        let is_restart = data.identity.is_some();
        let bootstrapped = self.identify(&mut data).await?;
        if self.force_new_cluster {
            data.storage.begin_to_write()?;
            etcd_raft::force_new_cluster(&data.log, &data.storage, bootstrapped.identity.member)
                .await?;
        }
        let DataDirectory { log, storage, .. } = data;
        let open = move || {
            let opened = Applier::open(storage.clone())?;
            // Everything was read without an error, and nothing was changed yet.
            storage.begin_to_write()?;
            Ok::<_, Error>(opened)
        };
        let (applier, views) = blocking(open).await?;
        let paths = self.location.paths.clone();
        Ok(LoadedData { log, applier, views, bootstrapped, is_restart, paths })
    }

    async fn open_directory(&self) -> Result<DataDirectory, Error> {
        let location = self.location.clone();
        blocking(move || DataDirectory::open(&location)).await
    }

    /// Returns the identity of this member. If the data have none, determines it and stores it.
    async fn identify(&self, data: &mut DataDirectory) -> Result<Bootstrapped, Error> {
        if let Some(identity) = data.identity {
            // Raft uses the initial members only if the log is empty, because the first start was
            // interrupted.
            return Ok(Bootstrapped { identity, initial_members: data.initial_members.clone() });
        }
        // An earlier start has moved damaged data away, and was interrupted before it could rejoin.
        let rejoined = match has_damaged_copy(&self.location.paths) {
            true => self.rejoin().await?,
            false => None,
        };
        let bootstrapped = match rejoined {
            Some(bootstrapped) => bootstrapped,
            None => {
                let DataLoader { member, clustering, discovery, max_learners, .. } = *self;
                let dialer = self.bootstrap_dialer;
                bootstrap::bootstrap(&member.name, clustering, discovery, dialer, max_learners)
                    .await?
            }
        };
        data.set_identity(&bootstrapped).await?;
        Ok(bootstrapped)
    }

    async fn rejoin(&self) -> Result<Option<Bootstrapped>, Error> {
        let DataLoader { member, clustering, discovery, bootstrap_dialer, .. } = *self;
        rejoin::rejoin(&member.name, clustering, discovery, bootstrap_dialer).await
    }

    async fn has_others(&self) -> bool {
        let DataLoader { member, clustering, discovery, .. } = *self;
        let initial = initial_cluster(&member.name, clustering, discovery).await;
        let others =
            initial.is_ok_and(|initial| initial.iter().any(|(name, _)| *name != member.name));
        others && !self.force_new_cluster
    }

    async fn replace_damaged(&self, damage: Error) -> Result<LoadedData, Error> {
        tracing::warn!(%damage, "the data of this member are damaged; recovering from the other members");
        let refused = |reason: String| {
            Error::Data(format!("{damage}; cannot recover from the other members: {reason}"))
        };
        ensure_no_damaged_copy(&self.location.paths).map_err(|error| refused(error.to_string()))?;
        let rejoined = self.rejoin().await.map_err(|error| refused(error.to_string()))?;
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
