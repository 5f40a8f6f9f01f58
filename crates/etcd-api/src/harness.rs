//! A member for tests: on a temporary directory, and without a network.

use std::sync::Arc;
use std::time::Duration;

use etcd_apply::{Applier, Views};
use etcd_auth::TokenKind;
use etcd_grpc::call_metrics::Detail;
use etcd_membership::{ClusterId, Member, MemberId};
use etcd_mvcc::CompactorOptions;
use etcd_proto::etcdserverpb::auth_client::AuthClient;
use etcd_proto::etcdserverpb::cluster_client::ClusterClient;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::lease_client::LeaseClient;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    InternalRaftRequest, PutRequest, RangeRequest,
};
use etcd_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use etcd_raft::{Identity, Membership, Options, Raft, RaftInternals, RaftMember, ReadError};
use etcd_storage::{Batch, Log, LogOptions, Storage, StorageOptions, Table};
use etcd_transport::{DialOptions, Dialer};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryFutureExt as _};
use prost::Message as _;
use tempfile::TempDir;
use tokio::time::Instant;
use tonic::{Response, Status, Streaming};

use crate::{
    ApiOptions, Authentication, AuthenticationOptions, Defragmenting, Health, LeaseOptions, Leases,
    Limits, MemberServices, Metrics, Reconfiguration, Services, Stopping, Strictness,
};

pub(crate) const MEMBER: MemberId = MemberId(0x8e9e_05c5_2164_694d);
pub(crate) const CLUSTER: ClusterId = ClusterId(0xcdf8_1819_4e3a_8c32);

/// How the member starts.
pub(crate) enum Start {
    /// As the only member of its cluster: it leads.
    Alone,
    /// Without a cluster, and so without a leader.
    Leaderless,
    /// As a learner without a leader.
    Learner,
}

pub(crate) struct Harness {
    pub(crate) raft: RaftInternals<etcd_apply::Reply>,
    pub(crate) views: Views,
    pub(crate) stopping: Stopping,
    pub(crate) health: Health,
    pub(crate) router: Services,
    pub(crate) services: MemberServices,
    pub(crate) registry: prometheus::Registry,
    /// Declared last, so that the storage is closed before its files are removed. Otherwise closing
    /// it takes seconds.
    _directory: TempDir,
}

impl Harness {
    pub(crate) async fn start(start: Start, limits: Limits) -> Harness {
        Harness::start_with(start, |options| options.limits = limits).await
    }

    /// The only member of its cluster, with these options of leases.
    pub(crate) async fn with_leases(leases: LeaseOptions) -> Harness {
        Harness::start_with(Start::Alone, |it| it.leases = Leases::new(MEMBER, leases)).await
    }

    pub(crate) async fn start_with(
        start: Start,
        configure: impl FnOnce(&mut ApiOptions),
    ) -> Harness {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let storage = Storage::open(&directory.path().join("state"), StorageOptions::default())
            .expect("an empty storage");
        if let Start::Learner = start {
            let member = Member { is_learner: true, ..Member::unstarted(MEMBER, vec![]) };
            let mut batch = Batch::new();
            batch.put(Table::Members, &member.key(), &member.encode());
            storage.commit(batch).expect("the storage works");
        }
        let (applier, views) = Applier::open(storage).expect("a readable state");
        views.quota.limit_to(0);
        let bootstrap = matches!(start, Start::Alone).then(alone);
        let log = Log::open(&directory.path().join("log"), &LogOptions::default()).expect("a log");
        let raft = Raft::start_with_dialer(options(log, bootstrap), applier, dialer()).await;
        let raft = raft.expect("raft starts").internals();
        if let Start::Alone = start {
            let deadline = Instant::now() + Duration::from_secs(60);
            while raft.wait_for_read_index(deadline).await == Err(ReadError::LeaderChanged) {}
            assert_eq!(raft.leader(), Some(MEMBER), "the only member leads");
        }
        let registry = prometheus::Registry::new();
        let mut options = api_options(&registry);
        configure(&mut options);
        let (stopping, health) = (options.stopping.clone(), options.health.clone());
        let identity = Identity { cluster: CLUSTER, member: MEMBER };
        let services = MemberServices::new(identity, raft.clone(), views.clone(), options);
        if let Start::Alone = start {
            let term = services.lease.expiry.lease_leader.primary_term();
            assert!(term.is_some(), "the leader's clocks run");
        }
        let router = services.client_routes();
        Harness { _directory: directory, raft, views, stopping, health, router, services, registry }
    }

    pub(crate) async fn alone() -> Harness {
        Harness::start(Start::Alone, Limits::default()).await
    }

    pub(crate) fn kv(&self) -> KvClient<Services> {
        KvClient::new(self.router.clone()).max_encoding_message_size(usize::MAX)
    }

    pub(crate) fn cluster(&self) -> ClusterClient<Services> {
        ClusterClient::new(self.router.clone())
    }

    pub(crate) fn maintenance(&self) -> MaintenanceClient<Services> {
        MaintenanceClient::new(self.router.clone())
    }

    pub(crate) fn watch(&self) -> WatchClient<Services> {
        WatchClient::new(self.router.clone()).max_decoding_message_size(usize::MAX)
    }

    pub(crate) fn auth(&self) -> AuthClient<Services> {
        AuthClient::new(self.router.clone())
    }

    pub(crate) fn lease(&self) -> LeaseClient<Services> {
        LeaseClient::new(self.router.clone())
    }

    /// Starts the task that revokes expired leases.
    pub(crate) fn run_expiry(&self) {
        tokio::spawn(self.services.expire_leases());
    }

    /// Starts the task that raises alarms for an exceeded quota.
    pub(crate) fn run_alarms(&self) {
        tokio::spawn(self.services.raise_alarms());
    }

    /// Starts the thread that removes compacted revisions.
    pub(crate) fn run_compactor(&self) {
        let compactor = self.views.mvcc.compactor(CompactorOptions::default());
        std::thread::spawn(move || compactor.run());
    }

    /// Publishes the name of the only member, which counts as started then.
    pub(crate) async fn publish(&self) {
        let attributes = Attributes { name: "one".to_owned(), client_urls: Vec::new() };
        let member_attributes = Some(attributes);
        let publish = ClusterMemberAttrSetRequest { member_id: MEMBER.0, member_attributes };
        let command =
            InternalRaftRequest { cluster_member_attr_set: Some(publish), ..Default::default() };
        let deadline = Instant::now() + Duration::from_secs(60);
        let reply = self.raft.propose(command.encode_to_vec().into(), deadline).await;
        reply.expect("a leader").expect("done");
    }

    /// Enables authentication, with the user `root`, whose password is `secret`.
    pub(crate) async fn enable_auth(&self) {
        let mut auth = self.auth();
        let (name, password) = ("root".to_owned(), "secret".to_owned());
        let user = AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
        auth.user_add(user).await.expect("a user");
        auth.role_add(AuthRoleAddRequest { name: name.clone() }).await.expect("a role");
        let grant = AuthUserGrantRoleRequest { user: name.clone(), role: name };
        auth.user_grant_role(grant).await.expect("granted");
        auth.auth_enable(AuthEnableRequest {}).await.expect("enabled");
    }

    pub(crate) async fn put(&self, key: &'static str, value: &'static str) -> i64 {
        let response = self.kv().put(put(key, value)).await.expect("a put").into_inner();
        response.header.expect("a header").revision
    }
}

pub(crate) fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

pub(crate) fn get(key: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

fn alone() -> Membership {
    let peer_urls = vec!["http://localhost:2380".to_owned()];
    let member = RaftMember { peer_urls, ..RaftMember::default() };
    Membership { members: [(MEMBER, member)].into(), ..Membership::default() }
}

/// The options of a member that does not serve while it defragments.
pub(crate) fn api_options(registry: &prometheus::Registry) -> ApiOptions {
    let mut options = ApiOptions::new(
        "3.7.5",
        Authentication::new(authentication()),
        Leases::new(MEMBER, leases()),
        Reconfiguration { dialer: dialer(), strictness: Strictness::Strict },
        Metrics::new(registry, Detail::Basic),
    );
    options.health = Health::new(Defragmenting::NotServing);
    options
}

/// A dialer whose timeout outlasts the stalls of a busy machine.
pub(crate) fn dialer() -> Dialer {
    Dialer::new(DialOptions { connect_timeout: Duration::from_secs(60), ..DialOptions::default() })
}

/// Simple tokens, and the lowest cost for hashes.
fn authentication() -> AuthenticationOptions {
    AuthenticationOptions { tokens: TokenKind::Simple, bcrypt_cost: 4, by_certificate: false }
}

/// Lease options with etcd's default intervals.
pub(crate) fn leases() -> LeaseOptions {
    LeaseOptions {
        connect: Arc::new(|_| Err("there is nobody else".to_owned())),
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
        checkpoint: false,
        fast_keep_alive: true,
    }
}

fn options(log: Log, bootstrap: Option<Membership>) -> Options {
    let mut options = Options::new(MEMBER, CLUSTER, log, &dialer());
    options.bootstrap = bootstrap;
    options.connect = Arc::new(|_| Err("there is nobody else".to_owned()));
    options.heartbeat_interval = Duration::from_millis(20);
    options.election_timeout = Duration::from_millis(100);
    options
}

/// The responses of a call that begins with the first wait for one. Its headers come only with a message.
pub(crate) fn responses<M: 'static>(
    call: impl Future<Output = Result<Response<Streaming<M>>, Status>> + Send + 'static,
) -> BoxStream<'static, Result<M, Status>> {
    call.map_ok(Response::into_inner).try_flatten_stream().boxed()
}
