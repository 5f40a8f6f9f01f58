//! The tenant of another keyspace, which writes the same key names as a job does.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use etcd_proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, RangeRequest};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Failure};
use tonic::Code;

const PAUSE: Duration = Duration::from_millis(50);
/// A turn takes so many names from the job's keys.
const COPIED_NAMES: i64 = 4;
/// A job that has no key yet would find these with its watch or in its queue.
const OWN_NAMES: [&str; 2] = ["/watched/first", "/queue/1"];
/// Its leases expire by themselves, and mostly have no key by then.
const TTL_SECONDS: i64 = 2;

/// Takes turns until it is finished or dropped.
pub(super) struct Neighbour {
    running: Sender<()>,
    thread: JoinHandle<()>,
}

impl Neighbour {
    /// Returns after the first turn. `tenant` is a client of the job's user.
    pub(super) fn start(own: Client, tenant: Client) -> Neighbour {
        eventually("the neighbour's first turn", || take_turn(&own, &tenant).ok());
        let (running, ended) = channel();
        let thread = thread::spawn(move || {
            while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                // Calls fail while the job stops members, but a refusal would leave the neighbour idle.
                if let Err(failure) = take_turn(&own, &tenant) {
                    let refusals = [Code::PermissionDenied, Code::Unauthenticated];
                    assert!(!refusals.contains(&failure.code), "{failure}");
                }
            }
        });
        Neighbour { running, thread }
    }

    pub(super) fn finish(self) {
        drop(self.running);
        self.thread.join().expect("the neighbour was not refused");
    }
}

/// Deletes all its keys, writes new ones with a lease, and compacts all its history.
fn take_turn(own: &Client, tenant: &Client) -> Result<(), Failure> {
    let listed = tenant.range(RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        limit: COPIED_NAMES,
        keys_only: true,
        ..RangeRequest::default()
    })?;
    own.delete(DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false })?;
    let lease = own.grant(0, TTL_SECONDS)?;
    let copied = listed.kvs.iter().map(|kv| str::from_utf8(&kv.key).expect("a name in UTF-8"));
    let mut revision = 0;
    for name in copied.chain(OWN_NAMES) {
        revision = own.put_leased(name, "the neighbour's", lease)?;
    }
    own.compact(CompactionRequest { revision, physical: true })
}
