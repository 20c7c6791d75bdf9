//! The state of one client of a sharded cache, and what its host sees of it.

mod abandoning;
mod calls;
mod finish;
mod logins;
mod maps;
mod plan;
mod sessions;
mod several;
mod transactions;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::{Bytes, BytesMut};
use quorate_cache::{Connection, Request, Step};
use quorate_commands::{Answer, ClientId, Identity, LocalCall, Origin, Pops, has_only_reads, new_session};
use quorate_resp::Framer;

use crate::frames::error;
use crate::lane::Lane;
use crate::output::Output;
use crate::published::MapId;
use crate::round::{Finish, Round, Shape};
use crate::topology::{ShardId, Topology};
use maps::MapCheck;

/// Reading, planning and calling each pause while this much waits for the next stage.
const PAUSE_BYTES: usize = 1 << 20;

/// The most input or output that is buffered for a client that has not logged in.
const MAX_STRANGER_BYTES: usize = 16 << 10;

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";
const RESERVED: &str = "NOPERM only the proxy of a sharded cache may send this";
const TRY_AGAIN: &str =
    "TRYAGAIN The slot is being moved to another shard, or its shard awaits the first shard's users";

/// What a router asks of its member.
pub trait Host {
    /// Returns the member that leads a shard, if it can be reached. From now on, the host reports changes.
    fn leader(&mut self, shard: ShardId) -> Option<u64>;

    /// Sends a call with a session to the shard's leader, and any other request to where the last one went.
    fn send(&mut self, shard: ShardId, attachment: u32, request: Request);

    /// Offers a call to this member's follower of the shard. Returns `Pending` if that is busy.
    fn read_locally(&mut self, _shard: ShardId, _call: LocalCall) -> Poll<Option<Answer>> {
        Poll::Ready(None)
    }

    /// Begins to copy the first shard's users, settings and code to the others. The outcome goes to
    /// [`Router::on_shared`].
    fn share(&mut self);

    /// Notes that a client is about to see this map, or a part of it.
    fn record_map(&mut self, _map: MapId) {}

    /// Returns whether all members [confirm](crate::Published::can_confirm) this map now. After `Pending`,
    /// the outcome goes to [`Router::on_map_checked`].
    fn confirm_map(&mut self, _map: MapId) -> Poll<bool> {
        Poll::Ready(false)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Poll again.
    Busy,
    /// Poll again after input, output or any event, or at this time.
    Waiting(Option<u64>),
    /// Write the remaining output, and close the socket.
    Closed,
}

/// An open transaction. It stays here until `EXEC`, since only its keys say where it belongs.
struct Transaction {
    requests: Vec<u8>,
    slot: Option<u16>,
    has_several_slots: bool,
    is_doomed: bool,
}

#[derive(Clone, Copy)]
struct Watch {
    slot: u16,
    shard: ShardId,
    /// The transaction must fail.
    is_lost: bool,
}

/// The state of `CLIENT REPLY`. Shards always reply, so that replies can be matched with requests.
#[derive(Default)]
struct Muting {
    is_off: bool,
    skips_next: bool,
    /// The request that was planned last gets no reply.
    is_current: bool,
}

/// A request that is to be planned again.
struct Retry {
    request: Option<Bytes>,
    at_ms: u64,
    since_ms: u64,
    /// The request is a split write, and all its parts have passed their checks.
    is_checked: bool,
}

impl Retry {
    fn new(request: Option<Bytes>, at_ms: u64, since_ms: u64) -> Retry {
        Retry { request, at_ms, since_ms, is_checked: false }
    }
}

pub struct Router {
    id: ClientId,
    is_proxy: bool,
    topology: Arc<Topology>,
    now_ms: u64,
    framer: Framer,
    /// Whole requests that have not been planned.
    requests: Bytes,
    round: Round,
    /// Ordered by their shards.
    lanes: Vec<Lane>,
    /// The shard for requests that any shard can answer.
    home: ShardId,
    output: Output,
    identity: Identity,
    /// `None` until a shard has said it.
    is_authenticated: Option<bool>,
    /// The login has been checked since the last request was planned.
    is_probed: bool,
    /// The request with which another shard can confirm a provisional login.
    provisional_login: Option<Bytes>,
    /// A shard at which the client has subscriptions.
    subscribed_at: Option<ShardId>,
    /// Slots have left this node while the client listened.
    has_lost_slots: bool,
    is_reconciled: bool,
    transaction: Option<Transaction>,
    watch: Option<Watch>,
    /// A request of `CLIENT CACHING`, which goes to the shard of the next command.
    caching: Option<Bytes>,
    /// The shard of the last `SCAN`, and when that was planned.
    scanned: Option<(ShardId, u64)>,
    /// This poll has planned a reply that shows the map.
    shows_map: bool,
    map_check: MapCheck,
    pops: Pops,
    muting: Muting,
    retry: Option<Retry>,
    /// A reply that waits for [`Router::on_shared`].
    unshared: Option<Bytes>,
    is_share_due: bool,
    /// An upper bound on the size of the pushed messages that have not been written.
    pushed_bytes: usize,
    /// The size of the lanes' sessions.
    session_bytes: usize,
    removed_from: Option<ShardId>,
    uncounted_requests: u32,
    active_ms: u64,
    has_input_ended: bool,
    /// No further call is started.
    is_closing: bool,
    /// The client gets no further output.
    is_abandoned: bool,
    /// The router is closing, and keeps only the replies.
    is_winding_down: bool,
    is_congested: bool,
}

impl Router {
    pub fn new(id: ClientId, origin: Origin, topology: Arc<Topology>, is_proxy: bool) -> Router {
        Router {
            id,
            is_proxy,
            home: topology.home(),
            topology,
            now_ms: 0,
            framer: Framer::default(),
            requests: Bytes::new(),
            round: Round::default(),
            lanes: Vec::new(),
            output: Output::default(),
            is_authenticated: origin.is_operator.then_some(true),
            identity: Identity::of(&new_session(origin)),
            is_probed: false,
            provisional_login: None,
            subscribed_at: None,
            has_lost_slots: false,
            is_reconciled: true,
            transaction: None,
            watch: None,
            caching: None,
            scanned: None,
            shows_map: false,
            map_check: MapCheck::NotBegun,
            pops: Pops::default(),
            muting: Muting::default(),
            retry: None,
            unshared: None,
            is_share_due: false,
            pushed_bytes: 0,
            session_bytes: 0,
            removed_from: None,
            uncounted_requests: 0,
            active_ms: 0,
            has_input_ended: false,
            is_closing: false,
            is_abandoned: false,
            is_winding_down: false,
            is_congested: false,
        }
    }

    /// Returns the buffer to which the host appends the client's bytes.
    pub fn input(&mut self) -> &mut BytesMut {
        self.framer.input()
    }

    pub fn wants_input(&self) -> bool {
        let buffered = self.framer.buffered();
        match self.is_authenticated() {
            _ if self.has_input_ended || self.is_closing => false,
            // Many clients write a whole pipeline before they read. And only the end of its input shows that
            // a blocked client has left.
            true => buffered < PAUSE_BYTES || self.is_idle() || self.is_paused() || self.round.can_block,
            false => buffered <= MAX_STRANGER_BYTES,
        }
    }

    /// Makes the router answer the requests that it has, up to one that blocks, and then close.
    pub fn end_input(&mut self) {
        self.has_input_ended = true;
    }

    pub fn has_input_ended(&self) -> bool {
        self.has_input_ended
    }

    pub fn output(&self) -> &VecDeque<Bytes> {
        &self.output.chunks
    }

    pub fn on_written(&mut self, count: usize) {
        self.output.on_written(count);
        self.pops.on_written(count);
        let unwritten = self.output.bytes + self.round.held_bytes;
        self.pushed_bytes = self.pushed_bytes.min(unwritten);
        self.removed_from.take_if(|_| unwritten == 0);
    }

    /// Returns the size of the buffers, which the host must bound.
    pub fn memory(&self) -> usize {
        let queued = self.transaction.as_ref().map_or(0, |it| it.requests.len());
        let input = self.framer.buffered() + self.requests.len() + queued;
        input + self.round.memory() + self.output_memory() + self.session_bytes + self.pops.memory()
    }

    /// Includes the replies that wait for their turn.
    pub fn output_memory(&self) -> usize {
        self.output.bytes + self.output.written_bytes + self.round.held_bytes
    }

    /// Returns a shard that may no longer have data that are in the large buffers.
    pub fn removed_from(&self) -> Option<ShardId> {
        self.removed_from.filter(|_| self.pushed_bytes <= self.output_memory() / 2)
    }

    pub fn is_proxy(&self) -> bool {
        self.is_proxy
    }

    pub fn is_authenticated(&self) -> bool {
        self.is_authenticated == Some(true)
    }

    /// Returns true if the client is known to lack a login.
    pub fn is_refused(&self) -> bool {
        self.is_authenticated == Some(false)
    }

    pub fn user(&self) -> &[u8] {
        self.identity.user()
    }

    /// Returns the number of requests since the last call. Those of one poll all belong to one user.
    pub fn take_request_count(&mut self) -> u32 {
        core::mem::take(&mut self.uncounted_requests)
    }

    /// Returns true if all whole requests have been answered, as of the last poll.
    pub fn is_idle(&self) -> bool {
        self.requests.is_empty()
            && self.round.jobs.is_empty()
            && self.retry.is_none()
            && self.unshared.is_none()
            && !self.awaits_map_check()
    }

    /// Returns true if requests wait for their answers, and all of them, sent or buffered, only read.
    pub fn awaits_only_reads(&self) -> bool {
        let Some(job) = self.round.jobs.get(self.round.head) else { return false };
        let planned = self.round.parts[job.parts.start..].iter().map(|part| &part.request[..]);
        let retried = self.retry.as_ref().and_then(|retry| retry.request.as_deref());
        !self.round.jobs.iter().any(|job| matches!(job.finish, Finish::Checked(_)))
            && planned.chain(retried).chain([&self.requests[..], self.framer.peek()]).all(has_only_reads)
    }

    pub fn set_topology(&mut self, topology: Arc<Topology>) {
        if !self.identity.is_provisional() {
            self.home = topology.home();
        }
        self.lanes.iter_mut().for_each(|lane| lane.is_retired = topology.owner(lane.shard).is_none());
        self.has_lost_slots |= self.lanes.iter().any(|lane| lane.connection.gets_pushes())
            && topology.has_lost_slots(&self.topology);
        self.topology = topology;
        self.is_reconciled = false;
        self.on_leaders_changed();
    }

    pub fn on_leaders_changed(&mut self) {
        self.lanes.iter_mut().for_each(|lane| lane.is_settled = false);
    }

    /// Closes the connection with an error for its next request.
    pub fn fail(&mut self, text: &str) {
        if !core::mem::replace(&mut self.is_closing, true) {
            self.round.add_job(Finish::Reply(error(text)), false);
        }
    }

    pub fn poll(&mut self, host: &mut dyn Host, now_ms: u64) -> Status {
        self.now_ms = now_ms;
        if core::mem::take(&mut self.is_share_due) {
            host.share();
        }
        self.plan(host);
        if core::mem::take(&mut self.shows_map) {
            host.record_map(self.topology.map);
        }
        self.is_closing |= self.has_input_ended && (self.round.can_block || self.is_idle());
        let mut is_busy = false;
        let mut until_ms = self.retry.as_ref().map(|it| it.at_ms).filter(|at_ms| *at_ms > now_ms);
        for at in 0..self.lanes.len() {
            if !self.lanes[at].is_settled || !self.lanes[at].queue.is_empty() {
                let status = self.poll_lane(at, host);
                self.lanes[at].is_settled = status == Status::Waiting(None);
                match status {
                    Status::Waiting(own_ms) => until_ms = until_ms.into_iter().chain(own_ms).min(),
                    Status::Busy | Status::Closed => is_busy = true,
                }
            }
        }
        is_busy |= self.deliver();
        if self.is_closing
            && self.round.head >= self.round.cut.unwrap_or(self.round.jobs.len())
            && !self.lanes.iter().any(|lane| lane.connection.awaits_pop())
        {
            self.detach(host);
            return Status::Closed;
        }
        if is_busy { Status::Busy } else { Status::Waiting(until_ms) }
    }

    /// Ends the client's sessions. The host calls this before it drops the router.
    pub fn detach(&mut self, host: &mut dyn Host) {
        self.is_closing = true;
        for mut lane in self.lanes.drain(..) {
            lane.connection.close();
            if let Step::Send { attachment, request, .. } = lane.connection.poll(None, self.now_ms) {
                host.send(lane.shard, attachment, request);
            }
        }
    }

    fn is_paused(&self) -> bool {
        self.output.bytes >= if self.is_authenticated() { PAUSE_BYTES } else { MAX_STRANGER_BYTES }
            || self.is_congested && self.output.bytes > 0
    }

    fn find_lane(&self, shard: ShardId) -> Result<usize, usize> {
        self.lanes.binary_search_by_key(&shard, |lane| lane.shard)
    }

    /// Returns the lane of a shard. If it is new, the indexes of other lanes change.
    fn lane(&mut self, shard: ShardId) -> &mut Lane {
        let at = self.find_lane(shard).unwrap_or_else(|at| {
            let connection = Connection::new(self.identity.session_after(&[]));
            self.session_bytes += connection.session().len();
            self.lanes.insert(at, Lane { shard, connection, ..Lane::default() });
            at
        });
        &mut self.lanes[at]
    }

    fn add_job(&mut self, finish: Finish) {
        self.round.add_job(finish, self.muting.is_current);
    }

    fn add_part(&mut self, shard: ShardId, shape: Shape, request: Bytes) {
        let part = self.round.add_part(shard, None, shape, request);
        self.lane(shard).queue.push_back(part);
    }

    fn add_slot_part(&mut self, slot: u16, shape: Shape, request: Bytes) {
        let shard = self.topology.shard_of(slot);
        let part = self.round.add_part(shard, Some(slot), shape, request);
        self.lane(shard).queue.push_back(part);
    }

    /// Adds a job with one request for one shard.
    fn ask(&mut self, shard: ShardId, request: Bytes, finish: Finish) {
        self.add_job(finish);
        self.add_part(shard, Shape::Single, request);
    }

    fn reply(&mut self, reply: Bytes) {
        self.add_job(Finish::Reply(reply));
    }
}

/// Returns when to repeat what has been declined since `since_ms`.
fn retry_ms(since_ms: u64, now_ms: u64) -> u64 {
    now_ms + (now_ms.saturating_sub(since_ms) / 4).clamp(2, 50)
}
