//! Notices that nobody is left who would stop a member of `--dev`.

use std::io;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, getppid};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The terminal or the process that has started this one.
pub(crate) struct DevOwner {
    hangup: Signal,
    parent: Option<Pid>,
}

impl DevOwner {
    /// Catches SIGHUP from now on.
    pub(crate) fn new() -> io::Result<DevOwner> {
        Ok(DevOwner { hangup: signal(SignalKind::hangup())?, parent: getppid() })
    }

    /// Completes once the terminal has closed, or the parent has died and standard output has no reader. One of the
    /// last two is not enough: a test may close the pipe after the URL, and a launcher may exit.
    pub(crate) async fn gone(&mut self) {
        while getppid() == self.parent || has_reader() {
            tokio::select! {
                _ = self.hangup.recv() => return,
                () = sleep(CHECK_INTERVAL) => {}
            }
        }
        tracing::info!("the parent process has died, and standard output has no reader");
    }
}

/// False for a pipe or a socket whose other end is closed.
fn has_reader() -> bool {
    let stdout = io::stdout();
    let mut polled = [PollFd::new(&stdout, PollFlags::empty())];
    let is_polled = poll(&mut polled, Some(&Timespec::default())).is_ok();
    !(is_polled && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP))
}
