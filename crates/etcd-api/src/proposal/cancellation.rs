//! Follows a write to its end if its client cancels it, since the command stays in the log.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::CommandResponse;
use etcd_budget::Reservation;
use etcd_grpc::deadline::{Deadline, SetBy};
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use crate::Error;
use crate::call::caller::Caller;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::proposal::history_booking::HistoryBooking;
use crate::proposal::kept_values::KeptBooking;

type Answer = Result<(CommandResponse, Instant), Error>;

/// A write that holds memory or counts against rates.
pub(crate) struct CountedWrite {
    pub(crate) key: Bytes,
    pub(crate) bytes: usize,
    pub(crate) memory: Option<Box<Reservation>>,
    pub(crate) kept: Option<Box<KeptBooking>>,
    /// That of the values which it sends.
    pub(crate) history: Option<Box<HistoryBooking>>,
}

impl CountedWrite {
    /// Proposes the command. If the future is dropped, a task keeps the memory until the answer or
    /// the deadline, and charges the rates. Otherwise the caller charges them, unless a quota refuses the write.
    pub(crate) fn propose(
        self,
        writer: &Arc<ClientWrites>,
        caller: &Caller,
        command: EncodedCommand,
        deadline: Deadline,
    ) -> BoxFuture<'static, Answer> {
        let has_booking = self.kept.is_some() || self.history.is_some();
        if !has_booking || deadline.set_by == SetBy::Member {
            return self.propose_until(writer, caller, command, deadline);
        }
        // A client that sets a short deadline must not end the booking of a write that is still to be applied.
        let own = writer.admission.limits.own_deadline();
        let answer = timeout_at(deadline.at, self.propose_until(writer, caller, command, own));
        Box::pin(async move { answer.await.unwrap_or(Err(Error::DeadlineExceeded)) })
    }

    fn propose_until(
        self,
        writer: &Arc<ClientWrites>,
        caller: &Caller,
        command: EncodedCommand,
        deadline: Deadline,
    ) -> BoxFuture<'static, Answer> {
        let CountedWrite { key, bytes, memory, kept, history } = self;
        let (budget, client) = (writer.admission.budget().clone(), writer.admission.client(caller));
        let (writer, caller) = (Arc::clone(writer), caller.clone());
        let charged = key.clone();
        let proposal: BoxFuture<'static, Answer> = Box::pin(async move {
            let _memory = memory;
            let _history = history;
            let answer = writer.propose_for(&caller, command, &deadline).await;
            if let (Some(kept), Ok((response, _))) = (kept, &answer) {
                kept.settle(&writer.admission, response);
            }
            // It has cost every member a log entry, and its permissions were checked first.
            if let Err(Error::PrefixQuota(_)) = answer {
                writer.admission.record_cost(&caller, "Refused", &charged, bytes);
            }
            answer
        });
        Box::pin(finish(proposal, move |answer: Answer| {
            if answer.is_ok() {
                budget.charge_rates(&client, &key, bytes);
            }
        }))
    }
}

/// Awaits `work`. If this is dropped meanwhile, a task passes the result to `abandoned`.
pub(crate) async fn finish<T, F>(work: BoxFuture<'static, T>, abandoned: F) -> T
where
    T: Send + 'static,
    F: FnOnce(T) + Send + 'static,
{
    let mut guard = SpawnOnDrop(Some((work, abandoned)));
    let (work, _) = guard.0.as_mut().expect("it was just set");
    let result = work.await;
    drop(guard.0.take());
    result
}

struct SpawnOnDrop<T: Send + 'static, F: FnOnce(T) + Send + 'static>(
    Option<(BoxFuture<'static, T>, F)>,
);

impl<T: Send + 'static, F: FnOnce(T) + Send + 'static> Drop for SpawnOnDrop<T, F> {
    fn drop(&mut self) {
        if let Some((work, abandoned)) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move { abandoned(work.await) });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::finish;

    #[tokio::test]
    async fn dropped_work_goes_on() {
        let (answer, work) = oneshot::channel::<u8>();
        let (report, reported) = oneshot::channel::<Option<u8>>();
        let abandoned = move |result: Option<u8>| report.send(result).expect("a receiver");
        assert_eq!(finish(work.map(Result::ok).boxed(), abandoned).now_or_never(), None);
        answer.send(7).expect("the work still waits");
        assert_eq!(reported.await, Ok(Some(7)));
    }
}
