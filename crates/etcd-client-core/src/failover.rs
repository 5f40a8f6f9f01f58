//! Makes the calls of one attempt at one endpoint, and goes on to the next endpoint after an error.

use std::sync::Arc;
use std::time::Duration;

use etcd_cli::Failure;
use etcd_transport::Dialer;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};
use tonic::Code;

use crate::Client;
use crate::config::{Config, Credentials};
use crate::error::Error;
use crate::refusals::Refusals;

/// Why [`Failover::call`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum FailoverError {
    /// No endpoint has answered, for these reasons.
    #[error("{0}")]
    Unreachable(String),
    /// Another attempt would fail too.
    #[error("{endpoint}: {reason}")]
    Rejected {
        /// Its URL.
        endpoint: String,
        /// Its error.
        reason: String,
    },
}

/// The endpoints of a cluster, of which one is in use.
pub struct Failover {
    /// Invariant: it has endpoints, and they are URLs.
    config: Config,
    dialer: Dialer,
    current: Mutex<Connection>,
}

/// A connection to one endpoint.
#[derive(Clone)]
pub struct Connection {
    /// It makes one attempt for each call.
    pub client: Client,
    index: usize,
    /// Shared by all calls on this connection, since each login costs the server a bcrypt.
    login: Arc<OnceCell<Result<(), Error>>>,
}

impl Connection {
    fn new(dialer: &Dialer, config: &Config, index: usize) -> Connection {
        let client = Client::pinned(dialer, config.only(&config.endpoints[index]));
        Connection { client, index, login: Arc::default() }
    }

    /// The URL.
    pub fn endpoint(&self) -> &str {
        &self.client.config.endpoints[0]
    }
}

impl Failover {
    /// It connects at the first call, within the `dial_timeout`.
    ///
    /// # Errors
    /// There is no endpoint, one is not a URL, or a TLS file is unusable.
    pub fn new(config: &Config) -> Result<Failover, Failure> {
        if config.endpoints.is_empty() {
            return Err(Failure::bad_arguments("no endpoint is given"));
        }
        let dialer = config.dialer_within(config.dial_timeout.unwrap_or(Duration::MAX))?;
        let endpoints = config.urls();
        dialer.channel(&endpoints).map_err(Failure::bad_arguments)?;
        // Each URL now says whether it uses TLS, and the dialer has the files.
        let config = Config { endpoints, tls: None, ..config.clone() };
        let current = Mutex::new(Connection::new(&dialer, &config, 0));
        Ok(Failover { config, dialer, current })
    }

    /// The dialer, and the connection in use.
    pub fn current(&self) -> (&Dialer, Connection) {
        (&self.dialer, self.current.lock().clone())
    }

    /// Tries `attempt` at the endpoints in turn, at most once more than there are endpoints. `limit` is for each.
    /// Within that limit it repeats an attempt that the member refuses for now.
    ///
    /// # Errors
    /// See [`FailoverError`].
    pub async fn call<T, A>(
        &self,
        limit: Duration,
        attempt: impl Fn(Connection) -> A,
    ) -> Result<T, FailoverError>
    where
        A: Future<Output = Result<T, Error>>,
    {
        let mut reasons = Vec::new();
        for _ in 0..=self.config.endpoints.len() {
            let connection = self.current.lock().clone();
            let started = Instant::now();
            let result = timeout(limit, async {
                connection.login.get_or_init(|| connection.client.authenticate()).await.clone()?;
                loop {
                    let refusal = match attempt(connection.clone()).await {
                        Err(error) if error.is_refusal() => error,
                        outcome => return outcome,
                    };
                    if !Refusals::default().pause(started, started.checked_add(limit)).await {
                        return Err(refusal);
                    }
                }
            });
            let error = match result.await {
                Ok(Ok(result)) => return Ok(result),
                Ok(Err(error)) => error,
                Err(_) => Error::Other("no answer".to_owned()),
            };
            self.fail_over(&connection);
            // Authentication may have been enabled since the login. A client certificate then names another user.
            let lacks_token = !matches!(self.config.credentials, Credentials::None)
                && !connection.client.has_token()
                && (error.is("user name is empty") || error.code() == Some(Code::PermissionDenied));
            let (endpoint, reason) = (connection.endpoint().to_owned(), error.reason());
            if !may_pass(&error) && !lacks_token {
                return Err(FailoverError::Rejected { endpoint, reason });
            }
            reasons.push(format!("{endpoint}: {reason}"));
        }
        reasons.dedup();
        Err(FailoverError::Unreachable(reasons.join("; ")))
    }

    /// Switches to the next endpoint, unless another call has done so already.
    pub fn fail_over(&self, connection: &Connection) {
        let mut current = self.current.lock();
        if Arc::ptr_eq(&current.login, &connection.login) {
            let index = (connection.index + 1) % self.config.endpoints.len();
            *current = Connection::new(&self.dialer, &self.config, index);
        }
    }
}

/// Whether another attempt may succeed. It logs in anew, so that holds for a stale token too.
fn may_pass(error: &Error) -> bool {
    match error.code() {
        Some(Code::FailedPrecondition) => error.is("rpc not supported for learner"),
        Some(Code::PermissionDenied | Code::Unimplemented) => false,
        Some(Code::InvalidArgument) => error.is("revision of auth store is old"),
        _ => true,
    }
}
