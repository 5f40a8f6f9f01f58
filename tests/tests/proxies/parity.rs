//! The gRPC proxy responds as a member does, and as etcd's proxy does.

use std::time::Duration;

use super::setup::{grpc_proxy, prepare, single, start};
use etcd_tests::behaviour::{Script, Session};
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::wait::{eventually, within};
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Member, Release, Signal};

/// Scripts that were recorded from a member of etcd. In most other scripts of watches, the batches
/// or the revisions of headers depend on what the proxy has received by then.
const SCRIPTS: &str = "compares delete nested-txns put-flags range-shapes range-stream txn-basics \
    watch-compaction watch-create watch-filters watch-fragments";

/// Commands of etcdctl. A number before one is how many lines to wait for.
const COMMANDS: &str = "put a 1; put b 2; put a 3 --prev-kv; put c 4 --lease=7; put  x; get a; \
    get a --consistency=s; put a 5; get a --consistency=s; get  --prefix; get b --from-key; \
    get a c --order=DESCEND --limit=1; get a --rev=3; get a --rev=99; txn; \
    13 watch a --rev=1 --prev-kv; 9 watch  --prefix --rev=6; del b --from-key --prev-kv; \
    lease timetolive 7 --keys; lease keep-alive --once 7; lease keep-alive --once 8; lease list; \
    lease revoke 7; lock l echo held; compaction 5; get a --rev=3; alarm list; \
    user add root:pw; user grant-role root root; user add ann:pw; auth enable; get a; \
    get a --user=root:pw; get a --user=ann:pw; get a --user=ann:no; \
    3 watch a --rev=6 --user=root:pw; auth disable --user=root:pw; del  --prefix";
const TXN: &str = "value(\"a\") = \"5\"\n\nput t 6 --lease=7\nget a z\n\nget b\n\n";

fn go_proxy(cluster: &Cluster, flags: &[&str]) -> Member {
    let mut proxy = prepare("grpc-proxy", cluster.home.path(), &cluster.client_urls(), flags);
    proxy.program = Some(Release::V3_7.server());
    start(proxy)
}

#[test]
fn recorded_scripts_get_the_responses_of_a_member() {
    let mut differences = Vec::new();
    for name in SCRIPTS.split(' ') {
        let file = format!("{}/scripts/grpc/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        let script = Script::parse(&std::fs::read_to_string(file).unwrap()).unwrap();
        let config = script.flags.iter().fold(ClusterConfig::loopback(1), |it, flag| it.flag(flag));
        let cluster = Cluster::start(&config);
        let limit = script.flags.iter().find_map(|flag| flag.strip_prefix("--max-request-bytes="));
        let proxy = grpc_proxy(&cluster, &["--max-send-bytes", limit.unwrap_or("1572864")]);
        let mut session = Session::new(&proxy.client_url);
        for block in &script.blocks {
            session.begin_block();
            let output: Result<String, _> =
                block.steps.iter().map(|step| session.step(step)).collect();
            let output = output.unwrap_or_else(|error| format!("{error:#}"));
            if output != block.output {
                differences
                    .push(format!("{name}:\n{}{}but got:\n{output}", block.head, block.output));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// What etcdctl prints through a proxy with a namespace, and the keys that the member has then.
fn transcript(start: fn(&Cluster, &[&str]) -> Member) -> Vec<String> {
    let cluster = single();
    let member = cluster.members[0].client();
    // etcd's proxy drops the response to a renewal if that arrives before it has counted the request.
    // The client then gets that of the proxy's own next renewal, after a third of this TTL.
    member.grant(7, 300).expect("a lease");
    member.put_leased("outside", "0", 7).expect("a put");
    let proxy = start(&cluster, &["--namespace=app/"]);
    let etcdctl = Etcdctl::newest().with_endpoints(&[&proxy.client_url]);
    let run = |command: &str| {
        let mut words: Vec<&str> = command.split(' ').collect();
        words.insert(2.min(words.len()), "--dial-timeout=60s");
        let output = match words[0].parse() {
            Ok(lines) => etcdctl.run_until(lines, &words[1..], ""),
            Err(_) => etcdctl.run(&words, TXN),
        };
        let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
        if command.starts_with("lease timetolive") {
            text.retain(|letter| !letter.is_ascii_digit());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let error = errors.lines().find(|line| line.starts_with("Error:"));
        let keys = ["app/", "outside"].map(|prefix| member.get_prefix(prefix).ok());
        format!("{command}: {text} {error:?} {} {keys:?}", output.status)
    };
    COMMANDS.split("; ").map(run).collect()
}

#[test]
fn etcdctl_prints_the_same_as_through_etcds_proxy() {
    let (expected, found) = (transcript(go_proxy), transcript(grpc_proxy));
    assert!(found[0].contains("app/a"), "{}", found[0]);
    let differences: Vec<_> =
        expected.iter().zip(&found).filter(|(one, other)| one != other).collect();
    assert!(differences.is_empty(), "{differences:#?}");
}

#[test]
fn proxies_of_both_kinds_list_each_other_until_one_dies() {
    let cluster = single();
    let flags = ["--resolver-prefix=proxies", "--resolver-ttl=2", "--namespace=app/"];
    let (mut ours, theirs) = (grpc_proxy(&cluster, &flags), go_proxy(&cluster, &flags));
    let list = |proxy: &Member, count: usize| {
        eventually("registered proxies", || {
            let mut members = proxy.client().members().ok()?.members;
            members.sort_by_key(|member| member.client_urls.clone());
            (members.len() == count).then_some(members)
        })
    };
    assert_eq!(list(&ours, 2), list(&theirs, 2));
    ours.stop(Signal::KILL);
    list(&theirs, 1);
}

#[test]
fn a_write_revokes_the_key_that_etcds_proxy_has_leased() {
    let cluster = single();
    let flags = ["--experimental-leasing-prefix=owners/", "--namespace=app/"];
    let (ours, theirs) = (grpc_proxy(&cluster, &flags), go_proxy(&cluster, &flags));
    let read = |key| theirs.client().get(key, Linearizable).unwrap().map(|kv| kv.value);
    for key in ["a", "b"] {
        ours.client().put(key, "old").unwrap();
        assert_eq!(read(key).unwrap(), "old");
    }
    assert_eq!(cluster.members[0].client().get_prefix("app/owners/").unwrap().len(), 2);
    ours.client().put("a", "new").unwrap();
    ours.client().delete_prefix("b").unwrap();
    assert_eq!((read("a"), read("b")), (Some("new".into()), None));
}

#[test]
fn both_proxies_serve_leased_keys_without_a_member_until_the_other_revokes_them() {
    let mut cluster = single();
    let flags = ["--experimental-leasing-prefix=owners/", "--namespace=app/"];
    let (mut ours, theirs) = (grpc_proxy(&cluster, &flags), go_proxy(&cluster, &flags));
    let read = |proxy: &Member, key: &str| {
        proxy.client().get(key, Linearizable).map(|kv| kv.unwrap_or_default().value)
    };
    let is_owned = |member: &Member, key| {
        !member.client().get_prefix(&format!("app/owners/{key}")).unwrap().is_empty()
    };
    let owners = [(&ours, "a", &theirs), (&theirs, "b", &ours), (&ours, "c", &ours)];
    for (owner, key, writer) in owners {
        writer.client().put(key, "old").unwrap();
        eventually("an owner", || {
            assert_eq!(read(owner, key).unwrap(), "old");
            is_owned(&cluster.members[0], key).then_some(())
        });
    }
    let lease = ours.client().grant(0, 600).unwrap();
    ours.client().put_leased("expiring", "v", lease).unwrap();
    assert_eq!(["expiring", "missing"].map(|key| read(&ours, key).unwrap()), ["v", ""]);
    assert_eq!(
        ["expiring", "missing"].map(|key| is_owned(&cluster.members[0], key)),
        [false, true]
    );

    cluster.members[0].stop(Signal::KILL);
    for (owner, key, _) in owners {
        assert_eq!(read(owner, key).unwrap(), "old");
    }
    cluster.start_all();
    for (owner, key, writer) in owners {
        eventually("a put", || writer.client().put(key, "new").ok());
        assert_eq!(eventually("a get", || read(owner, key).ok()), "new");
    }
    ours.process().signal(Signal::TERM);
    assert!(ours.take_process().wait_for_exit().success());
    within(Duration::from_secs(30), "a release before the lease expires", || {
        (!is_owned(&cluster.members[0], "missing")).then_some(())
    });
}

#[test]
fn leased_keys_are_no_longer_served_when_authentication_is_enabled() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &["--experimental-leasing-prefix=owners/"]);
    let (client, member) = (proxy.client(), cluster.members[0].client());
    eventually("an owner", || {
        client.get("k", Linearizable).unwrap();
        member.get("owners/k", Linearizable).unwrap()
    });
    member.add_user("root", "pw").unwrap();
    member.grant_role("root", "root").unwrap();
    member.enable_auth().unwrap();
    let refused =
        within(Duration::from_secs(30), "a refusal", || client.get("k", Linearizable).err());
    assert_eq!(refused.message, "etcdserver: user name is empty");
}
