//! Notifies callers when there has been no leader for long.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::leadership::leader::LeaderWatch;
use crate::tasks::Tasks;

/// How many samples in a row must find no leader (etcd: 3).
const LEADERLESS_SAMPLES: u32 = 3;

/// Samples the leader, once for all callers.
pub(crate) struct LeaderLoss {
    detected: watch::Receiver<()>,
}

impl LeaderLoss {
    /// Starts to take a sample each `election_timeout`.
    pub(crate) fn start(
        leader: LeaderWatch,
        election_timeout: Duration,
        tasks: &Tasks,
    ) -> LeaderLoss {
        let (sender, detected) = watch::channel(());
        tasks.spawn(sample(leader, election_timeout, sender));
        LeaderLoss { detected }
    }

    /// Completes at the next sample that finds the leader lost. Never completes once the member stops.
    pub(crate) fn detected(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut detected = self.detected.clone();
        detected.mark_unchanged();
        async move {
            if detected.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

async fn sample(leader: LeaderWatch, interval: Duration, detected: watch::Sender<()>) {
    let mut ticks = interval_at(Instant::now() + interval, interval);
    // A process that was paused took one sample meanwhile, not many.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut leaderless, mut changes) = (0, leader.changes());
    loop {
        ticks.tick().await;
        // Samples that fall into different elections are not in a row.
        if std::mem::replace(&mut changes, leader.changes()) != changes {
            leaderless = 0;
        }
        leaderless = if leader.id().is_some() { 0 } else { leaderless + 1 };
        if leaderless >= LEADERLESS_SAMPLES {
            detected.send_replace(());
        }
    }
}
