//! Receives SIGINT and SIGTERM.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// The signals that have arrived.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Received {
    pub(crate) count: u32,
    /// Whether one was SIGINT.
    pub(crate) has_interrupt: bool,
}

/// Counts the signals since it was made.
#[derive(Debug, Clone)]
pub(crate) struct Signals {
    received: watch::Receiver<Received>,
}

impl Signals {
    /// Installs handlers for both signals.
    pub(crate) fn listen() -> io::Result<Signals> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let (sender, received) = watch::channel(Received::default());
        tokio::spawn(async move {
            loop {
                let is_interrupt = tokio::select! {
                    _ = interrupt.recv() => true,
                    _ = terminate.recv() => false,
                };
                sender.send_modify(|received| {
                    received.count += 1;
                    received.has_interrupt |= is_interrupt;
                });
            }
        });
        Ok(Signals { received })
    }

    /// Completes once a signal has arrived.
    pub(crate) async fn any(&self) {
        self.until(|received| received.count > 0).await;
    }

    /// Completes once the signals so far meet the condition.
    pub(crate) async fn until(&self, condition: impl Fn(&Received) -> bool) {
        if self.received.clone().wait_for(condition).await.is_err() {
            // The runtime is shutting down.
            std::future::pending::<()>().await;
        }
    }
}
