//! A member with two tenants, and their clients.

use std::sync::{Arc, RwLock};

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::{Event, KeyValue};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Fixture, Member, keyspaces};
use futures_util::{StreamExt as _, stream};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::request_op::Request as Operation;
use pb::tenant_keyspace_request::Action;
use pb::tenants_client::TenantsClient;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

/// A part of both prefixes, which no tenant may see.
pub(super) const SECRET: &str = "customers";
pub(super) const ANN: &str = "/customers/ann/";
pub(super) const BOB: &str = "/customers/bob/";
pub(super) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

pub(super) struct Hosted {
    pub(super) url: String,
    pub(super) root: User,
    pub(super) ann: User,
    pub(super) bob: User,
}

/// Runs a test against a new member with these further flags.
pub(super) fn with_tenants(flags: &[&str], test: impl AsyncFnOnce(&Hosted)) {
    if server_is_ours() {
        let fixture = Fixture::new();
        let member = start(&fixture, flags);
        connected(&member.client_url, test);
    }
}

/// Starts a member on which ann and bob have keyspaces.
pub(super) fn start(fixture: &Fixture, flags: &[&str]) -> Member {
    let member = fixture.start(&[&keyspaces::FLAGS[..], &["--unsafe-no-fsync"], flags].concat());
    block_on(keyspaces::host(&member.client_url, &[("ann", ANN), ("bob", BOB)]));
    member
}

/// Runs a test with clients of a member or a proxy.
pub(super) fn connected(url: &str, test: impl AsyncFnOnce(&Hosted)) {
    block_on(async {
        let root = User::log_in(url, "root").await;
        let ann = User::log_in(url, "ann").await;
        let bob = User::log_in(url, "bob").await;
        test(&Hosted { url: url.to_owned(), root, ann, bob }).await;
    });
}

pub(super) fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let limited = async { tokio::time::timeout(PATIENCE, work).await };
    runtime.expect("a runtime").block_on(limited).expect("an end in time")
}

impl Hosted {
    /// Changes ann's keyspace. Root logs in first, since the last change has outdated its JWT.
    pub(super) async fn change_keyspace(&self, prefix: &str, action: Action) -> pb::Keyspace {
        self.root.log_in_again().await;
        let request = pb::TenantKeyspaceRequest { prefix: prefix.to_owned(), action: Some(action) };
        let response = TenantsClient::new(self.root.channel()).tenant_keyspace(request).await;
        response.expect("a change").into_inner().keyspace.unwrap_or_default()
    }
}

#[derive(Clone, Default)]
pub(super) struct Token(Arc<RwLock<String>>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let token = self.0.read().expect("no panic").parse().expect("a token is ASCII");
        request.metadata_mut().insert("token", token);
        Ok(request)
    }
}

pub(super) type UserChannel = InterceptedService<Channel, Token>;

pub(super) struct User {
    url: String,
    name: &'static str,
    channel: Channel,
    token: Token,
}

impl User {
    async fn log_in(url: &str, name: &'static str) -> User {
        let channel = Endpoint::from_shared(url.to_owned()).expect("a URL").connect_lazy();
        let user = User { url: url.to_owned(), name, channel, token: Token::default() };
        user.log_in_again().await;
        user
    }

    pub(super) async fn log_in_again(&self) {
        let token = keyspaces::token(&self.url, self.name).await;
        *self.token.0.write().expect("no panic") = token;
    }

    pub(super) fn channel(&self) -> UserChannel {
        InterceptedService::new(self.channel.clone(), self.token.clone())
    }

    pub(super) fn kv(&self) -> KvClient<UserChannel> {
        KvClient::new(self.channel()).max_decoding_message_size(usize::MAX)
    }

    pub(super) fn lease(&self) -> LeaseClient<UserChannel> {
        LeaseClient::new(self.channel())
    }

    /// Returns the revision.
    pub(super) async fn put(&self, key: &str, value: &str) -> i64 {
        let response = self.kv().put(put(key, value)).await.expect("a put");
        response.into_inner().header.expect("a header").revision
    }

    pub(super) async fn range(&self, request: pb::RangeRequest) -> Vec<KeyValue> {
        self.kv().range(request).await.expect("a range").into_inner().kvs
    }

    pub(super) async fn grant(&self) -> i64 {
        let request = pb::LeaseGrantRequest { ttl: 3600, id: 0 };
        self.lease().lease_grant(request).await.expect("a lease").into_inner().id
    }

    pub(super) async fn compact(&self, revision: i64) -> Result<(), Status> {
        self.kv().compact(pb::CompactionRequest { revision, physical: true }).await.map(drop)
    }

    /// Opens a stream with one watcher, and takes the response that it was created.
    pub(super) async fn watch(&self, create: pb::WatchCreateRequest) -> Result<Watch, Status> {
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut client = WatchClient::new(self.channel()).max_decoding_message_size(usize::MAX);
        let requests = stream::iter([request]).chain(stream::pending());
        let mut watch = Watch(client.watch(requests).await?.into_inner());
        let created = watch.next().await?;
        assert!(created.created && !created.canceled, "{created:?}");
        Ok(watch)
    }
}

pub(super) struct Watch(Streaming<pb::WatchResponse>);

impl Watch {
    pub(super) async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        Ok(self.0.message().await?.expect("a watch stream ends only with an error"))
    }

    pub(super) async fn events(&mut self, count: usize) -> Vec<Event> {
        let mut events = Vec::new();
        while events.len() < count {
            let response = self.next().await.expect("a response");
            assert!(!response.canceled, "{response:?}");
            events.extend(response.events);
        }
        events
    }
}

/// As a key and as a range end, it stands for all keys.
pub(super) const ALL: Bytes = Bytes::from_static(b"\0");

pub(super) fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest { key: ALL, range_end: ALL, ..Default::default() }
}

/// A watcher of all keys with their previous values. Its empty key stands for the least one.
pub(super) fn all_events(start_revision: i64) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { range_end: ALL, start_revision, prev_kv: true, ..Default::default() }
}

pub(super) fn put(key: &str, value: &str) -> pb::PutRequest {
    let value = value.to_owned().into();
    pb::PutRequest { key: key.to_owned().into(), value, ..Default::default() }
}

pub(super) fn txn(operations: impl IntoIterator<Item = Operation>) -> pb::TxnRequest {
    let success = operations.into_iter().map(|it| pb::RequestOp { request: Some(it) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

/// Key-values as `key=value`.
pub(super) fn texts<'k>(kvs: impl IntoIterator<Item = &'k KeyValue>) -> Vec<String> {
    let text = |kv: &KeyValue| {
        String::from_utf8_lossy(&[&kv.key[..], b"=", &kv.value[..]].concat()).into_owned()
    };
    kvs.into_iter().map(text).collect()
}

#[track_caller]
pub(super) fn assert_refused<T>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.map(drop).expect_err(text);
    assert_eq!((status.code(), status.message()), (code, text));
}
