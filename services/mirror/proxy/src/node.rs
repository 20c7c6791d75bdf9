//! Steps the mirror, and carries out its effects.
//!
//! Whichever task has an event takes a lock and steps the mirror, so events need no queue. Nothing waits
//! under that lock: an effect sends a datagram, starts or ends a task, or goes to a request or to the disk.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;
use quorate_mirror::{
    Config, Effect, Event, Failure, File, FileId, Message, Mirror, PIECE_BYTES, Piece, Record, RequestId,
    Status, TransferId,
};
use tokio::sync::mpsc;

use crate::audit::Audits;
use crate::counters::{Counter, Counters};
use crate::disk::{Disk, Temporary, write_failure};
use crate::net::Task;
use crate::peers::link::PeerPort;
use crate::pieces::{Arriving, is_damage};
use crate::source::Source;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(25);
const STATUS_INTERVAL: Duration = Duration::from_millis(20);
/// The node logs a warning if a record's timestamp is further ahead of its own clock than this.
const MAX_CLOCK_LEAD: Duration = Duration::from_secs(60);
/// How many files a node remembers as purged. A purge repeats its `Doubt` before each `Ask`.
const MAX_DOUBTED: usize = 256;

pub struct Node {
    pub config: Config,
    pub disk: Arc<Disk>,
    pub link: Option<PeerPort>,
    pub counters: Arc<Counters>,
    /// The addresses in `--join`, other than this node's.
    pub seeds: Mutex<Vec<SocketAddr>>,
    pub audits: Audits,
    pub started: Instant,
    request_ids: Counter,
    state: Mutex<State>,
}

struct State {
    mirror: Mirror,
    requests: HashMap<RequestId, Request>,
    transfers: HashMap<TransferId, Transfer>,
    /// The files that others have purged last. An answer about one confirms its deletion.
    doubted: VecDeque<FileId>,
    has_left: bool,
}

struct Request {
    /// Passes effects to the request's task. The queue stays short, because the mirror waits for the answer
    /// to one effect before it emits the next.
    effects: mpsc::UnboundedSender<Effect>,
    source: Option<Arc<Source>>,
    value: Vec<Temporary>,
}

/// What a transfer has received. A pull that resumes another gets the lock when the other's task has ended.
type Partial = Arc<tokio::sync::Mutex<Option<Arriving>>>;

enum Transfer {
    Running { _task: Task, partial: Partial },
    Finished(Temporary),
}

enum Supplier {
    /// Fetch from the origin on behalf of a client's request; `None` if that request has already ended.
    Origin(Option<Arc<Source>>),
    Peer(SocketAddr),
}

/// A client's request, which the mirror knows until this is dropped.
pub struct Session {
    pub id: RequestId,
    pub effects: mpsc::UnboundedReceiver<Effect>,
    node: Arc<Node>,
}

impl Node {
    pub fn new(
        config: Config,
        seed: u64,
        disk: Arc<Disk>,
        link: Option<PeerPort>,
        counters: Arc<Counters>,
    ) -> Node {
        let mirror = Mirror::new(config, seed);
        let state = Mutex::new(State {
            mirror,
            requests: HashMap::new(),
            transfers: HashMap::new(),
            doubted: VecDeque::new(),
            has_left: false,
        });
        Node {
            config,
            disk,
            link,
            counters,
            seeds: Mutex::default(),
            audits: Audits::new(),
            started: Instant::now(),
            request_ids: Counter::default(),
            state,
        }
    }

    pub fn status(&self) -> Status {
        self.state.lock().mirror.status()
    }

    /// Returns false if the range is empty.
    pub fn has_pieces(&self, file: File, pieces: &Range<u32>) -> bool {
        let state = self.state.lock();
        !pieces.is_empty() && file.pieces_in(pieces).all(|piece| state.mirror.has_piece(piece))
    }

    /// Removes a file from the ring. Returns the nodes that were found, and whether each has confirmed that.
    pub async fn purge(self: &Arc<Self>, file: FileId, gone: &[SocketAddr]) -> Vec<(SocketAddr, bool)> {
        let mut session = self.begin(None);
        self.step(Event::Purge { request: session.id, file, gone: gone.to_vec() });
        session.effects.recv().await;
        let mut confirmations = self.state.lock().mirror.confirmations(session.id);
        if !self.disk.sync_deletions(file).await {
            confirmations.iter_mut().for_each(|(node, is_done)| *is_done &= *node != self.config.own.node);
        }
        confirmations
    }

    /// Waits until the status meets a condition, but not beyond the deadline.
    pub async fn await_status(&self, deadline: Instant, condition: fn(&Status) -> bool) {
        while Instant::now() < deadline && !condition(&self.status()) {
            tokio::time::sleep(STATUS_INTERVAL).await;
        }
    }

    pub fn begin(self: &Arc<Self>, source: Option<Arc<Source>>) -> Session {
        let id = RequestId(self.request_ids.add(1));
        let (sender, effects) = mpsc::unbounded_channel();
        self.state.lock().requests.insert(id, Request { effects: sender, source, value: Vec::new() });
        Session { id, effects, node: self.clone() }
    }

    /// Reports a failed read. The piece is deleted only if the error shows that its file is damaged or lost.
    pub fn report_damage(self: &Arc<Self>, piece: Piece, request: Option<RequestId>, error: &io::Error) {
        if !is_damage(error) {
            if self.counters.unreadable_pieces.add(1).is_power_of_two() {
                tracing::warn!("cannot read a cached piece: {error}");
            }
            if let Some(request) = request {
                self.step(Event::Unreadable(request));
            }
            return;
        }
        // A peer may well ask for a piece that has just been evicted.
        if request.is_some() || error.kind() != io::ErrorKind::NotFound {
            self.counters.damaged_pieces.add(1);
            tracing::warn!("a cached piece is damaged, and is deleted: {error}");
        }
        self.step(Event::Damaged { piece, request });
    }

    /// Leaves the ring, and ends all transfers. Later events are ignored.
    pub fn leave(self: &Arc<Self>) {
        let mut state = self.state.lock();
        self.step_locked(&mut state, Event::Leave);
        state.has_left = true;
        state.transfers.clear();
        state.requests.clear();
    }

    pub fn step(self: &Arc<Self>, event: Event) {
        self.step_locked(&mut self.state.lock(), event);
    }

    fn step_locked(self: &Arc<Self>, state: &mut State, event: Event) {
        if let Event::Receive { message: Message::Doubt { file }, .. } = &event {
            state.doubted.retain(|earlier| earlier != file);
            state.doubted.truncate(MAX_DOUBTED - 1);
            state.doubted.push_front(*file);
        }
        let mut next = (!state.has_left).then_some(event);
        let mut to_itself = VecDeque::new();
        while let Some(event) = next {
            let mut effects = Vec::new();
            state.mirror.step(self.started.elapsed().as_millis() as u64, event, &mut effects);
            for effect in effects {
                self.carry_out(state, effect, &mut to_itself);
            }
            next = to_itself.pop_front();
        }
    }

    fn carry_out(self: &Arc<Self>, state: &mut State, effect: Effect, to_itself: &mut VecDeque<Event>) {
        match effect {
            Effect::Send { to, message } => match &self.link {
                Some(link) if to != link.address => match message {
                    Message::Answer { name, .. } if state.doubted.contains(&FileId(name.0)) => {
                        self.confirm_purge(to, FileId(name.0), message)
                    }
                    _ => link.send(to, &message),
                },
                _ => to_itself.push_back(Event::Receive { from: to, message }),
            },
            Effect::Fetch { transfer, request, piece, bytes } => {
                let origin = Supplier::Origin(state.requests.get(&request).and_then(|it| it.source.clone()));
                state
                    .transfers
                    .insert(transfer, self.start(transfer, origin, piece, bytes, Partial::default()));
            }
            Effect::Pull { transfer, from, piece, bytes, resumes } => {
                let partial = match resumes.and_then(|earlier| state.transfers.remove(&earlier)) {
                    Some(Transfer::Running { partial, .. }) => partial,
                    _ => Partial::default(),
                };
                state
                    .transfers
                    .insert(transfer, self.start(transfer, Supplier::Peer(from), piece, bytes, partial));
            }
            Effect::Cancel(transfer) => drop(state.transfers.remove(&transfer)),
            Effect::Keep { transfer, piece } => {
                if let Some(Transfer::Finished(temporary)) = state.transfers.remove(&transfer) {
                    temporary.keep(piece);
                    self.audits.forget(piece.file);
                }
            }
            Effect::KeepValue { request, file } => {
                let value =
                    state.requests.get_mut(&request).map(|request| std::mem::take(&mut request.value));
                for (temporary, index) in value.unwrap_or_default().into_iter().zip(0..) {
                    temporary.keep(file.piece(index));
                }
            }
            Effect::Delete(piece) => self.disk.delete(piece),
            Effect::SaveRecord(record) => self.save_record(&record),
            Effect::DeleteRecord(name) => self.disk.delete_record(name),
            Effect::SaveNeighbours(nodes) => self.disk.save_neighbours(&nodes),
            Effect::Deliver { request, .. }
            | Effect::Verify { request, .. }
            | Effect::End { request, .. }
            | Effect::Found { request, .. }
            | Effect::Reserved(request) => {
                if let Some(request) = state.requests.get(&request) {
                    _ = request.effects.send(effect);
                }
            }
        }
    }

    /// Sends the answer only once no crash can bring the file back.
    fn confirm_purge(self: &Arc<Self>, to: SocketAddr, file: FileId, answer: Message) {
        let node = self.clone();
        tokio::spawn(async move {
            if node.disk.sync_deletions(file).await
                && let Some(link) = &node.link
            {
                link.send(to, &answer);
            }
        });
    }

    fn save_record(&self, record: &Record) {
        let lead =
            Duration::from_micros(record.time_us).saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default());
        if lead > MAX_CLOCK_LEAD && self.counters.future_records.add(1).is_power_of_two() {
            tracing::warn!(
                "a value's time is {} s ahead: a clock in the ring is or was wrong",
                lead.as_secs()
            );
        }
        self.disk.save_record(record);
    }

    fn start(
        self: &Arc<Self>,
        id: TransferId,
        from: Supplier,
        piece: Piece,
        bytes: u32,
        partial: Partial,
    ) -> Transfer {
        let node = self.clone();
        let shared = partial.clone();
        let work = async move {
            let result = node.receive(id, from, piece, bytes, &mut *shared.lock().await).await;
            let mut state = node.state.lock();
            if state.transfers.remove(&id).is_some() {
                node.counters.failed_transfers.add(result.is_err().into());
                let result = result.map(|file| drop(state.transfers.insert(id, Transfer::Finished(file))));
                node.step_locked(&mut state, Event::Finished { transfer: id, result });
            }
        };
        Transfer::Running { _task: Task::spawn(Box::pin(work)), partial }
    }

    async fn receive(
        self: &Arc<Self>,
        transfer: TransferId,
        from: Supplier,
        piece: Piece,
        bytes: u32,
        partial: &mut Option<Arriving>,
    ) -> Result<Temporary, Failure> {
        let unwritable = |error| write_failure(&error);
        let arriving = match partial {
            Some(arriving) => arriving,
            None => partial.insert(Arriving::create(&self.disk).await.map_err(unwritable)?),
        };
        let mut received = arriving.received;
        let mut due = Instant::now();
        let mut progress = |count: usize| {
            received += count as u32;
            if Instant::now() >= due {
                due = Instant::now() + PROGRESS_INTERVAL;
                self.step(Event::Progress { transfer, bytes: received });
            }
        };
        match from {
            Supplier::Origin(source) => {
                let start = u64::from(piece.index) * PIECE_BYTES;
                let mut part = source.ok_or(Failure::Broken)?.read(start..start + u64::from(bytes)).await?;
                while let Some(chunk) = part.chunk().await? {
                    progress(chunk.len());
                    arriving.append(chunk).await.map_err(unwritable)?;
                }
            }
            Supplier::Peer(holder) => {
                let mut counted = |count| {
                    self.counters.from_peers.add(count);
                    progress(count);
                };
                self.link
                    .as_ref()
                    .ok_or(Failure::Broken)?
                    .pull(holder, piece, bytes, arriving, &self.counters.failed_pulls, &mut counted)
                    .await?;
            }
        }
        partial.take().ok_or(Failure::Disk)?.seal(piece).await.map_err(unwritable)
    }
}

impl Session {
    /// Hands over the pieces of a put, for [`Effect::KeepValue`].
    pub fn stage(&self, value: Vec<Temporary>) {
        if let Some(request) = self.node.state.lock().requests.get_mut(&self.id) {
            request.value = value;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let mut state = self.node.state.lock();
        self.node.step_locked(&mut state, Event::Close(self.id));
        state.requests.remove(&self.id);
    }
}
