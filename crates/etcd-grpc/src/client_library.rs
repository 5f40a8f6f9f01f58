//! Tells the libraries of clients apart, where one would miss an error or a message.

use axum::http::{HeaderMap, header};
use tonic::Status;

use crate::header_lookup::find_header;

/// The metadata with the version of etcd's Go client.
pub const CLIENT_API_VERSION: &str = "client-api-version";

/// The status that ends a whole stream when one of its watchers has lost its permission, if the client of
/// this request needs that.
///
/// etcd's Go client closes the channel of a canceled watcher without an error. After `Unavailable` it creates all
/// watchers of the stream again, and then shows why one is rejected. Python's clients ignore the cancellation altogether.
pub fn status_for_revocation(request: &HeaderMap) -> Option<Status> {
    (find_header(request, CLIENT_API_VERSION).is_some() || is_python(request))
        .then(|| Status::unavailable("etcdserver: a watcher has lost its permission"))
}

/// Whether a request comes from Python's gRPC. Its clients for etcd notice a canceled watcher only after a compaction.
pub fn is_python(request: &HeaderMap) -> bool {
    user_agent(request).contains("grpc-python")
}

/// Whether a request comes from gRPC for Node or Java. Their clients for etcd, `etcd3` and jetcd, resume a watcher from
/// the revision in its `created` response until it has had an event.
pub fn resumes_from_created(request: &HeaderMap) -> bool {
    let agent = user_agent(request);
    agent.contains("grpc-node") || agent.contains("grpc-java-")
}

/// The revision in `created` for such a client. If its watcher starts in the past, the store's revision would make it
/// skip all past events when its connection breaks before the first.
pub fn revision_before_start(start_revision: i64, store_revision: i64) -> i64 {
    match start_revision {
        1.. => store_revision.min(start_revision - 1),
        _ => store_revision,
    }
}

/// Whether a request comes from a library that is known to read all messages of a DATA frame: gRPC's own for Go,
/// Java, .NET, Node and C, on which those for Python, Ruby and PHP build, or tonic.
pub fn reads_joined_messages(request: &HeaderMap) -> bool {
    let agent = user_agent(request);
    ["grpc-go/", "grpc-java-", "grpc-dotnet/", "grpc-node-js/", "grpc-c/", "tonic/"]
        .iter()
        .any(|it| agent.contains(it))
}

fn user_agent(request: &HeaderMap) -> &str {
    request.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default()
}
