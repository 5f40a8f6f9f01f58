//! Time limits of requests, and the retries of a reader.

use std::error::Error as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::{Result, RetryError};
use tokio::time::timeout;

use crate::backoff::Backoff;

/// How long one read may fail before a reader gives up.
const RETRY_TIME: Duration = Duration::from_secs(10 * 60);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// How long a slow request is awaited before each further attempt. The sum is about a day.
const PATIENCE_SECONDS: [u64; 6] = [90, 270, 810, 2430, 7290, 75_000];
const SILENCE: &str = "no answer for";
const REQUEST_TIMEOUT: u16 = 408;
const TOO_MANY_REQUESTS: u16 = 429;
/// The first HTTP status of the server's own errors.
const SERVER_ERRORS: u16 = 500;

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
        match error_status(error) {
            Some(status) => matches!(status, REQUEST_TIMEOUT | TOO_MANY_REQUESTS | SERVER_ERRORS..),
            None => {
                let is_reached = self.has_answered.load(Ordering::Relaxed)
                    || has_broken_off(error)
                    || describe(error).contains(SILENCE);
                matches!(error, object_store::Error::Generic { .. }) && is_reached
            }
        }
    }
}

/// The HTTP status with which the server has refused a request. S3 also reports errors with the status 200, which says nothing.
fn error_status(error: &object_store::Error) -> Option<u16> {
    let status = cause::<RetryError>(error)?.status()?;
    (!status.is_success()).then_some(status.as_u16())
}

/// Whether a response has begun, and has not ended. The library wraps all failures before that in a `RetryError`.
fn has_broken_off(error: &object_store::Error) -> bool {
    // A whole response that cannot be decoded comes from another service, such as a proxy's login page.
    let is_incomplete = |it: &HttpError| it.kind() != HttpErrorKind::Decode;
    cause::<HttpError>(error).is_some_and(is_incomplete) && cause::<RetryError>(error).is_none()
}

fn cause<E: std::error::Error + 'static>(error: &object_store::Error) -> Option<&E> {
    let mut causes = std::iter::successors(error.source(), |it| (*it).source());
    causes.find_map(|cause| cause.downcast_ref())
}

pub(super) async fn within<T>(limit: Duration, step: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, step).await.unwrap_or_else(|_| Err(no_answer(limit.as_secs())))
}

/// Waits for a request that the server may take long to answer, while `probe` shows that it works. The
/// connection may have died unnoticed, so further attempts run beside the first, and any answer counts.
pub(super) async fn patiently<T, U, A, P>(
    attempt: impl Fn() -> A,
    probe: impl Fn() -> P,
) -> Result<T>
where
    A: Future<Output = Result<T>>,
    P: Future<Output = Result<U>>,
{
    let mut attempts = FuturesUnordered::new();
    for seconds in PATIENCE_SECONDS {
        attempts.push(attempt());
        if let Ok(Some(answer)) = timeout(Duration::from_secs(seconds), attempts.next()).await {
            return answer;
        }
        probe().await?;
    }
    Err(no_answer(PATIENCE_SECONDS.iter().sum()))
}

fn no_answer(seconds: u64) -> object_store::Error {
    let source = format!("{SILENCE} {seconds} s").into();
    object_store::Error::Generic { store: "bucket", source }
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
    } else if text.contains("No CA certificates") {
        text += ": install the package ca-certificates, or name a CA's file in SSL_CERT_FILE";
    }
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use futures_util::future::BoxFuture;
    use object_store::aws::AmazonS3Builder;
    use object_store::client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
    };
    use object_store::{ClientOptions, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
    use tokio::time::sleep;

    use super::*;

    /// Takes the place of the network, and answers each request with this status.
    #[derive(Debug, Clone, Copy)]
    struct Refusing(u16);

    impl HttpConnector for Refusing {
        fn connect(&self, _: &ClientOptions) -> Result<HttpClient> {
            Ok(HttpClient::new(*self))
        }
    }

    impl HttpService for Refusing {
        fn call<'s: 'f, 'f>(
            &'s self,
            _: HttpRequest,
        ) -> BoxFuture<'f, Result<HttpResponse, HttpError>> {
            let mut response = HttpResponse::new(String::new().into());
            *response.status_mut() = self.0.try_into().unwrap();
            Box::pin(std::future::ready(Ok(response)))
        }
    }

    #[tokio::test]
    async fn a_read_is_repeated_only_after_the_statuses_that_may_pass() {
        let statuses = [
            (400, false),
            (403, false),
            (404, false),
            (408, true),
            (429, true),
            (500, true),
            (503, true),
        ];
        for (status, may_pass) in statuses {
            let bucket = AmazonS3Builder::new()
                .with_bucket_name("archive")
                .with_access_key_id("id")
                .with_secret_access_key("secret")
                .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
                .with_http_connector(Refusing(status))
                .build()
                .unwrap();
            let read = bucket.get(&"object".into()).await.unwrap_err();
            let listing = bucket.list_with_delimiter(None).await.unwrap_err();
            for error in [read, listing] {
                assert_eq!(error_status(&error), Some(status), "{error}");
                assert_eq!(Retries::new(|_| {}).may_pass(&error), may_pass, "{error}");
            }
        }
    }

    #[tokio::test]
    async fn a_first_listing_is_repeated_if_its_response_breaks_off_but_not_if_none_begins() {
        let broken = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n<List";
        for (response, may_pass) in [(broken, true), ("", false)] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let bucket = AmazonS3Builder::new()
                .with_bucket_name("archive")
                .with_skip_signature(true)
                .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
                .with_client_options(ClientOptions::new().with_no_system_certificates(true))
                .with_allow_http(true)
                .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
                .build()
                .unwrap();
            std::thread::spawn(move || {
                let (mut socket, _) = listener.accept().unwrap();
                let mut head = BufReader::new(&socket).lines();
                while !head.next().unwrap().unwrap().is_empty() {}
                socket.write_all(response.as_bytes()).unwrap();
            });
            let error = bucket.list_with_delimiter(None).await.unwrap_err();
            assert_eq!(Retries::new(|_| {}).may_pass(&error), may_pass, "{error}");
        }
    }

    #[test]
    fn a_first_response_that_cannot_be_decoded_is_not_repeated() {
        let source = HttpError::new(HttpErrorKind::Decode, std::fmt::Error);
        let error = object_store::Error::Generic { store: "Azure", source: source.into() };
        assert!(!Retries::new(|_| {}).may_pass(&error));
    }

    /// The seconds until the outcome, if the attempts take these seconds.
    async fn outcome(attempts: &[u64], is_up: bool) -> (bool, u64) {
        let started = tokio::time::Instant::now();
        let count = Cell::new(0);
        let attempt = || {
            let seconds = attempts.get(count.replace(count.get() + 1)).copied();
            async move {
                sleep(Duration::from_secs(seconds.unwrap_or(1_000_000))).await;
                Ok(())
            }
        };
        let probe = || std::future::ready(if is_up { Ok(()) } else { Err(no_answer(0)) });
        (patiently(attempt, probe).await.is_ok(), started.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_answer_is_awaited_and_a_dead_connection_or_server_is_not() {
        assert_eq!(outcome(&[3000; 6], true).await, (true, 3000));
        assert_eq!(outcome(&[1_000_000, 1], true).await, (true, 91));
        assert_eq!(outcome(&[], false).await, (false, 90));
        assert_eq!(outcome(&[], true).await, (false, 85_890));
    }
}
