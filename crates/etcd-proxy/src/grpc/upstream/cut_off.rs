//! Finds the members that have lost the leader while others have one.
//!
//! Such a member keeps its watches open, and sends no event. A client of its own can move to another member, but one that
//! reconnects to the proxy would join the same watch again.

use std::sync::Arc;
use std::time::Duration;

use etcd_transport::SharedConnection;
use tokio::sync::watch;

/// How often the members are asked whether they have a leader, and how long they have to answer.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A member is cut off after this many answers in a row. Fewer may only show that it is the last to hear of an election.
const CHECKS: usize = 3;

/// What a member has answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leader {
    Known,
    Lost,
    NoAnswer,
}

/// The members without a leader, each with the number of checks in a row at which another member had one.
#[derive(Default)]
pub(super) struct CutOff(watch::Sender<Vec<(Arc<SharedConnection>, usize)>>);

impl CutOff {
    /// Records the answers of one check.
    pub(super) fn record(&self, answers: Vec<(Arc<SharedConnection>, Leader)>) {
        let has_leader = answers.iter().any(|(_, leader)| *leader == Leader::Known);
        let lost = answers.into_iter().filter(|(_, leader)| has_leader && *leader == Leader::Lost);
        self.0.send_if_modified(|counts| {
            let counted = lost.map(|(connection, _)| {
                let checks = checks(counts, &connection) + 1;
                (connection, checks)
            });
            *counts = counted.collect();
            counts.iter().any(|(_, checks)| *checks == CHECKS)
        });
    }

    pub(super) fn contains(&self, connection: &Arc<SharedConnection>) -> bool {
        checks(&self.0.borrow(), connection) >= CHECKS
    }

    /// Completes once a member is cut off.
    pub(super) fn wait(
        &self,
        connection: Arc<SharedConnection>,
    ) -> impl Future<Output = ()> + use<> {
        let mut counts = self.0.subscribe();
        async move {
            // It fails only if the proxy is stopping.
            let _ = counts.wait_for(|counts| checks(counts, &connection) >= CHECKS).await;
        }
    }
}

fn checks(counts: &[(Arc<SharedConnection>, usize)], connection: &Arc<SharedConnection>) -> usize {
    counts.iter().find(|(it, _)| Arc::ptr_eq(it, connection)).map_or(0, |(_, checks)| *checks)
}
