//! A tenant's snapshot and status have its own keys, and nothing of its neighbours.

use std::path::Path;

use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use etcd_tests::operator::{bootstrap, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, Etcdctl, Etcdutl, Fixture, Member, Release, keyspaces};
use tonic::Code;

/// A member with the tenants `a` in `/a/` and `b` in `/b/`.
pub(super) struct Hoster {
    pub(super) member: Member,
    pub(super) fixture: Fixture,
}

impl Hoster {
    pub(super) fn start() -> Hoster {
        Hoster::start_with(|_, _| {})
    }

    pub(super) fn start_with(configure: impl FnOnce(&mut Member, &Path)) -> Hoster {
        let fixture = Fixture::new();
        let mut member = fixture.member(&keyspaces::FLAGS);
        configure(&mut member, fixture.home());
        member.start_serving();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.block_on(keyspaces::host(&member.client_url, &[("a", "/a/"), ("b", "/b/")]));
        Hoster { member, fixture }
    }

    pub(super) fn client(&self, user: &str) -> Client {
        self.member.client().login(user, user).expect("a login")
    }

    pub(super) fn etcdctl(&self, user: &str) -> Etcdctl {
        Etcdctl::ours().with_endpoints(&[&self.member.client_url]).with_user(user, user)
    }

    /// Returns the path of the file.
    pub(super) fn save(&self, user: &str) -> String {
        let file = self.fixture.home().join(format!("{user}.db")).display().to_string();
        self.etcdctl(user).succeed(&["snapshot", "save", &file]);
        file
    }

    /// Replaces the limits of `/a/`.
    pub(super) fn limit(&self, limit: pb::PrefixLimit) {
        let prefixes = vec![pb::PrefixLimit { prefix: "/a/".into(), ..limit }];
        let request = pb::TenantLimitRequest { prefixes, ..Default::default() };
        self.client("root").tenant_limit(request).expect("a limit");
    }
}

pub(super) fn all_keys(client: &Client) -> Vec<KeyValue> {
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    client.range(all).expect("a range").kvs
}

pub(super) fn revision(client: &Client) -> i64 {
    client.status().expect("a status").header.expect("a header").revision
}

/// Puts keys in txns of a hundred, each with a value that begins with `start`.
pub(super) fn fill(client: &Client, hundreds: usize, start: &str) {
    for hundred in 0..hundreds {
        let put = |number| {
            let key = format!("/registry/{number}/{hundred}");
            let value = format!("{start}{key:200}").into();
            let put = pb::PutRequest { key: key.into(), value, ..Default::default() };
            pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
        };
        let txn = pb::TxnRequest { success: (0..100).map(put).collect(), ..Default::default() };
        client.txn(txn).expect("a txn");
    }
}

/// Saves a tenant's snapshot, lets `restore` make the data of a member from it, and compares that with the tenant.
fn check_leaving(restore: impl FnOnce(&str, &mut Member)) {
    let hoster = Hoster::start();
    let [tenant, neighbour, root] = ["a", "b", "root"].map(|user| hoster.client(user));
    tenant.put("changed", "outdated").expect("a put");
    tenant.put("deleted", "outdated").expect("a put");
    fill(&tenant, 15, "own");
    fill(&neighbour, 1, "neighbour");
    tenant.put("large", &"v".repeat(1_200_000)).expect("a put");
    tenant.put("changed", "new").expect("a put");
    tenant.delete_prefix("deleted").expect("a deletion");
    for (client, id) in [(&tenant, 1), (&tenant, -2), (&neighbour, 3), (&root, 4)] {
        client.grant(id, 1000 + id).expect("a lease");
    }
    tenant.put_leased("leased", "", 1).expect("a put");
    root.put_leased("/a/by-root", "", 4).expect("a put");
    root.put("/a/", "neighbour").expect("a key without a name in the keyspace");
    let last = neighbour.put_leased("leased", "neighbour", 3).expect("a put");

    let file = hoster.save("a");
    let bytes = std::fs::read(&file).expect("the file");
    for foreign in ["neighbour", "outdated", "/a/", "/b/", "$2a$", "http://"] {
        assert!(!bytes.windows(foreign.len()).any(|it| it == foreign.as_bytes()), "{foreign}");
    }
    let export = Etcdctl::ours().run(&["export", "--prefix", "none", "--from-snapshot", &file], "");
    let said = String::from_utf8_lossy(&export.stderr);
    assert!(said.contains(&format!("at revision {last}")), "no key has that revision: {said}");
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    restore(&file, &mut member);
    let restored = member.start_serving();
    assert!(all_keys(&restored) == all_keys(&tenant));
    assert!(restored.put("next", "").expect("no authentication") > last);
    let mut leases = restored.leases().expect("a list");
    leases.sort_unstable();
    assert_eq!(leases, [-2, 1, 4]);
    let lease = restored.time_to_live(1).expect("a lease");
    assert_eq!(lease.granted_ttl, 1001);
    assert!(restored.users().expect("a list").is_empty());
    let old = pb::RangeRequest { key: "changed".into(), revision: last - 1, ..Default::default() };
    assert_eq!(restored.range(old).expect_err("compacted").code, Code::OutOfRange);
}

#[test]
fn this_server_restores_a_tenants_snapshot() {
    if !server_is_ours() {
        return;
    }
    check_leaving(|file, member| {
        succeed(&mut bootstrap(&format!("snapshot restore {file}"), member));
    });
}

#[test]
fn etcd_restores_a_tenants_snapshot() {
    if !server_is_ours() {
        return;
    }
    check_leaving(|file, member| {
        assert_eq!(Etcdutl::newest().snapshot_status(Path::new(file)).total_keys, 1504);
        let ours = bootstrap(&format!("snapshot restore {file}"), member);
        let arguments = ours.get_args().map(|it| it.to_str().expect("text"));
        Etcdutl::newest().succeed(&Vec::from_iter(arguments));
        member.program = Some(Release::V3_7.server());
    });
}

#[test]
fn a_snapshot_needs_root_or_a_keyspace_and_counts_against_the_rate() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let file = hoster.fixture.home().join("saved.db");
    hoster.client("root").add_user("plain", "plain").expect("a user");
    let denied = hoster.client("plain").save_snapshot(&file).expect_err("no role");
    assert_eq!(denied.code, Code::PermissionDenied);
    hoster.client("b").save_snapshot(&file).expect("the snapshot of an empty keyspace");

    let tenant = hoster.client("a");
    tenant.put("large", &"v".repeat(1_000_000)).expect("a put");
    hoster.limit(pb::PrefixLimit { bytes_per_second: 1000, ..Default::default() });
    tenant.save_snapshot(&file).expect("the first snapshot");
    let refusal = tenant.save_snapshot(&file).expect_err("over the rate").message;
    assert!(refusal.ends_with("the keyspace has bytes-per-second 1000"), "{refusal}");
}

#[test]
fn a_tenants_status_has_its_own_size_and_quota() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let [tenant, neighbour, root] = ["a", "b", "root"].map(|user| hoster.client(user));
    let sizes = |client: &Client| {
        let status = client.status().expect("a status");
        [status.db_size, status.db_size_in_use, status.db_size_quota]
    };
    let store_quota = sizes(&root)[2];
    assert_eq!(sizes(&tenant), [1, 1, store_quota], "etcd's etcdctl divides by the size");
    fill(&neighbour, 1, "");
    tenant.put("key", "replaced").expect("a put");
    tenant.put("key", "1234").expect("a put");
    assert_eq!(sizes(&tenant), [10, 10, store_quota]);
    hoster.limit(pb::PrefixLimit { max_bytes: 5000, ..Default::default() });
    assert_eq!(sizes(&tenant), [10, 10, 5000]);
}
