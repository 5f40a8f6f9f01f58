//! Tells the service manager that the member serves (`sd_notify`).

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// How long the member waits if the manager's queue is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends `READY=1` to `NOTIFY_SOCKET`, if that is set.
pub(crate) fn notify_ready() {
    let socket = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty());
    // etcd logs both lines also without a service manager.
    tracing::info!("notifying init daemon");
    match socket.as_deref().map_or(Ok(()), send_ready) {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, "failed to notify systemd for readiness"),
    }
}

/// `name` is a path, or `@` and a name in the abstract namespace.
fn send_ready(name: &OsStr) -> io::Result<()> {
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(b"READY=1\n", &address).map(drop)
}
