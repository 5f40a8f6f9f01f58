//! A client that makes small puts, gets and lease renewals beside a flood.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use etcd_tests::Member;
use etcd_tests::client::Consistency;
use etcd_tests::wait::PATIENCE;

pub(crate) struct SmallRequests {
    /// The thread ends when this is dropped.
    running: mpsc::Sender<()>,
    thread: JoinHandle<Duration>,
}

impl SmallRequests {
    pub(crate) fn start(member: &Member) -> SmallRequests {
        let client = member.client().with_deadline(PATIENCE);
        let lease = client.grant(0, 3600).expect("a lease");
        let (running, ended) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let put = || client.put("small", "").map(drop);
            let get = || client.get("small", Consistency::Linearizable).map(drop);
            let renew = || client.keep_alive(lease).map(drop);
            let mut slowest = Duration::ZERO;
            while ended.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
                for request in [&put as &dyn Fn() -> _, &get, &renew] {
                    let start = Instant::now();
                    request().expect("a small request");
                    slowest = slowest.max(start.elapsed());
                }
            }
            slowest
        });
        SmallRequests { running, thread }
    }

    /// Returns the time of the slowest request. Panics if one has failed.
    pub(crate) fn stop(self) -> Duration {
        drop(self.running);
        self.thread.join().expect("no small request fails")
    }
}
