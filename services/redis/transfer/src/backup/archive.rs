//! The saved form of a sharded cache: the journals of its shards, each with the slots that count in it.
//!
//! After [`MAGIC`], a *section* is any number of chunks of one journal, each behind its length in four bytes,
//! then a length of 0, and a bitmap of slots. Every slot is in exactly one section, although a journal may
//! have more keys during a resharding. A section without slots is an abandoned attempt. The first one with
//! slots is that of the first shard, and so has the users, settings and functions.

use quorate_cache::Loader;
use quorate_table::{Malformed, SLOT_COUNT, SlotSet, Table};

use super::{Result, Sink, unreadable};

/// To release 0.4 this is a journal's entry of an unknown kind, so it refuses the file.
pub const MAGIC: &[u8] = b"\x0e\0\0\0\xffsharded cache";

const CHUNK_BYTES: usize = 1 << 20;
pub(crate) const BITMAP_BYTES: usize = SLOT_COUNT as usize / 8;

/// Takes a table, of which only the keys in the given slots count.
pub type Visit<'a> = &'a mut dyn FnMut(&Table, &SlotSet) -> Result<()>;

pub fn write_journal(bytes: &[u8], sink: Sink) -> Result<()> {
    for chunk in bytes.chunks(CHUNK_BYTES) {
        sink(&(chunk.len() as u32).to_le_bytes())?;
        sink(chunk)?;
    }
    Ok(())
}

pub fn end_section(slots: &SlotSet, sink: Sink) -> Result<()> {
    let mut bitmap = [0_u8; BITMAP_BYTES];
    slots.ranges().flatten().for_each(|slot| bitmap[usize::from(slot) / 8] |= 1 << (slot % 8));
    sink(&[0; 4])?;
    sink(&bitmap)
}

/// Loads the sections of a saved cache one at a time. The journal of a plain cache counts as one section.
/// `read` must pass the saved bytes to the sink that it is given.
pub fn for_each_section(read: &dyn Fn(Sink) -> Result<()>, visit: Visit) -> Result<()> {
    let mut reader =
        Reader { input: Vec::new(), is_sharded: None, loader: Loader::default(), missing: SlotSet::all() };
    read(&mut |bytes| reader.push(bytes, visit))?;
    match reader.is_sharded {
        Some(false) => visit(&reader.loader.finish().map_err(unreadable)?, &reader.missing),
        Some(true) if reader.input.is_empty() && reader.missing.is_empty() => Ok(()),
        _ => Err(unreadable(Malformed("some slots are missing"))),
    }
}

struct Reader {
    input: Vec<u8>,
    /// `None` until enough has been read.
    is_sharded: Option<bool>,
    loader: Loader,
    missing: SlotSet,
}

impl Reader {
    fn push(&mut self, bytes: &[u8], visit: Visit) -> Result<()> {
        let mut input = std::mem::take(&mut self.input);
        input.extend_from_slice(bytes);
        let mut rest = &input[..];
        while let Some(after) = self.step(rest, visit)? {
            rest = after;
        }
        let consumed = input.len() - rest.len();
        input.drain(..consumed);
        self.input = input;
        Ok(())
    }

    /// Returns the input after one item, or `None` if that is incomplete.
    fn step<'a>(&mut self, input: &'a [u8], visit: Visit) -> Result<Option<&'a [u8]>> {
        match self.is_sharded {
            None if input.len() >= MAGIC.len() => {
                self.is_sharded = Some(input.starts_with(MAGIC));
                Ok(Some(input.strip_prefix(MAGIC).unwrap_or(input)))
            }
            Some(false) if !input.is_empty() => self.load(input, input.len()),
            Some(true) => match input.split_first_chunk().map(|(len, rest)| (u32::from_le_bytes(*len), rest))
            {
                None => Ok(None),
                Some((0, rest)) => self.finish_section(rest, visit),
                Some((len, rest)) if len as usize <= CHUNK_BYTES => self.load(rest, len as usize),
                Some(_) => Err(unreadable(Malformed("a chunk is too long"))),
            },
            _ => Ok(None),
        }
    }

    fn load<'a>(&mut self, input: &'a [u8], len: usize) -> Result<Option<&'a [u8]>> {
        let Some((chunk, rest)) = input.split_at_checked(len) else { return Ok(None) };
        self.loader.push(chunk).map_err(unreadable)?;
        Ok(Some(rest))
    }

    fn finish_section<'a>(&mut self, input: &'a [u8], visit: Visit) -> Result<Option<&'a [u8]>> {
        let Some((bitmap, rest)) = input.split_first_chunk::<BITMAP_BYTES>() else { return Ok(None) };
        let slots = SlotSet::from_fn(&|slot| bitmap[usize::from(slot) / 8] & (1 << (slot % 8)) != 0);
        let loader = std::mem::take(&mut self.loader);
        if !slots.is_subset(&self.missing) {
            return Err(unreadable(Malformed("a slot was saved twice")));
        }
        self.missing = self.missing.difference(&slots);
        if !slots.is_empty() {
            let table = loader.finish().map_err(unreadable)?;
            warn_of_foreign_slots(&table, &slots);
            visit(&table, &slots)?;
        }
        Ok(Some(rest))
    }
}

/// Finds the slots of which a shard's journal has all keys, without keeping the keys in memory.
#[derive(Default)]
pub struct SlotScanner(Loader);

impl SlotScanner {
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.push(bytes).and_then(|()| self.0.discard_keys()).map_err(unreadable)
    }

    /// Returns `None` if the journal does not record any slots.
    pub fn finish(self) -> Result<Option<SlotSet>> {
        Ok(held_slots(&self.0.finish().map_err(unreadable)?))
    }
}

/// Returns the slots of which a shard has all keys.
fn held_slots(table: &Table) -> Option<SlotSet> {
    table.ownership().map(|own| own.served.union(&own.frozen))
}

/// The directory can disagree with the shards just after a recovery. The other slots are still worth having.
fn warn_of_foreign_slots(table: &Table, slots: &SlotSet) {
    let foreign = held_slots(table).map_or(0, |held| slots.difference(&held).count());
    if foreign > 0 {
        eprintln!("quorate: the keys of {foreign} slots may be missing: the saved shard did not serve them");
    }
}
