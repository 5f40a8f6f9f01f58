//! Shows on a terminal how much a long command has read and written.
//!
//! The kernel counts both, so no command has to report them.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use indicatif::{FormattedDuration, ProgressBar};
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;

/// A shorter command shows nothing.
const DELAY: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(1);
const MB: u64 = 1_000_000;

enum Line {
    Due,
    Shown(ProgressBar),
    Ended,
}

static LINE: Mutex<Line> = Mutex::new(Line::Due);

/// Shows the line on stderr until [`end`], if that is a terminal and the process is in its foreground.
pub(crate) fn begin() {
    // A PID namespace may hide both groups. `tcgetpgrp` fails then, but `getpgrp` must not be called.
    if tcgetpgrp(io::stderr()).is_ok_and(|foreground| foreground == getpgrp()) {
        let begin = Instant::now();
        // The command works without the line too.
        let _ = thread::Builder::new().spawn(move || {
            thread::sleep(DELAY);
            while show(begin.elapsed()) {
                thread::sleep(INTERVAL);
            }
        });
    }
}

/// Removes the line for good. Call it before a command draws a bar of its own.
pub(crate) fn end() {
    if let Line::Shown(bar) = std::mem::replace(&mut *line(), Line::Ended) {
        bar.finish_and_clear();
    }
}

/// Writes to stdout.
pub(crate) fn print(text: &str) -> io::Result<()> {
    io::Write::write_all(&mut io::stdout(), printable_lines(text).as_bytes())
}

/// Escapes all that is unprintable, except line breaks and tabs. Any message may quote text from the data.
pub(crate) fn printable_lines(text: &str) -> String {
    let line = |line: &str| Vec::from_iter(line.split('\t').map(etcd_cli::printable)).join("\t");
    Vec::from_iter(text.split('\n').map(line)).join("\n")
}

/// Writes to stderr, above the line.
pub(crate) fn print_error(text: &str) {
    let text = &printable_lines(text);
    match &*line() {
        Line::Shown(bar) => bar.suspend(|| etcd_cli::print_error(text)),
        Line::Due | Line::Ended => etcd_cli::print_error(text),
    }
}

/// Returns false once the line has ended.
fn show(elapsed: Duration) -> bool {
    let mut line = line();
    if matches!(*line, Line::Due) {
        *line = Line::Shown(ProgressBar::new_spinner());
    }
    let Line::Shown(bar) = &*line else { return false };
    // Smaller units would show this thread's own reads and writes as progress.
    let bytes = transferred()
        .map(|(read, written)| format!(", {} MB read, {} MB written", read / MB, written / MB));
    bar.set_message(format!("{}{}", FormattedDuration(elapsed), bytes.unwrap_or_default()));
    bar.tick();
    true
}

/// The bytes that this process has read and written.
fn transferred() -> Option<(u64, u64)> {
    let counters = fs::read_to_string("/proc/self/io").ok()?;
    let counter = |name| counters.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
    counter("rchar: ").zip(counter("wchar: "))
}

fn line() -> MutexGuard<'static, Line> {
    LINE.lock().unwrap_or_else(PoisonError::into_inner)
}
