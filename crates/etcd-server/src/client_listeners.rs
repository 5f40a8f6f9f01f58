//! The listeners for clients. gRPC and HTTP share one, or have one each. Metrics can have another one.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use etcd_api::Services;
use etcd_budget::Budget;
use etcd_config::{Member, Monitoring, Url};
use etcd_transport::{ClientListener, Ledger, ListenOptions, RequestHandler, ServerTls};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::{Error, limits};

/// How long connections stay open at most after the shutdown. A stopping member drops them earlier.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

/// The bound client listeners of a member.
pub(crate) struct ClientListeners {
    /// `--listen-client-urls`.
    main: ClientListener,
    /// `--listen-client-http-urls`. If it is set, the main one serves only gRPC.
    http: Option<ClientListener>,
    /// `--listen-metrics-urls`.
    metrics: Option<ClientListener>,
}

impl ClientListeners {
    pub(crate) fn bind(
        member: &Member,
        monitoring: &Monitoring,
        tls: Option<ServerTls>,
        ledger: &Ledger,
    ) -> Result<ClientListeners, Error> {
        let (main, http) = (&member.listen_client_urls, &member.listen_client_http_urls);
        if let Some(url) = main.iter().find(|url| http.contains(url)) {
            return Err(Error::Configuration(format!(
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same \
                 url {url}: give each a port of its own"
            )));
        }
        let max = limits::max_connections()?;
        let options = |urls, connections| options(member, urls, tls.clone(), connections);
        let bind = |urls| {
            ClientListener::bind(options(urls, max.clients))
                .map(|it| it.with_ledger(ledger.clone()))
        };
        let main = bind(main)?;
        let http = (!http.is_empty()).then(|| bind(http));
        let http = http.transpose()?.map(|http| http.sharing_limits_with(&main));
        let metrics = &monitoring.listen_metrics_urls;
        // As in etcd, only this listener compares a client's address with the names in its certificate.
        let metrics = (!metrics.is_empty())
            .then(|| ClientListener::bind_checking_names(options(metrics, max.metrics)));
        Ok(ClientListeners { main, http, metrics: metrics.transpose()? })
    }

    /// The addresses of `--listen-client-urls`, with the ports that the system has chosen.
    pub(crate) fn local_addresses(&self) -> Vec<SocketAddr> {
        self.main.local_addresses()
    }

    /// Serves metrics and health on their own listener, if they have one. They are available even without a
    /// quorum.
    pub(crate) fn serve_metrics(&mut self, http: Router, tasks: &ListenerTasks) {
        if let Some(listener) = self.metrics.take() {
            tasks.spawn(listener, Router::new(), http);
        }
    }

    pub(crate) fn serve(
        self,
        grpc: Services,
        http: Router,
        budget: &Budget,
        tasks: &ListenerTasks,
    ) {
        let main_http = match self.http {
            None => http,
            Some(listener) => {
                tasks.spawn(listener.with_budget(budget.clone()), Router::new(), http);
                Router::new()
            }
        };
        tasks.spawn(self.main.with_budget(budget.clone()), grpc, main_http);
    }
}

/// The tasks of the listeners that serve.
#[derive(Clone, Default)]
pub(crate) struct ListenerTasks {
    pub(crate) tasks: TaskTracker,
    /// Closes the listeners, and asks their clients to leave.
    pub(crate) shutdown: CancellationToken,
    /// Drops the connections that are still open after that.
    pub(crate) disconnect: CancellationToken,
}

impl ListenerTasks {
    fn spawn(&self, listener: ClientListener, grpc: impl RequestHandler, http: Router) {
        let listener = listener.with_disconnect(self.disconnect.clone());
        self.tasks.spawn(listener.serve(grpc, http, self.shutdown.clone()));
    }
}

fn options(
    member: &Member,
    urls: &[Url],
    tls: Option<ServerTls>,
    max_connections: usize,
) -> ListenOptions {
    let interval = member.grpc_keepalive_interval;
    // Either zero turns pings off, as in etcd.
    let has_pings = !interval.is_zero() && !member.grpc_keepalive_timeout.is_zero();
    ListenOptions {
        urls: urls.iter().map(|url| url.as_str().to_owned()).collect(),
        tls,
        // Some clients read the announced limit as a signed number.
        max_concurrent_streams: member.max_concurrent_streams.min(i32::MAX.unsigned_abs()),
        keepalive_interval: has_pings.then_some(interval),
        keepalive_timeout: member.grpc_keepalive_timeout,
        shutdown_grace: SHUTDOWN_GRACE,
        max_connections,
        // Half of the connections are reserved for clients that have finished their handshake.
        max_handshakes: max_connections / 2,
        share_port: member.socket_reuse_port,
        ..ListenOptions::default()
    }
}
