//! Standard input and output, password prompts, progress bars and Ctrl-C.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _, Write as _};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use etcd_cli::Failure;
use etcd_input::MAX_PASSWORD_BYTES;
use indicatif::{ProgressBar, ProgressStyle};
use rustix::process::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcgetpgrp, tcsetattr,
};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::register_conditional_shutdown;
use tokio::signal::unix::{SignalKind, signal};

use crate::Result;

/// What a shell reports for a process that SIGPIPE killed.
const BROKEN_PIPE: u8 = 141;
const SPINNER_INTERVAL: Duration = Duration::from_secs(1);

static EXITS_AT_SIGNALS: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(true.into()));
/// The bound of a value or a line on standard input, unless `--max-request-bytes` needs more.
pub const MAX_INPUT_BYTES: u64 = 16 << 20;

static PROMPTS_ON_STDERR: AtomicBool = AtomicBool::new(false);
static PROMPTS_ON_TERMINAL: AtomicBool = AtomicBool::new(false);

/// Writes to stdout and flushes it.
pub fn print(text: impl AsRef<[u8]>) -> Result {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_ref()).and_then(|()| stdout.flush()).map_err(|error| {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::silent(BROKEN_PIPE),
            _ => Failure::io("write", Path::new("/dev/stdout"), &error),
        }
    })
}

/// Reads a line and removes its newline. A line without one is the error `EOF`.
pub fn read_line() -> io::Result<Vec<u8>> {
    read_line_within(MAX_INPUT_BYTES)
}

/// Like [`read_line`], with another bound.
pub fn read_line_within(max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut line = etcd_input::read_line(io::stdin().lock(), max_bytes)?;
    if line.pop() == Some(b'\n') { Ok(line) } else { Err(io::Error::other("EOF")) }
}

/// Moves the prompt for a password from stdout, where etcd has it, for a command whose output is a file.
pub fn prompt_on_stderr() {
    PROMPTS_ON_STDERR.store(true, Ordering::Relaxed);
}

/// Reads a password from the terminal, for a command whose standard input is a file.
pub fn prompt_on_terminal() {
    PROMPTS_ON_TERMINAL.store(true, Ordering::Relaxed);
}

/// Prompts for a password, which a terminal does not echo.
pub fn ask_password(prompt: &str) -> Result<String> {
    if !PROMPTS_ON_TERMINAL.load(Ordering::Relaxed) {
        return ask_at(io::stdin(), io::stdin().lock(), prompt);
    }
    let terminal = File::open("/dev/tty").map_err(|_| {
        Failure::bad_arguments(
            "standard input has the file, and no terminal can ask: give --password",
        )
    })?;
    ask_at(&terminal, BufReader::new(&terminal), prompt)
}

/// Reads a password without a prompt.
pub fn read_password(input: impl BufRead) -> Result<String> {
    etcd_input::read_password(input)
        .map_err(|error| Failure::invalid_input(format!("cannot read the password: {error}")))
}

/// `input` reads from `device`, which may be a terminal.
fn ask_at(device: impl AsFd, input: impl BufRead, prompt: &str) -> Result<String> {
    let Ok(original) = tcgetattr(&device) else { return prompted(prompt, || read_password(input)) };
    // Ctrl-C ends the line instead of the process, which would leave the echo off.
    let interrupt = original.special_codes[SpecialCodeIndex::VINTR];
    let mut hidden = original.clone();
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = interrupt;
    tcsetattr(&device, OptionalActions::Now, &hidden)?;
    let password = prompted(prompt, || read_password(&typed_line(input, interrupt)?[..]));
    tcsetattr(&device, OptionalActions::Now, &original)?;
    password
}

/// Shows the prompt, and ends its line after `read`.
fn prompted(prompt: &str, read: impl FnOnce() -> Result<String>) -> Result<String> {
    let show = |text: &str| {
        if !PROMPTS_ON_STDERR.load(Ordering::Relaxed) {
            return print(text);
        }
        etcd_cli::print_error(text);
        Ok(())
    };
    show(prompt)?;
    let password = read()?;
    show("\n")?;
    Ok(password)
}

/// Reads a line from a terminal, and fails if the character `interrupt` ends it.
fn typed_line(input: impl BufRead, interrupt: u8) -> Result<Vec<u8>> {
    let mut line = Vec::new();
    for byte in input.take(MAX_PASSWORD_BYTES + 1).bytes() {
        match byte? {
            b'\n' => break,
            byte if byte == interrupt => return Err(Failure::silent(u8::MAX)),
            byte => line.push(byte),
        }
    }
    Ok(line)
}

/// A progress bar on stderr, which is drawn only on a terminal.
pub fn progress_bar(length: u64, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are constants");
    ProgressBar::new(length).with_style(style)
}

/// Shows for how long `work` has been running, after a second, and while the process is in a terminal's foreground.
pub async fn with_spinner<T>(message: String, work: impl Future<Output = T>) -> T {
    // Dropping it clears its line.
    let spinner = progress_bar(0, "{spinner} {prefix}, {elapsed}").with_prefix(message);
    let mut work = std::pin::pin!(work);
    loop {
        if let Ok(result) = tokio::time::timeout(SPINNER_INTERVAL, &mut work).await {
            return result;
        }
        if is_foreground(io::stderr()) {
            spinner.tick();
        }
    }
}

/// Whether `stream` is a terminal that has this process in its foreground.
pub fn is_foreground(stream: impl AsFd) -> bool {
    // A PID namespace may hide both groups. `tcgetpgrp` fails then, but `getpgrp` must not be called.
    tcgetpgrp(stream).is_ok_and(|foreground| foreground == getpgrp())
}

/// Lets SIGINT and SIGTERM end the first process of a container, until [`interruption`] catches them. The kernel
/// applies no default action to that process.
pub fn exit_at_signals() -> Result {
    if std::process::id() == 1 {
        for signal in [SIGINT, SIGTERM] {
            register_conditional_shutdown(signal, 128 + signal, Arc::clone(&EXITS_AT_SIGNALS))?;
        }
    }
    Ok(())
}

/// Catches SIGINT and SIGTERM from now on. The future completes at the first of them.
pub fn interruption() -> Result<impl Future<Output = ()> + Unpin> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    EXITS_AT_SIGNALS.store(false, Ordering::SeqCst);
    Ok(Box::pin(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }))
}
