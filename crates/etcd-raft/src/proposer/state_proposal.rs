//! Commands that are built from the applied state, and proposed only while it is still the same.

use bytes::Bytes;
use tokio::sync::oneshot;

type Build = Box<dyn FnOnce() -> Vec<Bytes> + Send>;

/// The leader builds the commands when it has applied its whole log, so they follow right after the state that
/// they were built from.
pub(crate) struct StateProposal {
    build: Build,
    /// Receives the number of commands once all are applied. Dropped if their outcome is unknown.
    applied: oneshot::Sender<usize>,
}

impl StateProposal {
    pub(crate) fn new(build: Build) -> (StateProposal, oneshot::Receiver<usize>) {
        let (applied, receiver) = oneshot::channel();
        (StateProposal { build, applied }, receiver)
    }

    /// Builds the commands. `None` if there are none, or the caller is gone.
    pub(crate) fn build(self) -> Option<(Vec<Bytes>, oneshot::Sender<usize>)> {
        if self.applied.is_closed() {
            return None;
        }
        let commands = (self.build)();
        if commands.is_empty() {
            // The caller may be gone by now.
            let _ = self.applied.send(0);
            return None;
        }
        Some((commands, self.applied))
    }
}
