//! A client at each host that keeps writing and reading, and so shows who serves.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{sleep, spawn};
use std::time::Duration;

use crate::Client;
use crate::client::Consistency;
use crate::wait::Stopwatch;

const DEADLINE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);

/// A put and a linearizable get that have succeeded.
struct Served {
    host: usize,
    began: Duration,
    ended: Duration,
}

/// The clients end soon after this is dropped.
pub(super) struct Writers {
    clock: Stopwatch,
    served: Arc<Mutex<Vec<Served>>>,
}

impl Writers {
    pub(super) fn start(urls: impl Iterator<Item = String>) -> Writers {
        let writers = Writers { clock: Stopwatch::start(), served: Arc::default() };
        for (host, url) in urls.enumerate() {
            let (clock, served) = (writers.clock, Arc::downgrade(&writers.served));
            spawn(move || {
                let client = Client::new(&url).with_deadline(DEADLINE);
                while served.strong_count() > 0 {
                    let began = clock.running_time();
                    let put = client.put("key", "value");
                    let got = put.and_then(|_| client.get("key", Consistency::Linearizable));
                    if let (Ok(Some(_)), Some(served)) = (got, served.upgrade()) {
                        let mut served = served.lock().expect("no panic");
                        served.push(Served { host, began, ended: clock.running_time() });
                    }
                    sleep(PAUSE);
                }
            });
        }
        writers
    }

    pub(super) fn now(&self) -> Duration {
        self.clock.running_time()
    }

    pub(super) fn has_served_since(&self, host: usize, moment: Duration) -> bool {
        self.served().iter().any(|it| it.host == host && it.began >= moment)
    }

    /// The longest time since then in which no member has served.
    pub(super) fn longest_pause_since(&self, moment: Duration) -> Duration {
        let mut times = vec![moment];
        times.extend(self.served().iter().map(|it| it.ended).filter(|ended| *ended > moment));
        times.push(self.now());
        times.windows(2).map(|it| it[1].saturating_sub(it[0])).max().unwrap_or_default()
    }

    fn served(&self) -> MutexGuard<'_, Vec<Served>> {
        self.served.lock().expect("no panic")
    }
}
