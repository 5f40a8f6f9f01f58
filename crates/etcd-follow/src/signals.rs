//! Counts SIGINT and SIGTERM: the first signal requests the cut-over, the second aborts.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Counts the signals since it was made.
#[derive(Debug, Clone)]
pub(crate) struct Signals {
    count: watch::Receiver<u32>,
}

impl Signals {
    /// Installs handlers for both signals. With `interrupt_aborts`, SIGINT counts as the second signal.
    pub(crate) fn listen(interrupt_aborts: bool) -> io::Result<Signals> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let (counter, count) = watch::channel(0);
        tokio::spawn(async move {
            loop {
                let weight = tokio::select! {
                    _ = interrupt.recv() => 1 + u32::from(interrupt_aborts),
                    _ = terminate.recv() => 1,
                };
                counter.send_modify(|count| *count += weight);
            }
        });
        Ok(Signals { count })
    }

    /// Completes once `wanted` signals have arrived.
    pub(crate) async fn reached(&self, wanted: u32) {
        let mut count = self.count.clone();
        if count.wait_for(|count| *count >= wanted).await.is_err() {
            // The runtime is shutting down.
            std::future::pending::<()>().await;
        }
    }
}
