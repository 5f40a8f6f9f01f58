//! Imports the data of an etcd at the first start.

use etcd_apply::Version;
use etcd_membership::Member;
use etcd_migration::{DataPaths, EtcdDirectory};
use etcd_transport::Dialer;

use crate::blocking::blocking;
use crate::{Error, check_cluster_version, peer_client};

/// Imports the data of an etcd, if the data directory has any.
///
/// # Errors
/// The data cannot be used, or another member of the cluster still runs etcd. Nothing was changed.
pub(crate) async fn import_etcd(
    paths: DataPaths,
    max_learners: usize,
    dialer: &Dialer,
) -> Result<(), Error> {
    let found = blocking(move || EtcdDirectory::find(&paths, max_learners)).await?;
    let Some(directory) = found else { return Ok(()) };
    check_cluster_version(directory.cluster_version().and_then(Version::parse))?;
    let own = directory.identity().member;
    let others = directory.members().iter().filter(|member| member.id != own);
    let others: Vec<&Member> = others.collect();
    peer_client::ensure_no_etcd(dialer, &others).await?;
    Ok(blocking(move || directory.import()).await?)
}
