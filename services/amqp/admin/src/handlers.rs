//! The gRPC service `Queues`. Each handler admits its call, and passes it on.

use quorate_admin::Service;
use quorate_admin::guards::is_forced;
use quorate_admin::transfer::{Answers, while_root};
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use tonic::{Request, Response, Streaming, async_trait};

use crate::{backup, definitions, queues, virtual_hosts};

pub struct QueuesAdmin(pub Service);

#[async_trait]
impl pb::queues_server::Queues for QueuesAdmin {
    async fn virtual_host_create(
        &self,
        request: Request<pb::VirtualHostCreateRequest>,
    ) -> RpcResult<pb::VirtualHostCreateResponse> {
        let (caller, request) = self.0.admit(request)?;
        virtual_hosts::create(&caller, request).await.map(Response::new)
    }

    async fn virtual_host_list(
        &self,
        request: Request<pb::VirtualHostListRequest>,
    ) -> RpcResult<pb::VirtualHostListResponse> {
        let (caller, request) = self.0.admit(request)?;
        virtual_hosts::list(&caller, request).await.map(Response::new)
    }

    async fn virtual_host_set(
        &self,
        request: Request<pb::VirtualHostSetRequest>,
    ) -> RpcResult<pb::VirtualHostSetResponse> {
        let is_forced = is_forced(&request);
        let (caller, request) = self.0.admit(request)?;
        virtual_hosts::set(&caller, request, is_forced).await.map(Response::new)
    }

    async fn virtual_host_delete(
        &self,
        request: Request<pb::VirtualHostDeleteRequest>,
    ) -> RpcResult<pb::VirtualHostDeleteResponse> {
        let (caller, request) = self.0.admit(request)?;
        virtual_hosts::delete(&caller, request).await.map(Response::new)
    }

    async fn virtual_host_save(
        &self,
        request: Request<pb::VirtualHostSaveRequest>,
    ) -> RpcResult<pb::VirtualHostSaveResponse> {
        let (caller, request) = self.0.admit(request)?;
        backup::save(&caller, request).await.map(Response::new)
    }

    type VirtualHostRestoreStream = Answers<pb::VirtualHostRestoreResponse>;

    async fn virtual_host_restore(
        &self,
        request: Request<Streaming<pb::VirtualHostRestoreRequest>>,
    ) -> RpcResult<Self::VirtualHostRestoreStream> {
        let (caller, parts) = self.0.admit_stream(request)?;
        Ok(Response::new(backup::restore(caller.cluster(), while_root(&caller, parts)?)))
    }

    async fn queue_list(&self, request: Request<pb::QueueListRequest>) -> RpcResult<pb::QueueListResponse> {
        let (caller, request) = self.0.admit(request)?;
        queues::list(&caller, request).await.map(Response::new)
    }

    async fn queue_get(&self, request: Request<pb::QueueGetRequest>) -> RpcResult<pb::QueueGetResponse> {
        let (caller, request) = self.0.admit(request)?;
        queues::get(&caller, request).await.map(Response::new)
    }

    async fn queue_publish(
        &self,
        request: Request<pb::QueuePublishRequest>,
    ) -> RpcResult<pb::QueuePublishResponse> {
        let (caller, request) = self.0.admit(request)?;
        queues::publish(&caller, request).await.map(Response::new)
    }

    async fn queue_move(&self, request: Request<pb::QueueMoveRequest>) -> RpcResult<pb::QueueMoveResponse> {
        let (caller, request) = self.0.admit(request)?;
        queues::move_messages(&caller, request).await.map(Response::new)
    }

    async fn queue_purge(
        &self,
        request: Request<pb::QueuePurgeRequest>,
    ) -> RpcResult<pb::QueuePurgeResponse> {
        let (caller, request) = self.0.admit(request)?;
        queues::purge(&caller, request).await.map(Response::new)
    }

    async fn queue_delete(
        &self,
        request: Request<pb::QueueDeleteRequest>,
    ) -> RpcResult<pb::QueueDeleteResponse> {
        let (caller, request) = self.0.admit(request)?;
        queues::delete(&caller, request).await.map(Response::new)
    }

    async fn queue_defaults_list(
        &self,
        request: Request<pb::QueueDefaultsListRequest>,
    ) -> RpcResult<pb::QueueDefaultsListResponse> {
        let (caller, request) = self.0.admit(request)?;
        definitions::list_defaults(&caller, request).await.map(Response::new)
    }

    async fn queue_define(
        &self,
        request: Request<pb::QueueDefineRequest>,
    ) -> RpcResult<pb::QueueDefineResponse> {
        let (caller, request) = self.0.admit(request)?;
        definitions::define(&caller, request).await.map(Response::new)
    }
}
