//! The test fixture: a member with authentication enabled, and the admin calls that tests need.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, ClusterConfig, Member, Signal};
use pb::auth_client::AuthClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use std::path::Path;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use super::calls::{CallResult, outcome, with_token};

#[path = "jwt.rs"]
pub(crate) mod jwt;

/// A member with authentication enabled and three users, whose passwords equal their names: `root`;
/// `ann`, who may read and write the range `[a, c)` and the key `k`, and write `w`; and `poor`, who
/// has no permissions.
pub(crate) struct Fixture {
    _home: Option<TempDir>,
    member: Option<Member>,
    runtime: Runtime,
    pub(crate) channel: Channel,
    /// A token for the user `root`.
    pub(crate) root: String,
}

fn channel(runtime: &Runtime, url: &str) -> Channel {
    let _guard = runtime.enter();
    Endpoint::from_shared(url.to_owned()).expect("a URL").timeout(PATIENCE).connect_lazy()
}

impl Fixture {
    pub(crate) fn start(flags: &[&str]) -> Fixture {
        Fixture::start_with(|member, _| {
            for flag in flags {
                let (name, value) = flag.split_once('=').expect("a flag with a value");
                member.set_flag(name, value);
            }
        })
    }

    /// Like `start`, but first calls `prepare` with the member and its temporary directory.
    pub(crate) fn start_with(prepare: impl FnOnce(&mut Member, &Path)) -> Fixture {
        let home = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
        let mut member = Member::standalone(home.path());
        member.arguments.push("--bcrypt-cost=4".to_owned());
        prepare(&mut member, home.path());
        member.start();
        member.wait_until_ready();
        let mut fixture = Fixture::at(&member.client_url.clone());
        fixture._home = Some(home);
        fixture.member = Some(member);
        fixture.set_up();
        fixture
    }

    fn at(url: &str) -> Fixture {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let channel = channel(&runtime, url);
        Fixture { _home: None, member: None, runtime, channel, root: String::new() }
    }

    fn set_up(&mut self) {
        for name in ["root", "ann", "poor"] {
            let (name, password) = (name.to_owned(), name.to_owned());
            let add = pb::AuthUserAddRequest { name, password, ..Default::default() };
            self.block_on(async { self.auth().user_add(add).await }).expect("added");
        }
        self.block_on(async {
            self.auth().role_add(pb::AuthRoleAddRequest { name: "r".to_owned() }).await
        })
        .expect("added");
        for (user, role) in [("root", "root"), ("ann", "r")] {
            let (user, role) = (user.to_owned(), role.to_owned());
            let grant = pb::AuthUserGrantRoleRequest { user, role };
            self.block_on(async { self.auth().user_grant_role(grant).await }).expect("granted");
        }
        for (perm_type, key, range_end) in [(2, "a", "c"), (2, "k", ""), (1, "w", "")] {
            let (key, range_end) = (key.into(), range_end.into());
            let perm = Some(etcd_proto::authpb::Permission { perm_type, key, range_end });
            let grant = pb::AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm };
            self.block_on(async { self.auth().role_grant_permission(grant).await })
                .expect("granted");
        }
        for key in ["a", "b", "c", "k", "w", "z"] {
            let put = pb::PutRequest { key: key.into(), value: "1".into(), ..Default::default() };
            self.block_on(KvClient::new(self.channel.clone()).put(put)).expect("a put");
        }
        self.enable();
    }

    pub(crate) fn block_on<T>(&self, call: impl Future<Output = T>) -> T {
        self.runtime.block_on(call)
    }

    fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    fn as_root<T>(&self, message: T) -> Request<T> {
        with_token(Some(&self.root), message)
    }

    pub(crate) fn enable(&mut self) {
        self.block_on(async { self.auth().auth_enable(pb::AuthEnableRequest {}).await })
            .expect("enabled");
        self.root = self.login("root", "root");
    }

    pub(crate) fn disable(&self) {
        let disable = self.as_root(pb::AuthDisableRequest {});
        self.block_on(async { self.auth().auth_disable(disable).await }).expect("disabled");
    }

    /// Authenticates and returns the token.
    #[track_caller]
    pub(crate) fn login(&self, name: &str, password: &str) -> String {
        self.try_login(name, password).expect("the right password")
    }

    pub(crate) fn try_login(&self, name: &str, password: &str) -> Option<String> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let request = pb::AuthenticateRequest { name, password };
        let response = self.block_on(async { self.auth().authenticate(request).await }).ok()?;
        Some(response.into_inner().token)
    }

    pub(crate) fn change_password(&self, name: &str, password: &str) {
        let (name, password) = (name.to_owned(), password.to_owned());
        let request = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
        let request = self.as_root(request);
        self.block_on(async { self.auth().user_change_password(request).await }).expect("changed");
    }

    pub(crate) fn delete_user(&self, name: &str) {
        let request = self.as_root(pb::AuthUserDeleteRequest { name: name.to_owned() });
        self.block_on(async { self.auth().user_delete(request).await }).expect("deleted");
    }

    pub(crate) fn auth_revision(&self) -> u64 {
        let status =
            self.block_on(async { self.auth().auth_status(pb::AuthStatusRequest {}).await });
        status.expect("the status").into_inner().auth_revision
    }

    pub(crate) fn get(&self, key: &'static str, token: Option<&str>) -> CallResult {
        let request = pb::RangeRequest { key: key.into(), ..Default::default() };
        let mut client = KvClient::new(self.channel.clone());
        outcome(self.block_on(client.range(with_token(token, request))))
    }

    /// Grants a lease as root and attaches `key` to it.
    pub(crate) fn grant_root_lease(&self, id: i64, key: &'static str) {
        let grant = self.as_root(pb::LeaseGrantRequest { id, ttl: 600 });
        let mut leases = LeaseClient::new(self.channel.clone());
        self.block_on(leases.lease_grant(grant)).expect("granted");
        let put = pb::PutRequest { key: key.into(), lease: id, ..Default::default() };
        let mut kv = KvClient::new(self.channel.clone());
        self.block_on(kv.put(self.as_root(put))).expect("a put");
    }

    /// Returns the state that rejected calls must not change: the KV hash, the store revision and
    /// the auth revision.
    pub(crate) fn fingerprint(&self) -> (u32, i64, u64) {
        let mut maintenance = MaintenanceClient::new(self.channel.clone());
        let request = self.as_root(pb::HashKvRequest { revision: 0 });
        let hash = self.block_on(maintenance.hash_kv(request));
        // Unlike KV requests, HashKV accepts a JWT with an old auth revision.
        let hash = hash.expect("a hash").into_inner();
        let revision = hash.header.expect("a header").revision;
        (hash.hash, revision, self.auth_revision())
    }

    /// Stops the member with `signal` and starts it again.
    pub(crate) fn restart(&mut self, signal: Signal) {
        let member = self.member.as_mut().expect("the fixture owns the member");
        member.stop(signal);
        member.start();
        member.wait_until_ready();
        self.channel = channel(&self.runtime, &member.client_url);
    }

    pub(crate) fn log(&self) -> String {
        self.member.as_ref().expect("the fixture owns the member").process().lines().join("\n")
    }

    /// Runs sequential puts during many concurrent logins. Returns the number of logins still
    /// pending at the end and the number of completed puts.
    pub(crate) fn puts_during_logins(&self, logins: usize, puts: usize) -> (usize, usize) {
        self.block_on(async {
            let mut tasks = tokio::task::JoinSet::new();
            for _ in 0..logins {
                let mut client = AuthClient::new(self.channel.clone());
                let (name, password) = ("ann".to_owned(), "ann".to_owned());
                let request = pb::AuthenticateRequest { name, password };
                tasks.spawn(async move { client.authenticate(request).await.map(drop) });
            }
            let mut client = KvClient::new(self.channel.clone());
            let mut done = 0;
            while done < puts {
                let put = pb::PutRequest { key: "a".into(), ..Default::default() };
                let put: Result<_, Status> = client.put(self.as_root(put)).await;
                put.expect("a put");
                done += 1;
            }
            while tasks.try_join_next().is_some() {}
            (tasks.len(), done)
        })
    }
}

/// Runs `check` on a three-member cluster, with tokens that the first member issued.
pub(crate) fn on_three_members(check: impl Fn(&[Fixture], &str)) {
    let cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--bcrypt-cost=4"));
    let mut members: Vec<Fixture> =
        cluster.members.iter().map(|member| Fixture::at(&member.client_url)).collect();
    members[0].set_up();
    // Wait until every member enforces authentication.
    for member in &members {
        eventually("authentication on all members", || {
            member.get("a", None).is_err().then_some(())
        });
    }
    for _ in 0..20 {
        let token = members[0].login("ann", "ann");
        check(&members, &token);
    }
}

/// Runs `check` on one of three members, with a token that was issued while it was down.
pub(crate) fn on_a_restarted_member(check: impl Fn(&Fixture, &str)) {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--bcrypt-cost=4"));
    // Kill a follower: without its leader the cluster could not serve logins for a while.
    let follower = if cluster.leader() == 2 { 1 } else { 2 };
    let mut other = Fixture::at(&cluster.members[0].client_url);
    other.set_up();
    let stopped = &mut cluster.members[follower];
    stopped.stop(Signal::KILL);
    let token = other.login("ann", "ann");
    assert_eq!(other.get("a", Some(&token)), Ok(()));
    stopped.start();
    stopped.wait_until_ready();
    check(&Fixture::at(&stopped.client_url), &token);
}
