//! Reports the data that this member has kept aside. Only an operator deletes them.

use std::path::PathBuf;
use std::time::Duration;

use etcd_bootstrap::{blocking, damaged_copy};
use etcd_gateway::AppState;
use etcd_grpc::families;
use etcd_migration::DataPaths;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The labels of the metric: the paths below the data directory.
const DIRECTORIES: [&str; 2] = ["member.damaged", "member/state.kept"];

/// Registers the gauge `etcd_member_kept_data`, and returns the task that updates it. A scrape thus never waits for
/// the disk.
pub fn monitor(state: &AppState, paths: &DataPaths) -> impl Future<Output = ()> + use<> {
    let (found, latest) = watch::channel([false; 2]);
    families::register(&state.registry, "kept_data", move |families| {
        let series = DIRECTORIES.into_iter().zip(*latest.borrow());
        families.gauges(
            "etcd_member_kept_data",
            "Whether this directory holds earlier data of this member.",
            series.map(|(name, exists)| (vec![("directory", name)], exists.into())),
        );
    });
    let paths: [PathBuf; 2] = [damaged_copy(paths), state.views.storage.kept_copy()];
    async move {
        loop {
            let paths = paths.clone();
            found.send_replace(blocking(move || paths.map(|path| path.exists())).await);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
