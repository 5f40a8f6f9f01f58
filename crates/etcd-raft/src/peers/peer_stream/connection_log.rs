//! Logs the connections to another member, with etcd's messages.

use std::time::Duration;

use tokio::time::Instant;

use crate::peers::peer_stream::route::Route;

/// A failure that lasts is logged again after this time. A member may be down for days.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30 * 60);
/// Different errors that are logged in one interval. Some texts differ each time.
const MAX_ERRORS: usize = 8;

/// Logs whether a member can be reached.
#[derive(Default)]
pub(crate) struct PeerLog {
    is_active: bool,
    /// The errors that were logged since the member was last reached, with their times.
    errors: Vec<(String, Instant)>,
}

impl PeerLog {
    pub(crate) fn connected(&mut self, route: &Route, is_framed: bool) {
        self.is_active = true;
        self.errors.clear();
        let protocol = if is_framed { "framed" } else { "gRPC" };
        tracing::info!(peer_id = %route.to, protocol, "peer became active");
        // Bitnami's image waits for this line.
        tracing::info!(remote_peer_id = %route.to, "established TCP streaming connection with remote peer");
    }

    /// Logs that the stream broke, or a new reason why it cannot be opened.
    pub(crate) fn failed(&mut self, route: &Route, error: &str) {
        self.errors.retain(|(_, logged)| logged.elapsed() < REMINDER_INTERVAL);
        if self.errors.len() == MAX_ERRORS || self.errors.iter().any(|(known, _)| known == error) {
            return;
        }
        self.errors.push((error.to_owned(), Instant::now()));
        let (id, urls) = (route.to, route.urls.current().join(","));
        if std::mem::take(&mut self.is_active) {
            tracing::warn!(peer_id = %id, error, "peer became inactive (message send to peer failed)");
        } else {
            tracing::warn!(remote_peer_id = %id, urls, error, "prober detected unhealthy status");
        }
    }
}
