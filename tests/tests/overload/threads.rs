//! Slow clients hold no threads, and a shortage of descriptors ends no member.

use super::calls::{Call, everything, fill};
use etcd_tests::Fixture;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use http_body_util::BodyExt as _;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use tokio::runtime::Runtime;

#[test]
fn unread_snapshots_hold_no_threads_and_block_no_list() {
    if !server_is_ours() {
        return;
    }
    const READERS: usize = 40;
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=400MiB", "--stalled-client-timeout=0"]);
    let client = member.client().with_deadline(PATIENCE);
    fill(&client, 200, 10_000);
    client.put("large", &"v".repeat(1_400_000)).expect("a put");
    let (before, runtime) = (member.process().threads(), Runtime::new().expect("threads"));
    let call = Call::grpc(&member.client_url, "Maintenance/Snapshot", &());
    let begin = async || {
        let mut body = call.clone().open().await.into_body();
        assert!(body.frame().await.expect("a frame").expect("no error").is_data());
        body
    };
    let begin_in_time = async || tokio::time::timeout(PATIENCE, begin()).await.expect("memory");
    let _unread: Vec<_> = (0..READERS).map(|_| runtime.block_on(begin_in_time())).collect();
    assert_eq!(client.range(everything()).expect("a list").kvs.len(), 200);
    eventually("few threads", || (member.process().threads() < before + READERS / 2).then_some(()));
}

#[test]
fn writes_wait_for_a_descriptor() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--unsafe-no-fsync"]);
    let client = member.client().with_deadline(PATIENCE);
    client.put("connected", "").expect("a put");
    let pid = Pid::from_raw(member.process().id().cast_signed());
    let none = Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) };
    let usual = prlimit(pid, Resource::Nofile, none).expect("a limit");
    std::thread::scope(|scope| {
        // They fill a segment of the log and a file of revisions. One that waits may time out.
        let put = || client.put("k", &"v".repeat(1_000_000)).ok();
        scope.spawn(move || (0..40).for_each(|_| _ = eventually("a put", put)));
        member.process().wait_for_line("writes wait for a free file descriptor");
        prlimit(pid, Resource::Nofile, usual).expect("a limit");
    });
    assert!(!member.process().has_exited());
}
