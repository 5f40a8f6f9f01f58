//! The flags of `etcd grpc-proxy start`.

use std::time::Duration;

use etcd_cli::{Kind, ParsedArgs};

use crate::config::flag_set::{Definition, FlagSet, uint32};
use crate::config::{Addresses, Error, ListenerTlsFlags, MemberTlsFlags};

/// The flags of the gRPC proxy.
#[derive(Debug)]
#[non_exhaustive]
pub struct GrpcProxyFlags {
    /// The listen address and the members.
    pub addresses: Addresses,
    /// `--metrics-addr`.
    pub metrics_addr: String,
    /// `--endpoints-auto-sync-interval`.
    pub endpoints_auto_sync_interval: Duration,
    /// `--dial-keepalive-time`.
    pub dial_keepalive_time: Duration,
    /// `--dial-keepalive-timeout`.
    pub dial_keepalive_timeout: Duration,
    /// `--permit-without-stream`.
    pub permit_without_stream: bool,
    /// `--advertise-client-url`.
    pub advertise_client_url: String,
    /// `--resolver-prefix`.
    pub resolver_prefix: String,
    /// `--resolver-ttl`.
    pub resolver_ttl: i64,
    /// `--namespace`.
    pub namespace: String,
    /// `--enable-pprof`.
    pub enable_pprof: bool,
    /// `--max-send-bytes`.
    pub max_send_bytes: i64,
    /// `--max-recv-bytes`.
    pub max_recv_bytes: i64,
    /// `--grpc-keepalive-min-time`.
    pub grpc_keepalive_min_time: Duration,
    /// `--grpc-keepalive-interval`.
    pub grpc_keepalive_interval: Duration,
    /// `--grpc-keepalive-timeout`.
    pub grpc_keepalive_timeout: Duration,
    /// `--max-concurrent-streams`.
    pub max_concurrent_streams: u32,
    /// TLS towards the members.
    pub member_tls: MemberTlsFlags,
    /// TLS towards clients.
    pub listener_tls: ListenerTlsFlags,
    /// `--experimental-serializable-ordering`.
    pub experimental_serializable_ordering: bool,
    /// `--experimental-leasing-prefix`.
    pub experimental_leasing_prefix: String,
    /// `--experimental-enable-grpc-logging`.
    pub experimental_enable_grpc_logging: bool,
    /// `--debug`.
    pub debug: bool,
}

const FLAGS: &[Definition] = &[
    ("metrics-addr", Kind::Text, "", "listen for endpoint /metrics requests on an additional URL"),
    (
        "endpoints-auto-sync-interval",
        Kind::Duration,
        "0s",
        "etcd endpoints auto sync interval (0 to disable)",
    ),
    (
        "dial-keepalive-time",
        Kind::Duration,
        "10s",
        "keepalive time for connections to etcd servers (at least 10s; 0 to disable)",
    ),
    (
        "dial-keepalive-timeout",
        Kind::Duration,
        "10s",
        "keepalive timeout for connections to etcd servers",
    ),
    (
        "permit-without-stream",
        Kind::Bool,
        "false",
        "send keepalive pings to etcd servers even with no active RPCs",
    ),
    (
        "advertise-client-url",
        Kind::Text,
        "127.0.0.1:23790",
        "advertise address to register (must be reachable by client)",
    ),
    (
        "resolver-prefix",
        Kind::Text,
        "",
        "prefix to use for registering proxy (must be shared with other grpc-proxy members)",
    ),
    ("resolver-ttl", Kind::Int, "0", "specify TTL, in seconds, when registering proxy endpoints"),
    ("namespace", Kind::Text, "", "string to prefix to all keys for namespacing requests"),
    (
        "enable-pprof",
        Kind::Bool,
        "false",
        "serve runtime profiling data at client URL + \"/debug/pprof/\"",
    ),
    ("max-send-bytes", Kind::Int, "1572864", "limit of a message to etcd servers, in bytes"),
    ("max-recv-bytes", Kind::Int, "2147483647", "limit of a message from etcd servers, in bytes"),
    (
        "grpc-keepalive-min-time",
        Kind::Duration,
        "5s",
        "has no effect: clients may ping the proxy at any interval",
    ),
    (
        "grpc-keepalive-interval",
        Kind::Duration,
        "2h0m0s",
        "frequency duration of server-to-client ping to check if a connection is alive (0 to \
         disable)",
    ),
    (
        "grpc-keepalive-timeout",
        Kind::Duration,
        "20s",
        "additional duration of wait before closing a non-responsive connection (0 to disable)",
    ),
    (
        "max-concurrent-streams",
        Kind::Uint,
        "4294967295",
        "maximum concurrent streams that each client can open at a time",
    ),
    (
        "experimental-serializable-ordering",
        Kind::Bool,
        "false",
        "ensure serializable reads have monotonically increasing store revisions across \
         endpoints",
    ),
    (
        "experimental-leasing-prefix",
        Kind::Text,
        "",
        "leasing metadata prefix for disconnected linearized reads",
    ),
    (
        "experimental-enable-grpc-logging",
        Kind::Bool,
        "false",
        "log all grpc requests and responses, without passwords and tokens",
    ),
    ("debug", Kind::Bool, "false", "enable debug-level logging for grpc-proxy"),
];

impl FlagSet for GrpcProxyFlags {
    fn definitions() -> Vec<Definition> {
        [
            FLAGS,
            &Addresses::definitions(),
            &MemberTlsFlags::definitions(),
            &ListenerTlsFlags::definitions(),
        ]
        .concat()
    }

    fn read(args: &ParsedArgs) -> Result<GrpcProxyFlags, String> {
        Ok(GrpcProxyFlags {
            addresses: Addresses::read(args)?,
            metrics_addr: args.text("metrics-addr"),
            endpoints_auto_sync_interval: args.duration("endpoints-auto-sync-interval"),
            dial_keepalive_time: args.duration("dial-keepalive-time"),
            dial_keepalive_timeout: args.duration("dial-keepalive-timeout"),
            permit_without_stream: args.is_true("permit-without-stream"),
            advertise_client_url: args.text("advertise-client-url"),
            resolver_prefix: args.text("resolver-prefix"),
            resolver_ttl: args.int("resolver-ttl"),
            namespace: args.text("namespace"),
            enable_pprof: args.is_true("enable-pprof"),
            max_send_bytes: args.int("max-send-bytes"),
            max_recv_bytes: args.int("max-recv-bytes"),
            grpc_keepalive_min_time: args.duration("grpc-keepalive-min-time"),
            grpc_keepalive_interval: args.duration("grpc-keepalive-interval"),
            grpc_keepalive_timeout: args.duration("grpc-keepalive-timeout"),
            max_concurrent_streams: uint32(args, "max-concurrent-streams")?,
            member_tls: MemberTlsFlags::read(args)?,
            listener_tls: ListenerTlsFlags::read(args)?,
            experimental_serializable_ordering: args.is_true("experimental-serializable-ordering"),
            experimental_leasing_prefix: args.text("experimental-leasing-prefix"),
            experimental_enable_grpc_logging: args.is_true("experimental-enable-grpc-logging"),
            debug: args.is_true("debug"),
        })
    }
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
