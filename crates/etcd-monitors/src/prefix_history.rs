//! Counts the history of limited prefixes anew after each compaction, off the thread that applies commands.

use std::time::Duration;

use etcd_apply::Views;
use etcd_bootstrap::blocking;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub async fn monitor(views: Views) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if views.tenants().has_prefixes() {
            let views = views.clone();
            blocking(move || views.tenants().recount_history()).await;
        }
    }
}
