//! The `leases` scenario: measures keep-alives per second.

use std::sync::Arc;

use anyhow::Result;
use etcd_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use indicatif::ProgressBar;
use tokio::sync::Mutex;
use tonic::Status;

use crate::client::grpc_messages::MessageReader;
use crate::client::load_connection::{Call, LoadConnection};
use crate::client::protobuf_fields::number;
use crate::client::request_headers::Method;
use crate::client::streams::{Awaited, End};
use crate::cluster::Cluster;
use crate::load::{RequestContext, Workload, measure};
use crate::outcome::Measured;
use crate::program::Program;
use crate::run_config::RunConfig;

/// The TTL is longer than the load runs.
const TTL_SECONDS: i64 = 600;

/// Runs the scenario once: every client has a lease and a stream of its own.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Measured> {
    let cluster = Cluster::start(program, 3, &config.scratch).await?;
    progress.set_message("keep alive");
    let leases = (0..config.clients).map(|_| Mutex::new(None)).collect();
    let renewals = Renewals { leases: Arc::new(leases) };
    Ok(vec![("keep alive", measure(&cluster, config.load_config(config.clients), renewals).await?)])
}

struct Lease {
    id: i64,
    call: Call,
    bytes: Vec<u8>,
    messages: MessageReader,
}

impl Lease {
    async fn grant(connection: &LoadConnection) -> Result<Lease, Status> {
        let grant = LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 };
        let response = connection.unary(Method::LeaseGrant, &grant).await?;
        // LeaseGrantResponse: ID 2.
        let id = number(response.message(), 2)? as i64;
        let call = connection.call(Method::LeaseKeepAlive).await?;
        Ok(Lease { id, call, bytes: Vec::new(), messages: MessageReader::default() })
    }

    async fn renew(&mut self) -> Result<(), Status> {
        self.call.send(&LeaseKeepAliveRequest { id: self.id }, End::More);
        let mut renewed = false;
        while !renewed {
            if self.call.receive(&mut self.bytes, Awaited::Bytes).await? == End::Last {
                return Err(Status::cancelled("the stream has ended"));
            }
            self.messages.feed(&self.bytes, |message| {
                renewed = true;
                // LeaseKeepAliveResponse: TTL 3.
                match number(message, 3)? as i64 {
                    ..=0 => Err(Status::not_found("the lease has expired")),
                    _ => Ok(()),
                }
            })?;
        }
        Ok(())
    }
}

#[derive(Clone)]
struct Renewals {
    /// One lease per client, granted at the client's first request.
    leases: Arc<Vec<Mutex<Option<Lease>>>>,
}

impl Workload for Renewals {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        // The lock is uncontended: only this client uses the lease.
        let mut lease = self.leases[context.client as usize].lock().await;
        if lease.is_none() {
            *lease = Some(Lease::grant(context.connection).await?);
        }
        if let Some(lease) = &mut *lease {
            lease.renew().await?;
        }
        Ok(1)
    }
}
