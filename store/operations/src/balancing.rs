//! The gRPC service `Balancing`.

use quorate_admin::{Service, propose};
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_kv::{BalancingChange, Command, DirectoryChange};
use tonic::{Request, Response, async_trait};

pub struct Balancing(pub Service);

fn command(change: BalancingChange) -> Command {
    Command::Keyspace(DirectoryChange::Balancing(change))
}

#[async_trait]
impl pb::balancing_server::Balancing for Balancing {
    async fn balancing_get(
        &self,
        request: Request<pb::BalancingGetRequest>,
    ) -> RpcResult<pb::BalancingGetResponse> {
        let (caller, _) = self.0.admit(request)?;
        caller.confirm_read().await?;
        let directory = caller.cluster().directory();
        let balancing = directory.balancing();
        Ok(Response::new(pb::BalancingGetResponse {
            off: balancing.is_off,
            rate_bytes: balancing.rate_bytes(),
        }))
    }

    async fn balancing_switch(
        &self,
        request: Request<pb::BalancingSwitchRequest>,
    ) -> RpcResult<pb::BalancingSwitchResponse> {
        let (caller, request) = self.0.admit(request)?;
        propose(caller.cluster(), command(BalancingChange::Switch { is_off: request.off })).await?;
        Ok(Response::new(pb::BalancingSwitchResponse {}))
    }

    async fn balancing_limit(
        &self,
        request: Request<pb::BalancingLimitRequest>,
    ) -> RpcResult<pb::BalancingLimitResponse> {
        let (caller, request) = self.0.admit(request)?;
        propose(caller.cluster(), command(BalancingChange::Rate(request.rate_bytes))).await?;
        Ok(Response::new(pb::BalancingLimitResponse {}))
    }
}
