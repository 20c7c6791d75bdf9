//! Implements [`Resource`] for the store, so that atomic commit can run transactions on it.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commit::{Evaluation, Resource, Timestamp, TxnId, Work};
use quorate_kv::{Command, Event, Outcome, Principal, State, Storage, Txn, TxnOutcome};
use quorate_protocol::Levels;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

use crate::quota::is_read_only;
use crate::request::{decode_request, encode_request};
use crate::spans::txn_work;

/// The first byte of an encoded transaction result. It distinguishes results from the protobuf messages that
/// earlier releases stored instead, which never begin with this byte.
const RESULT_TAG: u8 = 0;

pub struct Data<S> {
    pub store: State<S>,
    /// The commands that wait for locks, in log order.
    pub blocked: Vec<BlockedCommand>,
    /// The changes of the transaction that was just committed.
    pub events: Vec<Event>,
}

/// A log entry whose command waits for the locks of a prepared transaction.
pub struct BlockedCommand {
    pub entry: Bytes,
    pub work: Work,
}

/// Encodes the part of a transaction that runs in one keyspace. Returns `None` if `txn` is nested too deeply.
pub fn encode_work(txn: Txn) -> Option<Work> {
    let work = txn_work(&txn);
    Some(Work { payload: encode_request(Levels::OWN.min, 0, 0, &Command::Txn(Box::new(txn))).ok()?, ..work })
}

pub fn decode_txn(payload: &Bytes) -> Option<Txn> {
    match decode_request(payload.clone()).ok()?.command {
        Command::Txn(txn) => Some(*txn),
        _ => None,
    }
}

/// Decodes the revision and the outcome of a transaction in one keyspace. Returns `None` if the bytes have
/// another layout.
pub fn decode_result(result: &Bytes) -> Option<(i64, TxnOutcome)> {
    (result.first() == Some(&RESULT_TAG)).then(|| Reader::whole(result.slice(1..)).ok())?
}

impl<S: Storage> Resource for Data<S> {
    fn is_read_only(&self) -> bool {
        is_read_only(self.store.meta())
    }

    fn evaluate(&self, payload: &Bytes) -> Evaluation {
        let compared = decode_txn(payload).map(|txn| Txn { compare: txn.compare, ..Txn::default() });
        // `compared` has only comparisons and no operations, so the store cannot refuse it.
        let holds = compared.is_some_and(|txn| self.store.txn_read(&txn).is_ok_and(|found| found.succeeded));
        Evaluation { holds, answer: Bytes::new() }
    }

    fn commit(&mut self, _: TxnId, _: Timestamp, payload: &Bytes, first: bool) -> Bytes {
        let Some(txn) = decode_txn(payload) else { return Bytes::new() };
        // `first` is true if the coordinator has chosen the `success` branch. All keyspaces take the chosen
        // branch, even if the comparisons in this keyspace alone would select the other.
        let branch = Txn { success: if first { txn.success } else { txn.failure }, ..Txn::default() };
        // Permissions were checked before the transaction began.
        let applied = self.store.execute_by(&Principal::Node, 0, &Command::Txn(Box::new(branch)));
        self.events = applied.events;
        let responses = match applied.outcome {
            Ok(Outcome::Txn(outcome)) => outcome.responses,
            // This cannot happen: the host rejects any transaction with an operation that the store could
            // refuse.
            _ => Vec::new(),
        };
        let mut out = Writer::new();
        out.u8(RESULT_TAG);
        (applied.revision, TxnOutcome { succeeded: first, responses }).encode(&mut out);
        out.into_bytes()
    }

    /// Returns no data. Reads at a timestamp are not supported, because revisions have no timestamps.
    fn read(&self, _: Timestamp, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    /// Encodes only the commands that wait for locks. The key-value store is saved in files of its own.
    fn encode(&self, out: &mut Writer) {
        out.list(&self.blocked);
    }

    fn decode(_: &mut Reader) -> Result<Self, Malformed> {
        Err(Malformed("a keyspace is restored from its store"))
    }
}

/// Encodes the lists of read and written key ranges instead of the whole `Work`. The decoder of `Work` limits
/// the number of operations, and a blocked command may exceed that limit.
impl Encode for BlockedCommand {
    fn encode(&self, out: &mut Writer) {
        out.bytes(&self.entry);
        out.list(&self.work.reads);
        out.list(&self.work.writes);
    }
}

impl Decode for BlockedCommand {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let (entry, reads, writes) = (input.bytes()?, input.list()?, input.list()?);
        decode_request(entry.clone()).map_err(|_| Malformed("a waiting command"))?;
        Ok(BlockedCommand { entry, work: Work { reads, writes, payload: Bytes::new() } })
    }
}
