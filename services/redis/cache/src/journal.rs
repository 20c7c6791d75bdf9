//! The journal: the [`Kind`] of a cache's group. It stores entries, and knows no command.
//!
//! The journal is one sequence of bytes, in which each entry follows its length (four bytes). The sequence is
//! cut into records of equal size, whose keys in the store are their numbers. The unfinished record is saved
//! with the store's metadata. So a checkpoint writes only what is new, however large the cache is.

pub(crate) mod export;

use alloc::vec::Vec;
use core::marker::PhantomData;

use bytes::Bytes;
use quorate_group::{Context, Kind, Replicated};
use quorate_kv::{Command, DeleteRange, KeyRange, Meta, Principal, Put, Range, State, Storage};
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::entry::{Content, Entry};
use crate::rules::{Correct, Rules};

/// The journal is stored in records of this size, which just fit into a page of 64 KiB. The size is part of
/// the storage format.
const RECORD_BYTES: u64 = 65_000;

pub(crate) const LENGTH_BYTES: usize = 4;

#[derive(Clone, Copy, Debug, Default)]
struct Head {
    epoch: u64,
    next_number: u64,
    /// The offset at which loading begins: 0, or the beginning of the last complete rewrite.
    start: u64,
    end: u64,
    /// The offset at which this epoch's unfinished rewrite began.
    rewrite: Option<u64>,
}

layout!(struct Head { epoch, next_number, start, end, rewrite });

#[derive(Debug)]
pub struct JournalState<S> {
    store: State<S>,
    head: Head,
    unfinished: Vec<u8>,
}

/// A part of a journal.
#[derive(Clone, Debug)]
pub struct Chunk {
    /// The offset of `bytes`. It exceeds the requested one if a rewrite has removed that part.
    pub offset: u64,
    pub bytes: Bytes,
    /// The offset at which the journal ends.
    pub end: u64,
}

/// What a journal tells its replica's [`Cache`](crate::Cache). The host must keep the order.
#[derive(Clone, Debug)]
pub enum Event {
    /// The journal has taken an entry, which lies between these offsets. A host may drop this event if it
    /// delivers a later one; the cache then reads what it has missed.
    Appended { offset: u64, end: u64, entry: Entry },
    /// The round in which this replica is the established leader, if any, and the end of the journal.
    Role { round: Option<u64>, end: u64 },
}

fn record_key(offset: u64) -> Bytes {
    Bytes::copy_from_slice(&(offset / RECORD_BYTES).to_be_bytes())
}

/// Decodes the journal's `Head` and the bytes of its last, partly filled record from the store's metadata.
fn read_head(meta: &Meta) -> Result<(Head, Bytes), Malformed> {
    let saved = meta.transactions.clone();
    let (head, unfinished): (Head, Bytes) =
        if saved.is_empty() { Default::default() } else { Reader::whole(saved)? };
    if head.end % RECORD_BYTES != unfinished.len() as u64 || head.start > head.end {
        return Err(Malformed("journal: head"));
    }
    Ok((head, unfinished))
}

impl<S: Storage> JournalState<S> {
    pub fn storage(&self) -> &S {
        self.store.storage()
    }

    /// Returns the offsets between which the journal lies.
    pub fn bounds(&self) -> core::ops::Range<u64> {
        self.head.start..self.head.end
    }

    /// Reads from an offset to the end of its record.
    ///
    /// # Errors
    /// Fails if the store does not have that part of the journal.
    pub fn read(&self, offset: u64) -> Result<Chunk, Malformed> {
        let offset = offset.max(self.head.start);
        let record = if offset / RECORD_BYTES == self.head.end / RECORD_BYTES {
            Some(Bytes::copy_from_slice(&self.unfinished))
        } else {
            let range = Range { range: KeyRange::single(record_key(offset)), ..Range::default() };
            let found = self.store.range(&range).ok().and_then(|mut found| found.kvs.pop());
            found.map(|record| record.value).filter(|record| record.len() as u64 == RECORD_BYTES)
        };
        let record =
            record.filter(|_| offset <= self.head.end).ok_or(Malformed("journal: missing record"))?;
        Ok(Chunk { offset, bytes: record.slice((offset % RECORD_BYTES) as usize..), end: self.head.end })
    }

    fn append(&mut self, index: u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = RECORD_BYTES as usize - self.unfinished.len();
            let (fitting, rest) = bytes.split_at(room.min(bytes.len()));
            self.unfinished.extend_from_slice(fitting);
            if fitting.len() == room {
                let full =
                    core::mem::replace(&mut self.unfinished, Vec::with_capacity(RECORD_BYTES as usize));
                let put = Put { key: record_key(self.head.end), value: full.into(), ..Put::default() };
                self.store.execute_by(&Principal::Node, index, &Command::Put(put));
            }
            self.head.end += fitting.len() as u64;
            bytes = rest;
        }
    }

    fn end_rewrite(&mut self, index: u64) {
        let Some(start) = self.head.rewrite.take() else { return };
        let range = KeyRange { key: record_key(self.head.start), end: record_key(start) };
        self.head.start = start;
        if range.key < range.end {
            let delete = Command::DeleteRange(DeleteRange { range, prev_kv: false });
            self.store.execute_by(&Principal::Node, index, &delete);
            let revision = self.store.revision();
            self.store.execute_by(&Principal::Node, index, &Command::Compact { revision });
        }
    }
}

impl<S: Storage> Replicated for JournalState<S> {
    type Storage = S;

    fn restore(store: State<S>) -> Result<Self, Malformed> {
        let (head, unfinished) = read_head(store.meta())?;
        Ok(JournalState { store, head, unfinished: unfinished.into() })
    }

    fn store(&self) -> &State<S> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut State<S> {
        &mut self.store
    }

    fn save(&mut self) {
        self.store.set_transactions(Writer::whole(&(self.head, Bytes::copy_from_slice(&self.unfinished))));
    }
}

#[derive(Debug)]
pub struct Journal<S, R = Correct>(PhantomData<fn(R) -> S>);

impl<S, R> Default for Journal<S, R> {
    fn default() -> Self {
        Journal(PhantomData)
    }
}

impl<S: Storage, R: Rules> Kind for Journal<S, R> {
    type State = JournalState<S>;
    /// An entry and its encoding.
    type Command = (Entry, Bytes);
    type Input = ();
    type Output = Event;

    fn decode(encoded: Bytes, _: u32) -> Result<Self::Command, Malformed> {
        Ok((Reader::whole(encoded.clone())?, encoded))
    }

    fn apply(
        &mut self,
        state: &mut Self::State,
        index: u64,
        (entry, encoded): Self::Command,
        context: &mut Context<Event>,
    ) {
        let head = &mut state.head;
        let offset = head.end;
        match &entry {
            Entry::Begin { ends, .. } if *ends == head.epoch => {
                *head = Head { epoch: ends + 1, next_number: 0, rewrite: None, ..*head };
            }
            Entry::Numbered { epoch, number, content }
                if R::is_next((*epoch, *number), (head.epoch, head.next_number)) =>
            {
                head.next_number += 1;
                match content {
                    Content::BeginRewrite(_) => head.rewrite = Some(offset),
                    Content::EndRewrite => state.end_rewrite(index),
                    Content::Piece(_) | Content::LastPiece(_) => {}
                }
            }
            _ => return,
        }
        state.append(index, &(encoded.len() as u32).to_le_bytes());
        state.append(index, &encoded);
        context.outputs.push(Event::Appended { offset, end: state.head.end, entry });
    }

    fn on_role(&mut self, state: &Self::State, context: &mut Context<Event>) {
        let round = context.is_established.then(|| state.store.meta().applied_ballot.0);
        context.outputs.push(Event::Role { round, end: state.head.end });
    }
}
