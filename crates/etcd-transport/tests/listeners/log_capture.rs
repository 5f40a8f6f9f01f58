//! Captures the log of the test's own thread.

use std::io;
use std::sync::Once;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use tracing_subscriber::fmt::MakeWriter;

use crate::member::TIMEOUT;

/// The log lines since the capture started.
pub(crate) struct LogCapture {
    lines: UnboundedReceiver<String>,
    _subscribed: tracing::subscriber::DefaultGuard,
}

impl LogCapture {
    pub(crate) fn open() -> LogCapture {
        // tracing caches whether a callsite is enabled when the first thread reaches it. Without a
        // global subscriber, a test that captures no log would disable it for all tests.
        static EVERY_THREAD: Once = Once::new();
        EVERY_THREAD.call_once(|| {
            let unread = tracing_subscriber::fmt().with_writer(io::sink).finish();
            tracing::subscriber::set_global_default(unread).expect("nobody else sets it");
        });
        let (sender, lines) = unbounded_channel();
        let subscriber =
            tracing_subscriber::fmt().with_ansi(false).with_writer(Lines(sender)).finish();
        LogCapture { lines, _subscribed: tracing::subscriber::set_default(subscriber) }
    }

    /// Waits for a line that contains all the substrings.
    pub(crate) async fn line_with(&mut self, substrings: &[&str]) -> String {
        let mut seen = String::new();
        loop {
            let Ok(line) = timeout(TIMEOUT, self.lines.recv()).await else {
                panic!("no line with {substrings:?} was logged in time, but:\n{seen}");
            };
            let line = line.expect("the log is open");
            if substrings.iter().all(|substring| line.contains(substring)) {
                return line;
            }
            seen.push_str(&line);
        }
    }

    /// Takes the lines that have not been read yet.
    pub(crate) fn lines(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.lines.try_recv().ok()).collect()
    }
}

#[derive(Clone)]
struct Lines(UnboundedSender<String>);

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Lines are discarded once the receiver is dropped.
        let _ = self.0.send(String::from_utf8_lossy(bytes).into_owned());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Lines {
    type Writer = Lines;

    fn make_writer(&'a self) -> Lines {
        self.clone()
    }
}
