//! Time limits of requests, and the retries of a reader.

use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use object_store::Result;

use crate::backoff::Backoff;

/// How long one read may fail before a reader gives up.
const RETRY_TIME: Duration = Duration::from_secs(10 * 60);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
const SILENCE: &str = "no answer for";
/// The library has no public type for a status.
const STATUS: &str = "status code: ";

/// Repeats reads that may succeed later.
pub(super) struct Retries {
    report: Box<dyn Fn(&str) + Send + Sync>,
    has_answered: AtomicBool,
}

impl Retries {
    pub(super) fn new(report: impl Fn(&str) + Send + Sync + 'static) -> Retries {
        Retries { report: Box::new(report), has_answered: AtomicBool::new(false) }
    }

    pub(super) async fn run<T, F: Future<Output = Result<T>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let (started, mut backoff) = (Instant::now(), Backoff::up_to(MAX_BACKOFF));
        loop {
            let left = RETRY_TIME.saturating_sub(started.elapsed()).as_secs();
            match attempt().await {
                Err(error) if left > 0 && self.may_pass(&error) => {
                    let text = describe(&error);
                    (self.report)(&format!("waiting up to {left} s for the bucket: {text}"));
                    backoff.wait().await;
                }
                result => {
                    self.has_answered.fetch_or(result.is_ok(), Ordering::Relaxed);
                    return result;
                }
            }
        }
    }

    /// If the very first connection fails, a setting is more likely wrong than the bucket down.
    fn may_pass(&self, error: &object_store::Error) -> bool {
        let text = describe(error);
        match text.split_once(STATUS) {
            Some((_, status)) => ["5", "408", "429"].iter().any(|it| status.starts_with(it)),
            None => {
                matches!(error, object_store::Error::Generic { .. })
                    && (text.contains(SILENCE) || self.has_answered.load(Ordering::Relaxed))
            }
        }
    }
}

pub(super) async fn within<T>(limit: Duration, step: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(limit, step).await.unwrap_or_else(|_| {
        let source = format!("{SILENCE} {} s", limit.as_secs()).into();
        Err(object_store::Error::Generic { store: "bucket", source })
    })
}

/// Adds the root cause, such as a refused connection, which the library's text leaves out.
pub(super) fn describe(error: &object_store::Error) -> String {
    let cause = std::iter::successors(error.source(), |it| (*it).source()).last();
    let mut text = error.to_string();
    if let Some(cause) = cause.map(ToString::to_string).filter(|it| !text.contains(it)) {
        text = format!("{text}: {cause}");
    }
    if text.contains("UnknownIssuer") {
        text += ": name the file of a private CA in AWS_CA_BUNDLE or SSL_CERT_FILE";
    }
    text.replace(char::is_control, " ")
}
