//! A tenant, and the member of its own with which its keyspace is compared.

use bytes::Bytes;
use etcd_proto::etcdserverpb::WatchCreateRequest;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::mvccpb::Event;
use etcd_tests::parity::{Call, CallResult, Operation, ServiceResponse};
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Client, Cluster, ClusterConfig, Member, keyspaces};
use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Channel, Endpoint};

use super::requests::{Draw, KEYS, LAST_VALUE};
use crate::proxies::watch_stream::WatchStream;

/// Each key and the empty one are watched alone, and with an open end.
const WATCHERS: usize = 2 * (KEYS.len() + 1);

pub(super) struct Tenant {
    pub(super) prefix: &'static str,
    /// Element `n` is the shared member's revision for the own member's revision `n + 1`.
    revisions: Vec<i64>,
    shared: Connection,
    own: Connection,
    own_cluster: Cluster,
    runtime: Runtime,
}

struct Connection {
    client: Client,
    channel: Channel,
}

/// The same watchers on both members.
pub(super) struct Watches {
    shared: WatchStream,
    own: WatchStream,
}

impl Tenant {
    pub(super) fn new(
        shared: &Member,
        user: &str,
        prefix: &'static str,
        config: &ClusterConfig,
    ) -> Tenant {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let connect = |member: &Member, client| {
            let endpoint = Endpoint::from_shared(member.client_url.clone()).expect("a URL");
            let channel = runtime.block_on(endpoint.connect()).expect("a connection");
            Connection { client, channel }
        };
        let own_cluster = Cluster::start(config);
        let own = connect(&own_cluster.members[0], own_cluster.members[0].client());
        let shared = connect(shared, keyspaces::client(&shared.client_url, user));
        Tenant { prefix, revisions: vec![1], shared, own, own_cluster, runtime }
    }

    /// The revision of its next write on its own member.
    pub(super) fn next_revision(&self) -> i64 {
        self.revisions.len() as i64 + 1
    }

    /// The leases that it must have.
    pub(super) fn leases(&self) -> Vec<i64> {
        self.own.client.leases().expect("the leases")
    }

    /// Sends a request to both members, and returns it as the shared one got it.
    pub(super) fn compare_responses(
        &mut self,
        seed: u64,
        draw: fn(&mut Draw) -> Operation,
        foreign_leases: &[i64],
    ) -> Operation {
        let request = draw(&mut Draw::new(seed, self.revisions.clone()));
        let own_request = draw(&mut Draw::new(seed, (1..self.next_revision()).collect()));
        let before = self.shared_revision();
        let response = self.call(&self.shared, Some(self.shared.client.token()), &request);
        self.revisions.extend(before + 1..=self.shared_revision());
        match &request {
            // The ids of leases are shared.
            Operation::Call(Call::LeaseGrant(grant)) if foreign_leases.contains(&grant.id) => {
                assert!(response.contains("lease already exists"), "{request:?}: {response}");
            }
            _ => {
                let expected = self.call(&self.own, None, &own_request);
                assert_eq!(self.without_gaps(&response), expected, "{}: {request:?}", self.prefix);
            }
        }
        request
    }

    /// Watches from a revision of the own member, and from the same point in the keyspace.
    pub(super) fn watch(&self, shared: &Member, start: i64) -> Watches {
        let previous = self.revisions[start as usize - 2];
        let token = [("token", self.shared.client.token())];
        Watches {
            shared: create_watchers(WatchStream::open(shared, &token), previous + 1),
            own: create_watchers(WatchStream::open(&self.own_cluster.members[0], &[]), start),
        }
    }

    /// Compares each watcher's events, up to those of the round's last write.
    pub(super) fn compare_events(&self, watches: Watches) {
        let expected = events(watches.own);
        for (id, events) in events(watches.shared).iter().enumerate() {
            let events = self.without_gaps(&format!("{events:?}"));
            assert_eq!(events, format!("{:?}", expected[id]), "{}: watcher {id}", self.prefix);
        }
    }

    fn shared_revision(&self) -> i64 {
        self.shared.client.status().expect("a status").header.expect("a header").revision
    }

    /// Returns the response as text, without what depends on a clock.
    fn call(&self, connection: &Connection, token: Option<&str>, request: &Operation) -> String {
        let call = CallResult::fetch_without_timeout(request, &connection.channel, token);
        let result = self.runtime.block_on(async { tokio::time::timeout(PATIENCE, call).await });
        let mut result = result.expect("a response in time");
        match &mut result {
            CallResult::ServiceResponse(ServiceResponse::LeaseTimeToLive(response)) => {
                response.ttl = response.ttl.signum();
                response.keys.sort();
            }
            CallResult::ServiceResponse(ServiceResponse::LeaseLeases(response)) => {
                response.leases.sort_by_key(|lease| lease.id);
            }
            _ => {}
        }
        format!("{result:?}")
    }

    /// Replaces each revision in the text of a response by the one that the own member had then.
    fn without_gaps(&self, text: &str) -> String {
        let mut result = String::new();
        for part in text.split_inclusive(": ") {
            let is_revision = result.ends_with("revision: ") || result.ends_with("rev: ");
            let rest = part.trim_start_matches(|it: char| is_revision && it.is_ascii_digit());
            if let Ok(revision) = part[..part.len() - rest.len()].parse::<i64>() {
                result += &self.revisions.partition_point(|it| *it <= revision).to_string();
            }
            result += rest;
        }
        result
    }
}

/// Asks for the watchers, whose ids then count from 0.
fn create_watchers(stream: WatchStream, start_revision: i64) -> WatchStream {
    for key in KEYS.into_iter().chain([&b""[..]]) {
        for range_end in ["", "\0"] {
            stream.send(RequestUnion::CreateRequest(WatchCreateRequest {
                key: Bytes::from_static(key),
                range_end: range_end.into(),
                start_revision,
                prev_kv: true,
                ..WatchCreateRequest::default()
            }));
        }
    }
    stream
}

fn events(mut stream: WatchStream) -> Vec<Vec<Event>> {
    let mut events: Vec<Vec<Event>> = vec![Vec::new(); WATCHERS];
    let is_last = |event: &Event| event.kv.as_ref().is_some_and(|kv| kv.value == LAST_VALUE);
    while !events.iter().all(|events| events.last().is_some_and(is_last)) {
        let response = stream.next().expect("events");
        assert!(!response.canceled, "{response:?}");
        events[response.watch_id as usize].extend(response.events);
    }
    events
}
