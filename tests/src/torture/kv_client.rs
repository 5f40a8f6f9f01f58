//! Clients that put, delete, transact and read a few contended keys.

use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use pb::compare::{CompareTarget, TargetUnion};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::timeout;
use tonic::Status;

use super::history::{KEYS, Operation, Request, Response, SharedHistory};
use super::proxy::Proxy;

const KEY_COUNT: usize = 8;

/// A client that sends one request at a time.
pub(super) struct KvClient {
    pub(super) id: usize,
    /// It takes a random one for each request.
    pub(super) members: Vec<Proxy>,
    pub(super) timeout: Duration,
    /// The mean pause between requests.
    pub(super) pause: Duration,
    pub(super) random: StdRng,
}

impl KvClient {
    /// Sends requests until the history is closed.
    pub(super) async fn run(mut self, history: SharedHistory) {
        let mut last_read = Vec::new();
        for number in (0..u64::MAX).take_while(|_| history.is_open()) {
            let request = self.next_request(number, &last_read);
            let proxy = &self.members[self.random.random_range(..self.members.len())];
            let sent = Instant::now();
            let response = timeout(self.timeout, send(proxy, request.clone())).await;
            let response = response.ok().and_then(Result::ok);
            if let (Request::Range { .. }, Some(response)) = (&request, &response) {
                last_read.clone_from(&response.kvs);
            }
            let operation = Operation { member: proxy.member, sent, request, response };
            history.lock().operations.push(operation);
            history.pace.pause(self.pause.mul_f64(self.random.random_range(0.0..2.0))).await;
        }
    }

    fn next_request(&mut self, number: u64, last_read: &[KeyValue]) -> Request {
        let first = self.random.random_range(..KEY_COUNT);
        let keys =
            [first, first + 1].map(|key| Bytes::from(format!("{}{}", KEYS.0, key % KEY_COUNT)));
        let (key, value) = (keys[0].clone(), Bytes::from(format!("{}/{number}", self.id)));
        match self.random.random_range(0..10) {
            0..3 => Request::Put { key, value },
            3 => Request::Delete { key },
            4..6 => {
                let known = last_read.iter().find(|kv| kv.key == key);
                Request::Txn { keys, mod_revision: known.map_or(0, |kv| kv.mod_revision), value }
            }
            choice => Request::Range { is_serializable: choice == 6 },
        }
    }
}

async fn send(proxy: &Proxy, request: Request) -> Result<Response, Status> {
    let put = |key, value| pb::PutRequest { key, value, ..Default::default() };
    let (header, has_written, kvs) = match request {
        Request::Put { key, value } => (proxy.put(put(key, value)).await?.header, true, Vec::new()),
        Request::Delete { key } => {
            let request = pb::DeleteRangeRequest { key, ..Default::default() };
            let response = proxy.kv().delete_range(request).await?.into_inner();
            (response.header, response.deleted > 0, Vec::new())
        }
        Request::Txn { keys, mod_revision, value } => {
            let compare = vec![pb::Compare {
                key: keys[0].clone(),
                target: CompareTarget::Mod.into(),
                target_union: Some(TargetUnion::ModRevision(mod_revision)),
                ..Default::default()
            }];
            let puts = keys.map(|key| pb::request_op::Request::RequestPut(put(key, value.clone())));
            let success = puts.map(|put| pb::RequestOp { request: Some(put) }).into();
            let response =
                proxy.txn(pb::TxnRequest { compare, success, failure: Vec::new() }).await?;
            (response.header, response.succeeded, Vec::new())
        }
        Request::Range { is_serializable: serializable } => {
            let (key, range_end) = (KEYS.0.into(), KEYS.1.into());
            let request = pb::RangeRequest { key, range_end, serializable, ..Default::default() };
            let response = proxy.range(request).await?;
            (response.header, false, response.kvs)
        }
    };
    let revision = header.unwrap_or_default().revision;
    Ok(Response { received: Instant::now(), revision, has_written, kvs })
}
