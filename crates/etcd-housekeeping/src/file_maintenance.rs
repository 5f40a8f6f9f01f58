//! Drives the background work on the files of revisions, and decides whether they may be compressed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use etcd_apply::Views;
use etcd_bootstrap::peer_client;
use etcd_membership::MemberId;
use etcd_storage::{Compression, Maintainer};
use etcd_transport::Dialer;
use tokio_util::task::TaskTracker;

/// How often a member checks whether its state has grown enough to need any work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the members are asked for their releases while files wait to be compressed.
const RELEASE_INTERVAL: Duration = Duration::from_secs(4);

/// Runs until it is dropped. `tasks` tracks the step that is in progress then.
pub async fn run(own: MemberId, views: Views, dialer: Dialer, tasks: TaskTracker) {
    let mut maintainer = Maintainer::new(views.storage.clone());
    let mut gate = CompressionGate { own, upgraded: BTreeSet::new(), decided: None };
    let mut pause = POLL_INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        if !maintainer.has_files() {
            pause = POLL_INTERVAL;
            continue;
        }
        let compression = match maintainer.wants_compression() {
            true => gate.check(&views, &dialer).await,
            false => Compression::Suspended,
        };
        let step = tasks
            .spawn_blocking(move || (maintainer.step(Instant::now(), compression), maintainer));
        (pause, maintainer) = match step.await {
            Ok(done) => done,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime shuts down.
            Err(_) => return,
        };
    }
}

/// Suspends compression while a member runs release 0.1.0, so that an upgrade can be rolled back
/// halfway without converting anything.
struct CompressionGate {
    own: MemberId,
    /// The members that ran a later release when they last responded.
    upgraded: BTreeSet<MemberId>,
    decided: Option<(Instant, Compression)>,
}

impl CompressionGate {
    async fn check(&mut self, views: &Views, dialer: &Dialer) -> Compression {
        if let Some((at, compression)) = self.decided
            && at.elapsed() < RELEASE_INTERVAL
        {
            return compression;
        }
        let (before, cluster) = (std::mem::take(&mut self.upgraded), views.cluster());
        let mut waiting_for = None;
        for member in cluster.members.iter().filter(|member| member.id != self.own) {
            let is_first =
                peer_client::runs_first_release(dialer, member, peer_client::VERSION_TIMEOUT).await;
            if is_first.unwrap_or(!before.contains(&member.id)) {
                waiting_for = Some(member.id);
            } else {
                self.upgraded.insert(member.id);
            }
        }
        let compression = waiting_for.map_or(Compression::Allowed, |_| Compression::Suspended);
        let earlier = self.decided.replace((Instant::now(), compression));
        if earlier.is_none_or(|(_, earlier)| earlier != compression) {
            match waiting_for {
                None => tracing::info!("compression of revisions is enabled"),
                Some(id) => tracing::info!(
                    remote_member_id = %id,
                    "compression of revisions waits for a member that may run release 0.1.0"
                ),
            }
        }
        compression
    }
}
