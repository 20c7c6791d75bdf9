//! gRPC's health checks. As in etcd, only the service with the empty name can be checked; it stands for the
//! whole member. The checks need neither a leader nor authentication.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::proto::health::health_check_response::ServingStatus;
use quorate_api::proto::health::{HealthCheckRequest, HealthCheckResponse, health_server};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, async_trait};

use quorate_node::NodeContext;

/// How often a `Watch` call of gRPC's health service checks whether the status has changed.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub struct Health {
    pub node: Arc<NodeContext>,
}

#[async_trait]
impl health_server::Health for Health {
    type WatchStream = ReceiverStream<Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match status(&self.node, &request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found("unknown service")),
            status => Ok(Response::new(HealthCheckResponse { status: status.into() })),
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (sender, statuses) = mpsc::channel(1);
        tokio::spawn(watch(Arc::clone(&self.node), request.into_inner().service, sender));
        Ok(Response::new(ReceiverStream::new(statuses)))
    }
}

fn status(node: &NodeContext, service: &str) -> ServingStatus {
    match service {
        "" if node.shutdown.is_draining() => ServingStatus::NotServing,
        "" if node.peers.has_dropped_out() => ServingStatus::NotServing,
        "" => ServingStatus::Serving,
        _ => ServingStatus::ServiceUnknown,
    }
}

/// Sends the status now and whenever it changes, until the client leaves or this member stops.
async fn watch(
    node: Arc<NodeContext>,
    service: String,
    sender: mpsc::Sender<Result<HealthCheckResponse, Status>>,
) {
    let mut last = None;
    let mut check = tokio::time::interval(CHECK_INTERVAL);
    loop {
        tokio::select! {
            () = sender.closed() => return,
            _ = check.tick() => {}
        }
        let is_over = node.shutdown.is_draining();
        let status = status(&node, &service);
        if last != Some(status)
            && sender.send(Ok(HealthCheckResponse { status: status.into() })).await.is_err()
        {
            return;
        }
        if is_over {
            return;
        }
        last = Some(status);
    }
}
