//! The flags of `etcd grpc-proxy start`.

use std::time::Duration;

use crate::{Addresses, Error, ListenerTlsFlags, MemberTlsFlags, values};

/// The flags of the gRPC proxy. The comments of the fields are their help.
#[derive(Debug, clap::Args)]
#[non_exhaustive]
pub struct GrpcProxyFlags {
    /// The listen address and the members.
    #[command(flatten)]
    pub addresses: Addresses,
    /// listen for endpoint /metrics requests on an additional URL
    #[arg(long, default_value = "")]
    pub metrics_addr: String,
    /// etcd endpoints auto sync interval (0 to disable)
    #[arg(long, default_value = "0s", value_parser = values::duration)]
    pub endpoints_auto_sync_interval: Duration,
    /// keepalive time for connections to etcd servers (at least 10s; 0 to disable)
    #[arg(long, default_value = "0s", value_parser = values::duration)]
    pub dial_keepalive_time: Duration,
    /// keepalive timeout for connections to etcd servers
    #[arg(long, default_value = "20s", value_parser = values::duration)]
    pub dial_keepalive_timeout: Duration,
    /// send keepalive pings to etcd servers even with no active RPCs
    #[arg(long)]
    pub permit_without_stream: bool,
    /// advertise address to register (must be reachable by client)
    #[arg(long, default_value = "127.0.0.1:23790")]
    pub advertise_client_url: String,
    /// prefix to use for registering proxy (must be shared with other grpc-proxy members)
    #[arg(long, default_value = "")]
    pub resolver_prefix: String,
    /// specify TTL, in seconds, when registering proxy endpoints
    #[arg(long, default_value = "0", value_parser = values::integer::<i64>)]
    pub resolver_ttl: i64,
    /// string to prefix to all keys for namespacing requests
    #[arg(long, default_value = "")]
    pub namespace: String,
    /// serve runtime profiling data at client URL + "/debug/pprof/"
    #[arg(long)]
    pub enable_pprof: bool,
    /// limit of a message to etcd servers, in bytes
    #[arg(long, default_value = "1572864", value_parser = values::integer::<i64>)]
    pub max_send_bytes: i64,
    /// limit of a message from etcd servers, in bytes
    #[arg(long, default_value = "2147483647", value_parser = values::integer::<i64>)]
    pub max_recv_bytes: i64,
    /// has no effect: clients may ping the proxy at any interval
    #[arg(long, default_value = "5s", value_parser = values::duration)]
    pub grpc_keepalive_min_time: Duration,
    /// frequency duration of server-to-client ping to check if a connection is alive (0 to disable)
    #[arg(long, default_value = "2h0m0s", value_parser = values::duration)]
    pub grpc_keepalive_interval: Duration,
    /// additional duration of wait before closing a non-responsive connection (0 to disable)
    #[arg(long, default_value = "20s", value_parser = values::duration)]
    pub grpc_keepalive_timeout: Duration,
    /// maximum concurrent streams that each client can open at a time
    #[arg(long, default_value = "4294967295", value_parser = values::integer::<u32>)]
    pub max_concurrent_streams: u32,
    /// TLS towards the members.
    #[command(flatten)]
    pub member_tls: MemberTlsFlags,
    /// TLS towards clients.
    #[command(flatten)]
    pub listener_tls: ListenerTlsFlags,
    /// ensure serializable reads have monotonically increasing store revisions across endpoints
    #[arg(long)]
    pub experimental_serializable_ordering: bool,
    /// leasing metadata prefix for disconnected linearized reads
    #[arg(long, default_value = "")]
    pub experimental_leasing_prefix: String,
    /// log all grpc requests and responses, without passwords and tokens
    #[arg(long)]
    pub experimental_enable_grpc_logging: bool,
    /// enable debug-level logging for grpc-proxy
    #[arg(long)]
    pub debug: bool,
}

impl GrpcProxyFlags {
    /// Checks that the flags for registering the proxy are given together.
    ///
    /// # Errors
    /// [`Error::Flags`] with etcd's text.
    pub fn check_resolver(&self) -> Result<(), Error> {
        let wrong = match (&*self.resolver_prefix, self.resolver_ttl, &*self.advertise_client_url) {
            ("", ..=0, _) => return Ok(()),
            ("", ..) => "resolver-prefix \"\"".to_owned(),
            (_, ttl @ ..=0, _) => format!("resolver-ttl {ttl}"),
            (.., "") => "advertise-client-url \"\"".to_owned(),
            _ => return Ok(()),
        };
        Err(Error::Flags(format!("invalid {wrong}")))
    }
}
