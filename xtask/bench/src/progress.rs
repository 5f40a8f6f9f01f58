//! Progress bars that show the current step and the estimated remaining time.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::Result;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use tokio::task::AbortHandle;

/// How often the remaining time is refreshed.
const TICK: Duration = Duration::from_millis(500);

/// Two bars: the overall progress and the current step.
pub(crate) struct Progress {
    lines: MultiProgress,
    overall: ProgressBar,
    /// Scenarios report their progress on this bar.
    pub(crate) step: ProgressBar,
    begin: Instant,
    ticking: Option<AbortHandle>,
}

impl Progress {
    pub(crate) fn new() -> Result<Progress> {
        let lines = MultiProgress::new();
        let overall = ProgressStyle::with_template("{elapsed_precise} {wide_bar} {msg}")?;
        let step =
            ProgressStyle::with_template("{prefix}: {msg} {wide_bar} {human_pos}/{human_len}")?;
        let overall = lines.add(ProgressBar::new(1).with_style(overall));
        let step = lines.add(ProgressBar::new(0).with_style(step));
        Ok(Progress { lines, overall, step, begin: Instant::now(), ticking: None })
    }

    /// Starts a step that takes about `estimate`. The steps after it take about `left`.
    pub(crate) fn begin(&mut self, step: &str, estimate: Duration, left: Duration) {
        self.stop_ticking();
        self.step.set_length(0);
        self.step.set_position(0);
        self.step.set_prefix(step.to_owned());
        self.step.set_message("");
        let (overall, begin, now) = (self.overall.clone(), self.begin, Instant::now());
        let ticking = tokio::spawn(async move {
            loop {
                let remaining = left + estimate.saturating_sub(now.elapsed());
                let passed = begin.elapsed();
                overall.set_length((passed + remaining).as_secs());
                overall.set_position(passed.as_secs());
                overall.set_message(format!("about {} left", format_duration(remaining)));
                tokio::time::sleep(TICK).await;
            }
        });
        self.ticking = Some(ticking.abort_handle());
    }

    /// Prints a line above the bars. Without a terminal, these lines are the only progress output.
    pub(crate) fn log(&self, line: &str) -> Result<()> {
        if std::io::stderr().is_terminal() {
            self.lines.println(line)?;
        } else {
            writeln!(std::io::stderr(), "{line}")?;
        }
        Ok(())
    }

    pub(crate) fn end(&mut self) -> Result<()> {
        self.stop_ticking();
        Ok(self.lines.clear()?)
    }

    fn stop_ticking(&mut self) {
        if let Some(ticking) = self.ticking.take() {
            ticking.abort();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.stop_ticking();
    }
}

/// Formats a duration like `1h 2m`. Seconds are omitted from ten minutes up.
pub(crate) fn format_duration(time: Duration) -> String {
    let seconds = match time.as_secs() {
        seconds @ 600.. => seconds / 60 * 60,
        seconds => seconds,
    };
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_durations_omit_seconds() {
        assert_eq!(format_duration(Duration::from_millis(59_900)), "59s");
        assert_eq!(format_duration(Duration::from_secs(90)), "1m 30s");
        assert_eq!(format_duration(Duration::from_secs(3725)), "1h 2m");
    }
}
