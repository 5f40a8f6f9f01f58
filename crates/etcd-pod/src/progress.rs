//! Says what a pod waits for, without repeating it in each round: in its log, and in an event for `kubectl describe`.

use std::time::Duration;

use etcd_client_core::log::log;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::kubernetes;

/// The pause between the rounds of a loop that waits.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// A shorter wait gets no event.
const EVENT_DELAY: Duration = Duration::from_secs(3);
/// Kubernetes deletes an event after an hour.
const EVENT_RENEWAL: Duration = Duration::from_secs(600);
const EVENT_RETRY: Duration = Duration::from_secs(30);

/// Logs each line that differs from the one before.
#[derive(Default)]
pub(super) struct Progress {
    last: String,
}

/// The one thing that the pod waits for.
pub(super) struct Waiting(watch::Sender<Option<String>>);

impl Progress {
    #[track_caller]
    pub(super) fn report(&mut self, line: String) {
        if line != self.last {
            log("warn", &line, &[]);
            self.last = line;
        }
    }
}

impl Waiting {
    pub(super) fn new(pod: String) -> Waiting {
        let (sender, receiver) = watch::channel(None);
        tokio::spawn(publish(pod, receiver));
        Waiting(sender)
    }

    #[track_caller]
    pub(super) fn set(&self, line: Option<String>) {
        if *self.0.borrow() != line {
            if let Some(line) = &line {
                log("warn", line, &[]);
            }
            self.0.send_replace(line);
        }
    }
}

async fn publish(pod: String, mut lines: watch::Receiver<Option<String>>) {
    let (mut progress, mut is_shown, mut pause) = (Progress::default(), false, EVENT_RENEWAL);
    while !matches!(timeout(pause, lines.changed()).await, Ok(Err(_))) {
        sleep(EVENT_DELAY).await;
        let line = lines.borrow_and_update().clone();
        pause = EVENT_RENEWAL;
        if line.is_none() && !is_shown {
            continue;
        }
        match kubernetes::set_waiting(&pod, line.as_deref()).await {
            Ok(()) => is_shown = line.is_some(),
            Err(error) => {
                progress.report(format!("cannot write this pod's event: {error}"));
                pause = EVENT_RETRY;
            }
        }
    }
}
