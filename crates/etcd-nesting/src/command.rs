//! Encodes and decodes the commands in the raft log.

use bytes::{Buf as _, Bytes};
use etcd_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader, TxnRequest};
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, message, uint64};

use crate::decode::{inner, merge_txn};
use crate::encode::{Backwards, Encode};
use crate::{Deep, Malformed};

/// The numbers of the fields that [`CommandParts`] holds separately.
const HEADER: u32 = 100;
const ID: u32 = 1;
const PUT: u32 = 4;
const TXN: u32 = 6;

impl Encode for InternalRaftRequest {
    /// A command has only one request, so a command with a txn has only an id and a header besides.
    fn write(&self, target: &mut Backwards) {
        let InternalRaftRequest { id, ref header, .. } = *self;
        let header = header.clone();
        target.fields(&InternalRaftRequest { id, header, ..InternalRaftRequest::default() });
        if let Some(txn) = &self.txn {
            target.message(TXN, |target| txn.write(target));
        }
    }
}

/// A decoded command. Nearly all commands are puts or txns. They have their own fields, so that
/// decoding them touches no memory for the many other kinds of request.
#[derive(Debug, Default)]
pub struct CommandParts {
    /// The request header, which identifies the user.
    pub header: Option<RequestHeader>,
    /// The request id.
    pub id: u64,
    /// The request, if it is a put.
    pub put: Option<PutRequest>,
    /// The request, if it is a txn.
    pub txn: Option<Deep<TxnRequest>>,
    /// All other fields, if there are any. The fields above are unset in it.
    pub rest: Option<Box<InternalRaftRequest>>,
}

impl From<CommandParts> for Deep<InternalRaftRequest> {
    fn from(parts: CommandParts) -> Deep<InternalRaftRequest> {
        let CommandParts { header, id, put, txn, rest } = parts;
        let rest = rest.map_or_else(InternalRaftRequest::default, |rest| *rest);
        Deep::new(InternalRaftRequest { header, id, put, txn: txn.map(Deep::into_inner), ..rest })
    }
}

/// Decodes a command, whose fields share `bytes`. It accepts every txn that
/// [`decode_txn`](crate::decode_txn) accepts.
///
/// # Errors
/// The bytes are not a valid command.
pub fn decode_command(bytes: Bytes) -> Result<Deep<InternalRaftRequest>, Malformed> {
    decode_parts(bytes).map(Deep::from)
}

/// Like [`decode_command`], but returns [`CommandParts`].
///
/// # Errors
/// The bytes are not a valid command.
pub fn decode_parts(mut bytes: Bytes) -> Result<CommandParts, Malformed> {
    let mut parts = CommandParts::default();
    while bytes.has_remaining() {
        let (field, wire_type) = decode_key(&mut bytes)?;
        let context = DecodeContext::default();
        match field {
            HEADER => {
                let header = parts.header.get_or_insert_default();
                message::merge(wire_type, header, &mut bytes, context)?;
            }
            ID => uint64::merge(wire_type, &mut parts.id, &mut bytes, context)?,
            PUT => {
                let put = parts.put.get_or_insert_default();
                message::merge(wire_type, put, &mut bytes, context)?;
            }
            TXN => {
                let inner = inner(wire_type, &mut bytes)?;
                let txn = parts.txn.take().map_or_else(TxnRequest::default, Deep::into_inner);
                parts.txn = Some(merge_txn(txn, inner)?);
            }
            _ => {
                let rest = parts.rest.get_or_insert_default();
                rest.merge_field(field, wire_type, &mut bytes, context)?;
            }
        }
    }
    Ok(parts)
}
