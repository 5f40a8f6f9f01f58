//! A client that waits, retries and authenticates by the rules of etcd's client library.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_cli::Failure;
use etcd_namespace::{Keyed, Namespace};
use etcd_proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Code;
use tonic::metadata::AsciiMetadataValue;

use crate::Result;
use crate::balancer::Balancer;
use crate::config::{Config, Credentials};
use crate::error::Error;
use crate::log::log;
use crate::method::{Kind, Method, Unary};
use crate::refusals::Refusals;
use crate::stream::{Stream, encode};

const MAX_ATTEMPTS: usize = 100;
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(25);
const DEFAULT_MAX_REQUEST_BYTES: usize = 2 << 20;
/// A txn of this size fits etcd's default limit.
pub const TXN_BYTES: usize = 1 << 20;
/// The errors that a new token may cure.
pub(crate) const TOKEN_ERRORS: [&str; 3] =
    ["invalid auth token", "revision of auth store is old", "user name is empty"];

/// Clones share their connections and token.
#[derive(Clone)]
pub struct Client {
    /// What it was made from.
    pub config: Arc<Config>,
    pub(crate) balancer: Arc<Balancer>,
    token: Arc<Mutex<Option<AsciiMetadataValue>>>,
    /// The client that gets new tokens for a client of one member.
    origin: Option<Arc<Client>>,
    refusals: Arc<Refusals>,
    deadline: Option<Instant>,
    /// Whether the time that a call loses to refusals moves its deadline.
    is_patient: bool,
    /// Whether each call is one attempt, which a member without a leader refuses.
    is_pinned: bool,
    namespace: Option<Namespace>,
}

impl Client {
    /// Authenticates if there is a password. Otherwise the first call connects.
    pub async fn connect(config: Config) -> Result<Client> {
        let dialer = config.dialer()?;
        if config.endpoints.is_empty() {
            return Err(Failure::bad_connection("etcdclient: no available endpoints"));
        }
        if let (Some(send), Some(receive)) = (config.max_request_bytes, config.max_response_bytes)
            && send > receive
        {
            return Err(Failure::bad_connection(format!(
                "gRPC message recv limit ({receive} bytes) must be greater than send limit ({send} \
                 bytes)"
            )));
        }
        let balancer = Arc::new(Balancer::new(&dialer, &config));
        let client = Client {
            config: Arc::new(config),
            balancer,
            token: Arc::default(),
            origin: None,
            refusals: Arc::default(),
            deadline: None,
            is_patient: false,
            is_pinned: false,
            namespace: None,
        };
        let dialing =
            client.config.dial_timeout.map_or_else(|| client.clone(), |limit| client.within(limit));
        dialing.limit(client.authenticate()).await.map_err(Failure::bad_connection)?;
        Ok(client)
    }

    /// A client of one member that shares this one's token.
    ///
    /// A member forgets simple tokens when it restarts, and a Raft snapshot brings none. A new token then comes from this
    /// client's endpoints, because a learner refuses logins.
    pub fn at(&self, urls: &[String]) -> Result<Client> {
        if urls.is_empty() {
            return Err(Failure::bad_connection("it has no client URL"));
        }
        let config = Config {
            endpoints: urls.to_vec(),
            credentials: Credentials::None,
            ..Config::clone(&self.config)
        };
        let balancer = Arc::new(Balancer::new(&config.dialer()?, &config).quiet());
        let origin = Some(Arc::new(Client { deadline: None, ..self.origin().clone() }));
        Ok(Client { config: Arc::new(config), balancer, origin, deadline: None, ..self.clone() })
    }

    fn origin(&self) -> &Client {
        self.origin.as_deref().unwrap_or(self)
    }

    /// A client of one endpoint, for a caller that fails over by itself.
    pub(crate) fn pinned(dialer: &Dialer, config: Config) -> Client {
        let balancer = Arc::new(Balancer::new(dialer, &config).quiet());
        Client {
            config: Arc::new(config),
            balancer,
            token: Arc::default(),
            origin: None,
            refusals: Arc::default(),
            deadline: None,
            is_patient: false,
            is_pinned: true,
            namespace: None,
        }
    }

    pub(crate) fn has_token(&self) -> bool {
        self.token.lock().is_some()
    }

    /// A client whose calls must end within `--command-timeout` from now.
    pub fn timed(&self) -> Client {
        self.within(self.config.command_timeout)
    }

    /// A client whose calls must end within `limit` from now.
    pub fn within(&self, limit: Duration) -> Client {
        Client { deadline: Instant::now().checked_add(limit), ..self.clone() }
    }

    /// A client for a bulk command. The time for which members say `try again later` does not count against its limits.
    pub fn patient(&self) -> Client {
        Client { is_patient: true, ..self.clone() }
    }

    /// A client that adds a prefix to the keys of its requests, and removes it from those of the responses.
    pub fn in_namespace(&self, namespace: Namespace) -> Client {
        Client { namespace: Some(namespace), ..self.clone() }
    }

    /// Whether this client or a clone has said that it waits after a refusal.
    pub fn has_waited(&self) -> bool {
        self.refusals.has_logged()
    }

    /// Makes the calls of this client and its clones end with their next refusal. Unlike dropping a call, that leaves
    /// no write with an unknown outcome.
    pub fn stop_waiting(&self) {
        self.refusals.stop();
    }

    /// Like [`Client::within`], but each call is one attempt, which a member without a leader refuses.
    pub(crate) fn pinned_within(&self, limit: Duration) -> Client {
        Client { is_pinned: true, ..self.within(limit) }
    }

    /// Calls the method of a request.
    pub async fn call<R: Unary>(&self, request: R) -> Result<R::Response, Error> {
        self.call_method(R::METHOD, request).await
    }

    /// Calls another method that has the same messages.
    pub async fn call_method<R: Unary>(
        &self,
        method: Method,
        request: R,
    ) -> Result<R::Response, Error> {
        let message = encode(&request, self.namespace.as_ref());
        let (stream, client) = self.start(method, message).await?;
        client.limit(stream.single()).await
    }

    /// Starts a call, and retries it until its first response.
    pub fn open(
        &self,
        method: Method,
        request: &(impl Message + Keyed + Clone),
    ) -> BoxFuture<'_, Result<Stream, Error>> {
        let started = self.start(method, encode(request, self.namespace.as_ref()));
        Box::pin(async { Ok(started.await?.0) })
    }

    /// Repeats a call while it is refused. Also returns a client with the deadline for the rest of the call.
    fn start(
        &self,
        method: Method,
        message: Bytes,
    ) -> BoxFuture<'_, Result<(Stream, Client), Error>> {
        Box::pin(async move {
            let started = Instant::now();
            let mut client = self.clone();
            loop {
                let refusal = match client.limit(client.retry(method, message.clone())).await {
                    Ok(stream) => return Ok((stream.in_namespace(self.namespace.clone()), client)),
                    Err(error) if error.is_refusal() && !self.is_pinned => error,
                    Err(error) => return Err(error),
                };
                if !self.refusals.pause(started, self.end_of_wait(method, started)).await {
                    return Err(refusal);
                }
                if !self.balancer.is_quiet {
                    self.refusals.log(&refusal);
                }
                if self.is_patient {
                    client.deadline =
                        self.deadline.and_then(|it| it.checked_add(started.elapsed()));
                }
                // Each member has rates and memory of its own.
                self.balancer.rotate();
            }
        })
    }

    /// Until when a refused call is repeated. A write has a limit even if its command has no deadline, as `txn` has none.
    fn end_of_wait(&self, method: Method, started: Instant) -> Option<Instant> {
        match self.deadline {
            _ if self.is_patient => None,
            None if method.kind == Kind::AtMostOnce => {
                started.checked_add(self.config.command_timeout)
            }
            deadline => deadline,
        }
    }

    /// Applies the deadline to `work`.
    pub async fn limit<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let Some(deadline) = self.deadline else { return work.await };
        if Instant::now() < deadline
            && let Ok(outcome) = timeout_at(deadline, work).await
        {
            return outcome;
        }
        if let Some(error) = self.balancer.last_error.lock().take() {
            if self.balancer.is_quiet {
                return Err(error);
            }
            log("warn", "no connection before the deadline", &[("error", &error.to_string())]);
            self.balancer.diagnosis.log(&error);
        }
        self.balancer.rotate();
        Err(Error::DeadlineExceeded)
    }

    async fn retry(&self, method: Method, message: Bytes) -> Result<Stream, Error> {
        let (size, limit) =
            (message.len(), self.config.max_request_bytes.unwrap_or(DEFAULT_MAX_REQUEST_BYTES));
        if size > limit {
            let message = format!("trying to send message larger than max ({size} vs. {limit})");
            return Err(Error::Status(Code::ResourceExhausted, message));
        }
        let is_login = method.path == AuthenticateRequest::METHOD.path;
        if self.is_pinned {
            let token = self.token.lock().clone().filter(|_| !is_login);
            let channel = self.balancer.pick(Kind::Repeatable).await?;
            return Stream::open(channel, method.with_leader(), token, message).await;
        }
        let has_password = matches!(self.origin().config.credentials, Credentials::Password { .. });
        let mut can_log_in = has_password && !is_login;
        // A call without a deadline waits for a quorum only for a while. It is then sent anyway, so
        // that it fails with the member's error.
        let patience = match self.deadline {
            _ if !method.needs_quorum(&message) => Duration::ZERO,
            Some(_) => Duration::MAX,
            None => self.config.command_timeout,
        };
        let (start, mut attempts) = (Instant::now(), 0);
        loop {
            let token = self.token.lock().clone().filter(|_| !is_login);
            self.balancer
                .prefer_quorum(token.as_ref(), patience.saturating_sub(start.elapsed()))
                .await;
            let channel = self.balancer.pick(method.kind).await?;
            let error = match Stream::open(channel, method, token, message.clone()).await {
                Ok(stream) => return Ok(stream),
                Err(error) if error.is_refusal() => return Err(error),
                Err(error) => error,
            };
            attempts += 1;
            let needs_token = can_log_in && TOKEN_ERRORS.iter().any(|text| error.is(text));
            if attempts == MAX_ATTEMPTS || !(needs_token || self.may_retry(method, &error)) {
                if !error.is_transport() {
                    self.balancer.diagnosis.log(&error);
                }
                return Err(error);
            }
            if needs_token {
                self.origin().authenticate().await?;
                // One member that also refuses the new token, as that of another cluster does, would refuse all.
                can_log_in = self.origin.is_none();
            } else {
                self.balancer.rotate();
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn may_retry(&self, method: Method, error: &Error) -> bool {
        if error.is("rpc not supported for learner") {
            return self.config.endpoints.len() > 1;
        }
        // The request was refused. A certificate's user gets the current revision with each call.
        if error.is("revision of auth store is old") {
            return matches!(self.config.credentials, Credentials::None);
        }
        match method.kind {
            Kind::AtMostOnce => matches!(error, Error::Unreachable(_)),
            // That lasts as long as a restore, and the deadline's error would hide the reason.
            Kind::Repeatable if error.is("the keyspace is closed for a restore") => false,
            _ => error.is_unavailable(),
        }
    }

    /// Gets a new token.
    pub(crate) async fn authenticate(&self) -> Result<(), Error> {
        let token = match self.config.credentials.clone() {
            Credentials::None => return Ok(()),
            Credentials::Token(token) => Some(token),
            Credentials::Password { name, password } => {
                let request = AuthenticateRequest { name, password };
                match self.open(AuthenticateRequest::METHOD, &request).await {
                    Err(error) if error.is("authentication is not enabled") => None,
                    stream => Some(stream?.single::<AuthenticateResponse>().await?.token),
                }
            }
        };
        let token = token.map(|token| token.parse()).transpose();
        *self.token.lock() =
            token.map_err(|_| Error::Other("the token has unprintable characters".to_owned()))?;
        Ok(())
    }
}
