//! The names, attributes and events of each call's span and its children.

use super::client::TracingClient;
use super::collector::{Collector, ExportedSpan};
use super::start;
use etcd_proto::etcdserverpb as pb;
use etcd_tests::{Fixture, Member, http_client, ports};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use std::fmt::Write as _;
use tonic::Code;

/// Child spans that etcd does not have.
const OWN_SPANS: [&str; 3] = ["commit", "apply", "read_barrier"];
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
/// The header that carries the gRPC metadata in a JSON request.
const METADATA: &str = "Grpc-Metadata-traceparent";

/// Sends calls one at a time, each under its own parent span.
struct TracedMember {
    collector: Collector,
    client: TracingClient,
    calls: u64,
    member: Member,
}

impl TracedMember {
    fn start(fixture: &Fixture) -> TracedMember {
        let port = ports::free();
        let collector = Collector::listen(port);
        // Only calls with a sampled parent are traced.
        let member = start(fixture, port, 0);
        TracedMember { collector, client: TracingClient::new(&member.client_url), calls: 0, member }
    }

    /// Makes a call and checks its span and those child spans that etcd also has.
    #[track_caller]
    fn check<T>(&mut self, call: impl FnOnce(&TracingClient) -> Result<T, Code>, expected: &str) {
        self.calls += 1;
        let parent = format!("{:016x}", self.calls);
        self.client.set_parent(TRACE, &parent, "01");
        let code = call(&self.client).err();
        let call = self.collector.wait_for_child(&parent);
        assert_eq!((call.trace.as_str(), call.kind), (TRACE, SpanKind::Server), "{call:?}");
        assert_eq!(call.resource["service.name"], "the service");
        assert_eq!(call.resource["service.instance.id"], "the instance");
        assert_eq!(call.resource.len(), 2);
        let mut text = line(&call);
        // Children end before their parent, so they have already arrived.
        for child in self.collector.spans().iter().filter(|child| child.parent == call.id) {
            if !OWN_SPANS.contains(&child.name.as_str()) {
                assert_eq!(child.kind, SpanKind::Internal, "{child:?}");
                write!(text, "\n  {}", line(child)).expect("a write to a string");
            }
        }
        if let Some(code) = code {
            write!(text, "\n= {code:?}").expect("a write to a string");
        }
        assert_eq!(text, expected);
    }
}

/// Formats a span, omitting attributes that all calls share or that vary between runs.
fn line(span: &ExportedSpan) -> String {
    let ExportedSpan { name, events, status, .. } = span;
    let mut attributes = span.attributes.clone();
    if span.kind == SpanKind::Server {
        assert_eq!(attributes.remove("rpc.system.name").as_deref(), Some("grpc"));
        assert_eq!(attributes.remove("rpc.method").as_ref(), Some(name));
        assert_eq!(attributes.remove("server.address").as_deref(), Some("127.0.0.1"));
        assert!(attributes.remove("server.port").is_some_and(|port| port.parse::<u16>().is_ok()));
    }
    let mut line = name.clone();
    for (name, value) in attributes {
        write!(line, " {name}={value}").expect("a write to a string");
    }
    if !events.is_empty() {
        write!(line, ": {}", events.join(", ")).expect("a write to a string");
    }
    if *status != 0 {
        write!(line, " status {status}").expect("a write to a string");
    }
    line
}

fn key(key: &'static str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), ..Default::default() }
}

fn put(key: &'static str, lease: i64) -> pb::RequestOp {
    let put = pb::PutRequest { key: key.into(), lease, ..Default::default() };
    pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
}

#[test]
fn read_spans_describe_the_request() {
    let fixture = Fixture::new();
    let mut traced = TracedMember::start(&fixture);
    traced.check(
        |client| client.range(key("k")),
        "etcdserverpb.KV/Range rpc.response.status_code=OK\n  \
         range count_only=false keys_only=false limit=0 range_begin=k range_end= rev=0",
    );
    let request = pb::RangeRequest { range_end: "z".into(), limit: 3, keys_only: true, ..key("k") };
    traced.check(
        |client| client.range(pb::RangeRequest { serializable: true, ..request }),
        "etcdserverpb.KV/Range rpc.response.status_code=OK\n  \
         range count_only=false keys_only=true limit=3 range_begin=k range_end=z rev=0",
    );
    traced.check(
        |client| client.range(pb::RangeRequest { revision: 1000, ..key("k") }),
        "etcdserverpb.KV/Range rpc.response.status_code=OUT_OF_RANGE\n  \
         range count_only=false keys_only=false limit=0 range_begin=k range_end= rev=1000\n\
         = OutOfRange",
    );
    traced.check(
        |client| client.range_stream(key("k")),
        "etcdserverpb.KV/RangeStream rpc.response.status_code=OK\n  \
         range_streaming count_only=false limit=0 range_begin=k range_end= rev=0",
    );
    traced.check(
        |client| client.txn(pb::TxnRequest::default()),
        "etcdserverpb.KV/Txn rpc.response.status_code=OK\n  \
         txn compare_first_key= compare_len=0 failure_len=0 read_only=true success_first_key= \
         success_first_lease=-1 success_first_type= success_len=0",
    );
}

#[test]
fn write_spans_describe_the_change() {
    let fixture = Fixture::new();
    let mut traced = TracedMember::start(&fixture);
    traced.check(
        |client| client.put("k"),
        "etcdserverpb.KV/Put rpc.response.status_code=OK\n  \
         put key=k: Send raft proposal, Receive raft result",
    );
    traced.check(
        |client| client.put(""),
        "etcdserverpb.KV/Put rpc.response.status_code=INVALID_ARGUMENT\n= InvalidArgument",
    );
    traced.check(
        |client| client.put_bytes("k", 1_700_000),
        "etcdserverpb.KV/Put rpc.response.status_code=INVALID_ARGUMENT\n  \
         put key=k: exception\n= InvalidArgument",
    );
    let request = pb::TxnRequest {
        compare: vec![pb::Compare { key: "c".into(), ..Default::default() }],
        success: vec![put("p", 0)],
        failure: vec![put("f", 0), put("g", 0)],
    };
    traced.check(
        |client| client.txn(request),
        "etcdserverpb.KV/Txn rpc.response.status_code=OK\n  \
         txn compare_first_key=c compare_len=1 failure_len=2 read_only=false success_first_key=p \
         success_first_lease=0 success_first_type=put success_len=1: \
         Send raft proposal, Receive raft result",
    );
    traced.check(
        |client| client.delete("k", "l"),
        "etcdserverpb.KV/DeleteRange rpc.response.status_code=OK\n  \
         delete_range range_begin=k range_end=l: Send raft proposal, Receive raft result",
    );
    traced.check(
        |client| client.compact(2),
        "etcdserverpb.KV/Compact rpc.response.status_code=OK\n  \
         compact is_physical=true rev=2: Send raft proposal, Receive raft result",
    );
    traced.check(
        |client| client.compact(2),
        "etcdserverpb.KV/Compact rpc.response.status_code=OUT_OF_RANGE\n  \
         compact is_physical=true rev=2: Send raft proposal, Receive raft result\n\
         = OutOfRange",
    );
}

#[test]
fn lease_spans_have_the_lease_id() {
    let fixture = Fixture::new();
    let mut traced = TracedMember::start(&fixture);
    traced.check(
        |client| client.grant(7, 600),
        "etcdserverpb.Lease/LeaseGrant rpc.response.status_code=OK\n  \
         lease_grant id=7 ttl=600: Send raft proposal, Receive raft result",
    );
    traced.check(
        |client| client.renew(7),
        "etcdserverpb.Lease/LeaseKeepAlive rpc.response.status_code=OK\n  lease_renew id=7",
    );
    traced.check(
        |client| client.time_to_live(7),
        "etcdserverpb.Lease/LeaseTimeToLive rpc.response.status_code=OK",
    );
    traced.check(
        |client| client.revoke(7),
        "etcdserverpb.Lease/LeaseRevoke rpc.response.status_code=OK\n  \
         lease_revoke id=7: Send raft proposal, Receive raft result",
    );
    traced.check(
        |client| client.revoke(7),
        "etcdserverpb.Lease/LeaseRevoke rpc.response.status_code=NOT_FOUND\n  \
         lease_revoke id=7: Send raft proposal, Receive raft result\n\
         = NotFound",
    );
}

#[test]
fn a_watchers_span_ends_on_cancel_before_the_span_of_its_stream() {
    let fixture = Fixture::new();
    let mut traced = TracedMember::start(&fixture);
    let TracedMember { client, collector, .. } = &mut traced;
    client.set_parent(TRACE, "00000000000000ff", "01");
    let mut watch_stream = client.watch("a").expect("it serves");
    assert!(watch_stream.create("", 0) && !watch_stream.create("c", -1));
    watch_stream.cancel(0);
    let child = |key: &str| {
        collector.wait("watch", |spans| {
            let is_match =
                |span: &&ExportedSpan| span.name == "watch" && span.attributes["key"] == key;
            spans.iter().find(is_match).cloned()
        })
    };
    let watch = child("a");
    assert_eq!(
        line(&watch),
        "watch fragment=false key=a prev_kv=false progress_notify=false range_end= start_rev=0"
    );
    assert_eq!(collector.spans().len(), 1, "the other spans are still open");
    drop(watch_stream);
    let call = collector.wait_for_child("00000000000000ff");
    assert_eq!(line(&call), "etcdserverpb.Watch/Watch rpc.response.status_code=CANCELLED");
    assert_eq!((child("a").parent, child("\0").parent), (call.id.clone(), call.id));
    let children = collector.spans().iter().filter(|span| span.name == "watch").count();
    assert_eq!(children, 2, "a rejected watcher has no span");
}

#[test]
fn a_lock_call_has_child_spans_for_its_operations() {
    let fixture = Fixture::new();
    let mut traced = TracedMember::start(&fixture);
    let TracedMember { client, collector, .. } = &mut traced;
    client.set_parent(TRACE, "00000000000000ff", "01");
    client.lock("l").expect("it serves");
    let call = collector.wait_for_child("00000000000000ff");
    assert_eq!(line(&call), "v3lockpb.Lock/Lock rpc.response.status_code=OK");
    let spans = collector.spans();
    let children = spans.iter().filter(|span| span.parent == call.id);
    let names: Vec<&str> = children.map(|span| span.name.as_str()).collect();
    assert!(names.starts_with(&["lease_grant", "txn"]), "{names:?}");
}

#[test]
fn unknown_methods_are_not_traced() {
    let fixture = Fixture::new();
    let mut traced = TracedMember::start(&fixture);
    let TracedMember { client, collector, .. } = &mut traced;
    client.set_parent(TRACE, "00000000000000fe", "01");
    assert_eq!(client.unknown(), Err(Code::Unimplemented));
    client.set_parent(TRACE, "00000000000000ff", "01");
    client.put("k").expect("it serves");
    collector.wait_for_child("00000000000000ff");
    assert!(!collector.spans().iter().any(|span| span.parent == "00000000000000fe"));
}

#[test]
fn a_json_call_takes_its_parent_only_from_grpc_metadata() {
    let fixture = Fixture::new();
    let traced = TracedMember::start(&fixture);
    for (header, key, parent) in [("traceparent", "YQ==", "aa"), (METADATA, "Yg==", "bb")] {
        let parent = format!("00-{TRACE}-00000000000000{parent}-01");
        let url = format!("{}/v3/kv/put", traced.member.client_url);
        let body = format!("{{\"key\":\"{key}\"}}");
        let result = http_client::send("POST", &url, &[(header, &parent)], body.as_bytes());
        assert_eq!(result.map(|response| response.status), Some(200));
    }
    let call = traced.collector.wait_for_child("00000000000000bb");
    assert_eq!((call.trace.as_str(), call.name.as_str()), (TRACE, "etcdserverpb.KV/Put"));
    assert!(!traced.collector.spans().iter().any(|span| span.parent == "00000000000000aa"));
}
