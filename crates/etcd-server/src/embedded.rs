//! Members inside another program, such as a test.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use etcd_config::{Action, ServerConfig};
use etcd_migration::DataPaths;
use futures_util::future::try_join_all;

use crate::server::background::Process;
use crate::server::runtime::OwnRuntime;
use crate::server::start::{Bound, bind};
use crate::{Error, Server, start_log};

/// The default of `--memory-limit`. The machine's memory belongs to the program around the member.
const MEMORY_LIMIT_BYTES: u64 = 1 << 30;
const FLAGS_OF_ONE_MEMBER: [&str; 5] =
    ["name", "data-dir", "wal-dir", "initial-cluster", "config-file"];

impl Server {
    /// Starts a member in this process. Returns once it serves clients, which needs a quorum of its cluster.
    ///
    /// An advertised URL with port 0 gets the port of its first listener. `--memory-limit` is 1 GiB by default,
    /// and counts only the member's own memory. systemd is not notified, and the log goes to the program's own
    /// tracing subscriber, whatever `--log-*` says. A member that fails or is removed closes its client listeners;
    /// [`Server::failed`] and [`Server::removed`] report that.
    ///
    /// The member has its own threads, so the caller's tokio runtime may be of any kind. It leaves the umask alone, and
    /// keeps its data private by giving the directory `member` the mode 0700, even if that exists.
    ///
    /// # Errors
    /// The configuration fails [`ServerConfig::check`] or does not match the machine or the cluster, or the data cannot
    /// be used. Data that were readable before are not changed. A start that fails, or is cancelled, frees the ports and the directory.
    pub async fn embed(config: ServerConfig) -> Result<Server, Error> {
        config.check().map_err(|error| Error::Configuration(error.to_string()))?;
        bind_embedded(config).await?.start(Process::Shared).await
    }

    /// Starts a new cluster in this process, on free ports of 127.0.0.1. Its members `m1`, `m2`, … get the same
    /// `flags`, and subdirectories of `directory`, which must not exist yet. For TLS, give URLs such as
    /// `https://127.0.0.1:0` too. To restart a member, pass its directory and its URLs to [`Server::embed`].
    ///
    /// # Errors
    /// A flag is invalid, or as [`Server::embed`].
    pub async fn embed_cluster(
        members: usize,
        directory: &Path,
        flags: &[&str],
    ) -> Result<Vec<Server>, Error> {
        let mut bound = Vec::new();
        for number in 1..=members {
            let config = local_config(&format!("m{number}"), directory, flags)?;
            bound.push(bind_embedded(config).await?);
        }
        let cluster = bound.iter().map(|it| it.bound.config.clustering.initial_cluster.as_str());
        let cluster = cluster.collect::<Vec<_>>().join(",");
        for member in &mut bound {
            member.bound.config.clustering.initial_cluster.clone_from(&cluster);
        }
        try_join_all(bound.into_iter().map(|member| member.start(Process::Shared))).await
    }
}

/// An embedded member that has bound its ports, and has not read its data yet.
pub(crate) struct Embedded {
    bound: Bound,
    runtime: Arc<OwnRuntime>,
}

impl Embedded {
    pub(crate) async fn bind(config: ServerConfig) -> Result<Embedded, Error> {
        let runtime = Arc::new(OwnRuntime::start()?);
        let bound = runtime.enter(Box::pin(bind(config))).await?;
        Ok(Embedded { bound, runtime })
    }

    pub(crate) async fn start(self, process: Process) -> Result<Server, Error> {
        let Embedded { bound, runtime } = self;
        let paths = DataPaths { data_dir: bound.config.member.data_dir.clone(), wal_dir: None };
        // The files of the state follow the host's umask, so their directory must keep others out. If this fails,
        // the loader creates the directory with that mode, or warns about the one that exists.
        let _ = fs::set_permissions(paths.member(), Permissions::from_mode(0o700));
        let starting = async {
            let mut server = Box::pin(bound.start(process, Some(runtime.clone()))).await?;
            server.supervise();
            Ok(server)
        };
        runtime.enter(starting).await
    }
}

/// The configuration of one member of a new cluster.
fn local_config(name: &str, directory: &Path, flags: &[&str]) -> Result<ServerConfig, Error> {
    let refused =
        |reason: String| Err(Error::Configuration(format!("{reason}: use Server::embed")));
    let mut names = flags.iter().filter_map(|flag| flag.trim_start_matches('-').split('=').next());
    if let Some(flag) = names.find(|flag| FLAGS_OF_ONE_MEMBER.contains(flag)) {
        return refused(format!("--{flag} cannot be the same for all members"));
    }
    let data_dir = directory.join(name);
    if data_dir.exists() {
        return refused(format!("{} exists, and its peers had other ports", data_dir.display()));
    }
    let urls = ["listen-client", "advertise-client", "listen-peer", "initial-advertise-peer"];
    let mut all = urls.map(|it| format!("--{it}-urls=http://127.0.0.1:0").into()).to_vec();
    all.extend(["--name".into(), name.into(), "--data-dir".into(), data_dir.into_os_string()]);
    all.extend(flags.iter().map(Into::into));
    match ServerConfig::load(all, [], || None) {
        Ok(Action::Run { config, warnings }) => {
            warnings.iter().for_each(start_log::warning);
            Ok(*config)
        }
        Ok(_) => Err(Error::Configuration("--help and --version start no member".to_owned())),
        Err(error) => Err(Error::Configuration(error.to_string())),
    }
}

async fn bind_embedded(mut config: ServerConfig) -> Result<Embedded, Error> {
    if config.limits.memory_limit == 0 {
        config.limits.memory_limit = MEMORY_LIMIT_BYTES;
    }
    let mut embedded = Embedded::bind(config).await?;
    embedded.bound.advertise_bound_ports();
    Ok(embedded)
}
