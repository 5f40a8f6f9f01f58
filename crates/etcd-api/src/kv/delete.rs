//! DeleteRange: checks the request, and proposes it.

use std::sync::Arc;

use etcd_apply::{CommandResponse, PagedResults, Views};
use etcd_grpc::methods::DELETE_RANGE;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, InternalRaftRequest};
use prost::Message as _;
use tonic::{Response, Status};

use crate::admission::accounting::{Admission, holding};
use crate::call::caller::Caller;
use crate::call::request_stats::{RequestStats, RequestSummary, ResponseSize};
use crate::call::response_header::ResponseHeaders;
use crate::call::span_attributes;
use crate::kv::estimates::returned_keys;
use crate::kv::reader::RangeReader;
use crate::kv::request_checks::check_delete_range;
use crate::kv::response_layout;
use crate::kv::response_stream::ReadResponse;
use crate::kv::write_paging::{WritePaging, previous};
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::{Error, Limits};

/// Serves DeleteRange.
pub(crate) struct DeleteHandler {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) admission: Arc<Admission>,
    pub(super) writer: Arc<ClientWrites>,
    pub(super) reader: Arc<RangeReader>,
    pub(super) write_paging: Arc<WritePaging>,
}

impl DeleteHandler {
    /// Executes a delete.
    pub(crate) async fn execute_delete(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<ReadResponse<Response<DeleteRangeResponse>>, Status> {
        let mut deadline = caller.deadline(&self.limits);
        let stats = RequestStats::new(
            self.limits.slow_request,
            deadline.started,
            DELETE_RANGE,
            caller,
            RequestSummary::delete_range(&request),
        );
        check_delete_range(&request)?;
        let _step = caller.step("delete_range", || span_attributes::delete_range(&request));
        let (range, mut paging) = (previous(&request.key, &request.range_end), None);
        if request.prev_kv && returned_keys(&self.views, &range) > self.reader.inline_keys() {
            let memory =
                Box::pin(self.write_paging.reserve_deleted(caller, &range, deadline)).await?;
            paging = memory.map(|memory| (PagedResults::default(), memory));
            deadline = caller.deadline(&self.limits);
        }
        let delete_range = Some(request);
        let mut command =
            EncodedCommand::of(&InternalRaftRequest { delete_range, ..Default::default() });
        command.paged = paging.as_ref().map(|(results, _)| results.clone());
        let (answer, ended) = self.writer.propose_for(caller, command, &deadline).await?;
        let CommandResponse::DeleteRange(mut reply) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        reply.header = self.headers.complete_header(reply.header);
        let count = reply.deleted;
        let (bytes, response) = match paging {
            None => {
                let len = reply.encoded_len();
                (
                    len,
                    ReadResponse::Short(holding(reply, self.admission.count_response(caller, len))),
                )
            }
            Some((results, memory)) => {
                let header = self.headers.with_leader(reply.header.take().unwrap_or_default());
                let lay_out =
                    |results| response_layout::of_delete(&header, &reply, results, caller.cut());
                let response =
                    Box::pin(self.write_paging.paged_response(results, memory, lay_out)).await?;
                (response.len, ReadResponse::Long(response))
            }
        };
        stats.responded(ended, || ResponseSize { count, bytes });
        self.admission.record_usage(caller, "DeleteRange", &range.key, bytes);
        Ok(response)
    }
}
