//! The decoder of Txn, whose messages may be nested deeply.

use bytes::Buf as _;
use etcd_nesting::{Deep, Malformed, decode_txn};
use etcd_proto::buffer_settings;
use etcd_proto::etcdserverpb::TxnRequest;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder};

use crate::grpc::status_compat;

/// Decodes requests without overflowing the stack.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TxnDecoder;

impl Decoder for TxnDecoder {
    type Item = Deep<TxnRequest>;
    type Error = tonic::Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Self::Error> {
        let message = source.copy_to_bytes(source.remaining());
        match decode_txn(message) {
            Ok(txn) => Ok(Some(txn)),
            Err(Malformed::TooDeep) => Err(status_compat::too_deep()),
            Err(Malformed::Truncated | Malformed::Wire(_)) => Err(status_compat::malformed()),
        }
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}
