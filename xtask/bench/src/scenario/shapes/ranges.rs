//! One client of one member reads ranges that are sorted, without values, or very long.

use anyhow::{Context, Result};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, RangeResponse, RequestOp, TxnRequest};
use etcd_proto::mvccpb::KeyValue;
use prost::Message;
use rand::RngExt;
use tonic::Status;

use super::stage::{Stage, settle};
use crate::client::protobuf_fields::bytes;
use crate::client::range_counter::ResponseKind;
use crate::client::request_headers::Method;
use crate::cluster::Setup;
use crate::figures::Figures;
use crate::load::keys::key;
use crate::load::workloads::range;
use crate::load::{Phase, RequestContext, Workload, measure_at};

#[derive(Clone, Copy)]
pub(super) enum Query {
    SortedKeys,
    KeysInTxn,
    ByValue,
    List,
    StreamedList,
}

pub(super) async fn run(stage: Stage<'_>, query: Query) -> Result<Figures> {
    let keys = stage.config.keys;
    let (stored, read) = match query {
        Query::SortedKeys => (keys / 10, keys / 10),
        Query::KeysInTxn | Query::ByValue => (keys / 10, keys / 1000),
        Query::List | Query::StreamedList => (keys, keys),
    };
    let mut cluster = stage.start(1, Setup::default()).await?;
    stage.fill(&cluster, stored).await?;
    let addresses = stage.open(&mut cluster).await?;
    settle(&cluster).await?;
    let ranges = Ranges { query, stored, read, value_bytes: stage.config.value_bytes };
    let load = stage.config.load_config(1);
    let mut figures = measure_at(&cluster, &addresses, load, Phase::new(), ranges).await?;
    let milliseconds = figures.get("server CPU s/1000").context("there is no CPU time")?;
    figures.set("server CPU µs/key", milliseconds * 1000.0 / read as f64);
    Ok(figures)
}

/// Each request is for `read` consecutive keys of the `stored` ones.
#[derive(Clone)]
struct Ranges {
    query: Query,
    stored: u64,
    read: u64,
    value_bytes: usize,
}

impl Workload for Ranges {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let first = context.random.random_range(0..=self.stored - self.read);
        let (keys, connection) = (first..first + self.read, context.connection);
        let mut request =
            RangeRequest { key: key(first), range_end: key(keys.end), ..RangeRequest::default() };
        let size = self.read * (request.key.len() + self.value_bytes) as u64;
        let is_right = match self.query {
            Query::SortedKeys => {
                request.keys_only = true;
                request.sort_order = SortOrder::Descend as i32;
                let response = connection.unary(Method::Range, &request).await?;
                consists_of(&pairs(response.message())?, keys.rev(), 0)
            }
            Query::KeysInTxn => {
                request.keys_only = true;
                let success = vec![RequestOp { request: Some(Request::RequestRange(request)) }];
                let txn = TxnRequest { success, ..TxnRequest::default() };
                let response = connection.unary(Method::Txn, &txn).await?;
                // TxnResponse: responses 3. ResponseOp: response_range 1.
                consists_of(&pairs(bytes(bytes(response.message(), 3)?, 1)?)?, keys, 0)
            }
            Query::ByValue => {
                request.sort_target = SortTarget::Value as i32;
                request.sort_order = SortOrder::Ascend as i32;
                let mut pairs = pairs(connection.unary(Method::Range, &request).await?.message())?;
                let is_sorted = pairs.is_sorted_by_key(|pair| &pair.value);
                pairs.sort_unstable_by(|one, other| one.key.cmp(&other.key));
                is_sorted && consists_of(&pairs, keys, self.value_bytes)
            }
            Query::List => range(connection, &request, ResponseKind::Unary).await?.bytes == size,
            Query::StreamedList => {
                range(connection, &request, ResponseKind::Streamed).await?.bytes == size
            }
        };
        if is_right { Ok(self.read) } else { Err(Status::data_loss("the answer is wrong")) }
    }
}

fn pairs(response: &[u8]) -> Result<Vec<KeyValue>, Status> {
    Ok(RangeResponse::decode(response).map_err(|error| Status::internal(error.to_string()))?.kvs)
}

fn consists_of(pairs: &[KeyValue], numbers: impl Iterator<Item = u64>, value_bytes: usize) -> bool {
    numbers.map(key).eq(pairs.iter().map(|pair| &pair.key))
        && pairs.iter().all(|pair| pair.value.len() == value_bytes)
}
