//! Lock: distributed locks, implemented by the server for clients that have no library for them. See
//! [`queue`](super::queue).

use bytes::Bytes;
use quorate_api::proto::v3lockpb as pb;
use quorate_kv::{Command, DeleteRange};
use tonic::{Request, Response, Status, async_trait};

use super::admission::Service;
use super::credentials::StreamCredentials;
use super::queue::{single, waiters, without_code};
use crate::keyspace::rights::StreamRights;

/// The error text of etcd's client library, which etcd's Lock service returns unchanged.
const SESSION_EXPIRED: &str = "mutex: session is expired";

#[async_trait]
impl pb::lock_server::Lock for Service {
    /// Returns once the caller has the lock, however long that takes.
    async fn lock(&self, request: Request<pb::LockRequest>) -> Result<Response<pb::LockResponse>, Status> {
        let rights = StreamRights::new(StreamCredentials::of(&request).token());
        let (mut caller, request) = self.admit(request)?;
        let waiters = waiters(&request.name);
        let mut place = self.enter(&caller, &waiters, request.lease, Bytes::new()).await?;
        let turn = caller.wait_for_turn(&mut place, rights).await.map_err(without_code)?;
        let revision = turn.ok_or_else(|| Status::unknown(SESSION_EXPIRED))?;
        let (header, key) = (Some(caller.answering().header(revision)), place.key.clone());
        place.keep();
        Ok(Response::new(pb::LockResponse { header, key }))
    }

    /// Deletes the lock's key, regardless of which client created it.
    async fn unlock(
        &self,
        request: Request<pb::UnlockRequest>,
    ) -> Result<Response<pb::UnlockResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        let delete = DeleteRange { range: single(&request.key), prev_kv: false };
        let deleted = caller.write(Command::DeleteRange(delete)).await;
        let (revision, _) = deleted.map_err(without_code)?;
        let header = Some(caller.answering().header(revision));
        Ok(Response::new(pb::UnlockResponse { header }))
    }
}
