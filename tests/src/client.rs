//! A blocking client over the project's own stubs.

mod login;
mod leases;
mod members;
mod tenants;
mod users;

use crate::wait::PATIENCE;
use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use std::fmt;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Endpoint;
use tonic::{Code, Response, Status};

pub use login::Login;
pub(crate) use login::LoginChannel;

/// Far longer than the server's own request timeout. A wait can still repeat a call that hangs.
const DEADLINE: Duration = Duration::from_secs(PATIENCE.as_secs() / 3);
/// Outlasts a stall of the machine. Only a connection into a partition reaches it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection to one member. Its calls run on the calling thread, and so in the network
/// namespace that the thread is in.
pub struct Client {
    runtime: Runtime,
    channel: LoginChannel,
    deadline: Duration,
}

/// The error of a failed call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// gRPC's code.
    pub code: Code,
    /// The error message of the server or the transport.
    pub message: String,
    /// Whether the transport failed: the connection was refused or broke.
    pub is_transport: bool,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.code, self.message)
    }
}

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it.
    Linearizable,
    /// The read sees the member's local state, which may be stale.
    Serializable,
}

impl Client {
    /// Creates a client of the member at `url`. It connects on the first call.
    ///
    /// # Panics
    ///
    /// When `url` is invalid.
    pub fn new(url: &str) -> Client {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT);
        let guard = runtime.enter();
        let channel = LoginChannel { channel: endpoint.connect_lazy(), login: Login::default() };
        drop(guard);
        Client { runtime, channel, deadline: DEADLINE }
    }

    /// Sets the timeout of each call.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Client {
        Client { deadline, ..self }
    }

    /// Puts one key, and returns the revision.
    ///
    /// # Errors
    ///
    /// [`Failure`]; the put may still have taken effect.
    pub fn put(&self, key: &str, value: &str) -> Result<i64, Failure> {
        let request = pb::PutRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Bytes::copy_from_slice(value.as_bytes()),
            ..Default::default()
        };
        let mut client = KvClient::new(self.channel.clone());
        let response = self.call(client.put(request))?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Reads one key.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn get(&self, key: &str, consistency: Consistency) -> Result<Option<KeyValue>, Failure> {
        let request = pb::RangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            serializable: consistency == Consistency::Serializable,
            ..Default::default()
        };
        Ok(self.range(request)?.kvs.into_iter().next())
    }

    /// Reads every key with a prefix from the member's local state.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn get_prefix(&self, prefix: &str) -> Result<Vec<KeyValue>, Failure> {
        let request = pb::RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: prefix_end(prefix),
            serializable: true,
            ..Default::default()
        };
        Ok(self.range(request)?.kvs)
    }

    /// Deletes every key with a prefix.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn delete_prefix(&self, prefix: &str) -> Result<i64, Failure> {
        let request = pb::DeleteRangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: prefix_end(prefix),
            ..Default::default()
        };
        Ok(self.delete(request)?.deleted)
    }

    /// Sends a delete request.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn delete(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Failure> {
        self.call(KvClient::new(self.channel.clone()).delete_range(request))
    }

    /// Sends a range request.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        let mut client = KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        self.call(client.range(request))
    }

    /// Executes a txn.
    ///
    /// # Errors
    ///
    /// [`Failure`]; it may still have taken effect.
    pub fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Failure> {
        let mut client = KvClient::new(self.channel.clone());
        self.call(client.txn(request))
    }

    /// Compacts up to a revision. A physical compaction returns once the old data is removed.
    ///
    /// # Errors
    ///
    /// [`Failure`]; it may still have taken effect.
    pub fn compact(&self, request: pb::CompactionRequest) -> Result<(), Failure> {
        let mut client = KvClient::new(self.channel.clone());
        self.call(client.compact(request)).map(|_| ())
    }

    /// Defragments the member's storage.
    ///
    /// # Errors
    ///
    /// [`Failure`]; it may still have taken effect.
    pub fn defragment(&self) -> Result<(), Failure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.defragment(pb::DefragmentRequest {})).map(|_| ())
    }

    /// Returns the member's status.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn status(&self) -> Result<pb::StatusResponse, Failure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.status(pb::StatusRequest {}))
    }

    /// The hash of everything that the member holds.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn hash(&self) -> Result<pb::HashResponse, Failure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.hash(pb::HashRequest {}))
    }

    /// The hash of the member's keys at a revision, 0 being the newest.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn hash_kv(&self, revision: i64) -> Result<pb::HashKvResponse, Failure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.hash_kv(pb::HashKvRequest { revision }))
    }

    /// Saves a snapshot of the member's state, as `etcdctl snapshot save` does.
    ///
    /// # Errors
    ///
    /// [`Failure`], also when the file cannot be written.
    pub fn save_snapshot(&self, file: &Path) -> Result<(), Failure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(async {
            let mut chunks = client.snapshot(pb::SnapshotRequest {}).await?.into_inner();
            let mut file = File::create(file)?;
            while let Some(chunk) = chunks.message().await? {
                file.write_all(&chunk.blob)?;
            }
            Ok(Response::new(()))
        })
    }

    /// Raises or clears an alarm, or lists them.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn alarm(&self, request: pb::AlarmRequest) -> Result<pb::AlarmResponse, Failure> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.alarm(request))
    }

    /// Lists the members from this member's local state.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn members(&self) -> Result<pb::MemberListResponse, Failure> {
        let mut client = ClusterClient::new(self.channel.clone());
        self.call(client.member_list(pb::MemberListRequest { linearizable: false }))
    }

    fn call<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        let within = async { tokio::time::timeout(self.deadline, call).await };
        match self.runtime.block_on(within) {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(Failure::from(&status)),
            Err(_) => Err(Failure {
                code: Code::DeadlineExceeded,
                message: format!("no answer within {:?}", self.deadline),
                is_transport: false,
            }),
        }
    }
}

impl From<&Status> for Failure {
    fn from(status: &Status) -> Failure {
        // Only a status that tonic created from a transport error has a source.
        let source = std::error::Error::source(status);
        Failure {
            code: status.code(),
            message: status.message().to_owned(),
            is_transport: source.is_some(),
        }
    }
}

/// The end of the range of all keys with an ASCII prefix.
pub(crate) fn prefix_end(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix is not empty") += 1;
    end.into()
}
