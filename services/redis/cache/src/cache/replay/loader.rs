//! Loads an [exported](crate::Export) journal outside of a replica.

use quorate_protocol::codec::Malformed;
use quorate_table::{BatchWriter, Mutation, Table};

use super::Replay;
use crate::entry::{Content, Entry};

const NO_BEGINNING: Malformed = Malformed("journal: it has no beginning");

#[derive(Debug, Default)]
pub struct Loader {
    replay: Replay,
    table: Option<Table>,
}

impl Loader {
    /// Takes the next bytes of the journal.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Malformed> {
        self.replay.partial.extend_from_slice(bytes);
        while let Some((entry, _)) = self.replay.next_entry()? {
            match entry {
                Entry::Noop => {}
                Entry::Begin { seed, .. } => {
                    self.table.get_or_insert_with(|| Table::new(seed.into()));
                    self.replay.batch.clear();
                }
                Entry::Numbered { content, .. } => self.apply(content)?,
            }
        }
        Ok(())
    }

    /// Frees the keys that a shard's journal has yielded so far. The hidden database stays.
    pub fn discard_keys(&mut self) -> Result<(), Malformed> {
        let mut flush = BatchWriter::default();
        flush.push(Mutation::Flush(0));
        self.table.as_mut().map_or(Ok(()), |table| table.replay(&flush.take()))
    }

    fn apply(&mut self, content: Content) -> Result<(), Malformed> {
        let batch = &mut self.replay.batch;
        match (content, &mut self.table) {
            (Content::BeginRewrite(seed), table) => {
                _ = table.get_or_insert_with(|| Table::loading(seed.into()))
            }
            (_, None) => return Err(NO_BEGINNING),
            (Content::Piece(piece), _) => batch.extend_from_slice(&piece),
            (Content::LastPiece(piece), Some(table)) => {
                batch.extend_from_slice(&piece);
                table.replay(&core::mem::take(batch))?;
                drop(table.take_garbage());
            }
            (Content::EndRewrite, Some(table)) => table.finish_loading(),
        }
        Ok(())
    }

    /// Returns the table as of the last complete batch.
    pub fn finish(self) -> Result<Table, Malformed> {
        let table = self.table.ok_or(NO_BEGINNING)?;
        let is_whole = self.replay.partial.is_empty() && !table.is_loading();
        is_whole.then_some(table).ok_or(Malformed("journal: truncated"))
    }
}
