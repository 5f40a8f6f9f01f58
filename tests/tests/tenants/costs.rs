//! Whoever causes a cost pays it: a large read, a write that keeps large values, or a change of users and roles.

use std::sync::atomic::{AtomicBool, Ordering};

use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, UnlockRequest};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Call, Cluster, ClusterConfig, Fixture, Member, RawClient};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pb::auth_client::AuthClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::range_request::SortTarget;
use pb::request_op::Request as Op;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use prost::Message as _;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use super::apply;

/// A connection of a user whose password is its name.
struct User {
    channel: Channel,
    token: String,
}

async fn connect(member: &Member) -> Channel {
    let endpoint = Endpoint::from_shared(member.client_url.clone()).expect("a URL");
    endpoint.timeout(PATIENCE).connect().await.expect("a connection")
}

impl User {
    async fn log_in(member: &Member, name: &str) -> User {
        let channel = connect(member).await;
        let login = pb::AuthenticateRequest { name: name.to_owned(), password: name.to_owned() };
        let response = AuthClient::new(channel.clone()).authenticate(login).await;
        User { channel, token: response.expect("a login").into_inner().token }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("token", self.token.parse().expect("ASCII"));
        request
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Takes and releases a lock. Returns its lease, which then has another key.
    async fn use_lock(&self) -> Result<i64, Status> {
        let grant = self.request(pb::LeaseGrantRequest { id: 0, ttl: 600 });
        let lease = LeaseClient::new(self.channel.clone()).lease_grant(grant).await?.get_ref().id;
        let mut locks = LockClient::new(self.channel.clone());
        let locked = locks.lock(self.request(LockRequest { name: "t/lock".into(), lease })).await?;
        locks.unlock(self.request(UnlockRequest { key: locked.into_inner().key })).await?;
        self.kv().put(self.request(pb::PutRequest { lease, ..put("t/small/leased") })).await?;
        Ok(lease)
    }
}

/// Enables authentication, with users who may use the prefix `t/`.
fn add_users(member: &Member, users: &[(&str, Type)]) {
    let client = member.client();
    for &(name, kind) in users {
        let permission =
            Permission { perm_type: kind as i32, key: "t/".into(), range_end: "t0".into() };
        client.add_user(name, name).expect("a user");
        client.add_role(name, permission).expect("a role");
        client.grant_role(name, name).expect("a grant");
    }
    client.add_user("root", "root").expect("a user");
    client.grant_role("root", "root").expect("a grant");
    client.enable_auth().expect("authentication");
}

/// The range of a prefix that ends with a slash.
fn list(prefix: &str) -> pb::RangeRequest {
    let range_end = format!("{}0", prefix.trim_end_matches('/')).into();
    pb::RangeRequest { key: prefix.to_owned().into(), range_end, ..Default::default() }
}

fn put(key: &str) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), ..Default::default() }
}

fn touch(key: &str) -> pb::PutRequest {
    pb::PutRequest { ignore_value: true, ..put(key) }
}

fn txn(operations: impl IntoIterator<Item = Op>) -> pb::TxnRequest {
    let success = operations.into_iter().map(|it| pb::RequestOp { request: Some(it) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

/// Stores values below a prefix, and returns a txn that keeps them all.
fn fill(member: &Member, prefix: &str, keys: usize, value_bytes: usize) -> pb::TxnRequest {
    let client = member.client();
    txn((0..keys).map(|number| {
        let key = format!("{prefix}{number}");
        client.put(&key, &"v".repeat(value_bytes)).expect("a put");
        Op::RequestPut(touch(&key))
    }))
}

#[test]
fn an_export_holds_up_only_the_large_reads_of_its_own_user() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--bcrypt-cost=4", "--unsafe-no-fsync"]);
    fill(&member, "t/data/", 20, 3000);
    fill(&member, "t/large/", 4, 1_000_000);
    apply(&member, "prefixes: {t/: {bytes-per-second: 4000}}");
    add_users(&member, &[("owner", Type::Readwrite), ("auditor", Type::Read)]);
    Runtime::new().expect("threads").block_on(async {
        for name in ["auditor", "owner"] {
            let user = User::log_in(&member, name).await;
            let export = user.kv().range_stream(user.request(list("t/"))).await;
            let export = export.expect("no debt of another user").into_inner();
            export.try_collect::<Vec<_>>().await.expect("all messages");
            let refusal = user.kv().range(user.request(list("t/data/"))).await.expect_err("a debt");
            let wait = refusal.metadata().get("grpc-retry-pushback-ms").expect("a time to wait");
            let millis: u32 = wait.to_str().expect("text").parse().expect("a number");
            assert!((500_000..1_020_000).contains(&millis), "{millis}");
        }
        let owner = User::log_in(&member, "owner").await;
        owner.use_lock().await.expect("a lock beside the export of the same user");
        let first_created = SortTarget::Create as i32;
        for small in [
            list("t/small/"),
            pb::RangeRequest { count_only: true, ..list("t/") },
            pb::RangeRequest { keys_only: true, ..list("t/") },
            pb::RangeRequest { revision: 2, ..list("t/large/") },
            pb::RangeRequest { min_mod_revision: 1000, ..list("t/") },
            pb::RangeRequest { limit: 1, sort_target: first_created, ..list("t/") },
        ] {
            let read = owner.kv().range(owner.request(small.clone())).await;
            read.unwrap_or_else(|refusal| panic!("{small:?}: {refusal}"));
        }
    });
}

#[test]
fn a_burst_of_writes_that_keep_their_values_does_not_pass_the_rate() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    fill(&member, "put/", 1, 1_000_000);
    let flat = fill(&member, "flat/", 1, 1_000_000);
    let nested = txn([Op::RequestTxn(fill(&member, "nested/", 1, 1_000_000))]);
    let rate = "{bytes-per-second: 1000}";
    apply(&member, &format!("prefixes: {{put/: {rate}, flat/: {rate}, nested/: {rate}}}"));
    Runtime::new().expect("threads").block_on(async {
        let kv = KvClient::new(connect(&member).await);
        for request in [None, Some(flat), Some(nested)] {
            let write = async |_| match request.clone() {
                None => kv.clone().put(touch("put/0")).await.map(drop),
                Some(request) => kv.clone().txn(request).await.map(drop),
            };
            let answers = join_all((0..20).map(write)).await;
            let refusals = answers.into_iter().filter_map(Result::err).map(|it| it.code());
            assert_eq!(refusals.collect::<Vec<_>>(), [Code::Unavailable; 19], "{request:?}");
        }
    });
}

#[test]
fn a_short_deadline_does_not_free_a_kept_value_from_the_rate() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    fill(&member, "t/", 1, 1_000_000);
    apply(&member, "prefixes: {t/: {bytes-per-second: 1000}}");
    let client = RawClient::connect(&member.client_url);
    let call = Call::new("KV/Put").message(&touch("t/0").encode_to_vec());
    // On any machine, some of these are too short to apply a put.
    for micros in (7..17).map(|power| 1 << power) {
        client.send(call.clone().header("grpc-timeout", format!("{micros}u").as_bytes()));
    }
    let keys = pb::RangeRequest { key: "t".into(), keys_only: true, ..list("t/") };
    let copies = member.client().range(keys).expect("no rate for this key").kvs[0].version - 1;
    assert!(copies <= 1, "{copies} puts were applied");
}

#[test]
fn a_burst_of_writes_that_keep_their_values_does_not_fill_the_store() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--quota-backend-bytes=8388608"]);
    let touch_all = fill(&member, "t/", 8, 60_000);
    apply(&member, "prefixes: {t/: {max-keys: 8}}");
    let answers = Runtime::new().expect("threads").block_on(async {
        let kv = KvClient::new(connect(&member).await);
        join_all((0..60).map(async |_| kv.clone().txn(touch_all.clone()).await)).await
    });
    let refusals: Vec<_> = answers.into_iter().filter_map(Result::err).collect();
    assert!((44..52).contains(&refusals.len()), "{refusals:?}");
    assert!(refusals.iter().all(|it| it.message().contains("nearly full")), "{refusals:?}");
    member.client().put("other", "").expect("no alarm");
}

#[test]
fn a_burst_of_large_writes_does_not_fill_the_store() {
    if !server_is_ours() {
        return;
    }
    let large = pb::PutRequest { value: vec![b'v'; 200_000].into(), ..put("t/0") };
    for is_txn in [false, true] {
        let fixture = Fixture::new();
        let member = fixture.start(&["--quota-backend-bytes=4194304"]);
        apply(&member, "prefixes: {t/: {max-keys: 1}}");
        let answers = Runtime::new().expect("threads").block_on(async {
            let kv = KvClient::new(connect(&member).await);
            let write = async |_| match is_txn {
                true => kv.clone().txn(txn([Op::RequestPut(large.clone())])).await.map(drop),
                false => kv.clone().put(large.clone()).await.map(drop),
            };
            join_all((0..60).map(write)).await
        });
        let refusals: Vec<_> = answers.into_iter().filter_map(Result::err).collect();
        assert!((40..60).contains(&refusals.len()), "{refusals:?}");
        assert!(refusals.iter().all(|it| it.message().contains("nearly full")), "{refusals:?}");
        member.client().put("other", "").expect("no alarm");
    }
}

#[test]
fn a_txn_whose_kept_values_would_not_fit_into_memory_is_refused() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=128MiB", "--unsafe-no-fsync"]);
    let mut touch_all = fill(&member, "t/", 25, 1_400_000);
    let refusal = member.client().txn(touch_all.clone()).expect_err("over a quarter of the limit");
    assert_eq!(refusal.message, "etcdserver: request is too large");
    touch_all.success.truncate(10);
    member.client().txn(touch_all).expect("a part of it");
}

/// Makes each kind of call that checks the revision of the auth store.
async fn work(user: &User) -> Result<(), Status> {
    let id = user.use_lock().await?;
    user.kv().range(user.request(list("t/"))).await?;
    user.kv().txn(user.request(txn([Op::RequestRange(list("t/"))]))).await?;
    let stream = user.kv().range_stream(user.request(list("t/"))).await?;
    stream.into_inner().try_collect::<Vec<_>>().await?;

    let create = pb::WatchCreateRequest { key: "t/a".into(), ..Default::default() };
    let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = user.request(stream::iter([create]).chain(stream::pending()));
    let mut events = WatchClient::new(user.channel.clone()).watch(requests).await?.into_inner();
    assert_eq!(events.message().await?.expect("a response").cancel_reason, "");

    let mut leases = LeaseClient::new(user.channel.clone());
    let renewal = user.request(stream::iter([pb::LeaseKeepAliveRequest { id }]));
    leases.lease_keep_alive(renewal).await?.into_inner().message().await?;
    leases.lease_time_to_live(user.request(pb::LeaseTimeToLiveRequest { id, keys: true })).await?;
    leases.lease_leases(user.request(pb::LeaseLeasesRequest {})).await?;
    leases.lease_revoke(user.request(pb::LeaseRevokeRequest { id })).await?;
    Ok(())
}

#[test]
fn no_call_fails_while_other_roles_keep_changing() {
    if !server_is_ours() {
        return;
    }
    let config = ClusterConfig::loopback(3).flag("--unsafe-no-fsync").flag("--bcrypt-cost=4");
    let cluster = Cluster::start(&config);
    let leader = &cluster.members[cluster.leader()];
    fill(leader, "t/data/", 50, 10);
    add_users(leader, &[("team", Type::Readwrite)]);
    let is_done = AtomicBool::new(false);
    let change_roles = async {
        let root = User::log_in(leader, "root").await;
        let mut auth = AuthClient::new(root.channel.clone());
        while !is_done.load(Ordering::Relaxed) {
            let add = pb::AuthRoleAddRequest { name: "other".to_owned() };
            auth.role_add(root.request(add)).await.expect("a new role");
            let delete = pb::AuthRoleDeleteRequest { role: "other".to_owned() };
            auth.role_delete(root.request(delete)).await.expect("a deletion");
        }
    };
    let team = async {
        for member in cluster.members.iter().cycle().take(15) {
            work(&User::log_in(member, "team").await).await.expect("no failure");
        }
        is_done.store(true, Ordering::Relaxed);
    };
    Runtime::new().expect("threads").block_on(async { tokio::join!(change_roles, team) });
}
