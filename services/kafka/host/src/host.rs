//! Implements [`ShardHost`], which gives topics access to the replicas of shards, and [`Users`].

use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use quorate_kafka::Users;
use quorate_kafka::records::Codecs;
use quorate_kv::application::Applications;
use quorate_kv::{Auth, AuthChange, GroupKind, levels};
use quorate_node::Cluster;
use quorate_node::panics::contain;
use quorate_node::replica::apply::KindHost;
use quorate_node::rpc::Interface;
use quorate_protocol::NodeId;
use quorate_streams::compaction::Job;
use quorate_streams::group::{GroupAnswer, GroupRequest};
use quorate_streams::{
    Answer, CATALOG, Call, Catalog, Command, Error, Outcome, PartitionId, Query, Request, Response,
    SegmentCache, ShardHost, Task,
};

use crate::shard::ShardReplica;
use crate::space::Allowances;

pub struct ShardCalls;

impl Interface for ShardCalls {
    const PREFIX: &'static [u8] = b"\0shards";

    type Request = Request;
    type Response = Response;
    type Error = Error;

    fn is_bulk(request: &Request) -> bool {
        request.is_bulk()
    }
}

pub struct MemberHost {
    /// A weak reference, because tasks in the runtime that serves clients hold this host, and can outlive the
    /// member's services.
    cluster: Weak<Cluster>,
    cache: Mutex<SegmentCache>,
    pub allowances: Arc<Allowances>,
    pub last_share_warning: Mutex<Option<Instant>>,
}

impl MemberHost {
    pub fn new(cluster: &Arc<Cluster>) -> Self {
        MemberHost {
            cluster: Arc::downgrade(cluster),
            cache: Mutex::default(),
            allowances: Arc::default(),
            last_share_warning: Mutex::default(),
        }
    }

    /// Returns the catalog as this member's replica has it. Every full member has one.
    pub fn known_catalog(&self) -> Option<Arc<Catalog>> {
        let id = self.cluster.upgrade()?.directory().get(&GroupKind::Shard.name(CATALOG))?.id;
        match self.query_local(id, &Query::Catalog) {
            Ok(Answer::Catalog(catalog)) => Some(catalog),
            _ => None,
        }
    }

    fn shard(&self, id: u32) -> Result<Arc<ShardReplica>, Error> {
        let shard = self.cluster.upgrade().and_then(|cluster| cluster.host::<ShardReplica>(id));
        shard.filter(|shard| !shard.replica().is_withdrawn()).ok_or(Error::NotHere)
    }
}

impl ShardHost for MemberHost {
    fn query(&self, shard: u32, query: Query, is_linearizable: bool) -> Task<'_, Result<Answer, Error>> {
        Box::pin(async move { self.shard(shard)?.query(&query, is_linearizable).await })
    }

    fn query_local(&self, shard: u32, query: &Query) -> Result<Answer, Error> {
        self.shard(shard)?.query_unless_failed(query)
    }

    fn execute(&self, shard: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        Box::pin(async move { self.execute_within_shares(self.shard(shard)?, command, time_ms).await })
    }

    fn coordinate(&self, shard: u32, request: GroupRequest) -> Task<'_, Result<GroupAnswer, Error>> {
        Box::pin(async move { self.coordinate_within_shares(self.shard(shard)?, request).await })
    }

    fn applied_level(&self) -> u32 {
        self.cluster.upgrade().and_then(|cluster| cluster.read_meta(|meta| meta.level)).unwrap_or(u32::MAX)
    }

    fn leader(&self, shard: u32) -> Result<Option<u64>, Error> {
        Ok(self.shard(shard)?.replica().leadership.leader())
    }

    fn appended(&self, shard: u32, ends: Vec<(PartitionId, i64)>) -> Option<Task<'static, ()>> {
        Some(self.shard(shard).ok()?.appended(&ends))
    }

    fn call(&self, member: u64, request: Request) -> Call {
        let Some(cluster) = self.cluster.upgrade() else {
            return Box::pin(async { Err(Error::Unavailable) });
        };
        let call = cluster.node.runtime.clone().spawn(async move {
            cluster.rpc.call::<ShardCalls>(member, &request).await.map_err(quorate_volumes::Error::from)?
        });
        Box::pin(async { call.await.unwrap_or(Err(Error::OutcomeUnknown)) })
    }

    fn clean(&self, job: Job) -> Task<'_, Result<Job, Error>> {
        Box::pin(async {
            let result = tokio::task::spawn_blocking(|| contain(|| job.run(&Codecs))).await;
            result.ok().and_then(Result::ok).ok_or(Error::Unavailable)?.map_err(|_| Error::MalformedBatch)
        })
    }

    fn allowance(&self, member: u64) -> Option<u64> {
        self.allowances.get(member)
    }

    fn has_withdrawn(&self, member: u64, shard: u32) -> bool {
        self.cluster.upgrade().is_some_and(|it| it.node.peers.detector().has_withdrawn(NodeId(member), shard))
    }

    fn was_alive_within(&self, member: u64, grace_ms: u64) -> bool {
        let cluster = self.cluster.upgrade();
        cluster.is_some_and(|it| it.node.peers.detector().was_alive_within(NodeId(member), grace_ms))
    }

    fn unsaved_log_bytes(&self, shard: u32) -> u64 {
        self.shard(shard).map_or(0, |shard| shard.replica().unsaved_log.bytes())
    }

    fn applications(&self) -> Arc<Applications> {
        self.auth().map(|auth| Arc::clone(auth.applications())).unwrap_or_default()
    }

    fn with_cache(&self, change: &mut dyn FnMut(&mut SegmentCache)) {
        change(&mut self.cache.lock());
    }
}

impl Users for MemberHost {
    fn auth(&self) -> Option<Arc<Auth>> {
        self.cluster.upgrade()?.users()
    }

    fn confirm_read(&self) -> Task<'_, bool> {
        Box::pin(async move {
            let Some(cluster) = self.cluster.upgrade() else { return false };
            cluster.first.confirm_read().await.is_ok()
        })
    }

    fn can_change(&self) -> bool {
        self.cluster.upgrade().is_some_and(|it| it.node.level.get() >= levels::KAFKA_SECURITY)
    }

    fn change(&self, change: AuthChange) -> Task<'_, Option<Result<(), quorate_kv::Error>>> {
        let may_withdraw = !matches!(change, AuthChange::UserAddVerifiers { .. });
        let command = quorate_kv::Command::Auth(Box::new(change));
        Box::pin(async move {
            let cluster = self.cluster.upgrade()?;
            let outcome = cluster.propose(&command).await.ok()?.outcome.map(drop);
            if may_withdraw && outcome.is_ok() {
                let directory = cluster.directory();
                let enforced = cluster.enforce(directory.iter().collect()).await;
                enforced.inspect_err(|error| tracing::warn!("{error}")).ok()?;
            }
            Some(outcome)
        })
    }

    fn tenants(&self) -> Option<Arc<quorate_budget::Tenants>> {
        Some(Arc::clone(&self.cluster.upgrade()?.node.tenants))
    }

    fn record(
        &self,
        (user, address): (Option<&str>, Option<std::net::IpAddr>),
        action: &str,
        detail: &str,
        is_uncertain: bool,
    ) {
        let actor = quorate_node::events::Actor::client(user, address);
        self.cluster
            .upgrade()
            .inspect(|cluster| cluster.node.events.record(&actor, action, detail, is_uncertain));
    }

    fn is_password<'a>(&'a self, auth: &'a Auth, name: &'a str, password: &'a str) -> Task<'a, Option<bool>> {
        Box::pin(async { self.cluster.upgrade()?.is_password(auth, name, password).await })
    }
}
