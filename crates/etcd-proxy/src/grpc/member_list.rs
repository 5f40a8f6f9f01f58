//! The members that clients see: this proxy, or all that have registered under `--resolver-prefix`.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use crate::config::GrpcProxyFlags;
use etcd_namespace::prefix_end;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, Member,
    MemberListResponse, PutRequest, RangeRequest, RangeResponse,
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{decode, encode};
use crate::grpc::kv::Kv;
use crate::grpc::methods;
use crate::grpc::renewals::Renewals;
use crate::grpc::upstream::connector::DIAL_TIMEOUT;
use crate::grpc::upstream::{Upstream, ended_early};

/// The pause before the proxy registers again, as in etcd.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Lists proxies, so that clients which sync their endpoints do not move to the members.
pub(crate) struct MemberList {
    kv: Arc<Kv>,
    hostname: String,
    url: String,
    /// With its final slash.
    prefix: Option<String>,
    ttl_seconds: i64,
}

impl MemberList {
    /// `None` if the proxy advertises no URL. Clients then see the members of the cluster.
    pub(crate) fn new(kv: Arc<Kv>, flags: &GrpcProxyFlags) -> Option<MemberList> {
        let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        (!flags.advertise_client_url.is_empty()).then(|| MemberList {
            kv,
            hostname: hostname.trim_end().to_owned(),
            url: flags.advertise_client_url.clone(),
            prefix: (!flags.resolver_prefix.is_empty())
                .then(|| format!("{}/", flags.resolver_prefix)),
            ttl_seconds: flags.resolver_ttl,
        })
    }

    pub(crate) async fn response(&self) -> MemberListResponse {
        let mut members = self.registered().await.unwrap_or_default();
        if members.is_empty() {
            members.push(member(&self.hostname, &self.url));
        }
        MemberListResponse { header: None, members }
    }

    /// Keeps this proxy registered, if it has a prefix.
    pub(crate) async fn stay_registered(&self, upstream: &Upstream, renewals: &Renewals) {
        let Some(prefix) = &self.prefix else { return };
        loop {
            let Err(status) = self.session(prefix, upstream, renewals).await;
            tracing::warn!(error = status.message(), "creating a new session to rejoin");
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn registered(&self) -> Option<Vec<Member>> {
        let prefix = self.prefix.as_ref()?;
        let (key, range_end) = (prefix.clone().into(), prefix_end(prefix.as_bytes()));
        let request =
            RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() };
        let response = self.kv.read(&Caller::default(), request).await;
        let response: RangeResponse = response.and_then(decode).ok()?;
        let members = response.kvs.iter().filter_map(|kv| {
            let record: Value = serde_json::from_slice(&kv.value).ok()?;
            let metadata: Value = serde_json::from_str(record["Metadata"].as_str()?).ok()?;
            Some(member(metadata["name"].as_str()?, record["Addr"].as_str()?))
        });
        Some(members.collect())
    }

    async fn session(
        &self,
        prefix: &str,
        upstream: &Upstream,
        renewals: &Renewals,
    ) -> Result<Infallible, Status> {
        let registered = timeout(DIAL_TIMEOUT, self.register(prefix, upstream)).await;
        let LeaseGrantResponse { id, mut ttl, .. } =
            registered.map_err(|_| etcd_grpc::statuses::timeout())??;
        tracing::info!(addr = self.url, "lease-ttl" = ttl, "registered session with lease");
        while ttl > 0 {
            sleep(Duration::from_secs(ttl.unsigned_abs()) / 3).await;
            let request = stream::iter([Ok(encode(&LeaseKeepAliveRequest { id }))]).boxed();
            let response = renewals.serve(&Caller::default(), request).try_next().await?;
            ttl = decode::<LeaseKeepAliveResponse>(response.ok_or_else(ended_early)?)?.ttl;
        }
        Err(Status::not_found("session expired; possible network partition or server restart"))
    }

    /// Writes the record that etcd's gRPC resolver reads, with a new lease.
    async fn register(
        &self,
        prefix: &str,
        upstream: &Upstream,
    ) -> Result<LeaseGrantResponse, Status> {
        let (caller, grant) =
            (Caller::default(), LeaseGrantRequest { ttl: self.ttl_seconds, id: 0 });
        let lease: LeaseGrantResponse =
            decode(upstream.call(&caller, methods::LEASE_GRANT, &encode(&grant)).await?)?;
        let metadata = json!({ "name": self.hostname }).to_string();
        let put = PutRequest {
            key: format!("{prefix}{}", self.url).into(),
            value: json!({ "Op": 0, "Addr": self.url, "Metadata": metadata }).to_string().into(),
            lease: lease.id,
            ..PutRequest::default()
        };
        self.kv.write(&caller, Request::RequestPut(put)).await?;
        Ok(lease)
    }
}

fn member(name: &str, url: &str) -> Member {
    Member { name: name.to_owned(), client_urls: vec![url.to_owned()], ..Member::default() }
}
