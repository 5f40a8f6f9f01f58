//! Connects calls to the budget: who the client is, its rates, and what its requests cost.

use std::ops::RangeInclusive;

use bytes::Bytes;
use etcd_apply::Views;
use etcd_auth::{Right, TokenKind};
use etcd_budget::{Budget, Client, Cost, Counted, OverRate, Pool, Reservation};
use etcd_grpc::response_body::Held;
use etcd_input::quote;
use etcd_proto::etcdserverpb::LeaseTimeToLiveRequest;

use crate::call::caller::Caller;
use crate::{Authentication, Error, Limits, RateRefusal};

/// A message up to this size needs no reservation: its stream is counted.
pub(crate) const SMALL_BYTES: usize = 32 << 10;
/// The number of copies of a command in memory: encoded, in the log, for each follower, and in a
/// batch.
pub(crate) const COMMAND_COPIES: usize = 5;
/// A smaller command is counted with its stream, and a larger one always needs a reservation.
pub(crate) const MEDIUM_BYTES: RangeInclusive<usize> = (4 << 10)..=SMALL_BYTES;
/// One in this many small requests is recorded for the debug page, and for high rates.
const SAMPLE: u32 = 1024;

/// A response that keeps a reservation.
pub(crate) fn holding<T>(message: T, memory: Option<Reservation>) -> tonic::Response<T> {
    let mut response = tonic::Response::new(message);
    if let Some(memory) = memory {
        response.extensions_mut().insert(Held::new(memory));
    }
    response
}

/// The cost to record for a request. Of small ones, only one in [`SAMPLE`] is recorded, and it counts for all of them.
fn sample(bytes: usize) -> Option<Cost> {
    let requests = match bytes {
        SMALL_BYTES.. => 1,
        _ if rand::random::<u32>().is_multiple_of(SAMPLE) => u64::from(SAMPLE),
        _ => return None,
    };
    Some(Cost { requests, bytes: requests * bytes as u64 })
}

/// Counts calls against the budget.
pub(crate) struct Admission {
    pub(crate) views: Views,
    pub(crate) limits: Limits,
    pub(crate) authentication: Authentication,
}

impl Admission {
    pub(crate) fn budget(&self) -> &Budget {
        self.views.budget()
    }

    /// The caller as the budget knows it. It grants no right, so a certificate names the user even
    /// while authentication is disabled.
    pub(crate) fn client(&self, caller: &Caller) -> Client {
        let token = caller.token().filter(|_| self.views.auth.is_enabled());
        let user = match (token, self.authentication.tokens()) {
            (Some(token), TokenKind::Simple) => {
                self.views.auth.tokens().user(token).map(|user| user.as_ref().to_owned())
            }
            (Some(token), TokenKind::Jwt(jwt)) => {
                jwt.verify(token).ok().map(|identity| identity.user)
            }
            _ => caller.accounted_name().map(str::to_owned),
        };
        if let (Some(user), Some(connection)) = (&user, caller.connection()) {
            connection.note_user(user);
        }
        Client { address: caller.address(), user: user.unwrap_or_default() }
    }

    /// Waits until the rates of the user and of the key allow a request. `response_bytes` bounds its response for a
    /// user, if it can. It is called only if that user's earlier large responses would delay another one.
    pub(crate) async fn throttle(
        &self,
        caller: &Caller,
        key: &[u8],
        response_bytes: impl FnOnce(&str) -> Option<usize>,
    ) -> Result<(), Error> {
        if !self.budget().is_throttling() {
            return Ok(());
        }
        let client = self.client(caller);
        let may_be_large = || response_bytes(&client.user).is_none_or(|bytes| bytes > SMALL_BYTES);
        let waited = Box::pin(self.budget().throttle(&client, key, may_be_large)).await;
        waited.map_err(|over| self.rate_error(&client, key, over))
    }

    /// Rates are checked before permissions, so this describes a prefix only to a user who may use the key.
    pub(crate) fn rate_error(&self, client: &Client, key: &[u8], over: OverRate) -> Error {
        let OverRate { prefix, limit: (name, value), retry_after } = over;
        let store = self.views.auth.store();
        let user = store.identity_of(&client.user);
        let may = |right| store.check_keys(&user, right, key, b"").is_ok();
        let cause = match prefix {
            Some(_) if !may(Right::Read) && !may(Right::Write) => {
                let cause = "a prefix of the key has a rate".to_owned();
                return Error::RateLimited(Box::new(RateRefusal { cause, retry_after: None }));
            }
            Some(prefix) => format!("prefix {} has {name} {value}", quote(prefix)),
            None if user.user.is_empty() => format!("this host has {name} {value}"),
            None => format!("user {} has {name} {value}", quote(&user.user)),
        };
        Error::RateLimited(Box::new(RateRefusal { cause, retry_after: Some(retry_after) }))
    }

    /// Records a request that has succeeded, or that a quota has refused. Others do not count, or a user without permissions
    /// could use up the rate of a prefix.
    pub(crate) fn record_cost(&self, caller: &Caller, method: &str, key: &[u8], bytes: usize) {
        let (budget, sampled) = (self.budget(), sample(bytes));
        let exact = budget.has_low_rate().then_some(Cost { requests: 1, bytes: bytes as u64 });
        let Some(charged) = exact.or(sampled) else { return };
        let client = self.client(caller);
        budget.charge_cost(&client, key, charged);
        if let Some(cost) = sampled {
            budget.usage().record(&client, method, key, cost);
        }
    }

    /// Like [`Admission::record_cost`], where `bytes` include a response of `response_bytes`.
    pub(crate) fn record_response(
        &self,
        caller: &Caller,
        method: &str,
        key: &[u8],
        bytes: usize,
        response_bytes: usize,
    ) {
        if response_bytes <= SMALL_BYTES {
            return self.record_cost(caller, method, key, bytes);
        }
        let client = self.client(caller);
        self.budget().charge_rates(&client, key, bytes - response_bytes);
        self.budget().charge_large_response(&client, key, response_bytes);
        self.budget().usage().record(
            &client,
            method,
            key,
            Cost { requests: 1, bytes: bytes as u64 },
        );
    }

    /// Records a message of a large response whose request is recorded apart.
    pub(crate) fn record_part(&self, caller: &Caller, method: &str, key: &[u8], bytes: usize) {
        let client = self.client(caller);
        self.budget().charge_large_response(&client, key, bytes);
        let cost = Cost { requests: 0, bytes: bytes as u64 };
        self.budget().usage().record(&client, method, key, cost);
    }

    /// Records a request for the debug page alone.
    pub(crate) fn record_usage(&self, caller: &Caller, method: &str, key: &[u8], bytes: usize) {
        if let Some(cost) = sample(bytes) {
            self.budget().usage().record(&self.client(caller), method, key, cost);
        }
    }

    /// Waits for the memory of a response that is made as a whole; `None` for a small one.
    pub(crate) async fn reserve_whole(
        &self,
        caller: &Caller,
        bytes: usize,
    ) -> Result<Option<Reservation>, Error> {
        if bytes <= SMALL_BYTES {
            return Ok(None);
        }
        let client = self.client(caller);
        self.budget().check_whole(&client, bytes)?;
        Ok(Some(self.budget().reserve(Pool::Lists, &client, bytes).await?))
    }

    /// Waits for the memory of the keys that a request for the time to live of a lease returns.
    pub(crate) async fn reserve_lease_keys(
        &self,
        caller: &Caller,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<Option<Reservation>, Error> {
        // They are encoded into a buffer, too.
        let bytes = if request.keys { 2 * self.views.lessor.key_bytes(request.id) } else { 0 };
        self.reserve_whole(caller, bytes).await
    }

    pub(crate) fn is_auth_enabled(&self) -> bool {
        self.views.auth.is_enabled()
    }

    /// Counts a response that exists already and must be sent; `None` for a small one.
    pub(crate) fn count_response(&self, caller: &Caller, bytes: usize) -> Option<Reservation> {
        (bytes > SMALL_BYTES).then(|| {
            let mut memory = self.budget().reservation(Pool::Responses, self.client(caller));
            memory.resize(bytes);
            memory
        })
    }

    /// Counts a command of medium size while it waits for the log.
    pub(crate) fn charge_command(&self, command: Bytes) -> Bytes {
        if !MEDIUM_BYTES.contains(&command.len()) {
            return command;
        }
        let memory = self.budget().charge(Pool::MediumProposals, command.len());
        Bytes::from_owner(Counted { data: command, memory })
    }

    /// Waits for the memory of a command of `bytes`; `None` for one that needs no reservation.
    pub(crate) async fn reserve_proposal(
        &self,
        caller: &Caller,
        bytes: usize,
    ) -> Result<Option<Box<Reservation>>, Error> {
        let waits = match MEDIUM_BYTES.contains(&bytes) {
            true => self.budget().is_full(Pool::MediumProposals),
            false => bytes > SMALL_BYTES,
        };
        if !waits {
            return Ok(None);
        }
        let client = self.client(caller);
        let reserved =
            Box::pin(self.budget().reserve(Pool::Proposals, &client, COMMAND_COPIES * bytes));
        Ok(Some(Box::new(reserved.await?)))
    }

    /// The memory for the response of a short read. Without it, the read queues like a long one.
    pub(crate) fn try_reserve(&self, caller: &Caller, bytes: usize) -> Option<Reservation> {
        let mut memory = self.budget().reservation(Pool::Responses, self.client(caller));
        memory.try_spare(bytes).then_some(memory)
    }
}
