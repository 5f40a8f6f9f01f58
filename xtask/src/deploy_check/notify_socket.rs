//! The socket on which a service notifies systemd that it is ready (`sd_notify`).

use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

const MAX_MESSAGE_BYTES: usize = 4096;

/// The socket that a member finds in `NOTIFY_SOCKET`.
pub(crate) struct NotifySocket {
    socket: UnixDatagram,
}

impl NotifySocket {
    /// Binds a world-writable socket called `name` in `directory`.
    pub(crate) fn listen(directory: &Path, name: &str) -> Result<NotifySocket> {
        let opened =
            File::open(directory).with_context(|| format!("opening {}", directory.display()))?;
        // A socket's path is limited to about 100 bytes, and the directory's may be longer.
        let address = format!("/proc/self/fd/{}/{name}", opened.as_raw_fd());
        let socket = UnixDatagram::bind(&address).context("listening for notifications")?;
        fs::set_permissions(directory.join(name), Permissions::from_mode(0o666))?;
        Ok(NotifySocket { socket })
    }

    /// Waits until a message says `READY=1`.
    pub(crate) fn wait(&self, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        let mut message = [0; MAX_MESSAGE_BYTES];
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                bail!("the member did not send READY=1 within {timeout:?}");
            }
            self.socket.set_read_timeout(Some(left))?;
            let Ok(length) = self.socket.recv(&mut message) else { continue };
            let text = String::from_utf8_lossy(&message[..length]).into_owned();
            if text.lines().any(|line| line == "READY=1") {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ready_is_waited_for() {
        let directory = tempfile::tempdir().unwrap();
        let notify = NotifySocket::listen(directory.path(), "notify").unwrap();
        let sender = UnixDatagram::unbound().unwrap();
        let send =
            |text: &str| sender.send_to(text.as_bytes(), directory.path().join("notify")).unwrap();
        send("STATUS=starting");
        assert!(notify.wait(Duration::from_millis(1)).is_err());
        send("STATUS=up\nREADY=1\n");
        notify.wait(Duration::from_secs(10)).unwrap();
    }
}
