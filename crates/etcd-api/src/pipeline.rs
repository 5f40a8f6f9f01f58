//! The steps around a request that reads or stores data, in their one order.
//!
//! A request states its facts as [`Admissible`], and its handler calls:
//!
//! 1. [`Pipeline::admit`], which waits for the rate limits, starts the deadline and the statistics, checks the storage
//!    quota and the history limit of the key's prefix, validates the request, and starts its span.
//! 2. For a write, [`Admitted::book`], which reserves its memory and history, checks the quota again after a wait, and
//!    refuses a write that needs a damaged value. [`Admitted::propose`] follows.
//! 3. [`Admitted::responded`], which logs a slow request and charges the rate limits.

mod needed_values;
pub(crate) mod room;
pub(crate) mod write;

use std::sync::Arc;

use etcd_apply::{CommandResponse, Views};
use etcd_grpc::deadline::Deadline;
use etcd_membership::MemberId;
use etcd_spans::Step;
use futures_util::future::Either;
use tokio::time::Instant;

use self::room::Stored;
use self::write::{Booked, Write};
use crate::admission::accounting::Admission;
use crate::call::caller::Caller;
use crate::call::request_stats::{RequestStats, RequestSummary, ResponseSize};
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::proposal::history_booking::BookedHistory;
use crate::{Error, Limits};

/// What the steps ask of a request. No method has a default, so a new step compiles only once each request answers it.
/// The summary may borrow from the request for `'c`.
pub(crate) trait Admissible<'c> {
    /// The key whose prefix has the rates, beside those of the user. `None` exempts the request from all rates.
    fn rated_key(&self) -> Option<&[u8]>;
    /// The most bytes of the response to this user, if they are known.
    fn response_bound(&self, views: &Views, user: &str) -> Option<usize>;
    /// The path of the method, and what is logged of a slow request. `None` leaves the log to the routes.
    fn summary(&mut self) -> Option<(&'static str, RequestSummary<'c>)>;
    /// What the request needs room for.
    fn stored(&self) -> Stored<'_>;
    /// Checks that the request is valid, and that this member serves it.
    fn check(&self, views: &Views, member_id: MemberId) -> Result<(), Error>;
    /// Begins the step of a traced request.
    fn span(&self, caller: &Caller) -> Option<Step>;
}

/// Admits requests. Clones share what is booked.
#[derive(Clone)]
pub(crate) struct Pipeline {
    pub(crate) member_id: MemberId,
    pub(crate) limits: Limits,
    pub(crate) admission: Arc<Admission>,
    pub(crate) writer: Arc<ClientWrites>,
    pub(crate) booked_history: BookedHistory,
}

/// A request that may be executed. If this is dropped before its response, the request has failed.
pub(crate) struct Admitted<'c> {
    pipeline: &'c Pipeline,
    caller: &'c Caller,
    pub(crate) deadline: Deadline,
    stats: Option<RequestStats<'c>>,
    step: Option<Step>,
}

impl Pipeline {
    /// Waits for the rates, and refuses a request that must not be executed.
    pub(crate) async fn admit<'c>(
        &'c self,
        caller: &'c Caller,
        mut request: impl Admissible<'c> + Sync,
    ) -> Result<Admitted<'c>, Error> {
        let views = &self.admission.views;
        if let Some(key) = request.rated_key() {
            let bound = |user: &str| request.response_bound(views, user);
            self.admission.throttle(caller, key, bound).await?;
        }
        let deadline = caller.deadline(&self.limits);
        let stats = request.summary().map(|(path, summary)| {
            RequestStats::new(self.limits.slow_request, deadline.started, path, caller, summary)
        });
        // As in etcd, the quota is checked before the request.
        if let Some(lack) = request.stored().lack_of_room(views) {
            return Err(Box::pin(lack.refuse(&self.writer, caller, deadline)).await);
        }
        request.check(views, self.member_id)?;
        Ok(Admitted { pipeline: self, caller, deadline, stats, step: request.span(caller) })
    }
}

impl Admitted<'_> {
    /// Waits for what a write needs until it is applied.
    pub(crate) fn book(
        &mut self,
        write: &Write<'_>,
    ) -> impl Future<Output = Result<Booked, Error>> {
        let Pipeline { limits, writer, booked_history, .. } = self.pipeline;
        write.book(writer, booked_history, limits, self.caller, &mut self.deadline)
    }

    /// Proposes a write, and waits until this member has applied it. Returns the reply and its time.
    ///
    /// An `async fn` would keep a second copy of the command in the future of each write.
    pub(crate) fn propose(
        &self,
        Booked(booked): Booked,
        command: EncodedCommand,
    ) -> impl Future<Output = Result<(CommandResponse, Instant), Error>> {
        let writer = &self.pipeline.writer;
        match booked {
            Some(write) => Either::Left(write.propose(writer, self.caller, command, self.deadline)),
            None => Either::Right(writer.propose_for(self.caller, command, &self.deadline)),
        }
    }

    /// Begins the deadline again, after a wait for memory.
    pub(crate) fn restart_deadline(&mut self) {
        self.deadline = self.caller.deadline(&self.pipeline.limits);
    }

    /// Notes that a txn has taken its failure branch.
    pub(crate) fn txn_failed(&mut self) {
        if let Some(stats) = &mut self.stats {
            stats.txn_failed();
        }
    }

    /// Ends a request whose response was ready at `ended`.
    pub(crate) fn responded(
        self,
        ended: Instant,
        size: ResponseSize,
        record_cost: impl FnOnce(&Admission),
    ) {
        if let Some(stats) = self.stats {
            stats.responded(ended, size);
        }
        record_cost(&self.pipeline.admission);
    }

    /// Hands the span to a stream, which records the cost of each of its messages.
    pub(crate) fn into_span(self) -> Option<Step> {
        self.step
    }
}
