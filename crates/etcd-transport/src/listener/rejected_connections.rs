//! Logs rejected connections, at a bounded rate.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use crate::Remote;
use crate::listener::handshake::Rejection;

/// The rate of all lines of a listener.
const TOTAL: Rate = Rate { burst: 100, interval: Duration::from_secs(1) };
/// The rate of the lines for one address and reason. A client may retry for days.
const REPEATED: Rate = Rate { burst: 10, interval: Duration::from_secs(60) };
/// The rate of the lines that count the suppressed ones.
const COUNTS: Rate = Rate { burst: 60, interval: Duration::from_secs(60) };
/// The minimum time for which suppressed lines are counted.
const MIN_COUNT_PERIOD: Duration = Duration::from_secs(1);
/// The maximum number of pairs of address and reason that have a limit of their own.
const MAX_SOURCES: usize = 256;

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
    disconnected: Mutex<TokenBucket>,
}

/// Decides which rejections are logged.
struct RateLimit {
    total: TokenBucket,
    sources: HashMap<(Option<IpAddr>, String), TokenBucket>,
    counts: TokenBucket,
    suppressed: u64,
}

/// `burst` lines at once, and then one in each `interval`.
struct Rate {
    burst: u32,
    interval: Duration,
}

struct TokenBucket {
    rate: Rate,
    /// When it has all its tokens again.
    full_at: Instant,
}

/// What happens to one line.
#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Log,
    /// The first line over the limit. The caller must log the count after this time.
    SuppressFirst(Duration),
    Suppress,
}

impl RejectedConnections {
    pub(crate) fn new(role: Role) -> Arc<RejectedConnections> {
        let rejected = Mutex::new(RateLimit::new());
        let disconnected = Mutex::new(TokenBucket::new(TOTAL));
        Arc::new(RejectedConnections { role, rejected, disconnected })
    }

    /// Logs one rejection, unless there are too many. The caller runs the returned future, which logs the
    /// number of suppressed lines later.
    pub(crate) fn log(
        self: &Arc<Self>,
        remote: Remote,
        rejection: &Rejection,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        if rejection.is_disconnect() {
            if self.disconnected.lock().try_take() {
                match self.role {
                    Role::Client => log!(debug, remote, rejection, "client"),
                    Role::Peer => log!(debug, remote, rejection, "peer"),
                }
            }
            return None;
        }
        let decision = self.rejected.lock().decide(remote.ip(), &rejection.reason);
        match (&decision, self.role) {
            (Decision::Log, Role::Client) => log!(warn, remote, rejection, "client"),
            (Decision::Log, Role::Peer) => log!(warn, remote, rejection, "peer"),
            _ => {}
        }
        let this = Arc::clone(self);
        let Decision::SuppressFirst(period) = decision else { return None };
        Some(async move {
            sleep(period).await;
            let count = std::mem::take(&mut this.rejected.lock().suppressed);
            warn!(count, "rejected more connections than are logged one by one");
        })
    }
}

impl RateLimit {
    fn new() -> RateLimit {
        let (total, counts) = (TokenBucket::new(TOTAL), TokenBucket::new(COUNTS));
        RateLimit { total, sources: HashMap::new(), counts, suppressed: 0 }
    }

    fn decide(&mut self, address: Option<IpAddr>, reason: &str) -> Decision {
        if self.total.wait().is_zero() && self.admits_source(address, reason) {
            self.total.take();
            return Decision::Log;
        }
        self.suppressed += 1;
        if self.suppressed > 1 {
            return Decision::Suppress;
        }
        let period = self.counts.wait().max(MIN_COUNT_PERIOD);
        self.counts.take();
        Decision::SuppressFirst(period)
    }

    fn admits_source(&mut self, address: Option<IpAddr>, reason: &str) -> bool {
        // The reason for an expired certificate has the current time in it.
        let source = (address, reason.replace(|c: char| c.is_ascii_digit(), ""));
        if !self.sources.contains_key(&source) {
            let now = Instant::now();
            self.sources.retain(|_, bucket| bucket.full_at > now);
            if self.sources.len() == MAX_SOURCES {
                return true;
            }
        }
        self.sources.entry(source).or_insert_with(|| TokenBucket::new(REPEATED)).try_take()
    }
}

impl TokenBucket {
    fn new(rate: Rate) -> TokenBucket {
        TokenBucket { rate, full_at: Instant::now() }
    }

    /// The time until it has a token.
    fn wait(&self) -> Duration {
        let until_full = self.full_at.saturating_duration_since(Instant::now());
        until_full.saturating_sub(self.rate.interval * (self.rate.burst - 1))
    }

    /// Takes a token, or reserves the next one.
    fn take(&mut self) {
        self.full_at = self.full_at.max(Instant::now()) + self.rate.interval;
    }

    fn try_take(&mut self) -> bool {
        let has_token = self.wait().is_zero();
        if has_token {
            self.take();
        }
        has_token
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn many_clients_share_one_limit() {
        let mut limit = RateLimit::new();
        let mut addresses = (0_u32..).map(|number| IpAddr::V4(number.into()));
        let mut decide = || limit.decide(addresses.next(), "no");
        for _ in 0..TOTAL.burst {
            assert_eq!(decide(), Decision::Log);
        }
        assert_eq!(decide(), Decision::SuppressFirst(MIN_COUNT_PERIOD));
        advance(TOTAL.interval).await;
        assert_eq!([decide(), decide()], [Decision::Log, Decision::Suppress]);
        assert_eq!(limit.suppressed, 2, "their number is still to be logged");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_retries_for_an_hour_is_logged_once_a_minute() {
        let mut limit = RateLimit::new();
        let (mut lines, mut counts, mut count_at) = (0, 0, None);
        for second in 0..3600 {
            if count_at == Some(second) {
                (counts, limit.suppressed) = (counts + 1, 0);
            }
            match limit.decide(None, &format!("expired at {second}")) {
                Decision::Log => lines += 1,
                Decision::SuppressFirst(period) => count_at = Some(second + period.as_secs()),
                Decision::Suppress => {}
            }
            advance(Duration::from_secs(1)).await;
        }
        assert_eq!((lines, counts), (69, 119));
        assert_eq!(limit.decide(None, "another reason"), Decision::Log);
    }

    #[tokio::test(start_paused = true)]
    async fn disconnects_suppress_no_rejection() {
        let connections = RejectedConnections::new(Role::Client);
        let log = |reason: &str| connections.log(Remote::Unix, &Rejection::new(reason));
        for _ in 0..=TOTAL.burst {
            assert!(log("EOF").is_none());
        }
        assert!(connections.rejected.lock().sources.is_empty());
        for _ in 0..REPEATED.burst {
            assert!(log("no").is_none());
        }
        let log_count = log("no").expect("suppressed");
        assert!(log("no").is_none(), "the same future counts it");
        log_count.await;
        assert_eq!(connections.rejected.lock().suppressed, 0);
    }
}
