//! Follows the journal: loads the table, applies other leaders' batches, and commits this leader's own.

pub(super) mod loader;

use alloc::vec::Vec;

use bytes::{Buf, BytesMut};
use quorate_protocol::codec::{Malformed, Reader};
use quorate_table::Table;

use super::clients::Clients;
use super::pipeline::Pipeline;
use super::{Cache, Role};
use crate::contract::Output;
use crate::entry::{Content, Entry, Seed};
use crate::journal::{Chunk, LENGTH_BYTES};
use crate::rules::Rules;

/// How far a cache has followed its journal.
#[derive(Debug, Default)]
pub(super) struct Replay {
    pub epoch: u64,
    /// The seed of the table's hash function. `None` until the first entry has been replayed.
    pub seed: Option<Seed>,
    /// The offsets of the last complete rewrite, of the newest rewrite, and of the next entry.
    start: u64,
    rewrite: u64,
    pub offset: u64,
    /// The offset that the journal is known to have reached.
    pub end: u64,
    /// The bytes from `offset` on that do not form a whole entry yet.
    partial: BytesMut,
    /// The pieces of an incomplete batch.
    pub batch: Vec<u8>,
    /// The offset of the read in progress.
    reading: Option<u64>,
    /// The table has once reached the end of the journal.
    pub is_loaded: bool,
    is_damaged: bool,
}

impl Replay {
    pub fn is_current(&self) -> bool {
        self.is_loaded && self.offset >= self.end
    }

    pub fn journal_bytes(&self) -> u64 {
        self.offset - self.start
    }

    /// Asks the host for the next chunk of the journal, if one is needed.
    pub fn read_on(&mut self, out: &mut Vec<Output>) {
        if !self.is_current() && self.reading.is_none() && !self.is_damaged {
            out.push(Output::Read(*self.reading.insert(self.offset + self.partial.len() as u64)));
        }
    }

    /// Removes the first entry from `partial` if it is whole, and returns it with the offset of its end.
    fn next_entry(&mut self) -> Result<Option<(Entry, u64)>, Malformed> {
        let Some((len, rest)) = self.partial.split_first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let len = u32::from_le_bytes(*len) as usize;
        if rest.len() < len {
            return Ok(None);
        }
        self.partial.advance(LENGTH_BYTES);
        let entry = Reader::whole(self.partial.split_to(len).freeze())?;
        Ok(Some((entry, self.offset + (LENGTH_BYTES + len) as u64)))
    }
}

impl<R: Rules> Cache<R> {
    /// Discards the table, so that it is rebuilt from the journal, starting at `offset`.
    pub(super) fn reload(&mut self, offset: u64, out: &mut Vec<Output>) {
        self.change_role(self.role.round(), out);
        self.clients.close_unsettled(out);
        self.pipeline = Pipeline::default();
        self.engine.replace_table(Table::new([0, 0]));
        self.replay = Replay { start: offset, offset, ..Replay::default() };
    }

    pub(super) fn on_damage(&mut self, damage: Malformed, out: &mut Vec<Output>) {
        self.reload(0, out);
        self.replay.is_damaged = true;
        out.push(Output::Damaged(damage));
    }

    pub(super) fn on_appended(
        &mut self,
        offset: u64,
        end: u64,
        entry: Entry,
        out: &mut Vec<Output>,
    ) -> Result<(), Malformed> {
        let replay = &mut self.replay;
        replay.end = replay.end.max(end);
        match replay.is_loaded && replay.offset == offset && replay.reading.is_none() {
            true => self.replay_entry(entry, end, out),
            false => Ok(()),
        }
    }

    pub(super) fn on_chunk(
        &mut self,
        requested: u64,
        chunk: Chunk,
        out: &mut Vec<Output>,
    ) -> Result<(), Malformed> {
        if self.replay.reading.take_if(|offset| *offset == requested).is_none() {
            return Ok(());
        }
        let end = self.replay.end.max(chunk.end);
        if chunk.offset != requested {
            self.reload(chunk.offset, out);
        }
        self.replay.end = end;
        self.replay.partial.extend_from_slice(&chunk.bytes);
        while let Some((entry, end)) = self.replay.next_entry()? {
            self.replay_entry(entry, end, out)?;
        }
        if self.replay.offset >= chunk.end {
            self.replay.partial = BytesMut::new();
            self.replay.is_loaded = true;
        } else if chunk.bytes.is_empty() {
            return Err(Malformed("journal: truncated entry"));
        }
        Ok(())
    }

    fn replay_entry(&mut self, entry: Entry, end: u64, out: &mut Vec<Output>) -> Result<(), Malformed> {
        match entry {
            Entry::Noop => {}
            Entry::Begin { ends, round, nonce, seed } => {
                self.create_table(seed, Table::new);
                self.replay.epoch = ends.saturating_add(1);
                self.replay.batch = Vec::new();
                self.on_begin(round, nonce, out);
            }
            Entry::Numbered { epoch, number, content } => {
                self.replay.epoch = self.replay.epoch.max(epoch);
                self.replay_content(content)?;
                if let Some(position) = self.pipeline.on_appended(epoch, number, self.now_ms) {
                    self.commit(position, out);
                }
            }
        }
        self.replay.offset = end;
        Ok(())
    }

    fn create_table(&mut self, seed: Seed, create: fn([u64; 2]) -> Table) {
        if self.replay.seed.is_none() {
            self.replay.seed = Some(seed);
            self.engine.replace_table(create(seed.into()));
        }
    }

    fn replay_content(&mut self, content: Content) -> Result<(), Malformed> {
        let replay = &mut self.replay;
        match content {
            // A leader also collects its own pieces: if it steps down before the last one, it must replay the
            // whole batch.
            Content::Piece(piece) => replay.batch.extend_from_slice(&piece),
            Content::LastPiece(_) if matches!(self.role, Role::Leader(_)) => replay.batch = Vec::new(),
            Content::LastPiece(batch) if replay.batch.is_empty() => self.engine.table_mut().replay(&batch)?,
            Content::LastPiece(piece) => {
                replay.batch.extend_from_slice(&piece);
                self.engine.table_mut().replay(&core::mem::take(&mut replay.batch))?;
            }
            Content::BeginRewrite(seed) => {
                replay.rewrite = replay.offset;
                self.create_table(seed, Table::loading);
            }
            Content::EndRewrite => {
                replay.start = replay.rewrite;
                match &mut self.role {
                    Role::Leader(leader) => leader.rewrite = Default::default(),
                    _ => self.engine.table_mut().finish_loading(),
                }
            }
        }
        Ok(())
    }

    /// Handles an `Entry::Begin`, which ends the previous epoch. Entries of that epoch that are not in the
    /// journal by now never take effect.
    fn on_begin(&mut self, round: u64, nonce: u64, out: &mut Vec<Output>) {
        let is_own =
            matches!(self.role, Role::Elected { round: own, .. } if own == round && nonce == self.nonce);
        // The epochs that are replayed during loading began before this replica was elected.
        if !is_own && self.replay.offset >= self.elected_at_offset {
            self.change_role(self.role.round(), out);
        }
        self.clients.detach_all(out);
        self.pipeline = Pipeline::new(self.replay.epoch);
        if is_own {
            self.clients = Clients::new(self.engine.table().position());
            self.begin_to_lead(round, out);
        }
    }

    pub(super) fn commit(&mut self, position: u64, out: &mut Vec<Output>) {
        self.clients.commit(position, out);
        match self.role {
            Role::Leader(_) => self.engine.commit(position),
            _ => self.clients.detach_settled(out),
        }
    }
}
