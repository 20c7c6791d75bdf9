//! Executes the frequent calls of many connections in batches.
//!
//! An edge thread (a thread that serves HTTP/2 connections) has one [`Batch`] for each keyspace. The thread's
//! connections add the calls that have arrived. Then [`Batch::run`] performs each of these steps once for all
//! calls:
//!
//! | step | cost for a whole batch |
//! |---|---|
//! | replicate writes | one run of the consensus core |
//! | confirm that reads are linearizable | one round trip to other members |
//! | receive the outcomes | one wakeup of the thread |
//! | read the state | one acquisition of the lock for every [`SLICE`] reads |
//!
//! The batch knows nothing of HTTP/2, and never waits. An answer goes back through the call's [`Reply`]. The
//! semantics of requests are in [`grpc::operation`](crate::grpc::operation).
//!
//! # Invariants
//!
//! 1. Each call is answered once, unless its client has cancelled it.
//! 2. A read is confirmed by a quorum, with messages that are sent after the read has arrived.
//! 3. A read that takes long does not delay other calls: it gets a task of its own.

mod apart;
mod inline;

use std::sync::Arc;

use bytes::Bytes;
use http::{Extensions, HeaderMap, HeaderName};
use prost::Message;
use quorate_api::ApiError;
use quorate_api::proto::etcdserverpb as pb;
pub use quorate_egress::Rope;
use quorate_egress::encode;
use quorate_keyspace::LockWait;
use quorate_kv::{Command, Principal};
use quorate_protocol::ReadId;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::Status;

use self::inline::{Inline, is_small, is_small_range};
use super::closing;
use super::counting::CountedReply;
use crate::grpc::admission::Service;
use crate::grpc::consistency::CONSISTENCY;
use crate::grpc::credentials::early_entry;
use crate::grpc::metering::Returned;
use crate::grpc::operation::{KvRequest, KvResponse, Operation, Read, written};
use crate::keyspace::requests::Proposed;
use crate::keyspace::{KeyspaceReplica, StateMachine};
use crate::metrics::rpcs::Rpc;
pub use quorate_etcd_memory::PREFIX_BYTES;
pub use quorate_etcd_memory::reply::Reply;
use quorate_etcd_memory::{Reservation, Window};
use quorate_node::panics::contain;
use quorate_node::replica::conditions::{Deadline, Waited};
use quorate_node::replica::waiters::{Arrival, ByNumber, Inbox};

static FORCE: HeaderName = HeaderName::from_static(quorate_api::metadata::FORCE);

/// The maximum number of reads in progress in one `Batch`.
const MAX_READS: usize = 20_000;

/// The maximum number of reads that are executed before the state's lock is released again.
const SLICE: usize = 64;

/// How many times its size a response takes if its encoding copies the values.
const WHOLE_COPIES: usize = 2;

/// The gRPC methods whose calls a `Batch` handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl Method {
    const ALL: [Method; 4] = [Method::Range, Method::Put, Method::DeleteRange, Method::Txn];

    pub fn of(path: &str) -> Option<Method> {
        Method::ALL.into_iter().find(|method| method.path() == path)
    }

    fn path(self) -> &'static str {
        match self {
            Method::Range => "/etcdserverpb.KV/Range",
            Method::Put => "/etcdserverpb.KV/Put",
            Method::DeleteRange => "/etcdserverpb.KV/DeleteRange",
            Method::Txn => "/etcdserverpb.KV/Txn",
        }
    }
}

/// The headers and extensions of a call.
#[derive(Clone, Copy)]
pub struct CallContext<'a> {
    pub headers: &'a HeaderMap,
    pub extensions: &'a Extensions,
}

struct Call<R> {
    reply: CountedReply<R>,
    deadline: Deadline,
    principal: Principal,
}

pub struct Batch<R: Reply> {
    service: Service,
    group: Arc<KeyspaceReplica>,
    /// The metrics of each `Method`.
    rpcs: [Arc<Rpc>; Method::ALL.len()],
    /// Encoded writes, to be proposed by `run`.
    proposals: Window,
    /// Linearizable reads for which the next call of `run` will ask the leader to confirm its commit index.
    unconfirmed: Vec<(Call<R>, Read)>,
    /// Reads that need no confirmation, to be answered by the next call of `run`.
    serializable: Vec<(Call<R>, Read)>,
    /// Writes in progress, by proposal number.
    writing: ByNumber<Call<R>>,
    /// Reads that wait for the leader to confirm its commit index, keyed by the number of that request.
    confirming: ByNumber<Vec<(Call<R>, Read)>>,
    /// The total number of reads in the batch.
    reads: usize,
    /// Counts the calls that run in tasks of their own: each holds a clone of this `Arc`.
    apart: Arc<()>,
    proposed: Arc<Inbox<Proposed>>,
    confirmed: Arc<Inbox<bool>>,
    /// Buffers for the outcomes taken from `proposed` and `confirmed`, reused to avoid allocations.
    proposed_now: Vec<Arrival<Proposed>>,
    confirmed_now: Vec<Arrival<bool>>,
}

impl<R: Reply> Batch<R> {
    /// Creates a batch. `outcomes` is notified when there is work for [`run`](Self::run).
    pub fn new(group: Arc<KeyspaceReplica>, outcomes: &Arc<Notify>) -> Self {
        let rpcs = &group.shared.metrics.rpcs;
        let rpcs =
            Method::ALL.map(|method| Arc::clone(rpcs.get(method.path()).expect("it is in the proto file")));
        Batch {
            service: Service::new(Arc::clone(&group)),
            rpcs,
            group,
            proposals: Window::default(),
            unconfirmed: Vec::new(),
            serializable: Vec::new(),
            writing: ByNumber::default(),
            confirming: ByNumber::default(),
            reads: 0,
            apart: Arc::new(()),
            proposed: Arc::new(Inbox::new(Arc::clone(outcomes))),
            confirmed: Arc::new(Inbox::new(Arc::clone(outcomes))),
            proposed_now: Vec::new(),
            confirmed_now: Vec::new(),
        }
    }

    /// Adds a call to the batch, for the next `run`. Returns `reply` unused if the gRPC services must handle
    /// the call instead, which happens in these cases:
    /// * The message is malformed. The gRPC library then reports the error.
    /// * The call requests a consistency level, or comes from a web page, or is a forced range.
    /// * The call is forced, and the keyspace is not known to be the target of `quorate follow`.
    /// * This member has not yet applied the log entry that issued the call's token.
    /// * The member that relayed the call knows that keyspaces are closed, but this member does not yet.
    pub fn call(&mut self, method: Method, context: CallContext<'_>, message: Bytes, reply: R) -> Option<R> {
        if early_entry(&self.group, context.headers).is_some()
            || closing::is_in_doubt(&self.group, context.headers)
            || context.headers.contains_key(&CONSISTENCY)
            || context.headers.contains_key(http::header::ORIGIN)
            || context.headers.contains_key(&FORCE) && (method == Method::Range || !self.group.is_following())
        {
            return Some(reply);
        }
        match method {
            Method::Range => self.take::<pb::RangeRequest>(method, context, message, reply),
            Method::Put => self.take::<pb::PutRequest>(method, context, message, reply),
            Method::DeleteRange => self.take::<pb::DeleteRangeRequest>(method, context, message, reply),
            Method::Txn => self.take::<pb::TxnRequest>(method, context, message, reply),
        }
    }

    fn take<T>(&mut self, method: Method, context: CallContext<'_>, message: Bytes, mut reply: R) -> Option<R>
    where
        T: KvRequest + Message + Default,
    {
        if reply.is_cancelled() {
            return None;
        }
        let bytes = PREFIX_BYTES + message.len();
        let Ok(Ok(request)) = contain(|| T::decode(message)) else { return Some(reply) };
        let reply = CountedReply::new(reply, &self.rpcs[method as usize], bytes);
        match contain(|| self.admit(context, request)).unwrap_or(Err(ApiError::Panicked)) {
            Ok((Operation::Read(read), deadline, principal)) => {
                self.read(Call { reply, deadline, principal }, read);
            }
            Ok((Operation::Write(command), deadline, principal)) => {
                self.write(Call { reply, deadline, principal }, command);
            }
            Err(error) => reply.send(Err(error.into())),
        }
        None
    }

    fn admit(
        &self,
        context: CallContext<'_>,
        request: impl KvRequest,
    ) -> Result<(Operation, Deadline, Principal), ApiError> {
        let mut caller = self.service.admit_message(context.headers, context.extensions, &request)?;
        if context.headers.contains_key(&FORCE) {
            caller.identify_copy();
        }
        Ok((request.operation(caller.as_node())?, caller.deadline(), caller.principal()?.clone()))
    }

    fn write(&mut self, mut call: Call<R>, command: Command) {
        if contain(|| self.reserve_inline(&mut call, &command)) != Ok(true) {
            let task = apart::write(Arc::clone(&self.group), call, command, Arc::clone(&self.apart));
            return drop(self.group.node.runtime.spawn(task));
        }
        match self.group.prepare_proposal(&call.principal, &command, &self.proposed) {
            Ok((number, data)) => {
                self.group.node.metrics.pending.inc();
                self.proposals.push((number, data), call.reply.memory().accounts.requests.used() as u64);
                self.writing.insert(number, call);
            }
            Err(error) => call.reply.send(Err(error.into())),
        }
    }

    /// Reserves memory for the records that a write may return. Returns false if that is slow or fails.
    fn reserve_inline(&self, call: &mut Call<R>, command: &Command) -> bool {
        let returned = Returned::by(command);
        if returned.ranges.is_empty() {
            return true;
        }
        let mut reservation = Reservation::new(call.reply.memory(), WHOLE_COPIES);
        let has_room = self.group.check_permission(&call.principal, command).is_ok() && {
            let state = self.group.state.read();
            returned.ranges.iter().all(|range| is_small_range(range, &state))
                && returned.measure(&state, &mut Inline::new(&mut reservation))
        };
        if has_room {
            call.reply.reserve(reservation.into_charge());
        }
        has_room
    }

    fn read(&mut self, call: Call<R>, read: Read) {
        if self.reads + Arc::strong_count(&self.apart) > MAX_READS {
            return call.reply.send(Err(ApiError::TooManyRequests.into()));
        }
        if read.is_serializable()
            && let Err(error) = self.group.check_stale_read()
        {
            return call.reply.send(Err(error.into()));
        }
        self.reads += 1;
        match read.is_serializable() {
            true => self.serializable.push((call, read)),
            false => self.unconfirmed.push((call, read)),
        }
    }

    /// Returns true if calls are waiting for an outcome.
    pub fn is_waiting(&self) -> bool {
        !self.writing.is_empty() || !self.confirming.is_empty()
    }

    /// Returns true if no call is queued or in progress.
    pub fn is_idle(&self) -> bool {
        !self.is_waiting()
            && !self.proposals.has_queued()
            && self.reads == 0
            && Arc::strong_count(&self.apart) == 1
    }

    /// Submits new calls and answers completed ones.
    pub fn run(&mut self) {
        self.propose();
        if !self.unconfirmed.is_empty() {
            self.confirm();
        }
        if self.answer_writes() {
            self.propose();
        }
        self.answer_confirmed();
        let serializable = std::mem::take(&mut self.serializable);
        self.answer_reads(serializable);
    }

    /// Proposes new writes. They stay queued while the window is full, or while they are too far ahead of the
    /// replica's checkpoints. The connections then take turns.
    fn propose(&mut self) {
        if self.proposals.has_queued() {
            let replica = &self.group.replica;
            let now_ms = self.group.node.now_ms();
            let admit = |bytes| replica.unsaved.admit(bytes, now_ms);
            let admitted = self.proposals.take(replica.leadership.round(), now_ms, admit);
            if !admitted.is_empty() {
                self.group.proposer.propose_batched(admitted);
            }
        }
    }

    /// Requests one confirmation of the leader's commit index for all new linearizable reads.
    fn confirm(&mut self) {
        let next = Vec::with_capacity(self.unconfirmed.len());
        let reads = std::mem::replace(&mut self.unconfirmed, next);
        match self.group.replica.reads.register_batched(0, &self.confirmed) {
            Some(number) => {
                self.confirming.insert(number, reads);
                self.group.replica.orderer().read(ReadId(number));
            }
            None => {
                self.reads -= reads.len();
                let refuse = |(call, _): (Call<R>, _)| call.reply.send(Err(ApiError::TooManyRequests.into()));
                reads.into_iter().for_each(refuse);
            }
        }
    }

    /// Returns true if any outcome has arrived.
    fn answer_writes(&mut self) -> bool {
        self.proposed.take_all(&mut self.proposed_now);
        let has_outcomes = !self.proposed_now.is_empty();
        let answering = self.group.answering();
        for (number, outcome) in self.proposed_now.drain(..) {
            let Some(Call { reply, deadline, .. }) = self.writing.remove(&number) else { continue };
            self.proposals.release(number);
            self.group.node.metrics.pending.dec();
            let waited = outcome.map_or(Waited::Stopped, Waited::Done);
            let applied = self.group.proposal_result(waited, deadline).map_err(Status::from);
            reply.send(applied.and_then(|applied| written(answering, applied)).map(encode));
        }
        has_outcomes
    }

    fn answer_confirmed(&mut self) {
        let mut confirmed = std::mem::take(&mut self.confirmed_now);
        self.confirmed.take_all(&mut confirmed);
        for (number, outcome) in confirmed.drain(..) {
            let Some(reads) = self.confirming.remove(&number) else { continue };
            if outcome == Some(true) {
                self.answer_reads(reads);
                continue;
            }
            let waited = outcome.map_or(Waited::Stopped, Waited::Done);
            self.reads -= reads.len();
            for (Call { reply, deadline, .. }, _) in reads {
                if let Err(error) = self.group.read_result(waited.clone(), deadline) {
                    reply.send(Err(error.into()));
                }
            }
        }
        self.confirmed_now = confirmed;
    }

    fn answer_reads(&mut self, ready: Vec<(Call<R>, Read)>) {
        self.reads -= ready.len();
        let mut answers = Vec::with_capacity(ready.len().min(SLICE));
        let mut reads = ready.into_iter();
        while reads.len() > 0 {
            let state = self.group.state.read();
            for (mut call, read) in reads.by_ref().take(SLICE) {
                if call.reply.is_cancelled() {
                    continue;
                }
                let mut wait = LockWait::default();
                let answer = contain(|| self.answer_inline(&mut call, &read, &mut wait, &state));
                if let Some(answer) = answer.unwrap_or(Err(ApiError::Panicked)).transpose() {
                    answers.push((call.reply, answer));
                } else {
                    let task =
                        apart::read(Arc::clone(&self.group), call, read, wait, Arc::clone(&self.apart));
                    self.group.node.runtime.spawn(task);
                }
            }
            drop(state);
            for (reply, answer) in answers.drain(..) {
                reply.send(answer.map(encode).map_err(Status::from));
            }
        }
    }

    /// Returns `None` if the read is large, or must wait for its client, for memory or for a transaction.
    fn answer_inline(
        &self,
        call: &mut Call<R>,
        read: &Read,
        wait: &mut LockWait,
        state: &StateMachine,
    ) -> Result<Option<KvResponse>, ApiError> {
        self.group.check_not_moved(read.is_serializable())?;
        let is_blocked = !read.is_serializable() && read.is_blocked(wait, state);
        if is_blocked || call.reply.is_congested() || !is_small(read, state) {
            return Ok(None);
        }
        let mut reservation = Reservation::new(call.reply.memory(), copies(read));
        let answer =
            read.answer_within(&call.principal, &self.group, state, &mut Inline::new(&mut reservation))?;
        Ok(answer.inspect(|_| call.reply.reserve(reservation.into_charge())))
    }

    /// Drops the calls whose deadline has passed, and those that their clients have cancelled.
    pub fn sweep(&mut self, now: Instant) {
        let group = &self.group;
        let is_over = |call: &mut Call<R>| now >= call.deadline.at || call.reply.is_cancelled();
        let has_ended =
            |number: &u64, call: &mut Call<R>| is_over(call) && !self.proposals.is_awaited(*number);
        for (number, mut call) in Vec::from_iter(self.writing.extract_if(has_ended)) {
            self.proposals.release(number);
            group.proposer.forget(number);
            group.node.metrics.pending.dec();
            if !call.reply.is_cancelled()
                && let Err(error) = group.proposal_result(Waited::Expired, call.deadline)
            {
                call.reply.send(Err(error.into()));
            }
        }
        self.proposals.retain(|number| self.writing.contains_key(&number));
        for reads in self.confirming.values_mut() {
            for (mut call, _) in reads.extract_if(.., |(call, _)| is_over(call)) {
                self.reads -= 1;
                if !call.reply.is_cancelled()
                    && let Err(error) = group.read_result(Waited::Expired, call.deadline)
                {
                    call.reply.send(Err(error.into()));
                }
            }
        }
        for (number, _) in self.confirming.extract_if(|_, reads| reads.is_empty()) {
            group.replica.reads.forget(number);
        }
    }
}

impl<R: Reply> Drop for Batch<R> {
    /// Answers all remaining calls, because the local replica has stopped. Writes whose outcome has already
    /// arrived get that outcome; the other calls fail.
    fn drop(&mut self) {
        self.answer_writes();
        for (number, call) in self.writing.drain() {
            self.group.proposer.forget(number);
            self.group.node.metrics.pending.dec();
            call.reply.send(Err(ApiError::Stopped.into()));
        }
        for (number, reads) in self.confirming.drain() {
            self.group.replica.reads.forget(number);
            self.unconfirmed.extend(reads);
        }
        for (call, _) in self.unconfirmed.drain(..).chain(self.serializable.drain(..)) {
            call.reply.send(Err(ApiError::Stopped.into()));
        }
    }
}

/// Returns how many times its size the response to a read takes while it is encoded.
fn copies(read: &Read) -> usize {
    if matches!(read, Read::Range(_)) { 1 } else { WHOLE_COPIES }
}

/// Encodes a message with its gRPC prefix.
fn encode(answer: KvResponse) -> Rope {
    match answer {
        KvResponse::Range(message) => encode::range(message),
        KvResponse::Put(message) => encode::whole(&message).into(),
        KvResponse::DeleteRange(message) => encode::whole(&message).into(),
        KvResponse::Txn(message) => encode::whole(&message).into(),
    }
}
