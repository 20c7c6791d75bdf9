//! A member's process: the [`Host`] of its [`Files`], from its start to its crash.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_blocks::{Appended, BlockError};
use quorate_files::{
    Answer, BlockId, Command, DiskState, Error, Files, Host, Outcome, Query, Request, Response, Room,
    Severity, Shared, Task,
};
use quorate_group::{FIRST_GROUP, Now};
use quorate_kv::{self as kv, Directory, KeyspaceChange, Members};

use super::executor::lock;
use super::groups::{Proposed, transmitted};
use super::plant::Plant;
use super::settings::Fault;
use super::world::{Sim, World, note};

/// The longest time that an operation of a slow disk takes.
const SLOW_DISK_MS: u64 = 1_000;

type Reply = Result<Response, Error>;

struct Process {
    sim: Sim,
    id: u64,
    started_ms: u64,
    shared: Mutex<Shared>,
    /// The blocks that [`Plant::AckBeforeSync`] claims to have although they are not synced.
    unsynced: Arc<Mutex<BTreeSet<BlockId>>>,
}

impl Sim {
    /// Starts a member, unless it runs or its disk is gone.
    pub fn start(&self, id: u64) {
        let mut world = self.world();
        if world.is_up(id) || world.members.get(&id).is_none_or(|member| member.is_away) {
            return;
        }
        note!(world, "member {id} starts");
        if let Err(reason) = self.open_folder(&mut world, id) {
            return world.fail("Available", format!("member {id} does not start: {reason}"));
        }
        world.member(id).started_at = world.stamp();
        let most_skew_ms = if world.random.percent(10) { 10_000 } else { 1_000 };
        world.member(id).skew_ms = world.random.below(most_skew_ms);
        let (started_ms, (shared, unsynced)) = (self.runtime.now(), Default::default());
        let process = Process { sim: self.clone(), id, started_ms, shared, unsynced };
        let files = Files::new(Arc::new(process), self.settings.files);
        world.member(id).files = Some(files.clone());
        drop(world);
        files.tasks().into_iter().for_each(|task| self.runtime.spawn(Some(id), task));
        self.runtime.spawn(Some(id), self.clone().watch_folder(id));
        self.follow(id);
    }

    fn disk_delay(&self, id: u64, usual_ms: u64) -> impl Future<Output = ()> + use<> {
        let is_slow = self.with(|world| world.is_faulty && world.member(id).is_slow);
        self.delay(if is_slow { SLOW_DISK_MS } else { usual_ms })
    }

    /// Carries a request to a member, and its reply back; `None` if either is lost.
    async fn deliver(self, from: u64, to: u64, request: Request) -> Option<Reply> {
        let is_lost = |world: &mut World| world.cut(from, to).is_some() || world.strikes(Fault::Loss);
        self.delay(self.settings.network_ms).await;
        let files = self.with(|world| world.files(to).filter(|_| !is_lost(world)))?;
        let reply = self.runtime.run(Some(to), self.clone().serve(files, to, transmitted(&request))).await?;
        self.delay(self.settings.network_ms).await;
        let reply = reply.map(|response| transmitted(&response)).map_err(|error| transmitted(&error));
        (!self.with(is_lost)).then_some(reply)
    }

    /// Serves a request, with the planted bug if there is one.
    async fn serve(self, files: Files, id: u64, request: Request) -> Reply {
        let reply = match (self.plant, request.clone()) {
            (Some(Plant::RemovedTooSoon), Request::Lacks(_)) => Ok(Response::Blocks(Vec::new())),
            (Some(Plant::SettledEarly), Request::Moved { joining, leaving }) => {
                Ok(Response::Volumes([joining, leaving].concat()))
            }
            (Some(Plant::RemovalUnconfirmed), Request::PrepareRemoval { .. }) => Ok(Response::Done),
            (_, request) => files.serve(request).await,
        };
        if let (Request::Store { block, .. }, Err(Error::NotHere)) = (&request, &reply) {
            let mut world = self.world();
            if world.view_of(id).group(block.volume).is_some_and(|volume| volume.replicas.contains(&id)) {
                world.refused_at = world.stamp();
            }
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

    /// Returns the reply as the caller sees it under the planted bug.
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
            _ => reply,
        }
    }
}

impl World {
    /// Ends a member's process. If the power fails, unsynced writes are lost or torn.
    pub fn crash(&mut self, id: u64, power: bool) {
        note!(self, "member {id} {}", if power { "loses power" } else { "is killed" });
        self.runtime.kill(id);
        self.crashed_at = self.stamp();
        let (now, mut random) = (self.runtime.now(), self.random.fork());
        let member = self.member(id);
        let held = member.block_ids();
        if power {
            member.disk.crash(|bound| random.below(bound));
        }
        (member.files, member.down_since, member.blocks) = (None, now, None);
        member.survey(&held);
        member.applied = member.applied.saturating_sub(random.below(4) as usize);
        member.leads.clear();
        self.check_copies("CopiesKept", held);
    }

    fn sync(&mut self, id: u64, appended: Appended) -> Result<(), Error> {
        let member = self.member(id);
        member.open().sync(appended).inspect_err(|error| member.folder.report(error)).map_err(from_disk)
    }

    fn wall_ms(&self, id: u64) -> u64 {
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
        member.written.insert(block, data.clone());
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
            let view = self.sim.read(self.id, FIRST_GROUP, |world| world.views.len() - 1).await?;
            if !self.sim.has(Plant::StaleDirectory) {
                self.sim.world().catch_up(self.id, view);
            }
            Ok(())
        })
    }

    fn change_directory(&self, change: KeyspaceChange) -> Task<'_, Result<(), Error>> {
        let sim = self.sim.clone();
        let apply = async move {
            let result = sim.commit(&kv::Command::Keyspace(change));
            Ok((result, sim.with(|world| world.views.len() - 1)))
        };
        Box::pin(async {
            let (result, view) = self.sim.propose(self.id, FIRST_GROUP, apply).await?;
            self.sim.world().catch_up(self.id, view);
            result.map_err(|error| match error {
                kv::Error::KeyspaceExists => Error::BucketExists,
                _ => Error::Unavailable,
            })
        })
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

    fn query(&self, bucket: u32, query: Query) -> Task<'_, Result<Answer, Error>> {
        Box::pin(async move {
            self.require_replica(bucket)?;
            self.sim.read(self.id, bucket, |world| self.sim.answer(world, bucket, query)).await?
        })
    }

    fn execute(&self, bucket: u32, command: Command) -> Task<'_, Result<Outcome, Error>> {
        self.execute_at(bucket, command, self.wall_ms())
    }

    fn execute_at(&self, bucket: u32, command: Command, time_ms: u64) -> Task<'_, Result<Outcome, Error>> {
        Box::pin(async move {
            self.require_replica(bucket)?;
            let proposed = Proposed { time_ms, true_ms: self.sim.with(|world| world.true_ms()) };
            self.sim.propose(self.id, bucket, self.sim.clone().apply(bucket, command, proposed)).await
        })
    }

    fn is_connected(&self, member: u64) -> bool {
        let world = self.sim.world();
        world.is_up(member) && world.cut(self.id, member) != Some(true)
    }

    fn call(&self, to: u64, request: Request) -> Task<'static, Reply> {
        let (sim, from) = (self.sim.clone(), self.id);
        let reply: Task<'static, Reply> = match sim.with(|world| world.files(to)) {
            Some(files) if to == from => {
                let served = sim.runtime.run(Some(to), sim.clone().serve(files, to, request.clone()));
                Box::pin(async { served.await.unwrap_or(Err(Error::OutcomeUnknown)) })
            }
            Some(_) if sim.has(Plant::HangUnnoticed) && matches!(request, Request::Heartbeat { .. }) => {
                drop(sim.runtime.run(None, sim.clone().deliver(from, to, request.clone())));
                Box::pin(async { Ok(Response::Done) })
            }
            Some(_) if self.is_connected(to) => {
                if !matches!(request, Request::Execute { .. })
                    && sim.with(|world| world.strikes(Fault::Duplicates))
                {
                    drop(sim.runtime.run(None, sim.clone().deliver(from, to, request.clone())));
                }
                let delivered = sim.runtime.run(None, sim.clone().deliver(from, to, request.clone()));
                let answered = sim.runtime.within(sim.settings.timeout_ms, async {
                    match delivered.await.flatten() {
                        Some(reply) => reply,
                        None => std::future::pending().await,
                    }
                });
                Box::pin(async { answered.await.unwrap_or(Err(Error::OutcomeUnknown)) })
            }
            _ => Box::pin(async { Err(Error::Unavailable) }),
        };
        Box::pin(async move { sim.misread(from, &request, reply.await) })
    }

    fn write_block(&self, block: BlockId, data: Bytes) -> Task<'_, Result<(), Error>> {
        Box::pin(async move {
            self.sim.delay(1).await;
            let (appended, sim, id, unsynced) =
                (self.append(block, data)?, self.sim.clone(), self.id, self.unsynced.clone());
            // As on a thread of its own, the sync goes on if this task is dropped.
            let synced = self.sim.runtime.run(Some(id), async move {
                sim.disk_delay(id, sim.settings.sync_ms).await;
                lock(&unsynced).remove(&block);
                sim.world().sync(id, appended)
            });
            if self.sim.has(Plant::AckBeforeSync) {
                lock(&self.unsynced).insert(block);
                return Ok(());
            }
            synced.await.unwrap_or(Err(Error::Unavailable))
        })
    }

    fn read_block(&self, block: BlockId, offset: u32, length: u32) -> Task<'_, Result<Bytes, Error>> {
        Box::pin(async move {
            self.sim.disk_delay(self.id, 1).await;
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
                } else if !member.has_io_errors && member.has_sound(block) {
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
            self.sim.disk_delay(self.id, self.sim.settings.sync_ms).await;
            let mut world = self.sim.world();
            note!(world, "member {} removes {blocks:?}", self.id);
            let keys: Vec<_> = blocks.iter().map(|block| block.to_key()).collect();
            let member = world.member(self.id);
            if member.folder.failure.is_some() {
                return Err(Error::Unavailable);
            }
            let removed = member.open().remove(&keys).inspect_err(|error| member.folder.report(error));
            *world.counts.entry("blocks removed").or_default() += keys.len() as u64;
            world.check_copies("CopiesKept", blocks);
            removed.map_err(from_disk)
        })
    }

    fn has_block(&self, block: BlockId) -> bool {
        self.sim.world().member(self.id).confirms(block) || lock(&self.unsynced).contains(&block)
    }

    fn blocks(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        let keys = self.sim.world().member(self.id).open().keys(from.to_key(), limit);
        keys.into_iter().map(BlockId::from_key).collect()
    }

    fn usage(&self) -> (u64, u64) {
        let usage = self.sim.world().member(self.id).open().usage();
        (usage.blocks, usage.bytes)
    }

    fn room(&self) -> Room {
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

    fn with_shared(&self, change: &mut dyn FnMut(&mut Shared)) {
        change(&mut lock(&self.shared));
    }
}
