//! Converts range requests to queries of the key store, and their results to responses.

use bytes::Bytes;
use etcd_mvcc::{Content, RangeQuery, RangeResult, SortOrder, SortTarget};
use etcd_proto::etcdserverpb::range_request as wire;
use etcd_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;

use crate::Error;

/// A response header with only the revision. The API layer adds the other fields.
pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

/// The query for a request. Invalid sort orders and targets were refused before; here they count as
/// unset.
pub(crate) fn query(request: &RangeRequest) -> RangeQuery {
    let RangeRequest {
        ref key,
        ref range_end,
        limit,
        revision,
        sort_order,
        sort_target,
        serializable: _,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    } = *request;
    let sort_order = match wire::SortOrder::try_from(sort_order) {
        Ok(wire::SortOrder::None) | Err(_) => SortOrder::None,
        Ok(wire::SortOrder::Ascend) => SortOrder::Ascend,
        Ok(wire::SortOrder::Descend) => SortOrder::Descend,
    };
    let sort_target = match wire::SortTarget::try_from(sort_target) {
        Ok(wire::SortTarget::Key) | Err(_) => SortTarget::Key,
        Ok(wire::SortTarget::Version) => SortTarget::Version,
        Ok(wire::SortTarget::Create) => SortTarget::Create,
        Ok(wire::SortTarget::Mod) => SortTarget::Mod,
        Ok(wire::SortTarget::Value) => SortTarget::Value,
    };
    let content = match (count_only, keys_only) {
        (true, _) => Content::CountOnly,
        (false, true) => Content::KeysOnly,
        (false, false) => Content::Full,
    };
    RangeQuery {
        key: key.clone(),
        range_end: range_end.clone(),
        revision,
        limit,
        sort_order,
        sort_target,
        content,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    }
}

/// The response for a result. Its header has only the revision.
pub(crate) fn response(result: RangeResult) -> Result<RangeResponse, Error> {
    Ok(RangeResponse {
        header: header(result.revision),
        kvs: result.kvs.into_iter().map(key_value).collect::<Result<_, _>>()?,
        more: result.more,
        count: result.count,
    })
}

/// Decodes a stored key-value. Its key and value share the memory of the record.
pub(crate) fn key_value(record: Bytes) -> Result<KeyValue, Error> {
    KeyValue::decode(record)
        .map_err(|error| Error::Damaged { table: "key", reason: error.to_string() })
}
