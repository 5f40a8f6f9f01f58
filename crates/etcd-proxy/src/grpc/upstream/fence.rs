//! Holds writes while `etcdutl follow --fence` moves the cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::FENCE_MARK;
use etcd_proto::etcdserverpb::AlarmResponse;
use prost::Message as _;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status};

const REFUSAL: &str = "etcdserver: corrupt cluster";
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const ATTEMPTS: usize = 3;

/// What the proxy knows about the fence.
#[derive(Default)]
pub(crate) struct Fence {
    /// While it is set, no write is sent: its outcome would be unknown if the member stopped.
    is_suspected: AtomicBool,
    /// Lets one waiting call poll on behalf of all.
    polling: Mutex<()>,
}

impl Fence {
    /// Sends a write. If a fence refuses it, it had no effect, and is sent again once a member
    /// without the fence answers. `alarms` lists them, or gives `None` while no member is available.
    pub(crate) async fn pass<W, A>(
        &self,
        write: impl Fn() -> W,
        alarms: impl Fn() -> A,
    ) -> Result<Bytes, Status>
    where
        W: Future<Output = Result<Bytes, Status>>,
        A: Future<Output = Option<Bytes>>,
    {
        let deadline = Instant::now() + HOLD_TIMEOUT;
        for _ in 0..ATTEMPTS {
            if self.is_suspected.load(Ordering::Relaxed)
                && Box::pin(timeout_at(deadline, self.lifted(&alarms))).await.is_err()
            {
                break;
            }
            match write().await {
                Err(status) if (status.code(), status.message()) == (Code::DataLoss, REFUSAL) => {
                    self.is_suspected.store(true, Ordering::Relaxed);
                }
                outcome => return outcome,
            }
        }
        Err(Status::data_loss(REFUSAL))
    }

    async fn lifted<A: Future<Output = Option<Bytes>>>(&self, alarms: impl Fn() -> A) {
        let _polling = self.polling.lock().await;
        while self.is_suspected.load(Ordering::Relaxed) && alarms().await.is_none_or(has_fence) {
            sleep(POLL_INTERVAL).await;
        }
        self.is_suspected.store(false, Ordering::Relaxed);
    }
}

fn has_fence(response: Bytes) -> bool {
    let alarms = AlarmResponse::decode(response).unwrap_or_default().alarms;
    alarms.iter().any(|alarm| alarm.member_id >> 40 == FENCE_MARK)
}
