//! The [`ShardHost`] of a member. It stands in for `services/kafka/host`, and keeps the same rules.

use std::sync::{Arc, Mutex};

use quorate_files::ObjectStore;
use quorate_sim_nodes::node::call::Call;
use quorate_sim_nodes::node::shard::ShardRequest;
use quorate_streams::compaction::Job;
use quorate_streams::consumer::MemberCall;
use quorate_streams::group::{GroupAnswer, GroupCall, GroupRequest};
use quorate_streams::{
    Answer, Command, Error, Options, Outcome, PartitionId, Query, Read, Request, Response, SegmentCache,
    ShardHost, Streams, Task,
};

use super::batches::Uncompressed;
use super::mirror::Mirror;
use crate::draw::one_of;
use crate::executor::{channel, lock};
use crate::plant::Plant;
use crate::world::{Order, Sim};

/// How stale a replica may be when it answers a query that need not be linearizable.
const MAX_LAG_MS: u64 = 3_000;

/// The longest time that a step of a compaction takes, unless a fault delays it.
const CLEAN_MS: u64 = 5;

type Reply = Result<Response, Error>;

struct Process {
    sim: Sim,
    id: u64,
    cache: Mutex<SegmentCache>,
}

impl Sim {
    /// Starts a member's service for topics. It stores its segments on the volumes of the object store.
    pub fn start_streams(&self, id: u64, files: &ObjectStore) {
        let mut world = self.world();
        // The small limits hold only a few batches, because each batch counts a few hundred bytes of overhead
        // towards the size of its tail.
        let options = Options {
            segment_bytes: one_of(&mut world.random, &[100, 600, 2_000]),
            tails_bytes: one_of(&mut world.random, &[1_500, 1 << 20]),
            cache_bytes: one_of(&mut world.random, &[0, 600]),
            compaction_bytes: one_of(&mut world.random, &[150, 1 << 20]),
            sweep_ms: self.settings.store.sweep_ms,
        };
        let host = Arc::new(Process { sim: self.clone(), id, cache: Mutex::default() });
        let streams = Streams::new(files.volumes().clone(), host, options);
        streams.workers().into_iter().for_each(|(_, task)| self.runtime.spawn(Some(id), task));
        world.member(id).streams = Some(streams);
    }

    /// Serves a request that has arrived at the member `id`. A duplicate is dropped, since a real connection
    /// never delivers a call twice.
    pub fn serve_shard(&self, id: u64, from: u64, number: u64, request: Request) {
        let streams = self.with(|world| world.streams(id).filter(|_| world.delivered.insert(number)));
        let Some(streams) = streams else { return };
        let sim = self.clone();
        self.runtime.spawn(Some(id), async move {
            let call = Box::new(Call::ShardReply(number, streams.serve(request).await));
            sim.world().orders.push(Order::Send { from: id, to: from, call });
        });
    }

    /// Queues an [`Order`] for the nodes, with a new request number. The returned future yields the reply, or
    /// `Err(lost)` after a timeout.
    fn ask<O: FnOnce(u64) -> Order>(&self, order: O, lost: Error) -> Task<'static, Reply> {
        let (end, reply) = channel();
        let mut world = self.world();
        let number = world.stamp();
        world.waiting.shards.insert(number, end);
        world.orders.push(order(number));
        let reply = self.runtime.within(self.settings.store.timeout_ms, reply);
        Box::pin(async move { reply.await.flatten().unwrap_or(Err(lost)) })
    }
}

impl Process {
    fn with_mirror<T>(&self, shard: u32, act: impl FnOnce(&mut Mirror) -> T) -> Result<T, Error> {
        self.sim.world().topics.replicas.get_mut(&(self.id, shard)).map(act).ok_or(Error::NotHere)
    }

    async fn ask_replica(&self, group: u32, request: ShardRequest) -> Reply {
        let is_query = matches!(request, ShardRequest::Query { .. });
        let order = |number| Order::Shard { member: self.id, group, number, request: Box::new(request) };
        self.sim.ask(order, if is_query { Error::Unavailable } else { Error::OutcomeUnknown }).await
    }

    fn may_lag(&self, shard: u32) -> Result<bool, Error> {
        let now_ms = self.sim.runtime.now();
        self.with_mirror(shard, |mirror| mirror.current_ms.is_none_or(|at_ms| now_ms > at_ms + MAX_LAG_MS))
    }

    async fn read(&self, shard: u32, query: Query, is_linearizable: bool) -> Result<Answer, Error> {
        let began_ms = self.sim.runtime.now();
        let is_linearizable = is_linearizable || self.may_lag(shard)?;
        let response = self.ask_replica(shard, ShardRequest::Query { query, is_linearizable }).await?;
        if is_linearizable {
            _ = self.with_mirror(shard, |mirror| mirror.current_ms = mirror.current_ms.max(Some(began_ms)));
        }
        let Response::Answer(answer) = response else { return Err(Error::Internal) };
        Ok(self.with_hidden_sweeps(shard, answer))
    }

    /// Implements [`Plant::BatchAfterMarker`]. Tries the append once. If the shard refuses a batch because
    /// its transaction has ended, changes `command` so that the batch claims to belong to the next
    /// transaction.
    async fn reopen_ended(&self, shard: u32, command: &mut Command, time_ms: u64) -> Result<(), Error> {
        let trial = ShardRequest::Execute { command: command.clone(), time_ms };
        if let Command::Append(appends) = command
            && let Response::Outcome(Outcome::Appended(results)) = self.ask_replica(shard, trial).await?
        {
            let refused =
                appends.iter_mut().zip(results).filter(|(_, it)| *it == Err(Error::TransactionFenced));
            refused.filter_map(|(append, _)| append.ticket.as_mut()).for_each(|ticket| ticket.number += 1);
        }
        Ok(())
    }

    /// Under [`Plant::FencedBlobListed`], `Sweep` commands are not proposed, so the shard's epoch falls
    /// behind. This function adds the number of these commands to the epoch in an answer. Uploads and garbage
    /// collection then use a later epoch than the shard uses for fencing.
    fn with_hidden_sweeps(&self, shard: u32, mut answer: Answer) -> Answer {
        if let Answer::Summary { epoch, .. } | Answer::Unlisted { epoch, .. } = &mut answer {
            *epoch += self.sim.world().topics.shards.get(&shard).map_or(0, |shard| shard.hidden_sweeps);
        }
        answer
    }
}

impl ShardHost for Process {
    fn query(&self, shard: u32, query: Query, is_linearizable: bool) -> Task<'_, Result<Answer, Error>> {
        Box::pin(async move {
            match (self.sim.plant, query) {
                (Some(Plant::StaleOutOfRange), query @ Query::Read { .. }) => {
                    self.read(shard, query, false).await
                }
                (Some(Plant::SegmentsSwept), Query::Unlisted(blobs)) => {
                    match self.read(shard, Query::Summary, true).await? {
                        Answer::Summary { epoch, .. } => Ok(Answer::Unlisted { blobs, epoch }),
                        _ => Err(Error::Internal),
                    }
                }
                // This matches the first pass of a compaction: only a compaction reads without `has_minimum`,
                // and only its first pass begins after the partition's start.
                (Some(Plant::AbortedSupersedes), Query::Read { reads, max_bytes, has_minimum: false })
                    if reads.iter().all(|read| read.offset > 0) =>
                {
                    let reads = reads.into_iter().map(|read| Read { is_committed: false, ..read }).collect();
                    self.read(shard, Query::Read { reads, max_bytes, has_minimum: false }, is_linearizable)
                        .await
                }
                (_, query) => self.read(shard, query, is_linearizable).await,
            }
        })
    }

    fn query_local(&self, shard: u32, query: &Query) -> Result<Answer, Error> {
        let mut answer = self.with_mirror(shard, |mirror| mirror.state().query(query))?;
        if let (Some(Plant::TombstoneDroppedFirst), Answer::DueCompactions(all)) =
            (self.sim.plant, &mut answer)
        {
            for due in all {
                due.start_offset = due.dirty_offset;
                due.tombstones_offset = due.end_offset;
            }
        }
        Ok(self.with_hidden_sweeps(shard, answer))
    }

    fn execute(&self, shard: u32, mut command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        Box::pin(async move {
            if self.sim.has(Plant::FencedBlobListed) && matches!(command, Command::Sweep { .. }) {
                self.sim.world().topics.shards.entry(shard).or_default().hidden_sweeps += 1;
                return Ok(Outcome::Done);
            }
            if self.sim.has(Plant::BatchAfterMarker) {
                self.reopen_ended(shard, &mut command, time_ms).await?;
            }
            match self.ask_replica(shard, ShardRequest::Execute { command, time_ms }).await? {
                Response::Outcome(outcome) => Ok(outcome),
                _ => Err(Error::Internal),
            }
        })
    }

    fn coordinate(&self, shard: u32, mut request: GroupRequest) -> Task<'_, Result<GroupAnswer, Error>> {
        Box::pin(async move {
            if self.leader(shard)? != Some(self.id) {
                return Err(Error::NotHere);
            }
            if self.may_lag(shard)? {
                self.read(shard, Query::Summary, true).await?;
            }
            if self.sim.has(Plant::RevocationAssumed)
                && let GroupCall::Member(member) = &mut request.call
                && let MemberCall::Heartbeat(heartbeat) = &mut member.call
            {
                heartbeat.owned = Some(Default::default());
            }
            match self.ask_replica(shard, ShardRequest::Coordinate(request)).await? {
                Response::Group(answer) => Ok(answer),
                _ => Err(Error::Internal),
            }
        })
    }

    fn leader(&self, shard: u32) -> Result<Option<u64>, Error> {
        self.with_mirror(shard, |mirror| mirror.leader)
    }

    fn appended(&self, shard: u32, ends: Vec<(PartitionId, i64)>) -> Option<Task<'static, ()>> {
        let (end, changed) = channel();
        let register = |mirror: &mut Mirror| {
            if ends.iter().all(|(id, end)| mirror.state().bounds(*id).is_ok_and(|it| it.end_offset == *end)) {
                mirror.fetches.push(end);
            }
        };
        self.with_mirror(shard, register).ok()?;
        Some(Box::pin(async { _ = changed.await }))
    }

    fn call(&self, to: u64, request: Request) -> Task<'static, Reply> {
        if !self.sim.world().is_connected(self.id, to) {
            return Box::pin(async { Err(Error::Unavailable) });
        }
        let call = |number| Box::new(Call::ShardRequest(number, request));
        self.sim.ask(|number| Order::Send { from: self.id, to, call: call(number) }, Error::OutcomeUnknown)
    }

    fn clean(&self, job: Job) -> Task<'_, Result<Job, Error>> {
        Box::pin(async move {
            self.sim.delay(CLEAN_MS).await;
            job.run(&Uncompressed).map_err(|_| Error::MalformedBatch)
        })
    }

    fn with_cache(&self, change: &mut dyn FnMut(&mut SegmentCache)) {
        change(&mut lock(&self.cache));
    }
}
