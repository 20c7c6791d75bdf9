//! Runs a replica's [`Machine`], and carries out its outputs.
//!
//! A small batch of committed entries is applied by the thread that submits it, and a large one by the apply
//! pool (see [`combiner`](crate::node::combiner)). Either way, the entries are decoded without a lock. They
//! are then applied under the state's write lock, a few at a time, so that readers are not stalled. The
//! machine handles all its other inputs under the read lock. The outputs are carried out without a lock.
//!
//! If the index is paged, applying reads from the disk. All batches then go to the pool, which fetches their
//! pages before it takes the write lock.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockUpgradableReadGuard, RwLockWriteGuard};
use quorate_group::machine::{Content, Decoded, Input, Output, UnknownEntry, decode};
use quorate_group::{GroupId, Kind, Machine, Now, Replicated};
use quorate_kv::{Position, State};
use quorate_protocol::{Entry, NodeId};
use quorate_storage::{Image, StorageError, Store};
use quorate_wire::{PeerRequest, PeerResponse};

use super::checkpoint::{Schedule, checkpoint};
use super::handles::{AnyMachine, ApplyInput};
use super::proposals::{Origin, Proposer};
use super::{Replica, ticks};
use crate::node::ManagerInput;
use crate::node::combiner::{Combiner, Work};
use crate::node::log_input::LogInput;
use crate::node::panics::uncontained;

/// The maximum number of commands that are applied before the state's lock is released again.
const SLICE: usize = 128;

/// The thread that runs the orderer applies a batch of up to this many committed entries itself. It leaves a
/// larger batch to the apply pool.
const MAX_APPLIED_INLINE: usize = 64;

/// It also leaves a batch to the pool if readers keep the state for this long. That thread may be the log's
/// or a peer connection's, for which all groups wait.
const MAX_INLINE_WAIT: Duration = Duration::from_millis(1);

type StateOf<H> = <<H as KindHost>::Kind as Kind>::State;
type CommandOf<H> = <<H as KindHost>::Kind as Kind>::Command;
type InputOf<H> = <<H as KindHost>::Kind as Kind>::Input;
type OutputOf<H> = <<H as KindHost>::Kind as Kind>::Output;

/// The host of a kind's machine in the server. It carries out the machine's outputs, and serves the group's
/// clients.
pub trait KindHost: Sized + Send + Sync + 'static {
    type Kind: Kind<State: Replicated<Storage = Store>, Input: Send, Output: Send>;

    /// What a client gets when its command has been applied.
    type Outcome: Send;

    /// Whether to shrink the state file when a compaction leaves it nearly empty. Shrinking makes clients
    /// wait for a few fsyncs.
    const SHRINKS_FILE: bool = false;

    /// Whether a large index moves into the state file. Replicas then also catch up with incremental
    /// snapshots, so the kind must keep all its state in the store.
    const CAN_PAGE_INDEX: bool = false;

    /// Whether a single entry can take long to apply. All batches then go to the pool.
    const HAS_SLOW_ENTRIES: bool = false;

    const CHECKPOINTS: Schedule = Schedule::DEFAULT;

    fn replica(&self) -> &Arc<Replica>;

    fn state(&self) -> &RwLock<StateOf<Self>>;

    fn machine(&self) -> &SharedMachine<Self>;

    fn proposer(&self) -> &Proposer<Self::Outcome>;

    /// Returns the member and the request that proposed an entry. Returns `None` for types of entries that no
    /// client waits for.
    fn origin_of(entry: &Bytes) -> Option<Origin>;

    /// Encodes a command that changes nothing.
    fn encode_noop(&self, origin: Origin) -> Bytes;

    /// Returns the wall-clock time that the kind sees: see [`Now::wall_us`].
    fn wall_us(&self) -> u64 {
        let node = &self.replica().node;
        node.clock_lead.correct(ticks::wall_us(), node.level.get())
    }

    /// Reads what a command will need from a paged index, so that it is cached when the command is applied.
    fn prefetch(_state: &StateOf<Self>, _command: &CommandOf<Self>) {}

    /// Called after entries were applied, while the state is still locked, so before any other thread can see
    /// their effects.
    fn on_applied(&self, _state: &StateOf<Self>, _outputs: &[OutputOf<Self>]) {}

    /// Like `on_applied`, after a snapshot has replaced the state.
    fn on_installed(&self, _state: &StateOf<Self>) {}

    /// Acts on the state machine's outputs. This includes [passing](Proposer::complete) the outcomes of
    /// proposals to the clients that wait for them.
    fn carry_out(&self, outputs: Vec<OutputOf<Self>>);

    /// Returns the groups that take part in this replica's undecided transactions. Called only while the kind
    /// [is active](Kind::is_active).
    fn undecided_groups(&self) -> Vec<GroupId> {
        Vec::new()
    }

    /// Answers another member's request. This may take as long as a write, and the connection's thread waits
    /// meanwhile.
    fn answer(&self, _request: PeerRequest) -> PeerResponse {
        PeerResponse::Unsupported
    }
}

/// A machine behind a lock, so that its host can inspect it and submit inputs to it from any thread.
pub struct SharedMachine<H: KindHost> {
    machine: Mutex<Machine<H::Kind>>,
    applier: OnceLock<Weak<Running<H>>>,
}

impl<H: KindHost> SharedMachine<H> {
    pub fn new(kind: H::Kind, state: &StateOf<H>) -> Self {
        SharedMachine { machine: Mutex::new(Machine::new(kind, state)), applier: OnceLock::new() }
    }

    /// Locks the machine. A caller that also needs the state must lock the state first.
    pub fn lock(&self) -> MutexGuard<'_, Machine<H::Kind>> {
        self.machine.lock()
    }

    /// Submits an input to the machine. If the replica has not started yet or has stopped, the input is
    /// dropped.
    pub fn submit(&self, input: InputOf<H>) {
        if let Some(running) = self.applier.get().and_then(Weak::upgrade) {
            running.submit_or_defer(Queued::Kind(input));
        }
    }
}

/// Starts the state machine of `host`, and returns the type-erased handle through which the replica uses it.
pub fn start<H: KindHost>(host: &Arc<H>) -> Arc<dyn AnyMachine> {
    let mut applier = Applier { host: Arc::clone(host), outputs: Vec::new() };
    applier.step(Input::Restored);
    let applier =
        Combiner::metered(applier, &host.replica().node.pools.apply, Arc::clone(&host.replica().meter));
    let running = Arc::new(Running { host: Arc::clone(host), applier, has_deferred: false.into() });
    assert!(host.machine().applier.set(Arc::downgrade(&running)).is_ok(), "a machine is started once");
    running
}

fn fail_lost_proposals<H: KindHost>(host: &Arc<H>, leader: NodeId) {
    let before = host.proposer().next_request();
    let owner = Arc::clone(host);
    host.replica().node.runtime.spawn(async move {
        owner.proposer().fail_lost(before, leader, |origin| owner.encode_noop(origin)).await;
    });
}

struct Running<H: KindHost> {
    host: Arc<H>,
    applier: Arc<Combiner<Applier<H>>>,
    /// The last input was left to the pool, so the next one could find entries still queued.
    has_deferred: AtomicBool,
}

impl<H: KindHost> Running<H> {
    /// Processes an input on this thread, unless that would take long.
    fn submit_or_defer(&self, input: Queued<InputOf<H>>) {
        let state = self.host.state();
        let entries = if let Queued::Any(ApplyInput::Entries(entries)) = &input { entries.len() } else { 0 };
        let may_write = entries > 0 || self.has_deferred.load(Ordering::Relaxed);
        let is_slow = entries > MAX_APPLIED_INLINE
            || may_write && H::HAS_SLOW_ENTRIES
            || may_write && self.host.replica().is_index_paged.load(Ordering::Relaxed)
            || state.try_read().is_none()
            || may_write && state.is_locked() && state.try_write_for(MAX_INLINE_WAIT).is_none();
        self.has_deferred.store(is_slow, Ordering::Relaxed);
        if is_slow { self.applier.defer(input) } else { self.applier.submit(input) }
    }
}

impl<H: KindHost> AnyMachine for Running<H> {
    fn submit(&self, input: ApplyInput) {
        match &input {
            // The caller blocks until these inputs are processed. So process them on the calling thread,
            // since the pool may have no free worker.
            ApplyInput::Install(..) | ApplyInput::Checkpoint(_) => {
                self.applier.run_blocking([Queued::Any(input)])
            }
            _ => self.submit_or_defer(Queued::Any(input)),
        }
    }

    fn is_running(&self) -> bool {
        self.applier.is_running()
    }

    fn join(&self) {
        self.applier.join();
    }

    fn lock_shared(&self, read: &mut dyn FnMut(&State<Store>)) {
        read(self.host.state().read().store());
    }

    fn lock_exclusive(&self, is_saving: bool, write: &mut dyn FnMut(&mut State<Store>)) {
        let mut state = self.host.state().write();
        if is_saving {
            // The caller finds that the replica has failed.
            _ = self.host.replica().contain(|| state.save());
        }
        uncontained(|| write(state.store_mut()));
        // A compaction takes the lock again at once, and would starve those that wait.
        RwLockWriteGuard::unlock_fair(state);
    }

    fn answer(&self, request: PeerRequest) -> PeerResponse {
        match request {
            _ if self.host.replica().has_failed() => PeerResponse::Unsupported,
            PeerRequest::Position if H::CAN_PAGE_INDEX => {
                let Position { applied_index, revision } =
                    Position::of(self.host.state().read().store().meta());
                PeerResponse::Position { applied_index, revision }
            }
            request => self.host.answer(request),
        }
    }

    fn undecided_groups(&self) -> Vec<GroupId> {
        match self.host.replica().machine_needs_ticks.load(Ordering::Relaxed) {
            true => self.host.undecided_groups(),
            false => Vec::new(),
        }
    }

    fn checkpoints(&self) -> Schedule {
        H::CHECKPOINTS
    }

    fn shrinks_file(&self) -> bool {
        H::SHRINKS_FILE
    }

    fn can_page_index(&self) -> bool {
        H::CAN_PAGE_INDEX
    }

    fn move_index_to_file(&self) -> bool {
        let replica = self.host.replica();
        let state = self.host.state().upgradable_read();
        let Ok(Some(prepared)) = replica.contain(|| state.store().prepare_paging()) else { return false };
        let mut state = RwLockUpgradableReadGuard::upgrade(state);
        let former = replica.contain(|| state.store_mut().finish_paging(prepared));
        replica.count_memory(state.store());
        // The former index is freed after the lock is released.
        drop(state);
        former.is_ok()
    }

    fn fail_requests(&self) {
        self.host.proposer().close();
    }
}

enum Queued<I> {
    Any(ApplyInput),
    Kind(I),
}

struct Applier<H: KindHost> {
    host: Arc<H>,
    /// A buffer for the machine's outputs, reused to avoid allocations.
    outputs: Vec<Output<OutputOf<H>>>,
}

impl<H: KindHost> Work for Applier<H> {
    type Input = Queued<InputOf<H>>;

    fn work(&mut self, inputs: &mut Vec<Self::Input>) -> bool {
        for input in inputs.drain(..) {
            match input {
                _ if self.host.replica().has_failed() => return false,
                Queued::Kind(input) => self.step(Input::Kind(input)),
                Queued::Any(ApplyInput::Stop) => return false,
                Queued::Any(input) => {
                    if let Err(reason) = self.take(input) {
                        self.host.replica().node.stop_signal.fail(reason);
                        return false;
                    }
                }
            }
        }
        true
    }
}

impl<H: KindHost> Applier<H> {
    /// Processes one input. If this fails, the member must stop, and the error says why.
    fn take(&mut self, input: ApplyInput) -> Result<(), String> {
        match input {
            ApplyInput::Entries(entries) => {
                self.apply(entries).map_err(|error| format!("group {} {error}", self.host.replica().id))?
            }
            ApplyInput::ReadsConfirmed(ids, index) => self.step(Input::ReadsConfirmed { ids, index }),
            ApplyInput::Role { role, round } => self.step(Input::Role { role, round }),
            ApplyInput::Dropped(proposals, reason) => {
                self.host.proposer().fail_dropped(proposals.iter().filter_map(H::origin_of), reason);
                self.step(Input::Dropped(proposals));
            }
            ApplyInput::Ticks(count) => (0..count).for_each(|_| self.step(Input::Tick)),
            // The orderer waits on `done`, and also continues when `done` is dropped. After a failure,
            // `install` has raised the stop signal by then.
            ApplyInput::Install(image, done) => {
                if self.install(&image).is_ok() {
                    _ = done.send(());
                }
            }
            ApplyInput::Checkpoint(done) => match checkpoint(self.host.replica()) {
                Ok(_) => _ = done.send(()),
                Err(_) if self.host.replica().has_failed() => {}
                Err(error) => return Err(error.to_string()),
            },
            ApplyInput::Stop => {}
        }
        Ok(())
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.host.replica().node.now_ms(), wall_us: self.host.wall_us() }
    }

    fn step(&mut self, input: Input<InputOf<H>>) {
        let state = self.host.state().read();
        let mut machine = self.host.machine().lock();
        let now = self.now();
        let step = || {
            machine.step(&state, input, now, &mut self.outputs);
            machine.is_active(&state)
        };
        let Ok(is_active) = self.host.replica().contain(step) else { return };
        self.host.replica().set_machine_needs_ticks(is_active);
        drop((machine, state));
        self.carry_out();
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<(), UnknownEntry> {
        let (mut entries, mut slice) = (entries.into_iter(), Vec::new());
        while let count @ 1.. = entries.len().min(SLICE) {
            let (replica, begun) = (self.host.replica(), Instant::now());
            slice.reserve_exact(count);
            let mut bytes = 0;
            for entry in entries.by_ref().take(count) {
                bytes += entry.data.len();
                let decoded = replica.contain(|| decode::<H::Kind>(entry, replica.node.config.max_level));
                let Ok(decoded) = decoded else { return Ok(()) };
                slice.push(decoded?);
            }
            self.prefetch(&slice);
            let mut state = self.host.state().write();
            let mut machine = self.host.machine().lock();
            let now = self.now();
            let apply = || {
                machine.apply(&mut state, slice.drain(..), now, &mut self.outputs);
                machine.is_active(&state)
            };
            let Ok(is_active) = replica.contain(apply) else { return Ok(()) };
            replica.set_machine_needs_ticks(is_active);
            drop(machine);
            let of_kind = self.outputs.iter().find_map(|output| {
                if let Output::Kind(outputs) = output { Some(&outputs[..]) } else { None }
            });
            if replica.contain(|| self.host.on_applied(&state, of_kind.unwrap_or_default())).is_err() {
                return Ok(());
            }
            replica.count_memory(state.store());
            replica.unsaved_log.add(bytes);
            let applied = state.store().meta().applied_index;
            drop(state);
            replica.set_applied(applied);
            self.carry_out();
            self.measure(begun, count);
        }
        Ok(())
    }

    fn prefetch(&self, entries: &[Decoded<CommandOf<H>>]) {
        let replica = self.host.replica();
        if replica.is_index_paged.load(Ordering::Relaxed) {
            for entry in entries {
                if let Content::Command(command) = &entry.content {
                    _ = replica.contain(|| H::prefetch(&self.host.state().read(), command));
                }
            }
        }
    }

    fn measure(&self, begun: Instant, entries: usize) {
        let node = &self.host.replica().node;
        let taken = begun.elapsed();
        node.metrics.apply.observe(taken.as_secs_f64());
        if taken > node.config.warning_apply_duration {
            node.metrics.slow_applies.inc();
            let group = self.host.replica().name();
            tracing::warn!(group, ?taken, entries, "applying entries takes long (--warning-apply-duration)");
        }
    }

    fn carry_out(&mut self) {
        let replica = self.host.replica();
        for output in self.outputs.drain(..) {
            match output {
                Output::Kind(outputs) => _ = replica.contain(|| self.host.carry_out(outputs)),
                Output::LeaderCommands { round, commands } => {
                    replica.orderer().propose_as_leader(round, commands)
                }
                Output::ReadsReady(ids) => replica.reads.complete(ids.into_iter().map(|id| (id.0, true))),
                Output::Members { table, membership } => replica.members_applied(&table, &membership),
                Output::NeedsTarget => replica.update_target(),
                Output::NewLeader(leader) => fail_lost_proposals(&self.host, leader),
                Output::Directory => replica.node.manager.send(ManagerInput::Directory),
                Output::Level(level) => replica.node.log.send(LogInput::Level(level)),
            }
        }
    }

    fn install(&mut self, image: &Image) -> Result<(), StorageError> {
        let (replica, index) = (self.host.replica(), image.meta.applied_index);
        let no_checkpoint = replica.files_lock.lock();
        let installed = if image.base.is_some() { self.catch_up(image) } else { self.replace_state(image) };
        // No checkpoint may follow a failure, so the signal is raised while the lock is still held.
        installed.inspect_err(|error| replica.node.stop_signal.fail(error.to_string()))?;
        drop(no_checkpoint);
        replica.set_applied(index);
        tracing::info!(index, after_revision = image.base, "a snapshot from the leader is installed");
        self.step(Input::Restored);
        Ok(())
    }

    fn replace_state(&self, image: &Image) -> Result<(), StorageError> {
        let replica = self.host.replica();
        let files = &self.host.replica().files;
        let mut store = Store::install(&files.directory, image, &files.options)?;
        store.set_page_cache(&replica.node.accounts.page_cache);
        let new = files.restore(State::restore(store))?;
        let mut state = self.host.state().write();
        let old = std::mem::replace(&mut *state, new);
        self.host.on_installed(&state);
        replica.count_memory(state.store());
        // The old state, with its file, is freed after the lock is released.
        drop((state, old));
        Ok(())
    }

    fn catch_up(&self, image: &Image) -> Result<(), StorageError> {
        let replica = self.host.replica();
        let mut lock = |work: &mut dyn FnMut(&mut State<Store>)| {
            let mut state = self.host.state().write();
            work(state.store_mut());
            replica.count_memory(state.store());
            RwLockWriteGuard::unlock_fair(state);
        };
        image.apply_to(&mut lock, &replica.files.options)?;
        self.host.on_installed(&self.host.state().read());
        Ok(())
    }
}
