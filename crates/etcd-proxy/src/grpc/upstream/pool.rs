//! Keeps a connection to each member, and hands out those that work in turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_transport::SharedConnection;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::grpc::upstream::connector::{Connector, DIAL_TIMEOUT};

/// The first and the longest pause between attempts to connect.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// The open connections, by URL.
type Connected = watch::Sender<BTreeMap<String, Arc<SharedConnection>>>;

/// One connection for each endpoint.
pub(crate) struct Pool {
    connector: Arc<Connector>,
    connected: Connected,
    tasks: Mutex<BTreeMap<String, AbortOnDropHandle<()>>>,
    turn: AtomicUsize,
    redial: Arc<Notify>,
}

impl Pool {
    pub(crate) fn new(connector: Arc<Connector>) -> Pool {
        let connected = watch::Sender::new(BTreeMap::new());
        Pool {
            connector,
            connected,
            tasks: Mutex::default(),
            turn: AtomicUsize::new(0),
            redial: Arc::default(),
        }
    }

    /// Replaces the endpoints. Calls in progress go on.
    pub(crate) fn set_urls(&self, urls: &[String]) {
        let mut tasks = self.tasks.lock();
        tasks.retain(|url, _| urls.contains(url));
        self.connected.send_modify(|connected| connected.retain(|url, _| urls.contains(url)));
        for url in urls {
            tasks.entry(url.clone()).or_insert_with(|| {
                let task = keep_connected(
                    self.connector.clone(),
                    url.clone(),
                    self.connected.clone(),
                    self.redial.clone(),
                );
                AbortOnDropHandle::new(tokio::spawn(task))
            });
        }
    }

    /// Ends the pauses between attempts to connect.
    pub(crate) fn redial(&self) {
        self.redial.notify_waiters();
    }

    /// The URL of a reachable member. It stays the same while no member comes or goes.
    pub(crate) fn first_url(&self) -> Option<String> {
        self.connected.borrow().keys().next().cloned()
    }

    /// The open connections, if there are any. It does not take a turn.
    pub(crate) fn connected(&self) -> Vec<Arc<SharedConnection>> {
        self.connected.borrow().values().cloned().collect()
    }

    /// The open connections in the order in which a call should try them; at least one.
    pub(crate) async fn connections(&self) -> Result<Vec<Arc<SharedConnection>>, Status> {
        let mut connected = self.connected.subscribe();
        let Ok(Ok(connected)) =
            timeout(DIAL_TIMEOUT, connected.wait_for(|all| !all.is_empty())).await
        else {
            return Err(Status::unavailable("grpc-proxy: no member is reachable"));
        };
        let mut connections: Vec<_> = connected.values().cloned().collect();
        connections.rotate_left(self.turn.fetch_add(1, Ordering::Relaxed) % connected.len());
        Ok(connections)
    }
}

async fn keep_connected(
    connector: Arc<Connector>,
    url: String,
    connected: Connected,
    redial: Arc<Notify>,
) {
    let mut backoff = MIN_BACKOFF;
    let mut logged = None;
    loop {
        match connector.connect(&url).await.map(Arc::new) {
            Ok(connection) => {
                connected.send_modify(|all| drop(all.insert(url.clone(), connection.clone())));
                tracing::info!(endpoint = url, "connected to endpoint");
                connection.closed().await;
                connected.send_modify(|all| drop(all.remove(&url)));
                (backoff, logged) = (MIN_BACKOFF, None);
            }
            Err(error) => {
                if logged.replace(error.to_string()) != logged {
                    tracing::warn!(endpoint = url, %error, "cannot connect to endpoint; retrying");
                }
                backoff = (backoff * 2).min(MAX_BACKOFF);
            }
        }
        tokio::select! {
            () = sleep(backoff) => {}
            () = redial.notified() => {}
        }
    }
}
