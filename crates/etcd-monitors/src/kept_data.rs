//! Reports the data that this member has kept aside. Only an operator deletes them.

use std::time::Duration;

use etcd_bootstrap::{blocking, damaged_copy};
use etcd_gateway::AppState;
use etcd_metrics::families;
use etcd_migration::DataPaths;
use etcd_storage::KeptCopy;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The one directory that has a series also while it does not exist.
const DAMAGED: &str = "member.damaged";

/// Registers the gauge `etcd_member_kept_data`, and returns the task that updates it. A scrape thus never waits for
/// the disk.
pub fn monitor(state: &AppState, paths: &DataPaths) -> impl Future<Output = ()> + use<> {
    let (found, latest) = watch::channel(vec![(DAMAGED.to_owned(), false)]);
    families::register(&state.registry, "kept_data", move |families| {
        let series = latest.borrow().clone();
        families.gauges(
            "etcd_member_kept_data",
            "Whether this directory holds earlier data of this member.",
            series.iter().map(|(name, exists)| (vec![("directory", &**name)], (*exists).into())),
        );
    });
    let paths = paths.clone();
    async move {
        loop {
            let paths = paths.clone();
            found.send_replace(blocking(move || directories(&paths)).await);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The paths below the data directory, each with whether it exists.
fn directories(paths: &DataPaths) -> Vec<(String, bool)> {
    let states = KeptCopy::list(&paths.state()).into_iter().filter_map(|copy| {
        Some((copy.path.strip_prefix(&paths.data_dir).ok()?.display().to_string(), true))
    });
    [(DAMAGED.to_owned(), damaged_copy(paths).exists())].into_iter().chain(states).collect()
}
