//! Starts a proxy from its flags, and runs it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use crate::config::{Error, GrpcProxyFlags, resolve_listen_address};
use axum::Router;
use etcd_cli::quote;
use etcd_proto::etcdserverpb::MemberListResponse;
use etcd_transport::{ClientListener, ListenOptions, Tls};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use http::Request;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tower::service_fn;

use crate::grpc::caller::Caller;
use crate::grpc::codec::decode;
use crate::grpc::kv::key_owner::KeyOwner;
use crate::grpc::services::Services;
use crate::grpc::upstream::Upstream;
use crate::grpc::upstream::connector::{Connector, DIAL_TIMEOUT};
use crate::grpc::{http_routes, methods};

/// A gRPC proxy that has bound its addresses.
pub struct GrpcProxy {
    services: Arc<Services>,
    address: String,
    listener: ClientListener,
    metrics_listener: Option<ClientListener>,
    sync_interval: Duration,
}

impl GrpcProxy {
    /// Binds the addresses, and begins to connect to the members, which need not be up. Clients
    /// beyond `max_connections` wait in the kernel.
    ///
    /// # Errors
    /// The flags or the TLS files are wrong, discovery fails, or an address is not free.
    pub fn bind(
        flags: &GrpcProxyFlags,
        max_connections: usize,
    ) -> BoxFuture<'_, Result<GrpcProxy, Error>> {
        Box::pin(async move {
            flags.check_resolver()?;
            let options = listen_options(flags, max_connections)?;
            let connector = Connector::new(flags).await?;
            let endpoints = flags.addresses.endpoints(flags.addresses.discover().await?)?;
            let urls = endpoints.iter().map(|endpoint| connector.url(&endpoint.url));
            let urls: Vec<String> = urls.collect::<Result<_, _>>()?;
            let address = flags.addresses.listen_addr.clone();
            let listener = ClientListener::bind(options.clone())?;
            tracing::info!(address, "listening for gRPC proxy client requests");
            let metrics_listener = match flags.metrics_addr.as_str() {
                "" => None,
                url => Some(bind_metrics(url, options)?),
            };
            let upstream = Upstream::new(connector, flags);
            upstream.set_urls(&urls);
            let services = Arc::new(Services::new(upstream, flags));
            let sync_interval = flags.endpoints_auto_sync_interval;
            Ok(GrpcProxy { services, address, listener, metrics_listener, sync_interval })
        })
    }

    /// Serves until `stop` completes and open calls have had a second to end. The listener for
    /// clients also serves `debug_routes`.
    pub async fn serve(self, debug_routes: Router, stop: impl Future<Output = ()>) {
        let shutdown = CancellationToken::new();
        tokio::join!(
            self.serve_until(debug_routes, shutdown.clone()),
            stop.map(|()| shutdown.cancel())
        );
    }

    fn serve_until(
        self,
        debug_routes: Router,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let GrpcProxy { services, address, listener, metrics_listener, sync_interval } = self;
            let routes = http_routes::routes(services.clone());
            let called = services.clone();
            let grpc = service_fn(move |request: Request<_>| {
                called.clone().serve(request.map(Body::new)).map(Ok::<_, Infallible>)
            });
            let metrics = metrics_listener
                .map(|listener| listener.serve(routes.clone(), routes.clone(), shutdown.clone()));
            let Services { upstream, kv, renewals, member_list, .. } = &*services;
            let registration =
                member_list.as_ref().map(|list| list.stay_registered(upstream, renewals));
            tracing::info!(address, "started gRPC proxy");
            tokio::join!(
                listener.serve(grpc, routes.merge(debug_routes), shutdown.clone()),
                OptionFuture::from(metrics),
                shutdown.run_until_cancelled(OptionFuture::from(registration)),
                shutdown.run_until_cancelled(sync_endpoints(upstream, sync_interval)),
                shutdown
                    .run_until_cancelled(OptionFuture::from(kv.owner.as_ref().map(KeyOwner::run))),
            );
            if let Some(owner) = &kv.owner {
                owner.release_all().await;
            }
        })
    }
}

fn listen_options(flags: &GrpcProxyFlags, max_connections: usize) -> Result<ListenOptions, Error> {
    let given = &flags.addresses.listen_addr;
    let address = resolve_listen_address(given)?.to_string();
    let certified = if given.starts_with(':') { &address } else { given };
    let tls = flags.listener_tls.settings(certified)?.map(Tls::server).transpose()?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let (interval, keepalive_timeout) =
        (flags.grpc_keepalive_interval, flags.grpc_keepalive_timeout);
    Ok(ListenOptions {
        urls: vec![format!("{scheme}://{address}")],
        tls,
        max_concurrent_streams: match flags.max_concurrent_streams {
            0 => u32::MAX,
            streams => streams,
        },
        keepalive_interval: (!interval.is_zero() && !keepalive_timeout.is_zero())
            .then_some(interval),
        keepalive_timeout,
        max_connections,
        max_handshakes: max_connections.div_ceil(2),
        ..ListenOptions::default()
    })
}

fn bind_metrics(given: &str, options: ListenOptions) -> Result<ClientListener, Error> {
    let url = match given.trim_end_matches('/').split_once("://") {
        Some((scheme @ ("http" | "https"), address)) => {
            format!("{scheme}://{}", resolve_listen_address(address)?)
        }
        Some(_) => given.to_owned(),
        None => {
            return Err(Error::Flags(format!(
                "cannot parse {}: --metrics-addr is a URL",
                quote(given)
            )));
        }
    };
    let listener = ClientListener::bind(ListenOptions { urls: vec![url], ..options })?;
    tracing::info!(address = given, "gRPC proxy listening for metrics");
    Ok(listener)
}

/// Replaces the endpoints by those that the cluster lists, unless the interval is zero.
async fn sync_endpoints(upstream: &Upstream, interval: Duration) {
    if interval.is_zero() {
        return;
    }
    loop {
        sleep(interval).await;
        match voter_urls(upstream).await {
            Ok(urls) => upstream.set_urls(&urls),
            Err(status) => tracing::warn!(error = status.message(), "Auto sync endpoints failed."),
        }
    }
}

async fn voter_urls(upstream: &Upstream) -> Result<Vec<String>, Status> {
    let list =
        timeout(DIAL_TIMEOUT, upstream.read(&Caller::default(), methods::MEMBER_LIST, &[])).await;
    let list: MemberListResponse = decode(list.map_err(|_| etcd_grpc::statuses::timeout())??)?;
    let voters = list.members.iter().filter(|member| !member.is_learner);
    let urls = voters.flat_map(|member| &member.client_urls);
    let urls: Vec<String> = urls.filter_map(|url| upstream.connector.url(url).ok()).collect();
    match urls.is_empty() {
        true => Err(Status::not_found("no member advertises a URL that the proxy can dial")),
        false => Ok(urls),
    }
}
