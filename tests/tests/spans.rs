//! OpenTelemetry tracing: which calls are sampled, and how their spans are exported.

mod client;
mod collector;
mod calls;

use client::TracingClient;
use collector::{Collector, ExportedSpan};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{Stopwatch, eventually};
use etcd_tests::{Fixture, Member, Signal, ports};
use std::net::TcpListener;
use std::time::Duration;

/// A short export interval, so that tests need not wait.
const EXPORT_DELAY_MS: &str = "100";
/// The ids of the client's trace and span.
const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const SPAN: &str = "b7ad6b7169203331";

/// A member that exports to a collector on this port.
fn member(fixture: &Fixture, port: u16, samples_per_million: u32) -> Member {
    let mut member = fixture.member(&[
        "--enable-distributed-tracing",
        &format!("--distributed-tracing-address=127.0.0.1:{port}"),
        &format!("--distributed-tracing-sampling-rate={samples_per_million}"),
        "--distributed-tracing-service-name=the service",
        "--distributed-tracing-instance-id=the instance",
    ]);
    member.environment.push(("OTEL_BSP_SCHEDULE_DELAY".to_owned(), EXPORT_DELAY_MS.to_owned()));
    member
}

fn start(fixture: &Fixture, port: u16, samples_per_million: u32) -> Member {
    let mut member = member(fixture, port, samples_per_million);
    member.start();
    member.wait_until_ready();
    member
}

/// The member must not wait for its collector.
#[track_caller]
fn assert_stops_promptly(member: &mut Member) {
    let stopwatch = Stopwatch::start();
    member.stop(Signal::TERM);
    let took = stopwatch.running_time();
    assert!(took < Duration::from_secs(3), "{took:?}");
}

/// Finds the span of a put of this key.
fn find_put(spans: &[ExportedSpan], key: &str) -> Option<ExportedSpan> {
    let is_match = |span: &&ExportedSpan| span.name == "put" && span.attributes["key"] == key;
    let put = spans.iter().find(is_match)?;
    spans.iter().find(|span| span.id == put.parent).cloned()
}

#[test]
fn at_rate_zero_only_calls_with_a_sampled_parent_are_traced() {
    let fixture = Fixture::new();
    let port = ports::free();
    let collector = Collector::listen(port);
    let member = start(&fixture, port, 0);
    let mut client = TracingClient::new(&member.client_url);
    client.put("of nobody").expect("it serves");
    client.set_parent(TRACE, SPAN, "00");
    client.put("unsampled").expect("it serves");
    client.set_parent(TRACE, "nonsense", "01");
    client.put("senseless").expect("it serves");
    client.set_parent(TRACE, SPAN, "01");
    client.state = Some("vendor=opaque,other=1");
    client.put("sampled").expect("it serves");
    let call = collector.wait_for_child(SPAN);
    assert_eq!((call.trace.as_str(), call.name.as_str()), (TRACE, "etcdserverpb.KV/Put"));
    assert_eq!(call.state, "vendor=opaque,other=1");
    for span in collector.spans() {
        assert_eq!(span.trace, TRACE, "{span:?}");
    }
    for key in ["of nobody", "unsampled", "senseless"] {
        assert!(find_put(&collector.spans(), key).is_none(), "{key}");
    }
}

#[test]
fn at_full_rate_all_calls_are_traced_unless_their_parent_is_unsampled() {
    let fixture = Fixture::new();
    let port = ports::free();
    let collector = Collector::listen(port);
    let member = start(&fixture, port, 1_000_000);
    let mut client = TracingClient::new(&member.client_url);
    client.set_parent(TRACE, SPAN, "00");
    client.put("unsampled").expect("it serves");
    client.parent = None;
    client.put("of nobody").expect("it serves");
    let call = collector.wait("put of nobody", |spans| find_put(spans, "of nobody"));
    assert_eq!(call.parent, "");
    assert!(call.trace != TRACE && call.trace.len() == 32, "{call:?}");
    assert!(find_put(&collector.spans(), "unsampled").is_none());
}

#[test]
fn buffered_spans_are_exported_at_shutdown() {
    let fixture = Fixture::new();
    let port = ports::free();
    let collector = Collector::listen(port);
    let mut member = member(&fixture, port, 1_000_000);
    member.environment = vec![("OTEL_BSP_SCHEDULE_DELAY".to_owned(), "3600000".to_owned())];
    member.start();
    member.wait_until_ready();
    TracingClient::new(&member.client_url).put("the last").expect("it serves");
    assert!(find_put(&collector.spans(), "the last").is_none(), "the span is still buffered");
    member.stop(Signal::TERM);
    collector.wait("last put", |spans| find_put(spans, "the last"));
}

#[test]
fn an_unreachable_collector_does_not_affect_requests() {
    let fixture = Fixture::new();
    let mut member = start(&fixture, ports::free(), 1_000_000);
    let client = TracingClient::new(&member.client_url);
    for number in 0..3000 {
        client.put(&format!("key {number}")).expect("it serves");
    }
    // A real etcd tries to export the rest for half a minute.
    if server_is_ours() {
        assert_stops_promptly(&mut member);
    }
}

#[test]
fn an_unresponsive_collector_does_not_affect_requests() {
    let fixture = Fixture::new();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("it listens").port();
    let mut member = start(&fixture, port, 1_000_000);
    let client = TracingClient::new(&member.client_url);
    let (_connection, _) = (0..)
        .find_map(|number| {
            client.put(&format!("key {number}")).expect("it serves");
            listener.set_nonblocking(true).expect("a listener");
            listener.accept().ok()
        })
        .expect("it is dialled");
    client.put("k").expect("it serves");
    if server_is_ours() {
        assert_stops_promptly(&mut member);
    }
}

#[test]
fn export_resumes_after_the_collector_restarts() {
    let fixture = Fixture::new();
    let port = ports::free();
    let member = start(&fixture, port, 1_000_000);
    let client = TracingClient::new(&member.client_url);
    for key in ["before", "between", "after"] {
        let collector = Collector::listen(port);
        client.put(key).expect("it serves");
        collector.wait(key, |spans| find_put(spans, key));
        drop(collector);
        client.put("nobody listens").expect("it serves");
        if server_is_ours() && key == "before" {
            member.process().wait_for_line("spans cannot be exported");
        }
    }
}

#[test]
fn writes_and_reads_have_child_spans_for_their_stages() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let port = ports::free();
    let collector = Collector::listen(port);
    let member = start(&fixture, port, 1_000_000);
    let client = TracingClient::new(&member.client_url);
    client.put("k").expect("it serves");
    let with_parent = |name: &'static str| {
        collector.wait(name, |spans| {
            let child = spans.iter().find(|span| span.name == name)?;
            let parent = spans.iter().find(|span| span.id == child.parent)?;
            Some((child.clone(), parent.clone()))
        })
    };
    let ((commit, commit_parent), (apply, apply_parent)) =
        (with_parent("commit"), with_parent("apply"));
    assert_eq!((commit_parent.name.as_str(), apply_parent.name.as_str()), ("put", "put"));
    let times = [commit_parent.nanos.0, commit.nanos.0, commit.nanos.1, apply.nanos.1];
    assert!(times.is_sorted() && apply.nanos.1 <= apply_parent.nanos.1, "{times:?}");
    assert_eq!(commit.nanos.1, apply.nanos.0);
    client.range(Default::default()).expect_err("no key");
    let request = etcd_proto::etcdserverpb::RangeRequest { key: "k".into(), ..Default::default() };
    client.range(request).expect("it serves");
    assert_eq!(with_parent("read_barrier").1.name, "range");
}

#[test]
fn dropped_spans_are_reported_when_the_collector_is_back() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let port = ports::free();
    let mut member = member(&fixture, port, 0);
    member.environment.push(("OTEL_BSP_MAX_QUEUE_SIZE".to_owned(), "1".to_owned()));
    member.start_serving();
    let mut client = TracingClient::new(&member.client_url);
    client.set_parent(TRACE, SPAN, "01");
    client.put("nobody listens").expect("it serves");
    member.process().wait_for_line("spans cannot be exported");
    let collector = Collector::listen(port);
    let line = eventually("a report", || {
        client.put("k").expect("it serves");
        member.process().find_line("dropped spans", Duration::ZERO)
    });
    let line: serde_json::Value = serde_json::from_str(&line).expect("JSON");
    assert!(line["dropped"].as_u64() > Some(0), "{line}");
    assert!(!collector.spans().is_empty());
}
