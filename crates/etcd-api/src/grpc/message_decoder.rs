//! Decodes requests of methods whose responses their route encodes.

use std::marker::PhantomData;

use bytes::Buf as _;
use etcd_proto::buffer_settings;
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder};

/// Decodes messages of one type.
#[derive(Debug, Clone)]
pub(crate) struct MessageDecoder<T>(PhantomData<T>);

impl<T> Default for MessageDecoder<T> {
    fn default() -> Self {
        MessageDecoder(PhantomData)
    }
}

impl<T: Message + Default> Decoder for MessageDecoder<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        // Keys that outlive the request refer to this copy, and not to the larger read buffer.
        let message = source.copy_to_bytes(source.remaining());
        // `status_compat` converts the status.
        let request = T::decode(message);
        request.map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}
