//! The hosts of one member of the [test cluster](crate::cluster).

use std::borrow::Cow;
use std::future::{poll_fn, ready};
use std::sync::{Arc, Mutex};
use std::task::Poll;

use bytes::Bytes;
use quorate_group::Now;
use quorate_kv::application::Applications;
use quorate_kv::{Directory, DirectoryChange, GroupKind, Member, Members};
use quorate_protocol::codec::Malformed;
use quorate_streams::compaction::{Compression, Job};
use quorate_streams::group::{GroupAnswer, GroupRequest};
use quorate_streams::*;
use quorate_volumes::{
    self as volumes, BlockId, DiskState, FreeSpace, Host, MemberState, Owner, ScrubPosition,
};

use crate::cluster::{Cluster, MEMBERS, Plant, World};
use crate::common::START_MS;

pub struct Process {
    cluster: Cluster,
    id: u64,
    members: Arc<Members>,
    state: Mutex<MemberState>,
    cache: Mutex<SegmentCache>,
}

/// A fake compression. Its gzip only adds padding, and so makes a batch larger.
pub struct Padding;

const GZIP_PADDING: [u8; 100] = [0; 100];

/// A value with which the result of the fake gzip fits into no segment.
pub const INCOMPRESSIBLE: [u8; 8] = *b"too long";

impl Compression for Padding {
    fn decompress<'a>(&self, codec: i16, data: &'a [u8]) -> Result<Cow<'a, [u8]>, Malformed> {
        Ok(Cow::Borrowed(if codec == batch::GZIP { &data[GZIP_PADDING.len()..] } else { data }))
    }
    fn gzip(&self, data: &[u8]) -> Vec<u8> {
        if data.windows(INCOMPRESSIBLE.len()).any(|it| it == INCOMPRESSIBLE) {
            return vec![0; quorate_streams::limits::MAX_BATCH_BYTES];
        }
        [&GZIP_PADDING, data].concat()
    }
}

fn at_once<T: Send + 'static>(value: T) -> Task<'static, T> {
    Box::pin(ready(value))
}

impl Process {
    pub fn new(cluster: Cluster, id: u64) -> Self {
        let members = Members::founding(MEMBERS.map(|id| Member { id, ..Member::default() })).into();
        Process { cluster, id, members, state: Mutex::default(), cache: Mutex::default() }
    }

    /// Sends a request that another member serves in the next tick. The answer may be lost.
    fn send<T: Send + 'static, E: From<volumes::Error> + Send + 'static>(
        &self,
        member: u64,
        served: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Task<'static, Result<T, E>> {
        if member != self.id && !self.is_connected(member) {
            return at_once(Err(volumes::Error::Unavailable.into()));
        }
        let is_lost = member != self.id && self.cluster.world().is_lost();
        let answer = Arc::new(Mutex::new(None));
        let slot = answer.clone();
        self.cluster.spawn(async move {
            let result = served.await;
            *slot.lock().unwrap() =
                Some(if is_lost { Err(volumes::Error::OutcomeUnknown.into()) } else { result });
        });
        Box::pin(poll_fn(move |_| answer.lock().unwrap().take().map_or(Poll::Pending, Poll::Ready)))
    }

    fn check_replica(&self, world: &World, shard: u32) -> Result<(), Error> {
        world.entry(shard).filter(|entry| entry.is_held_by(self.id)).map(drop).ok_or(Error::NotHere)
    }

    /// Checks that this member has a replica, and that the replica reaches a majority.
    fn check_majority(&self, world: &World, shard: u32) -> Result<(), Error> {
        self.check_replica(world, shard)?;
        let replicas = &world.entry(shard).unwrap().replicas;
        let up = replicas.iter().filter(|member| !world.down.contains(member)).count();
        if 2 * up > replicas.len() && !world.down.contains(&self.id) {
            Ok(())
        } else {
            Err(Error::Unavailable)
        }
    }

    fn answer(&self, shard: u32, query: Query, is_linearizable: bool) -> Result<Answer, Error> {
        let mut world = self.cluster.world();
        self.check_majority(&world, shard)?;
        let is_read = matches!(query, Query::Read { .. });
        if is_linearizable && !(is_read && world.plant == Some(Plant::ReadsFromStaleReplicas)) {
            world.catch_up(self.id, shard);
        }
        match (world.replica(self.id, shard).state.query(&query), query) {
            (Answer::Unlisted { epoch, .. }, Query::Unlisted(blobs))
                if world.plant == Some(Plant::CallsAllBlobsUnlisted) =>
            {
                Ok(Answer::Unlisted { blobs, epoch })
            }
            (answer, _) => Ok(answer),
        }
    }

    fn propose(&self, shard: u32, mut command: Command, time_ms: u64) -> Result<Outcome, Error> {
        let mut world = self.cluster.world();
        self.check_majority(&world, shard)?;
        if let (Command::Append(appends), Some(Plant::ReordersAppends)) = (&mut command, world.plant) {
            appends.reverse();
        }
        match (&mut command, world.plant) {
            (Command::Mark(marker), Some(Plant::CommitsInOneShardOnly)) => {
                marker.is_commit &= shard.is_multiple_of(2)
            }
            (Command::Mark(marker), Some(Plant::CommitsWhatIsAborted)) => marker.is_commit = true,
            _ => {}
        }
        if !world.is_lost() {
            let mut outcome = world.commit(shard, time_ms, command);
            if let (Outcome::Appended(results), Some(Plant::ReordersAppends)) = (&mut outcome, world.plant) {
                results.reverse();
            }
            world.catch_up(self.id, shard);
            return Ok(outcome);
        }
        if world.plant == Some(Plant::AcknowledgesWithoutCommit) && matches!(command, Command::Append(_)) {
            return Ok(world.log(shard).shard.restored().apply(time_ms, command));
        }
        match world.random.below(3) {
            0 => drop(world.commit(shard, time_ms, command)),
            1 => world.delayed.push((shard, time_ms, command)),
            _ => {}
        }
        let is_refusal = world.plant == Some(Plant::TakesLostAnswersForRefusals);
        Err(if is_refusal { Error::Unavailable } else { Error::OutcomeUnknown })
    }
}

impl ShardHost for Process {
    fn applied_level(&self) -> u32 {
        self.cluster.world().applied_level
    }

    fn query(&self, shard: u32, query: Query, is_linearizable: bool) -> Task<'_, Result<Answer, Error>> {
        at_once(self.answer(shard, query, is_linearizable))
    }
    fn query_local(&self, shard: u32, query: &Query) -> Result<Answer, Error> {
        let mut world = self.cluster.world();
        self.check_replica(&world, shard)?;
        match world.replica(self.id, shard).state.query(query) {
            Answer::DueCompactions(mut all) if world.plant == Some(Plant::DropsTombstonesFirst) => {
                // The planted bug: compaction drops tombstones, but keeps the older records of their keys.
                all.iter_mut()
                    .for_each(|due| (due.start_offset, due.tombstones_offset) = (due.dirty_offset, i64::MAX));
                Ok(Answer::DueCompactions(all))
            }
            answer => Ok(answer),
        }
    }
    fn execute(&self, shard: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        at_once(self.propose(shard, command, time_ms))
    }
    fn coordinate(&self, _: u32, _: GroupRequest) -> Task<'_, Result<GroupAnswer, Error>> {
        at_once(Err(Error::NotHere))
    }
    /// Returns the first replica that is up. This member counts itself as up, so it can still believe that it
    /// leads while it is down.
    fn leader(&self, shard: u32) -> Result<Option<u64>, Error> {
        let world = self.cluster.world();
        self.check_replica(&world, shard)?;
        let mut replicas = world.entry(shard).unwrap().serving();
        Ok(replicas.find(|member| *member == self.id || !world.down.contains(member)))
    }
    fn appended(&self, _: u32, _: Vec<(PartitionId, i64)>) -> Option<Task<'static, ()>> {
        None
    }
    fn call(&self, member: u64, request: Request) -> Call {
        let streams = self.cluster.member(member);
        self.send(member, async move { streams.serve(request).await })
    }
    fn clean(&self, job: Job) -> Task<'_, Result<Job, Error>> {
        let pause = self.cluster.sleep(self.cluster.world().clean_ms);
        Box::pin(async {
            pause.await;
            job.run(&Padding).map_err(|_| Error::MalformedBatch)
        })
    }
    fn applications(&self) -> Arc<Applications> {
        self.cluster.world().applications.clone()
    }

    fn with_cache(&self, change: &mut dyn FnMut(&mut SegmentCache)) {
        change(&mut self.cache.lock().unwrap());
    }
}

impl Host for Process {
    fn member(&self) -> u64 {
        self.id
    }
    fn members(&self) -> Arc<Members> {
        self.members.clone()
    }
    fn directory(&self) -> Arc<Directory> {
        let world = self.cluster.world();
        world.stale_directories.get(&self.id).unwrap_or(&world.directory).clone()
    }
    fn confirm_directory(&self) -> Task<'_, Result<(), volumes::Error>> {
        let is_stale = self.cluster.world().stale_directories.contains_key(&self.id);
        at_once(if is_stale { Err(volumes::Error::Unavailable) } else { Ok(()) })
    }
    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), volumes::Error>> {
        Arc::make_mut(&mut self.cluster.world().directory).change(&change, &MEMBERS).unwrap();
        MEMBERS.into_iter().for_each(|id| self.cluster.member(id).volumes().on_directory());
        at_once(Ok(()))
    }
    fn level(&self) -> u32 {
        self.cluster.world().level
    }
    fn write_quorum(&self) -> u32 {
        0
    }
    fn leads(&self, group: u32) -> bool {
        self.leader(group) == Ok(Some(self.id))
    }
    fn owner(&self, _: GroupKind, name: &str, id: u32) -> Option<Box<dyn Owner>> {
        Some(self.cluster.member(self.id).owner(name, id))
    }
    fn is_connected(&self, member: u64) -> bool {
        let world = self.cluster.world();
        !world.down.contains(&member) && !world.down.contains(&self.id)
    }
    fn call(&self, member: u64, request: volumes::Request) -> volumes::Call {
        let is_planted = self.cluster.world().plant == Some(Plant::ReadsItsOwnClockForAll)
            && matches!(request, volumes::Request::Clock);
        let streams = self.cluster.member(if is_planted { self.id } else { member });
        self.send(member, async move { streams.volumes().serve(request).await })
    }
    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), volumes::Error>> {
        self.cluster.world().disks.get_mut(&self.id).unwrap().insert(block, data);
        at_once(Ok(()))
    }
    fn read_block(
        &self,
        block: BlockId,
        offset: u32,
        length: u32,
    ) -> Task<'_, Result<Bytes, volumes::Error>> {
        let data = self.cluster.world().disks[&self.id].get(&block).cloned();
        let range =
            |data: Bytes| data.slice(offset as usize..data.len().min(offset as usize + length as usize));
        at_once(data.map(range).ok_or(volumes::Error::NotHere))
    }
    /// Removes blocks, and checks that they are garbage. Volumes never move in these tests, so no other block
    /// may be removed.
    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), volumes::Error>> {
        let mut world = self.cluster.world();
        for block in blocks {
            let answer = world.log(block.bucket).shard.state.query(&Query::Unlisted(vec![block.blob()]));
            let Answer::Unlisted { blobs, epoch } = answer else { unreachable!() };
            assert!(!blobs.is_empty(), "a listed blob is swept");
            assert!(block.blob().is_fenced(epoch), "a blob is swept that can still be listed");
            world.disks.get_mut(&self.id).unwrap().remove(&block);
            world.removed_blocks += 1;
        }
        at_once(Ok(()))
    }
    fn has_block(&self, block: BlockId) -> bool {
        self.cluster.world().disks[&self.id].contains_key(&block)
    }
    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        self.cluster.world().disks[&self.id].range(from..).map(|(block, _)| *block).take(limit).collect()
    }
    fn usage(&self) -> (u64, u64) {
        (0, 0)
    }
    fn free_space(&self) -> FreeSpace {
        FreeSpace { for_records: true, for_blocks: true }
    }
    fn disk(&self) -> DiskState {
        DiskState::default()
    }
    fn scrub_position(&self) -> Task<'_, Option<ScrubPosition>> {
        at_once(None)
    }
    fn save_scrub_position(&self, _: ScrubPosition) -> Task<'_, ()> {
        at_once(())
    }
    fn log(&self, _: volumes::Severity, _: std::fmt::Arguments<'_>) {}
    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        self.cluster.sleep(ms)
    }
    fn now(&self) -> Now {
        let monotonic_ms = self.cluster.elapsed_ms();
        Now {
            monotonic_ms,
            wall_us: (START_MS + monotonic_ms + self.cluster.world().ahead_ms[&self.id]) * 1000,
        }
    }
    fn nonce(&self) -> u64 {
        self.cluster.world().random.next_u64()
    }
    fn with_state(&self, change: &mut dyn FnMut(&mut MemberState)) {
        change(&mut self.state.lock().unwrap());
    }
}
