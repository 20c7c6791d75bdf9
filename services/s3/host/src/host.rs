//! Implements [`BucketHost`], which gives the object store access to the replicas of buckets.

use std::sync::Arc;

use quorate_files::{
    Answer, BucketHost, Call, Command, Error, Info, ObjectStore, Options, Outcome, Query, Request, Response,
    Task,
};
use quorate_kv::application::Resource;
use quorate_node::Cluster;
use quorate_node::cluster::VolumeAccess;
use quorate_node::rpc::Interface;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

use crate::bucket::BucketReplica;

/// A [`Request`] that concerns buckets: `Query`, `Execute` or `Dates`. The other variants of `Request` are
/// for the volumes, which use the same tunnels.
pub struct BucketRequest(pub Request);

impl Encode for BucketRequest {
    fn encode(&self, out: &mut Writer) {
        self.0.encode(out);
    }
}

impl Decode for BucketRequest {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        match Request::decode(input)? {
            request @ (Request::Query { .. } | Request::Execute { .. } | Request::Dates(_)) => {
                Ok(BucketRequest(request))
            }
            _ => Err(Malformed("request: not for a bucket")),
        }
    }
}

pub struct BucketCalls;

impl Interface for BucketCalls {
    const PREFIX: &'static [u8] = &[];

    type Request = BucketRequest;
    type Response = Response;
    type Error = Error;
}

#[derive(Clone)]
pub struct MemberHost {
    cluster: Arc<Cluster>,
    access: VolumeAccess,
}

impl MemberHost {
    pub fn object_store(cluster: &Arc<Cluster>, access: &VolumeAccess) -> ObjectStore {
        let host = MemberHost { cluster: Arc::clone(cluster), access: access.clone() };
        ObjectStore::on(access.volumes.clone(), Arc::new(host), Options::default())
    }

    fn bucket(&self, id: u32) -> Result<Arc<BucketReplica>, Error> {
        let bucket = self.cluster.host::<BucketReplica>(id);
        bucket.filter(|bucket| bucket.can_serve()).ok_or(Error::NotHere)
    }
}

impl BucketHost for MemberHost {
    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>> {
        Box::pin(async move { self.bucket(bucket)?.query(&query).await })
    }

    fn is_owner_full(&self, name: &str) -> bool {
        let bucket = name.split_once('/').map_or(name, |(_, bucket)| bucket);
        self.cluster.users().is_some_and(|auth| auth.applications().is_full(Resource::Bucket, bucket))
    }

    fn local_info(&self, bucket: u32) -> Option<Info> {
        self.bucket(bucket).ok()?.local_info()
    }

    fn local_changes(&self, bucket: u32) -> Option<u64> {
        self.bucket(bucket).ok()?.local_changes()
    }

    fn execute_at(&self, bucket: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        Box::pin(async move { self.bucket(bucket)?.execute(command, time_ms).await })
    }

    fn call(&self, member: u64, request: Request) -> Call {
        let MemberHost { cluster, access } = self.clone();
        let call = self.access.runtime.spawn(async move {
            if member == cluster.member() {
                return MemberHost::object_store(&cluster, &access).serve(request).await;
            }
            cluster
                .rpc
                .call::<BucketCalls>(member, &BucketRequest(request))
                .await
                .map_err(quorate_volumes::Error::from)?
        });
        Box::pin(async { call.await.unwrap_or(Err(Error::OutcomeUnknown)) })
    }
}
