//! The gRPC service `Transactions`. Keyspaces coordinate a transaction, and shards can take part.

use quorate_admin::{Service, service};
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_etcd_host::grpc::gate::resume;
use quorate_kafka_host::KafkaService;
use tonic::{Request, Response, async_trait};

pub struct Transactions(pub Service);

#[async_trait]
impl pb::transactions_server::Transactions for Transactions {
    async fn transaction_commit(
        &self,
        request: Request<pb::TransactionCommitRequest>,
    ) -> RpcResult<pb::TransactionCommitResponse> {
        let (caller, request) = self.0.admit(request)?;
        let (keyspaces, _) = resume(&caller);
        let commit = |request, shards| keyspaces.commit_parts(request, shards);
        quorate_kafka_admin::transact(caller, request, commit).await.map(Response::new)
    }

    async fn transaction_list(
        &self,
        request: Request<pb::TransactionListRequest>,
    ) -> RpcResult<pb::TransactionListResponse> {
        let (caller, _) = self.0.admit(request)?;
        let transactions = resume(&caller).0.in_doubt(service::<KafkaService>(caller.cluster())?.in_doubt());
        Ok(Response::new(pb::TransactionListResponse { transactions }))
    }
}
