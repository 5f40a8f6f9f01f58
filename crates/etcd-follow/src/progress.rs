//! Reports progress: as a status line on a terminal, otherwise as periodic lines.

use std::cell::Cell;
use std::io::Write as _;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

/// The interval between status lines if stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between redraws on a terminal.
const TICK_INTERVAL: Duration = Duration::from_millis(200);

/// Writes to the standard error output.
#[derive(Debug)]
pub(crate) struct Progress {
    bar: ProgressBar,
    /// When [`Progress::show`] last printed a line.
    last_shown: Cell<Option<Instant>>,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        let bar = ProgressBar::new_spinner();
        let style = ProgressStyle::with_template("{spinner} {msg}");
        bar.set_style(style.expect("the template is valid"));
        bar.enable_steady_tick(TICK_INTERVAL);
        Progress { bar, last_shown: Cell::new(None) }
    }

    /// Shows the current status. Without a terminal, the output is rate-limited.
    pub(crate) fn show(&self, text: String) {
        if !self.bar.is_hidden() {
            self.bar.set_message(text);
        } else if self
            .last_shown
            .get()
            .is_none_or(|last_shown| last_shown.elapsed() >= LINE_INTERVAL)
        {
            self.last_shown.set(Some(Instant::now()));
            write(&text);
        }
    }

    /// Prints a message that is never skipped or overwritten.
    pub(crate) fn print(&self, text: &str) {
        self.bar.suspend(|| write(text));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn write(text: &str) {
    // A failed write to stderr cannot be reported anywhere.
    let _ = writeln!(std::io::stderr(), "{text}");
}
