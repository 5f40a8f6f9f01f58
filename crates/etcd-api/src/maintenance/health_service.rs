//! The Health service of gRPC.

use std::collections::HashMap;
use std::future::pending;
use std::pin::Pin;

use etcd_proto::healthpb::health_check_response::ServingStatus;
use etcd_proto::healthpb::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse,
};
use futures_util::{Stream, stream};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::{Error, Stopping};

/// The name of the only service that has a status: the server as a whole.
const SERVER: &str = "";

/// Serves Health.
pub(crate) struct HealthService {
    pub(super) health: crate::Health,
    pub(super) stopping: Stopping,
}

type Statuses = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

impl HealthService {
    pub(crate) async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match request.get_ref().service.as_str() {
            SERVER => Ok(Response::new(response(self.health.status()))),
            _ => Err(Status::not_found("unknown service")),
        }
    }

    pub(crate) async fn list(
        &self,
        _: Request<HealthListRequest>,
    ) -> Result<Response<HealthListResponse>, Status> {
        let status = response(self.health.status());
        let statuses = HashMap::from([(SERVER.to_owned(), status)]);
        Ok(Response::new(HealthListResponse { statuses }))
    }

    /// Streams the current status and each change. An unknown service gets one response, and the
    /// stream stays open, as gRPC's health protocol demands.
    pub(crate) async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Statuses>, Status> {
        let is_known = request.get_ref().service == SERVER;
        let watch = Watch {
            status: is_known.then(|| self.health.subscribe()),
            sent: None,
            stopping: self.stopping.clone(),
        };
        let statuses = stream::unfold(Some(watch), async |watch| {
            let mut watch = watch?;
            match watch.next().await {
                Ok(status) => Some((Ok(response(status)), Some(watch))),
                Err(error) => Some((Err(error.into()), None)),
            }
        });
        Ok(Response::new(Box::pin(statuses)))
    }
}

/// One call of Watch.
struct Watch {
    /// `None` for an unknown service.
    status: Option<watch::Receiver<ServingStatus>>,
    /// The status of the last response.
    sent: Option<ServingStatus>,
    stopping: Stopping,
}

impl Watch {
    /// Waits for a status that differs from the last one sent.
    async fn next(&mut self) -> Result<ServingStatus, Error> {
        let sent = self.sent;
        let next = async {
            match &mut self.status {
                Some(status) => {
                    let changed = status.wait_for(|status| Some(*status) != sent).await;
                    *changed.expect("the sender is held by the service")
                }
                None if sent.is_none() => ServingStatus::ServiceUnknown,
                None => pending().await,
            }
        };
        let status = tokio::select! {
            status = next => status,
            () = self.stopping.draining() => return Err(Error::Stopped),
        };
        self.sent = Some(status);
        Ok(status)
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status as i32 }
}
