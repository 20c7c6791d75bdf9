//! A member's process: the [`Host`] of its [`ObjectStore`], from its start to its crash.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_blocks::{Appended, BlockError};
use quorate_files::{
    Answer, BlockId, Command, DiskState, Error, FreeSpace, Host, MemberState, ObjectStore, Outcome, Query,
    Request, Response, Severity, Task,
};
use quorate_group::Now;
use quorate_kv::{Directory, DirectoryChange, GroupKind, Members};

use quorate_sim_nodes::node::call::Call;
use quorate_volumes::Owner;

use super::executor::{channel, lock};
use super::requests::Sent;
use super::world::{Order, Sim, World, complete, note};
use crate::plant::Plant;

/// The longest time that an operation of a slow disk takes.
const SLOW_DISK_MS: u64 = 1_000;

/// Text that identifies one violation of `Available`: a member refuses to start with its folder of blocks.
/// The module `driver` deliberately starts members with a wrong data directory. A refusal is then correct, so
/// `driver` ignores violations with this text.
pub const NO_START: &str = "does not start";

pub type Reply = Result<Response, Error>;

struct Process {
    sim: Sim,
    id: u64,
    started_ms: u64,
    shared: Mutex<MemberState>,
    /// Blocks that are not synced, although a planted bug has made the member report them as stored.
    unsynced: Arc<Mutex<BTreeSet<BlockId>>>,
}

impl Sim {
    /// Starts a member's object store, unless it is running already or its disk is gone.
    pub fn start(&self, id: u64) {
        let mut world = self.world();
        if world.is_up(id) || !world.members.contains_key(&id) {
            return;
        }
        note!(world, "member {id} starts");
        if let Err(reason) = self.open_folder(&mut world, id) {
            return world.fail("Available", format!("member {id} {NO_START}: {reason}"));
        }
        world.count("stores started");
        world.member(id).started_at = world.stamp();
        let most_skew_ms = if world.random.percent(10) { 10_000 } else { 1_000 };
        world.member(id).skew_ms = world.random.below(most_skew_ms);
        let (started_ms, (shared, unsynced)) = (self.runtime.now(), Default::default());
        let process = Process { sim: self.clone(), id, started_ms, shared, unsynced };
        let files = ObjectStore::new(Arc::new(process), self.settings.files);
        world.member(id).files = Some(files.clone());
        drop(world);
        files.tasks().into_iter().for_each(|task| self.runtime.spawn(Some(id), task));
        self.runtime.spawn(Some(id), self.clone().watch_folder(id));
        if self.settings.store.has_topics {
            self.start_streams(id, &files);
        }
    }

    fn disk_delay(&self, id: u64, usual_ms: u64) -> impl Future<Output = ()> + use<> {
        let is_slow = self.with(|world| world.is_faulty && world.member(id).is_slow);
        self.delay(if is_slow { SLOW_DISK_MS } else { usual_ms })
    }

    /// Sends a request to another member. The future yields `None` if no reply arrives in time.
    fn send(&self, from: u64, to: u64, request: Request) -> impl Future<Output = Option<Reply>> + use<> {
        let (end, reply) = channel();
        let mut world = self.world();
        let number = world.stamp();
        world.waiting.calls.insert(number, end);
        world.orders.push(Order::Send { from, to, call: Box::new(Call::Request(number, request)) });
        let reply = self.runtime.within(self.settings.store.timeout_ms, reply);
        async { reply.await.flatten() }
    }

    /// Handles a message that has arrived at the member `id`.
    pub fn receive(&self, id: u64, from: u64, call: Call) {
        let mut world = self.world();
        match call {
            Call::Reply(number, reply) => complete(&mut world.waiting.calls, number, reply),
            Call::ShardReply(number, reply) => complete(&mut world.waiting.shards, number, reply),
            Call::ShardRequest(number, request) => {
                drop(world);
                self.serve_shard(id, from, number, request);
            }
            Call::Request(number, Request::Execute { .. }) if !world.delivered.insert(number) => {}
            Call::Request(number, request) => {
                let Some(files) = world.files(id) else { return };
                let sim = self.clone();
                self.runtime.spawn(Some(id), async move {
                    let call = Box::new(Call::Reply(number, sim.clone().serve(files, id, request).await));
                    sim.world().orders.push(Order::Send { from: id, to: from, call });
                });
            }
        }
    }

    /// Serves a request, with the planted bug if there is one.
    async fn serve(self, files: ObjectStore, id: u64, request: Request) -> Reply {
        let reply = match (self.plant, request.clone()) {
            (Some(Plant::RemovedTooSoon), Request::Lacks(_)) => Ok(Response::Blocks(Vec::new())),
            (Some(Plant::SettledEarly), Request::Moved { joining, leaving }) => {
                Ok(Response::Volumes([joining, leaving].concat()))
            }
            (Some(Plant::RemovalUnconfirmed), Request::PrepareRemoval { .. }) => Ok(Response::Done),
            (_, request) => match self.serve_wrongly(&files, id, &request).await {
                Some(reply) => reply,
                None => files.serve(request).await,
            },
        };
        if let (Request::Store { block, .. }, Err(Error::NotHere)) = (&request, &reply) {
            let mut world = self.world();
            let is_replica =
                world.view_of(id).group(block.volume).is_some_and(|it| it.replicas.contains(&id));
            if is_replica && world.block_of(*block) == *block {
                world.refused_at = world.stamp();
            }
        }
        if let Request::Derive { .. } = request {
            self.world().count(if reply.is_ok() { "blocks derived" } else { "blocks not derived" });
        }
        if let (Request::PrepareRemoval { .. }, Ok(_)) = (&request, &reply) {
            self.with(|world| world.member(id).agreed_at = world.stamp());
        }
        let is_routine = matches!(request, Request::Full { .. } | Request::Clock)
            || matches!(&request, Request::Heartbeat { missed } if missed.is_empty());
        if !is_routine && !matches!(request, Request::Query { .. } | Request::Execute { .. }) {
            self.with(|world| note!(world, "member {id} serves {request:?} -> {reply:?}"));
        }
        reply
    }

    /// Alters a reply if the planted bug makes the caller misread it. Otherwise returns it unchanged.
    fn misread(&self, caller: u64, request: &Request, reply: Reply) -> Reply {
        match (self.plant, request, &reply) {
            (Some(Plant::OneAckSuffices), Request::Store { block, .. }, Err(_))
                if self.world().members.values().any(|member| member.has_sound(*block)) =>
            {
                Ok(Response::Done)
            }
            (Some(Plant::CommandRepeated), Request::Execute { .. }, Err(Error::OutcomeUnknown)) => {
                Err(Error::Unavailable)
            }
            (Some(Plant::OwnClockTrusted), Request::Clock, Ok(_)) => {
                Ok(Response::Clock { wall_ms: self.world().wall_ms(caller) })
            }
            (Some(_), Request::Read { block, .. }, _) => self.misread_piece(*block, reply),
            _ => reply,
        }
    }
}

impl World {
    /// Ends a member's object store because its process has crashed. With `power`, unsynced writes are lost
    /// or torn.
    pub fn crash(&mut self, id: u64, power: bool) {
        self.runtime.kill(id);
        self.crashed_at = self.stamp();
        let mut random = self.random.fork();
        let member = self.member(id);
        let held = member.block_ids();
        if power {
            member.disk.crash(|bound| random.below(bound));
            member.index_disk.crash(|bound| random.below(bound));
        }
        (member.files, member.blocks, member.streams) = (None, None, None);
        member.survey(&held);
        member.leads.clear();
        self.check_copies("CopiesKept", held);
    }

    fn sync(&mut self, id: u64, appended: Appended) -> Result<(), Error> {
        let member = self.member(id);
        member.open().sync(appended).inspect_err(|error| member.folder.report(error)).map_err(from_disk)
    }

    pub fn wall_ms(&self, id: u64) -> u64 {
        // A task may read the clock while it is dropped, after its member is gone.
        let Some(member) = self.members.get(&id) else { return self.true_ms() };
        (self.true_ms() + member.skew_ms).saturating_add_signed(member.clock_error_ms)
    }
}

fn from_disk(error: BlockError) -> Error {
    match error {
        BlockError::Full => Error::Full,
        BlockError::Damaged { .. } => Error::Damaged,
        _ => Error::Unavailable,
    }
}

impl Process {
    fn wall_ms(&self) -> u64 {
        self.sim.world().wall_ms(self.id)
    }

    fn require_replica(&self, bucket: u32) -> Result<(), Error> {
        let has_replica =
            self.sim.world().view_of(self.id).group(bucket).is_some_and(|group| group.is_held_by(self.id));
        if has_replica { Ok(()) } else { Err(Error::NotHere) }
    }

    fn append(&self, block: BlockId, data: Bytes) -> Result<Appended, Error> {
        let mut world = self.sim.world();
        note!(world, "member {} appends {block:?}", self.id);
        let store = world.view_of(self.id).directory.store_id();
        let member = world.member(self.id);
        if member.folder.failure.is_some() {
            return Err(Error::Unavailable);
        }
        if !member.room.for_blocks && !member.has_sound(block) {
            return Err(Error::Full);
        }
        member.folder.begin_write(store);
        let right = world.check_written(self.id, block, &data);
        let member = world.member(self.id);
        member.written.insert(block, right);
        let appended =
            member.open().append(block.to_key(), data).inspect_err(|error| member.folder.report(error));
        world.check_copies("CopiesKept", [block]);
        appended.map_err(from_disk)
    }
}

impl Host for Process {
    fn member(&self) -> u64 {
        self.id
    }

    fn members(&self) -> Arc<Members> {
        self.sim.world().view_of(self.id).members.clone()
    }

    fn directory(&self) -> Arc<Directory> {
        self.sim.world().view_of(self.id).directory.clone()
    }

    fn confirm_directory(&self) -> Task<'_, Result<(), Error>> {
        Box::pin(async {
            let is_background =
                || self.sim.with(|world| !world.requests.contains_key(&world.runtime.current_task()));
            let is_skipped = self.sim.has(Plant::StaleDirectory)
                || (self.sim.has(Plant::MarkedPieceConfirmed) && is_background());
            if is_skipped { Ok(()) } else { self.sim.confirm_first(self.id).await }
        })
    }

    fn change_directory(&self, change: DirectoryChange) -> Task<'_, Result<(), Error>> {
        Box::pin(self.sim.change_directory(self.id, change))
    }

    fn level(&self) -> u32 {
        quorate_protocol::Levels::OWN.max
    }

    fn write_quorum(&self) -> u32 {
        0
    }

    fn leads(&self, group: u32) -> bool {
        self.sim.world().member(self.id).leads.contains(&group)
    }

    fn other_owner(&self, kind: GroupKind, name: &str, id: u32) -> Option<Box<dyn Owner>> {
        let streams = self.sim.world().streams(self.id).filter(|_| kind == GroupKind::Shard)?;
        Some(streams.owner(name, id))
    }

    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>> {
        Box::pin(async move {
            self.require_replica(bucket)?;
            self.sim.query(self.id, bucket, query).await
        })
    }

    fn execute(&self, bucket: u32, command: Command) -> Task<'_, Result<Outcome, Error>> {
        self.execute_at(bucket, command, self.wall_ms())
    }

    fn execute_at(&self, bucket: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        Box::pin(async move {
            self.require_replica(bucket)?;
            self.sim.execute(self.id, bucket, command, time_ms).await
        })
    }

    fn is_connected(&self, member: u64) -> bool {
        self.sim.world().is_connected(self.id, member)
    }

    fn call(&self, to: u64, request: Request) -> Task<'static, Reply> {
        let (sim, from) = (self.sim.clone(), self.id);
        let to = sim.misdirect(to, &request);
        let stamp = sim.with(World::stamp);
        if let Request::Store { block, .. } = request {
            sim.world().send_block(from, block);
        }
        let reply: Task<'static, Reply> = match sim.with(|world| world.files(to)) {
            Some(files) if to == from => {
                let served = sim.runtime.run(Some(to), sim.clone().serve(files, to, request.clone()));
                Box::pin(async { served.await.unwrap_or(Err(Error::OutcomeUnknown)) })
            }
            Some(_) if sim.has(Plant::HangUnnoticed) && matches!(request, Request::Heartbeat { .. }) => {
                drop(sim.send(from, to, request.clone()));
                Box::pin(async { Ok(Response::Done) })
            }
            Some(_) if self.is_connected(to) => {
                let answered = sim.send(from, to, request.clone());
                Box::pin(async { answered.await.unwrap_or(Err(Error::OutcomeUnknown)) })
            }
            _ => Box::pin(async { Err(Error::Unavailable) }),
        };
        Box::pin(async move {
            let mut reply = reply.await;
            if let Request::Read { block, .. } = request {
                reply = sim.let_conversion_overtake(to, block, reply).await;
            }
            if let Request::Execute { bucket, .. } = request {
                sim.world().end_command(Sent { origin: to, group: bucket, stamp }, &reply);
            }
            sim.misread(from, &request, reply)
        })
    }

    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        Box::pin(async move {
            self.sim.delay(1).await;
            let (appended, sim, id, unsynced) =
                (self.append(block, data)?, self.sim.clone(), self.id, self.unsynced.clone());
            // The sync is a task of its own, so it continues if this task is dropped, as it would on the
            // server's disk thread.
            let synced = self.sim.runtime.run(Some(id), async move {
                sim.disk_delay(id, sim.settings.store.sync_ms).await;
                lock(&unsynced).remove(&block);
                sim.world().sync(id, appended)
            });
            let is_segment = self.sim.world().topics.shards.contains_key(&block.bucket);
            if self.sim.has(Plant::AckBeforeSync) || (self.sim.has(Plant::TailDeletedEarly) && is_segment) {
                lock(&self.unsynced).insert(block);
                return Ok(());
            }
            synced.await.unwrap_or(Err(Error::Unavailable))
        })
    }

    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>> {
        Box::pin(async move {
            // Some reads take so long that a conversion can overtake the reader.
            let is_late = self
                .sim
                .with(|world| world.settings.store.has_erasure && world.is_faulty && world.random.percent(3));
            self.sim.disk_delay(self.id, if is_late { SLOW_DISK_MS } else { 1 }).await;
            let mut world = self.sim.world();
            let member = world.member(self.id);
            if self.sim.has(Plant::ChecksumNotChecked) {
                let raw = member.raw(block).ok_or(Error::NotHere)?;
                return Ok(raw.into_iter().skip(offset as usize).take(length as usize).collect());
            }
            let read = member.open().read(block.to_key(), offset, length);
            if let Err(error) = &read {
                if self.sim.has(Plant::ReadErrorDropsBlock) {
                    _ = member.open().remove(&[block.to_key()]);
                } else if !member.has_io_errors && member.lists(block) && member.has_sound(block) {
                    world.fail("Available", format!("member {} does not read {block:?}: {error}", self.id));
                }
                world.count("reads failed");
                world.check_copies("CopiesKept", [block]);
            }
            read.map_err(from_disk)?.ok_or(Error::NotHere)
        })
    }

    fn remove_blocks(&self, blocks: Vec<BlockId>) -> Task<'_, Result<(), Error>> {
        Box::pin(async move {
            self.sim.disk_delay(self.id, self.sim.settings.store.sync_ms).await;
            let mut world = self.sim.world();
            note!(world, "member {} removes {blocks:?}", self.id);
            let keys: Vec<_> = blocks.iter().map(|block| block.to_key()).collect();
            let to_keep = world.strengths_to_keep(&blocks);
            let member = world.member(self.id);
            if member.folder.failure.is_some() {
                return Err(Error::Unavailable);
            }
            let removed = member.open().remove(&keys).inspect_err(|error| member.folder.report(error));
            *world.counts.entry("blocks removed").or_default() += keys.len() as u64;
            world.check_strengths(to_keep);
            world.check_copies("CopiesKept", blocks);
            removed.map_err(from_disk)
        })
    }

    fn has_block(&self, block: BlockId) -> bool {
        self.sim.world().member(self.id).confirms(block) || lock(&self.unsynced).contains(&block)
    }

    fn try_has_block(&self, block: BlockId) -> Result<bool, Error> {
        let is_stored = self.sim.world().member(self.id).open().try_contains(block.to_key());
        Ok(is_stored.map_err(|_| Error::IndexDamaged)? || lock(&self.unsynced).contains(&block))
    }

    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        let keys = self.sim.world().member(self.id).open().keys(from.to_key(), limit);
        keys.into_iter().map(BlockId::from_key).collect()
    }

    fn try_blocks(&self, from: BlockId, limit: usize) -> Result<Vec<BlockId>, Error> {
        let keys = self.sim.world().member(self.id).open().try_keys(from.to_key(), limit);
        Ok(keys.map_err(|_| Error::IndexDamaged)?.into_iter().map(BlockId::from_key).collect())
    }

    fn verify_listed<'a>(&'a self, blocks: &'a [BlockId]) -> Task<'a, Result<(), Error>> {
        let verify = |block: &BlockId| self.sim.world().member(self.id).open().verify_slot(block.to_key());
        Box::pin(async move { blocks.iter().try_for_each(verify).map_err(|_| Error::IndexDamaged) })
    }

    fn is_index_damaged(&self) -> bool {
        self.sim.world().member(self.id).open().is_index_damaged()
    }

    fn usage(&self) -> (u64, u64) {
        let usage = self.sim.world().member(self.id).open().usage();
        (usage.blocks, usage.bytes)
    }

    fn room(&self) -> FreeSpace {
        self.sim.world().member(self.id).room
    }

    fn disk(&self) -> DiskState {
        let mut world = self.sim.world();
        let member = world.member(self.id);
        DiskState {
            failure: member.folder.failure.clone(),
            used_bytes: member.open().usage().bytes,
            has_unlisted: member.open().has_unlisted(),
        }
    }

    fn log(&self, severity: Severity, message: fmt::Arguments<'_>) {
        self.sim.with(|world| note!(world, "member {} logs {severity:?}: {message}", self.id));
    }

    fn sleep(&self, ms: u64) -> Task<'static, ()> {
        Box::pin(self.sim.runtime.sleep(ms))
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.sim.runtime.now() - self.started_ms, wall_us: self.wall_ms() * 1000 }
    }

    fn nonce(&self) -> u64 {
        self.sim.world().random.next_u64()
    }

    fn with_shared(&self, change: &mut dyn FnMut(&mut MemberState)) {
        change(&mut lock(&self.shared));
    }
}
