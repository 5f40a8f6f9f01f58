//! `--experimental-enable-grpc-logging`: logs every message as JSON.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use etcd_transport::{Connection, Remote};
use http::Request;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, Value};
use serde_json::Value as Json;
use tonic::Status;

/// The fields that are left out. A snapshot's `blob` has the hashes of all passwords.
const SECRETS: [&str; 4] = ["password", "hashedPassword", "token", "blob"];

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(etcd_proto::DESCRIPTORS).expect("etcd-proto's descriptors are valid")
});

/// Logs the messages of one call.
#[derive(Clone)]
pub(crate) struct MessageLog {
    method: MethodDescriptor,
    remote: Remote,
}

impl MessageLog {
    pub(crate) fn of<B>(request: &Request<B>) -> Option<MessageLog> {
        let (service, name) = request.uri().path().strip_prefix('/')?.split_once('/')?;
        let method = POOL.get_service_by_name(service)?.methods().find(|it| it.name() == name)?;
        Some(MessageLog { method, remote: request.extensions().get::<Connection>()?.remote })
    }

    pub(crate) fn request(&self, message: Result<&Bytes, &Status>) {
        tracing::info!(
            grpc.request.error = message.err().map(Status::message),
            grpc.request.content = content(self.method.input(), message.ok()),
            grpc.service = self.method.parent_service().full_name(),
            grpc.method = self.method.name(),
            peer.address = %self.remote,
            "received payload logged as grpc.request.content field"
        );
    }

    pub(crate) fn response(&self, message: Result<&Bytes, &Status>) {
        tracing::info!(
            grpc.response.error = message.err().map(Status::message),
            grpc.response.content = content(self.method.output(), message.ok()),
            grpc.service = self.method.parent_service().full_name(),
            grpc.method = self.method.name(),
            peer.address = %self.remote,
            "returned response payload logged as grpc.response.content field"
        );
    }
}

/// The JSON of a message; empty if there is none, or it is malformed.
fn content(descriptor: MessageDescriptor, message: Option<&Bytes>) -> String {
    let message = message.and_then(|bytes| DynamicMessage::decode(descriptor, bytes.clone()).ok());
    message.map(|message| json(&Value::Message(message)).to_string()).unwrap_or_default()
}

fn json(value: &Value) -> Json {
    match value {
        Value::Message(message) => {
            let fields =
                message.fields().filter(|(field, _)| !SECRETS.contains(&field.json_name()));
            fields.map(|(field, value)| (field.json_name().to_owned(), json(value))).collect()
        }
        Value::List(values) => values.iter().map(json).collect(),
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
        Value::String(text) => text.as_str().into(),
        Value::Bool(flag) => (*flag).into(),
        Value::I32(number) | Value::EnumNumber(number) => (*number).into(),
        Value::U32(number) => (*number).into(),
        Value::I64(number) => number.to_string().into(),
        Value::U64(number) => number.to_string().into(),
        // etcd's own services have no such fields.
        Value::F32(_) | Value::F64(_) | Value::Map(_) => Json::Null,
    }
}
