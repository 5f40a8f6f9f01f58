//! Tests of the storage quota.

use std::time::Duration;

use etcd_budget::Pool;
use etcd_proto::etcdserverpb::{
    AlarmMember, AlarmType, InternalRaftRequest, PutRequest, RequestOp, TxnRequest, request_op,
};
use prost::Message as _;
use tokio::time::{Instant, timeout};
use tonic::{Code, Request};

use crate::admission::accounting::SMALL_BYTES;
use crate::call::caller::Caller;
use crate::harness::{Harness, MEMBER, get, put};
use crate::proposal::command::EncodedCommand;

const NO_SPACE: AlarmMember = AlarmMember { member_id: MEMBER.0, alarm: AlarmType::Nospace as i32 };

fn alarms(harness: &Harness) -> Vec<AlarmMember> {
    harness.views.cluster().alarms.iter().collect()
}

#[tokio::test]
async fn a_put_beyond_the_quota_is_rejected_and_raises_the_alarm_once() {
    let harness = Harness::alone().await;
    harness.views.quota.limit_to(1);
    let (kv, before) = (harness.kv(), harness.views.applied().index);
    let puts = (0..8).map(|_| {
        let mut kv = kv.clone();
        async move { kv.put(put("a", "1")).await.expect_err("refused") }
    });
    for status in futures_util::future::join_all(puts).await {
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(status.message(), "etcdserver: mvcc: database space exceeded");
    }
    assert_eq!(alarms(&harness), [NO_SPACE]);
    assert_eq!(harness.views.applied().index, before + 1, "only the alarm is in the log");
}

#[tokio::test]
async fn a_write_that_waits_for_memory_while_the_store_fills_is_not_applied() {
    let large = PutRequest { value: vec![0; 2 * SMALL_BYTES].into(), ..put("a", "") };
    let operation = RequestOp { request: Some(request_op::Request::RequestPut(large.clone())) };
    let txn = TxnRequest { success: vec![operation], ..TxnRequest::default() };
    let harness = Harness::alone().await;
    let budget = harness.views.budget();
    let client = harness.services.components.admission.client(&Caller::split(Request::new(())).0);
    let mut memory = budget.reservation(Pool::Proposals, client);
    memory.resize(budget.capacity(Pool::Proposals));
    let fill = async {
        while budget.waiting(Pool::Proposals) < 2 {
            tokio::task::yield_now().await;
        }
        harness.views.quota.limit_to(1);
        drop(memory);
    };
    let (mut puts, mut txns) = (harness.kv(), harness.kv());
    let (put, txn, ()) = tokio::join!(puts.put(large), txns.txn(txn), fill);
    assert_eq!(put.expect_err("refused").code(), Code::ResourceExhausted);
    assert_eq!(txn.expect_err("refused").code(), Code::ResourceExhausted);
    assert_eq!(harness.kv().range(get("a")).await.expect("a range").into_inner().count, 0);
}

#[tokio::test]
async fn a_put_that_exceeds_the_quota_only_when_it_is_applied_is_acknowledged() {
    let harness = Harness::alone().await;
    harness.views.quota.limit_to(1);
    let (caller, ()) = Caller::split(Request::new(()));
    // This skips the check before the proposal.
    let command = EncodedCommand::put(&put("a", "1"));
    let answer = harness
        .services
        .components
        .writer
        .propose_for(&caller, command, &harness.services.components.limits.own_deadline())
        .await;
    answer.expect("an error would tell the client that nothing was written");
    let range = harness.kv().range(get("a")).await.expect("a range").into_inner();
    assert_eq!(range.count, 1);
}

#[tokio::test]
async fn another_members_put_raises_the_alarm_too() {
    let harness = Harness::alone().await;
    harness.run_alarms();
    harness.views.quota.limit_to(1);
    // No service of this member waits for this put, as if another member had proposed it.
    let command = InternalRaftRequest { put: Some(put("a", "1")), ..Default::default() };
    let deadline = Instant::now() + Duration::from_secs(60);
    let reply = harness.raft.propose(command.encode_to_vec().into(), deadline).await;
    reply.expect("applied").expect("no alarm is active yet");
    let raised = timeout(Duration::from_secs(60), async {
        while !harness.views.cluster().alarms.has(AlarmType::Nospace) {
            harness.raft.wait_for_read_index(deadline).await.expect("it leads");
        }
    });
    raised.await.expect("in time");
    assert_eq!(alarms(&harness), [NO_SPACE]);
}
