//! etcdctl repeats a refused request, but no write that a member may have applied.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use etcd_tests::Etcdctl;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tonic::Status;

const NO_MEMORY: &str = "etcdserver: memory budget exhausted, try again later";
const OVER_RATE: &str = "etcdserver: rate limit exceeded, try again later: a cause";
const REPEATED: &str = "the request was repeated";

/// Refuses the first request for keys, and fails the others with [`REPEATED`].
async fn serve(listener: TcpListener, refusal: Status) {
    let requests = Arc::<AtomicUsize>::default();
    while let Ok((stream, _)) = listener.accept().await {
        let requests = requests.clone();
        let refusal = refusal.clone();
        let service = service_fn(move |request: http::Request<_>| {
            let is_for_keys = request.uri().path().starts_with("/etcdserverpb.KV/");
            let status = match is_for_keys && requests.fetch_add(1, SeqCst) == 0 {
                true => refusal.clone(),
                false => Status::aborted(REPEATED),
            };
            std::future::ready(Ok::<_, Infallible>(status.into_http::<String>()))
        });
        let http = http2::Builder::new(TokioExecutor::new());
        tokio::spawn(http.serve_connection(TokioIo::new(stream), service));
    }
}

#[test]
fn a_write_is_repeated_only_after_a_refusal_that_has_certainly_had_no_effect() {
    let mut certain = Status::unavailable(NO_MEMORY);
    certain.metadata_mut().insert("grpc-retry-pushback-ms", 250.into());
    let of_release_0_2_0 = Status::unavailable(NO_MEMORY);
    let runtime = Runtime::new().expect("threads");
    for (command, refusal, expected) in [
        ("put k v", Status::unavailable(OVER_RATE), REPEATED),
        ("put k v", certain, REPEATED),
        ("get k", of_release_0_2_0.clone(), REPEATED),
        ("put k v", of_release_0_2_0.clone(), "may have been applied"),
        ("del k", of_release_0_2_0, "may have been applied"),
    ] {
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        runtime.spawn(serve(listener, refusal));
        let words = Vec::from_iter(command.split(' ').chain(["--command-timeout=60s"]));
        let said = Etcdctl::ours().with_endpoints(&[&url]).fail(&words);
        assert!(said.contains(expected), "{command}: {said}");
    }
}
