//! What the chart tells a pod, by flags and by the server's variables.

use std::env;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use etcd_cli::{Failure, ParsedArgs};
use etcd_client_core::config::Config;

use super::names::{Names, Pod};
use super::peers::Peers;
use super::progress::Waiting;
use super::volume::Volume;
use crate::Result;

/// The variable with the grace period. Only the chart sets it.
pub const GRACE_SECONDS: &str = "POD_GRACE_SECONDS";
const DEFAULT_GRACE_SECONDS: u64 = 300;

pub(super) struct Context {
    /// The server and its arguments.
    pub(super) command: Vec<OsString>,
    pub(super) names: Names,
    pub(super) own: Pod,
    pub(super) peers: Peers,
    pub(super) volume: Volume,
    pub(super) waiting: Waiting,
    pub(super) grace_period: Duration,
    /// Whether no client may reach the member before authentication is on.
    pub(super) enables_auth: bool,
    /// Whether the server has ended, and this process stays only to evict outdated pods.
    pub(super) is_lingering: AtomicBool,
}

impl Context {
    pub(super) fn read(args: &ParsedArgs, config: Config) -> Result<Context> {
        let command = Vec::from_iter(args.raw_arguments.iter().cloned().map(OsString::from_vec));
        if command.is_empty() {
            return Err(Failure::bad_arguments("pod command needs the server's path"));
        }
        let variable = |name: &str| {
            let missing = format!("{name} is not set: this command runs only in the chart's pods");
            env::var(name).map_err(|_| Failure::bad_arguments(missing))
        };
        let scheme = |name| variable(name).map(|urls| urls.split(':').take(1).collect());
        let names = Names {
            statefulset: args.text("statefulset"),
            domain: args.text("domain"),
            replica_domain: args.text("replica-domain"),
            peer_scheme: scheme("ETCD_INITIAL_ADVERTISE_PEER_URLS")?,
            client_scheme: scheme("ETCD_ADVERTISE_CLIENT_URLS")?,
        };
        let own = names.pod_named(&variable("ETCD_NAME")?);
        let own =
            own.ok_or_else(|| Failure::bad_arguments("ETCD_NAME is no pod of --statefulset"))?;
        let peers = Peers::new(names.clone(), own, config, args.text("password-file").into())?;
        let grace_seconds = env::var(GRACE_SECONDS).ok().and_then(|it| it.parse().ok());
        Ok(Context {
            volume: Volume { data_dir: variable("ETCD_DATA_DIR")?.into() },
            waiting: Waiting::new(names.name(own)),
            grace_period: Duration::from_secs(grace_seconds.unwrap_or(DEFAULT_GRACE_SECONDS)),
            enables_auth: env::var("POD_ENABLES_AUTH").is_ok_and(|value| value == "true"),
            is_lingering: AtomicBool::new(false),
            command,
            names,
            own,
            peers,
        })
    }
}
