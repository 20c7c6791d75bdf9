//! The store as the resource of atomic commit, and the commands that wait for its locks.

use alloc::vec::Vec;
use core::marker::PhantomData;

use bytes::Bytes;
use quorate_commit::{Evaluation, Resource, Span, Timestamp, TxnId, Work};
use quorate_kv::{Command, Event, Outcome, Principal, State, Storage, Txn, TxnOutcome};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use crate::Codec;

/// An entry whose command has to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub entry: Bytes,
    pub work: Work,
}

/// The waiting commands, in the order of the log: what an image has of the resource. The store has files of its own.
#[derive(Clone, Debug, Default)]
pub struct BlockedCommands(Vec<Waiting>);

pub struct Data<S: Storage, C> {
    state: State<S>,
    waits: BlockedCommands,
    /// Of transactions, until the host takes them.
    events: Vec<(i64, Vec<Event>)>,
    codec: PhantomData<C>,
}

/// Returns true if the work must not come before one of these.
pub fn is_behind(waiting: &[Waiting], work: &Work) -> bool {
    let touches =
        |one: &[Span], two: &[Span]| one.iter().any(|span| two.iter().any(|other| span.overlaps(other)));
    waiting.iter().any(|before| {
        touches(&before.work.writes, &work.writes)
            || touches(&before.work.writes, &work.reads)
            || touches(&before.work.reads, &work.writes)
    })
}

impl<S: Storage, C> Data<S, C> {
    pub fn new(state: State<S>) -> Self {
        BlockedCommands::default().complete(state)
    }

    pub fn state(&self) -> &State<S> {
        &self.state
    }

    pub fn state_mut(&mut self) -> &mut State<S> {
        &mut self.state
    }

    pub fn has_waiting(&self) -> bool {
        !self.waits.0.is_empty()
    }

    pub fn waiting(&self) -> &[Waiting] {
        &self.waits.0
    }

    pub fn is_behind(&self, work: &Work) -> bool {
        is_behind(&self.waits.0, work)
    }

    pub fn wait(&mut self, waiting: Waiting) {
        self.waits.0.push(waiting);
    }

    /// The command at this place waits no longer.
    pub fn unblock(&mut self, at: usize) -> Waiting {
        self.waits.0.remove(at)
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub fn take_events(&mut self) -> Vec<(i64, Vec<Event>)> {
        core::mem::take(&mut self.events)
    }
}

impl BlockedCommands {
    pub fn complete<S: Storage, C>(self, state: State<S>) -> Data<S, C> {
        Data { state, waits: self, events: Vec::new(), codec: PhantomData }
    }
}

impl<S: Storage, C: Codec> Resource for Data<S, C> {
    fn evaluate(&self, payload: &Bytes) -> Evaluation {
        let compared = C::decode_txn(payload).map(|txn| Txn { compare: txn.compare, ..Txn::default() });
        // Without operations there is nothing to refuse.
        let holds = compared.is_some_and(|txn| self.state.txn_read(&txn).is_ok_and(|found| found.succeeded));
        Evaluation { holds, answer: Bytes::new() }
    }

    fn commit(&mut self, _: TxnId, _: Timestamp, payload: &Bytes, first: bool) -> Bytes {
        let Some(txn) = C::decode_txn(payload) else { return Bytes::new() };
        // All keyspaces take the same branch, whatever the comparisons here say.
        let operations = if first { txn.success } else { txn.failure };
        let branch = Txn { success: operations, ..Txn::default() };
        let command = Command::Txn(alloc::boxed::Box::new(branch));
        // Who may do this was decided before it began.
        let applied = self.state.execute_by(&Principal::Node, 0, &command);
        if !applied.events.is_empty() {
            self.events.push((applied.revision, applied.events));
        }
        let outcome = match applied.outcome {
            Ok(Outcome::Txn(outcome)) => TxnOutcome { succeeded: first, ..outcome },
            // The host lets no operations in that can be refused.
            _ => TxnOutcome { succeeded: first, ..TxnOutcome::default() },
        };
        C::encode_result(applied.revision, outcome)
    }

    /// Reads as of a timestamp are not offered: revisions have none.
    fn read(&self, _: Timestamp, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn encode(&self, out: &mut Writer) {
        self.waits.encode(out);
    }

    fn decode(_: &mut Reader) -> Result<Self, Malformed> {
        Err(Malformed("a keyspace is restored from its store"))
    }
}

/// For decoding an image only.
impl Resource for BlockedCommands {
    fn evaluate(&self, _: &Bytes) -> Evaluation {
        Evaluation::default()
    }

    fn commit(&mut self, _: TxnId, _: Timestamp, _: &Bytes, _: bool) -> Bytes {
        Bytes::new()
    }

    fn read(&self, _: Timestamp, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn encode(&self, out: &mut Writer) {
        out.u32(self.0.len() as u32);
        for Waiting { entry, work } in &self.0 {
            out.bytes(entry);
            // Not the work itself, whose size is limited.
            out.list(&work.reads);
            out.list(&work.writes);
        }
    }

    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let count = input.u32()?;
        let waiting = (0..count).map(|_| {
            let (entry, reads, writes) = (input.bytes()?, input.list()?, input.list()?);
            Ok(Waiting { entry, work: Work { reads, writes, payload: Bytes::new() } })
        });
        waiting.collect::<Result<_, _>>().map(BlockedCommands)
    }
}
