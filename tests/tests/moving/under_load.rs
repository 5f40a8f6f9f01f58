//! A cluster moves in and back under parity's whole mix of requests. Its members have different timeouts, and stop at
//! different times. After each move, all of them serve every acknowledged write.

use std::thread::sleep;
use std::time::Duration;

use etcd_proto::etcdserverpb as pb;
use etcd_tests::operator::{etcdutl, succeed};
use etcd_tests::parity::{Acknowledged, Load};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Member, Release, Scrape, Signal, random};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, RngExt};

/// They give the members the minimum TTLs 2, 3 and 5.
const ELECTION_TIMEOUTS_MS: [&str; 3] = ["1000", "2000", "3000"];
/// The longest time for which the last member runs without a quorum.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hosts {
    MoveTogether,
    OneReturnsAsEtcd,
}

#[test]
fn from_etcd_3_7() {
    move_in_and_back(Release::V3_7, "3.7", Hosts::MoveTogether);
}

#[test]
fn with_a_late_host_from_etcd_3_7() {
    move_in_and_back(Release::V3_7, "3.7", Hosts::OneReturnsAsEtcd);
}

#[test]
fn with_a_late_host_from_etcd_3_6() {
    move_in_and_back(Release::V3_6, "3.6", Hosts::OneReturnsAsEtcd);
}

#[test]
fn with_a_late_host_from_etcd_3_5() {
    move_in_and_back(Release::V3_5, "3.5", Hosts::OneReturnsAsEtcd);
}

#[test]
fn with_a_late_host_from_etcd_3_4() {
    move_in_and_back(Release::V3_4, "3.4", Hosts::OneReturnsAsEtcd);
}

fn move_in_and_back(release: Release, version: &str, hosts: Hosts) {
    if !server_is_ours() {
        return;
    }
    let random = &mut random::rng();
    for _ in 0..random::rounds(random::usual_or_full(1, 3)) {
        let config = ClusterConfig::loopback(3).default_timeouts();
        let config = config.flag("--bcrypt-cost=4").flag("--strict-reconfig-check=false");
        // Without pre-votes, a member of 3.4 that is behind and has the shortest timeout prevents every election.
        let mut cluster = Cluster::prepare(&config.flag("--pre-vote=true"));
        for (member, timeout) in cluster.members.iter_mut().zip(ELECTION_TIMEOUTS_MS) {
            member.set_flag("--election-timeout", timeout);
            member.program = Some(release.server());
        }
        cluster.start_all();

        let acknowledged = stop_under_load(&mut cluster, release, random);
        move_in(&mut cluster, hosts);
        check(&mut cluster, &acknowledged);
        // Earlier releases apply some requests in other ways, so a member that was behind can differ.
        for member in cluster.members.iter().filter(|_| release == Release::V3_7) {
            assert!(!member.data_dir.join("member.damaged").exists(), "{} differed", member.name);
        }

        let acknowledged = stop_under_load(&mut cluster, Release::V3_7, random);
        move_back(&mut cluster, release, version);
        check(&mut cluster, &acknowledged);
    }
}

/// Stops the members in a random order, which they have afterwards.
fn stop_under_load(cluster: &mut Cluster, release: Release, random: &mut StdRng) -> Acknowledged {
    let load = Load::start(cluster.client_urls(), release, random.next_u64());
    load.wait_for(random.random_range(100..300));
    cluster.members.shuffle(random);
    for (number, member) in cluster.members.iter_mut().enumerate() {
        match number {
            0 => {}
            1 => load.wait_for(random.random_range(10..100)),
            // The sleep only randomizes the time of the stop.
            _ => sleep(LONGEST_PAUSE.mul_f64(random.random())),
        }
        let mut process = member.take_process();
        assert!(!process.has_exited(), "{} has exited under the load", member.name);
        process.signal(if random.random() { Signal::TERM } else { Signal::KILL });
        process.wait_for_exit();
    }
    load.finish()
}

fn move_in(cluster: &mut Cluster, hosts: Hosts) {
    let [late, moved @ ..] = &mut cluster.members[..] else { panic!("three members") };
    moved.iter_mut().for_each(|member| member.program = None);
    if hosts == Hosts::OneReturnsAsEtcd {
        supervise_until_ready(moved);
        late.start();
        eventually("doctor's finding", || {
            let doctor = Etcdctl::ours().with_endpoints(&[&moved[0].client_url]);
            let flags = ["doctor", "--interval=200ms", "--command-timeout=1s"];
            Load::clean_up(&moved[0].client_url).then_some(())?;
            let report = doctor.with_default_timeouts().run(&flags, "").stdout;
            let finding = format!("runs-etcd: {} runs etcd at {}", late.name, late.peer_url);
            String::from_utf8_lossy(&report).contains(&finding).then_some(())
        });
        moved[0].stop(Signal::TERM);
        moved[0].start_serving();
        moved[0].process().wait_for_line("a member runs etcd");
        late.kill();
    }
    late.program = None;
    eventually("members that agree", || {
        supervise_until_ready(&mut cluster.members);
        let agrees = |member: &Member| {
            let url = format!("{}/metrics", member.client_url);
            let metrics = etcd_tests::http_client::request("GET", &url, &[]);
            metrics.is_some_and(|it| {
                Scrape::read(&it.body).value("etcd_member_checksum_agreed") == 1.0
            })
        };
        cluster.members.iter().all(agrees).then_some(())
    });
}

fn supervise_until_ready(members: &mut [Member]) {
    eventually("members that serve", || {
        members.iter_mut().for_each(Member::keep_running);
        members.iter().all(Member::is_ready).then_some(())
    });
}

/// Follows the manual: rolls back a majority and replaces the rest, or else exports all from the latest log.
fn move_back(cluster: &mut Cluster, release: Release, version: &str) {
    let rollback = format!("rollback --target-version {version}");
    let outcomes = Vec::from_iter(cluster.members.iter().map(|it| dry_run(&rollback, it)));
    cluster.members.iter_mut().for_each(|member| member.program = Some(release.server()));
    let refused = Vec::from_iter((0..outcomes.len()).filter(|index| outcomes[*index].is_refused));
    if refused.len() > 1 {
        let latest = (0..outcomes.len()).max_by_key(|index| outcomes[*index].last_entry);
        export_all(cluster, latest.expect("a member"), version);
        return supervise_until_ready(&mut cluster.members);
    }
    refused.iter().for_each(|index| cluster.members.swap(*index, 2));
    let (rolled_back, replaced) = cluster.members.split_at_mut(3 - refused.len());
    rolled_back.iter().for_each(|member| drop(succeed(&mut etcdutl(&rollback, member))));
    supervise_until_ready(rolled_back);
    for member in replaced {
        replace(member, &rolled_back[0]);
    }
}

struct DryRun {
    is_refused: bool,
    /// The term and the index.
    last_entry: (u64, u64),
}

fn dry_run(rollback: &str, member: &Member) -> DryRun {
    let output = etcdutl(rollback, member).arg("--dry-run").output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let (_, rest) = text.split_once("last entry has term").unwrap_or_else(|| panic!("{text}"));
    let mut numbers = rest.split(|it: char| !it.is_ascii_digit()).flat_map(str::parse);
    let last_entry = numbers.next().zip(numbers.next()).expect("a term and an index");
    DryRun { is_refused: !output.status.success(), last_entry }
}

fn export_all(cluster: &mut Cluster, from: usize, version: &str) {
    let exported = |member: &Member| member.data_dir.with_extension("exported");
    for member in &cluster.members {
        let mut export = etcdutl("export", &cluster.members[from]);
        export.args(["--target-version", version, "--member", &member.name]);
        succeed(export.arg("--to").arg(exported(member)));
    }
    cluster.members.iter_mut().for_each(|member| member.set_data_dir(exported(member)));
}

fn replace(member: &mut Member, other: &Member) {
    let client = other.client();
    eventually("a cluster without a login", || Load::clean_up(&other.client_url).then_some(()));
    eventually("a new member", || {
        let members = client.members().ok()?.members;
        match members.iter().find(|it| it.peer_urls.contains(&member.peer_url)) {
            Some(listed) if listed.name.is_empty() => return Some(()),
            Some(listed) => drop(client.remove_member(listed.id)),
            None => drop(client.add_member(&member.peer_url)),
        }
        None
    });
    member.delete_data();
    member.set_flag("--initial-cluster-state", "existing");
    supervise_until_ready(std::slice::from_mut(member));
}

/// Checks that all members take writes, have the same keys, and have each acknowledged put at its revision.
fn check(cluster: &mut Cluster, acknowledged: &Acknowledged) {
    let first = &cluster.members[0];
    eventually("a cluster without a login", || Load::clean_up(&first.client_url).then_some(()));
    let mut revision = 0;
    for member in &cluster.members {
        revision = eventually("a put", || member.client().put("after", "the move").ok());
        assert!(revision > acknowledged.revision, "{} lacks revisions", member.name);
    }
    let mut all_keys = Vec::new();
    for member in &cluster.members {
        let client = member.client();
        // Returns `None` for a compacted revision.
        let read = |request: pb::RangeRequest| {
            eventually("a read", || match client.range(request.clone()) {
                Ok(response) => Some(Some(response.kvs)),
                Err(failure) => failure.to_string().contains("compacted").then_some(None),
            })
        };
        let (key, range_end) = ("\0".into(), "\0".into());
        all_keys.push(read(pb::RangeRequest { key, range_end, revision, ..Default::default() }));
        for (revision, put) in &acknowledged.puts {
            let (key, revision) = (put.key.clone(), *revision);
            let Some(found) = read(pb::RangeRequest { key, revision, ..Default::default() }) else {
                continue;
            };
            let is_put = |it: &etcd_proto::mvccpb::KeyValue| {
                it.mod_revision == revision && (put.ignore_value || it.value == put.value)
            };
            assert!(
                found.iter().any(is_put),
                "{} lacks the put of revision {revision}",
                member.name
            );
        }
    }
    assert!(all_keys[0].is_some() && all_keys.iter().all(|keys| *keys == all_keys[0]));
}
