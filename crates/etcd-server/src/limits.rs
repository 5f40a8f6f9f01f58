//! Resource limits of the process.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::Error;

/// File descriptors that client connections cannot use (etcd: 150).
const RESERVED_DESCRIPTORS: u64 = 150;
/// An eighth of the limit of open files is reserved, up to this number. The storage keeps one file
/// open for each 32 MiB of data.
const RESERVED_DESCRIPTORS_MAX: u64 = 8192;

/// Raises the limit of open files to the allowed maximum, as the Go runtime does. Connections and a large
/// state need many.
pub(crate) fn raise_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, ?maximum, "could not raise the limit of open files");
    }
}

/// How many connections the limit of open files allows.
pub(crate) struct MaxConnections {
    /// At all client URLs together.
    pub(crate) clients: usize,
    /// At the metrics URLs: a quarter of the reserve, so that probes work while clients wait.
    pub(crate) metrics: usize,
}

/// Divides the limit of open files.
///
/// # Errors
/// The limit is too low.
pub(crate) fn max_connections() -> Result<MaxConnections, Error> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if limit <= RESERVED_DESCRIPTORS {
        return Err(Error::Configuration(format!(
            "file descriptor limit of etcd process is too low; please set higher: it is {limit} and \
             must be more than {RESERVED_DESCRIPTORS} (ulimit -n, or LimitNOFILE= in the unit)"
        )));
    }
    let reserved = (limit / 8).clamp(RESERVED_DESCRIPTORS, RESERVED_DESCRIPTORS_MAX);
    let clients = usize::try_from(limit - reserved).unwrap_or(usize::MAX);
    Ok(MaxConnections {
        clients: clients.min(tokio::sync::Semaphore::MAX_PERMITS),
        metrics: reserved as usize / 4,
    })
}
