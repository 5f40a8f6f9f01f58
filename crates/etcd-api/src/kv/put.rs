//! Put: checks the request, and proposes it.

use std::sync::Arc;

use etcd_apply::{CommandResponse, Views};
use etcd_grpc::methods::PUT;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::{PutRequest, PutResponse};
use etcd_spans::Step;
use prost::Message as _;
use tonic::{Response, Status};

use crate::Error;
use crate::admission::accounting::holding;
use crate::call::caller::Caller;
use crate::call::request_stats::{RequestSummary, ResponseSize};
use crate::call::response_header::ResponseHeaders;
use crate::call::span_attributes;
use crate::kv::request_checks::check_put;
use crate::pipeline::room::Stored;
use crate::pipeline::write::Write;
use crate::pipeline::{Admissible, Pipeline};
use crate::proposal::command::EncodedCommand;

/// Serves Put.
pub(crate) struct PutHandler {
    pub(super) pipeline: Pipeline,
    pub(super) headers: Arc<ResponseHeaders>,
}

impl PutHandler {
    /// Executes a put.
    pub(crate) async fn execute_put(
        &self,
        caller: &Caller,
        request: &PutRequest,
    ) -> Result<Response<PutResponse>, Status> {
        let mut admitted = self.pipeline.admit(caller, request).await?;
        let write = Write { key: &request.key, stored: Stored::Put(request), decoded_bytes: 0 };
        let booked = admitted.book(&write).await?;
        let (answer, ended) = admitted.propose(booked, EncodedCommand::put(request)).await?;
        let CommandResponse::Put(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.headers.complete_header(response.header);
        let bytes = response.encoded_len();
        admitted.responded(ended, ResponseSize { count: 0, bytes }, |admission| {
            admission.record_cost(caller, "Put", write.key, write.stored.bytes());
        });
        Ok(holding(response, self.pipeline.admission.count_response(caller, bytes)))
    }
}

impl<'c> Admissible<'c> for &'c PutRequest {
    fn rated_key(&self) -> Option<&[u8]> {
        Some(&self.key)
    }

    fn response_bound(&self, _: &Views, _: &str) -> Option<usize> {
        Some(0)
    }

    fn summary(&mut self) -> Option<(&'static str, RequestSummary<'c>)> {
        Some((PUT, RequestSummary::Put(self)))
    }

    fn stored(&self) -> Stored<'_> {
        Stored::Put(self)
    }

    fn check(&self, _: &Views, _: MemberId) -> Result<(), Error> {
        check_put(self)
    }

    fn span(&self, caller: &Caller) -> Option<Step> {
        caller.step("put", || span_attributes::put(self))
    }
}
