//! Receives SIGINT and SIGTERM.

use std::io;
use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::SetOnce;

/// Remembers whether a signal has arrived since it was made.
#[derive(Debug)]
pub(crate) struct Signals {
    received: Arc<SetOnce<()>>,
}

impl Signals {
    /// Installs handlers for both signals.
    pub(crate) fn listen() -> io::Result<Signals> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let received = Arc::new(SetOnce::new());
        let shared = Arc::clone(&received);
        tokio::spawn(async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            shared.set(()).expect("only this sets it");
        });
        Ok(Signals { received })
    }

    /// Completes once a signal has arrived.
    pub(crate) async fn any(&self) {
        self.received.wait().await;
    }
}
