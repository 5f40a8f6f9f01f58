//! Detects messages that a stream has lost.
//!
//! TCP loses nothing, but a proxy between two members may. If it drops whole frames, the stream
//! goes on, and the lost requests never get a response. So each ping, and each response to one,
//! carries the number of messages that were sent before it.

use etcd_proto::raftpb::{Message, MessageBatch, MessageType};

/// The other member has sent messages that did not arrive.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stream has lost messages")]
pub struct LostMessages;

/// The numbers of messages at one end of a stream.
#[derive(Default)]
pub struct MessageCounts {
    sent: u64,
    received: u64,
}

impl MessageCounts {
    /// Counts a batch that is about to be sent, and writes the count into its pings.
    pub fn send(&mut self, batch: &mut MessageBatch) {
        for message in &mut batch.messages {
            if is_ping(message) {
                message.index = self.sent;
            }
            self.sent += 1;
        }
    }

    /// Counts a received batch.
    pub fn receive(&mut self, batch: &MessageBatch) -> Result<(), LostMessages> {
        for message in &batch.messages {
            if is_ping(message) && message.index > self.received {
                return Err(LostMessages);
            }
            self.received += 1;
        }
        Ok(())
    }
}

fn is_ping(message: &Message) -> bool {
    message.r#type == MessageType::MsgGreeting as i32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::ping_request;

    #[test]
    fn the_next_ping_reveals_a_lost_message() {
        let (mut sender, mut receiver) = (MessageCounts::default(), MessageCounts::default());
        let mut send = |messages| {
            let mut batch = MessageBatch { messages };
            sender.send(&mut batch);
            batch
        };
        let other = || Message { index: 99, ..Message::default() };
        assert_eq!(receiver.receive(&send(vec![other(), ping_request(), other()])), Ok(()));
        assert_eq!(receiver.receive(&send(vec![ping_request()])), Ok(()));
        let _lost = send(vec![other()]);
        assert_eq!(receiver.receive(&send(vec![other()])), Ok(()));
        assert_eq!(receiver.receive(&send(vec![ping_request()])), Err(LostMessages));
    }
}
