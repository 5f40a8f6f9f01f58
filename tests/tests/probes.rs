//! The HTTP probes: `/health`, and `/livez` and `/readyz`, by which Kubernetes decides to restart a
//! member or to send it no requests.

use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, ClusterConfig, Fixture, Scrape, Signal, http_client, ports};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

const OK: &str = "ok\n";
const NOT_FOUND: &str = "404 page not found\n";
const NOT_ALLOWED: &str = "Method Not Allowed\n";
const CORRUPT: &str = "[-]data_corruption failed: alarm activated: CORRUPT\n\n";
const NO_QUORUM: &str = "[-]linearizable_read failed: etcdserver: request timed out\n\n";

/// Returns the status, content type and body. Sorts the checks in the body, because etcd does not
/// guarantee their order.
fn send(url: &str, method: &str, path: &str) -> (u16, String, String) {
    let response = http_client::request(method, &format!("{url}{path}"), &[]).expect("a response");
    (response.status, response.header("content-type").to_owned(), sorted(&response.body))
}

fn sorted(body: &str) -> String {
    let is_check = |line: &&str| line.starts_with('[');
    let mut checks: Vec<&str> = body.split_inclusive('\n').filter(is_check).collect();
    checks.sort_unstable();
    let rest: String = body.split_inclusive('\n').filter(|line| !is_check(line)).collect();
    checks.concat() + &rest
}

#[track_caller]
fn check(url: &str, path: &str, status: u16, body: &str) {
    check_method(url, "GET", path, status, body);
}

#[track_caller]
fn check_method(url: &str, method: &str, path: &str, status: u16, body: &str) {
    let expected = (status, "text/plain; charset=utf-8".to_owned(), body.to_owned());
    assert_eq!(send(url, method, path), expected, "{method} {path}");
}

#[test]
fn a_healthy_member_reports_each_requested_check() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let url = &cluster.members[0].client_url;
    let ready = "[+]data_corruption ok\n[+]linearizable_read ok\n[+]non_learner ok\n\
                 [+]serializable_read ok\nok\n";
    for path in ["/livez", "/livez/serializable_read", "/readyz", "/readyz/non_learner"] {
        check(url, path, 200, OK);
    }
    check(url, "/livez?verbose", 200, "[+]serializable_read ok\nok\n");
    check(url, "/livez/serializable_read?verbose", 200, "[+]serializable_read ok\nok\n");
    check(url, "/readyz?verbose=false", 200, ready);
    check(url, "/readyz?exclude=nothing&verbose", 200, ready);
    let two = "[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    let query = "verbose&exclude=serializable_read&exclude=data_corruption";
    check(url, &format!("/readyz?{query}"), 200, two);
    // The path of a single check ignores `exclude`.
    let one = "[+]data_corruption ok\nok\n";
    check(url, "/readyz/data_corruption?verbose&exclude=data_corruption", 200, one);
    for path in ["/livez/", "/livez/non_learner", "/readyz/nothing", "/readyz/non_learner/x"] {
        check(url, path, 404, NOT_FOUND);
    }
    for path in ["/health", "/livez", "/livez/serializable_read", "/readyz", "/version"] {
        check_method(url, "POST", path, 405, NOT_ALLOWED);
        check_method(url, "HEAD", path, 405, "");
    }
}

#[test]
fn a_member_with_a_corrupt_alarm_is_live_but_not_ready() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let (url, client) = (&cluster.members[0].client_url, cluster.members[0].client());
    let member_id = client.members().expect("a list").members[0].id;
    let corrupt = 2;
    let set_alarm = |action: AlarmAction| {
        let request = AlarmRequest { action: action as i32, member_id, alarm: corrupt };
        client.alarm(request).expect("alarm requests always succeed");
    };
    set_alarm(AlarmAction::Activate);
    check(url, "/livez", 200, OK);
    check(url, "/readyz/data_corruption", 503, CORRUPT);
    let others = "[+]linearizable_read ok\n[+]non_learner ok\n[+]serializable_read ok\n";
    check(url, "/readyz", 503, &format!("{others}{CORRUPT}"));
    check(url, "/readyz?exclude=data_corruption", 200, OK);
    set_alarm(AlarmAction::Deactivate);
    check(url, "/readyz", 200, OK);
}

#[test]
fn a_member_reports_unhealthy_while_an_alarm_is_active() {
    const HEALTHY: &str = "{\"health\":\"true\",\"reason\":\"\"}";
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let (url, client) = (&cluster.members[0].client_url, cluster.members[0].client());
    let set_alarm = |action: AlarmAction, alarm: AlarmType| {
        let (action, alarm) = (action as i32, alarm as i32);
        let request = AlarmRequest { action, member_id: 1, alarm };
        client.alarm(request).expect("alarm requests always succeed");
    };
    let unhealthy =
        |alarm: &str| format!("{{\"health\":\"false\",\"reason\":\"ALARM {alarm}\"}}\n");
    let before = Scrape::of(url);
    set_alarm(AlarmAction::Activate, AlarmType::Nospace);
    check(url, "/health", 503, &unhealthy("NOSPACE"));
    check(url, "/health?serializable=true", 503, &unhealthy("NOSPACE"));
    check(url, "/health?exclude=NOSPACE", 200, HEALTHY);
    check(url, "/health?exclude=nospace", 503, &unhealthy("NOSPACE"));
    set_alarm(AlarmAction::Activate, AlarmType::Corrupt);
    check(url, "/health?exclude=NOSPACE", 503, &unhealthy("CORRUPT"));
    check(url, "/health?exclude=NOSPACE&exclude=CORRUPT", 200, HEALTHY);
    set_alarm(AlarmAction::Deactivate, AlarmType::Nospace);
    check(url, "/health", 503, &unhealthy("CORRUPT"));
    // Alarms never fail `/livez`. CORRUPT fails only the `data_corruption` check of `/readyz`.
    check(url, "/livez", 200, OK);
    check(url, "/readyz?exclude=data_corruption", 200, OK);
    check(url, "/readyz/data_corruption", 503, CORRUPT);
    set_alarm(AlarmAction::Deactivate, AlarmType::Corrupt);
    check(url, "/health", 200, HEALTHY);
    let after = Scrape::of(url);
    let increase = |series: &str| after.value(series) - before.value(series);
    assert_eq!(increase("etcd_server_health_failures"), 5.0);
    assert_eq!(increase("etcd_server_health_success"), 3.0);
    let failed =
        "etcd_server_healthchecks_total{name=\"data_corruption\",status=\"error\",type=\"readyz\"}";
    assert_eq!(increase(failed), 1.0);
}

#[test]
fn a_member_without_a_quorum_is_live_but_not_ready() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    for lost in [1, 2] {
        cluster.members[lost].stop(Signal::KILL);
    }
    let url = cluster.members[0].client_url.clone();
    let url = &url;
    check(url, "/livez?verbose", 200, "[+]serializable_read ok\nok\n");
    check(url, "/readyz/linearizable_read", 503, NO_QUORUM);
    check(url, "/readyz?exclude=linearizable_read", 200, OK);
    cluster.members[1].start();
    eventually("the member is ready again", || {
        (send(url, "GET", "/readyz").0 == 200).then_some(())
    });
}

#[test]
fn a_metrics_listener_serves_probes_even_without_a_quorum() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    let url = format!("http://127.0.0.1:{}", ports::free());
    cluster.members[0].set_flag("--listen-metrics-urls", &url);
    cluster.members[0].start();
    eventually("the listener", || http_client::request("GET", &format!("{url}/livez"), &[]));
    check(&url, "/livez?verbose", 200, "[+]serializable_read ok\nok\n");
    check(&url, "/readyz/linearizable_read", 503, NO_QUORUM);
    for member in &mut cluster.members[1..] {
        member.start();
    }
    // The last member to start may cause another election.
    cluster.members.iter().for_each(etcd_tests::Member::wait_until_ready);
    eventually("a quorum", || (send(&url, "GET", "/readyz").0 == 200).then_some(()));
    let metrics = http_client::request("GET", &format!("{url}/metrics"), &[]).expect("a response");
    assert!(metrics.status == 200 && metrics.body.contains("\n# TYPE "), "{metrics:?}");
    check(&url, "/health", 200, "{\"health\":\"true\",\"reason\":\"\"}");
    for path in ["/", "/version", "/members", "/v3/kv/range"] {
        check(&url, path, 404, NOT_FOUND);
    }
}

#[test]
fn a_client_that_half_closes_still_gets_its_response() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    for (path, end) in
        [("/metrics", "promhttp_metric_handler_requests_total"), ("/livez", "\r\n\r\nok")]
    {
        // An HTTP/1.1 connection would stay open, so its end shows that the server saw the client's.
        for version in ["1.0", "1.1"] {
            let address = member.client_url.trim_start_matches("http://");
            let mut stream = TcpStream::connect(address).expect("it listens");
            stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
            let request = format!("GET {path} HTTP/{version}\r\nHost: {address}\r\n\r\n");
            stream.write_all(request.as_bytes()).expect("sent");
            stream.shutdown(Shutdown::Write).expect("a socket");
            let mut response = String::new();
            stream.read_to_string(&mut response).expect("the server closes too");
            assert!(response.contains(" 200 OK\r\n") && response.contains(end), "{response}");
        }
    }
}
