//! Ends `top` when `q` is typed.

use std::future::pending;
use std::io::{self, IsTerminal as _, Read as _};

use etcd_console::Result;
use etcd_console::terminal::{interruption, is_foreground};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// Restores the terminal when it is dropped.
struct SavedMode(Termios);

impl Drop for SavedMode {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Completes at `q` or a signal. It leaves the input alone unless this process has the terminal.
pub(super) async fn quit() -> Result {
    if !io::stdout().is_terminal() || !is_foreground(io::stdin()) {
        return pending().await;
    }
    let interrupted = interruption()?;
    let mut mode = tcgetattr(io::stdin())?;
    let _saved = SavedMode(mode.clone());
    mode.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &mode)?;
    let typed = tokio::task::spawn_blocking(|| {
        io::stdin().lock().bytes().map_while(Result::ok).any(|key| key == b'q')
    });
    tokio::select! {
        () = interrupted => Ok(()),
        Ok(true) = typed => Ok(()),
    }
}
