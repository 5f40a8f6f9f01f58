//! Both directions of a transfer's call.
//!
//! A step may take minutes, so numbered keep-alives detect a silent peer and lost messages.

use std::time::Duration;

use etcd_proto::raftpb::TransferMessage;
use etcd_proto::raftpb::transfer_message::Step;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A transfer fails after this long without a message.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Messages that wait for the network.
const SEND_QUEUE: usize = 4;
/// Messages that wait for the disk. They keep the network busy during a sync.
const RECEIVE_QUEUE: usize = 16;

type StepSender = mpsc::Sender<Result<Step, Status>>;

/// One side of a call. Dropping it ends the call.
pub(crate) struct Duplex {
    sent: StepSender,
    received: mpsc::Receiver<Result<Step, Status>>,
    _reader: AbortOnDropHandle<()>,
}

/// Makes the outgoing direction: a queue for [`Duplex::new`], and its messages.
pub(crate) fn outgoing()
-> (StepSender, impl Stream<Item = Result<TransferMessage, Status>> + Send + Unpin) {
    let (sender, steps): (StepSender, _) = mpsc::channel(SEND_QUEUE);
    let messages = stream::unfold((steps, 0), |(mut steps, sequence)| async move {
        let step = match timeout(KEEP_ALIVE_INTERVAL, steps.recv()).await {
            Ok(step) => step?.map(Some),
            Err(_) => Ok(None),
        };
        Some((step.map(|step| TransferMessage { sequence, step }), (steps, sequence + 1)))
    });
    (sender, Box::pin(messages.fuse()))
}

impl Duplex {
    pub(crate) fn new(
        sent: StepSender,
        incoming: impl Stream<Item = Result<TransferMessage, Status>> + Send + Unpin + 'static,
    ) -> Duplex {
        let (steps, received) = mpsc::channel(RECEIVE_QUEUE);
        let reader = tokio::spawn(async move {
            if let Err(status) = read(incoming, &steps).await {
                // The transfer may have ended.
                let _ = steps.send(Err(status)).await;
            }
        });
        Duplex { sent, received, _reader: AbortOnDropHandle::new(reader) }
    }

    /// Sends a step. The sides take turns, so anything that arrives meanwhile is an error.
    pub(super) async fn send(&mut self, step: Step) -> Result<(), Status> {
        tokio::select! {
            biased;
            received = self.received.recv() => {
                received.ok_or_else(closed)??;
                Err(out_of_order())
            }
            // If the call has ended, the other direction has the reason.
            Ok(()) = self.sent.send(Ok(step)) => Ok(()),
        }
    }

    pub(super) async fn receive(&mut self) -> Result<Step, Status> {
        self.received.recv().await.ok_or_else(closed)?
    }

    /// Ends the call with the receiver's last step or its error.
    pub(super) fn finish(self, result: Result<Step, Status>) {
        // The queue has room for all steps of a receiver, but the sender may be gone.
        let _ = self.sent.try_send(result);
    }
}

async fn read(
    mut incoming: impl Stream<Item = Result<TransferMessage, Status>> + Unpin,
    steps: &StepSender,
) -> Result<(), Status> {
    let mut sequence = 0;
    while let Some(message) = timeout(IDLE_TIMEOUT, incoming.next()).await.map_err(|_| silent())? {
        let message = message?;
        if message.sequence != sequence {
            return Err(Status::unavailable("a message of the snapshot transfer was lost"));
        }
        sequence += 1;
        if let Some(step) = message.step {
            steps.send(Ok(step)).await.map_err(|_| closed())?;
        }
    }
    Ok(())
}

fn closed() -> Status {
    Status::unavailable("the other member ended the snapshot transfer")
}

pub(super) fn silent() -> Status {
    Status::unavailable(format!("the other member sent nothing for {IDLE_TIMEOUT:?}"))
}

pub(super) fn out_of_order() -> Status {
    Status::invalid_argument("a message of the snapshot transfer is out of order")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_step_may_take_longer_than_the_idle_timeout() {
        let ((one, from_one), (other, from_other)) = (outgoing(), outgoing());
        let (mut one, mut other) = (Duplex::new(one, from_other), Duplex::new(other, from_one));
        tokio::time::sleep(IDLE_TIMEOUT * 10).await;
        let step = Step::Held(Default::default());
        one.send(step.clone()).await.unwrap();
        assert_eq!(other.receive().await.unwrap(), step);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_and_a_lost_message_end_the_transfer() {
        let (_peer, messages) = outgoing();
        let cases =
            [(stream::pending().boxed(), "sent nothing"), (messages.skip(1).boxed(), "was lost")];
        for (incoming, reason) in cases {
            let status = Duplex::new(outgoing().0, incoming).receive().await.unwrap_err();
            assert!(status.message().contains(reason), "{status}");
        }
    }
}
