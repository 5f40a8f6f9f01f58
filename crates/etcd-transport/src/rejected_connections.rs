//! Logs rejected connections, at a bounded rate.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use crate::connection::Remote;
use crate::handshake::Rejection;

/// The maximum number of lines in one [`WINDOW`], as with etcd's logger.
const MAX_LINES: u32 = 100;
const WINDOW: Duration = Duration::from_secs(1);

/// Logs one rejection, with the names in the client's certificate if it has sent one.
macro_rules! log {
    ($level:ident, $remote:expr, $rejection:expr, $listener:literal) => {
        $level!(
            "remote-addr" = %$remote,
            "server-name" = $rejection.server_name,
            "ip-addresses" = $rejection.ip_addresses(),
            "dns-names" = $rejection.dns_names(),
            error = $rejection.reason,
            concat!("rejected connection on ", $listener, " endpoint")
        )
    };
}

/// Whom a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Peer,
}

/// The rejected connections of one listener.
pub(crate) struct RejectedConnections {
    role: Role,
    rejected: Mutex<RateLimit>,
    /// Clients that only disconnected. Health checks of load balancers do so all the time, and must not
    /// suppress the warnings of others.
    disconnected: Mutex<RateLimit>,
}

/// Counts the lines of the current window.
struct RateLimit {
    window_start: Instant,
    logged: u32,
    suppressed: u64,
}

/// What happens to one line.
#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Log,
    /// The first line over the limit. The caller must log the count later.
    SuppressFirst,
    Suppress,
}

impl RejectedConnections {
    pub(crate) fn new(role: Role) -> Arc<RejectedConnections> {
        let [rejected, disconnected] = [(); 2].map(|()| Mutex::new(RateLimit::new()));
        Arc::new(RejectedConnections { role, rejected, disconnected })
    }

    /// Logs one rejection, unless there are too many. The caller runs the returned future, which logs the
    /// number of suppressed lines at the end of the window.
    pub(crate) fn log(
        self: &Arc<Self>,
        remote: Remote,
        rejection: &Rejection,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        if rejection.is_disconnect() {
            if self.disconnected.lock().decide() == Decision::Log {
                match self.role {
                    Role::Client => log!(debug, remote, rejection, "client"),
                    Role::Peer => log!(debug, remote, rejection, "peer"),
                }
            }
            return None;
        }
        let decision = self.rejected.lock().decide();
        match (&decision, self.role) {
            (Decision::Log, Role::Client) => log!(warn, remote, rejection, "client"),
            (Decision::Log, Role::Peer) => log!(warn, remote, rejection, "peer"),
            _ => {}
        }
        let this = Arc::clone(self);
        (decision == Decision::SuppressFirst).then_some(async move {
            sleep(WINDOW).await;
            let count = std::mem::take(&mut this.rejected.lock().suppressed);
            warn!(count, "rejected more connections than are logged one by one");
        })
    }
}

impl RateLimit {
    fn new() -> RateLimit {
        RateLimit { window_start: Instant::now(), logged: 0, suppressed: 0 }
    }

    fn decide(&mut self) -> Decision {
        if self.window_start.elapsed() >= WINDOW {
            (self.window_start, self.logged) = (Instant::now(), 0);
        }
        if self.logged < MAX_LINES {
            self.logged += 1;
            return Decision::Log;
        }
        self.suppressed += 1;
        if self.suppressed == 1 { Decision::SuppressFirst } else { Decision::Suppress }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lines_over_the_limit_are_counted_until_the_window_ends() {
        let mut limit = RateLimit::new();
        for _ in 0..MAX_LINES {
            assert_eq!(limit.decide(), Decision::Log);
        }
        assert_eq!(limit.decide(), Decision::SuppressFirst);
        assert_eq!(limit.decide(), Decision::Suppress);
        tokio::time::advance(WINDOW).await;
        assert_eq!(limit.decide(), Decision::Log);
        assert_eq!(limit.suppressed, 2, "their number is still to be logged");
    }

    #[tokio::test(start_paused = true)]
    async fn disconnects_suppress_no_rejection() {
        let connections = RejectedConnections::new(Role::Client);
        let log = |reason: &str| connections.log(Remote::Unix, &Rejection::new(reason));
        for _ in 0..=MAX_LINES {
            assert!(log("EOF").is_none());
        }
        assert_eq!(connections.rejected.lock().logged, 0);
        for _ in 0..MAX_LINES {
            assert!(log("no").is_none());
        }
        let log_count = log("no").expect("suppressed");
        assert!(log("no").is_none(), "the same future counts it");
        log_count.await;
        assert_eq!(connections.rejected.lock().suppressed, 0);
    }
}
