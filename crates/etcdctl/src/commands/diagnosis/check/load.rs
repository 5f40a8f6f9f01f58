//! Puts from many clients, and their statistics.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_client_core::Client;
use etcd_console::Result;
use etcd_console::terminal::{interruption, progress_bar};
use etcd_proto::etcdserverpb::PutRequest;
use futures_util::future::join_all;

pub(super) struct Load {
    pub(super) prefix: String,
    /// The size of a key without the prefix.
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    pub(super) puts: u32,
    /// The time over which the puts are spread, and after which none starts.
    pub(super) duration: Option<Duration>,
}

/// Times are in seconds, and those of successful puts.
#[derive(Default)]
pub(super) struct Statistics {
    pub(super) errors: BTreeMap<String, u32>,
    pub(super) slowest: f64,
    pub(super) is_interrupted: bool,
    count: f64,
    sum: f64,
    sum_of_squares: f64,
    elapsed: f64,
}

impl Load {
    /// Runs until the end or Ctrl-C.
    pub(super) async fn run(&self, clients: &[Client]) -> Result<Statistics> {
        let statistics = RefCell::new(Statistics::default());
        let (start, next) = (Instant::now(), Cell::new(0));
        let value = Bytes::from(vec![0; self.value_bytes]);
        let bar = progress_bar(self.puts.into(), "{wide_bar} {pos}/{len} puts");
        let work = async |client: &Client| {
            while next.get() < self.puts
                && self.duration.is_none_or(|limit| start.elapsed() < limit)
            {
                let number = next.replace(next.get() + 1);
                if let Some(duration) = self.duration {
                    tokio::time::sleep_until((start + duration * number / self.puts).into()).await;
                }
                let mut key = [self.prefix.as_bytes(), &rand::random::<[u8; 8]>()].concat();
                key.resize(self.prefix.len() + self.key_bytes, 0);
                let request =
                    PutRequest { key: key.into(), value: value.clone(), ..PutRequest::default() };
                let sent = Instant::now();
                match client.within(super::TIMEOUT).call(request).await {
                    Ok(_) => statistics.borrow_mut().add(sent.elapsed().as_secs_f64()),
                    Err(error) => {
                        *statistics.borrow_mut().errors.entry(error.to_string()).or_default() += 1
                    }
                }
                bar.inc(1);
            }
        };
        let mut workers = join_all(clients.iter().map(&work));
        let is_interrupted = tokio::select! {
            _ = &mut workers => false,
            () = interruption()? => true,
        };
        if is_interrupted {
            // A put that is under way must not follow the deletion of the keys.
            next.set(self.puts);
            workers.await;
        }
        Ok(Statistics {
            elapsed: start.elapsed().as_secs_f64(),
            is_interrupted,
            ..statistics.take()
        })
    }
}

impl Statistics {
    pub(super) fn rate(&self) -> f64 {
        self.count / self.elapsed
    }

    pub(super) fn standard_deviation(&self) -> f64 {
        (self.sum_of_squares / self.count - (self.sum / self.count).powi(2)).max(0.0).sqrt()
    }

    fn add(&mut self, seconds: f64) {
        self.count += 1.0;
        self.sum += seconds;
        self.sum_of_squares += seconds * seconds;
        self.slowest = self.slowest.max(seconds);
    }
}
