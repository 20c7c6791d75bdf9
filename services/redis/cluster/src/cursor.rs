//! The cursor of a `SCAN` that visits several shards, one after the other.
//!
//! It has 53 bits, since JavaScript and Lua keep cursors in doubles: 8 for the shard's index, 13 for a stamp,
//! and the 32 significant bits of the shard's own cursor. The stamp changes when slots move. The scan then
//! fails, because it could miss keys.

use quorate_table::KEY_CURSOR_STEP;

use crate::topology::ShardId;

const POSITION_BITS: u32 = 32;
const STAMP_BITS: u32 = 13;

/// This bit of the stamp is inverted while a scan covers only the shards of one node.
const PARTIAL: u64 = 1 << (STAMP_BITS - 1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub index: usize,
    /// The shard's own cursor.
    pub position: u64,
    stamp: u64,
    shard_count: usize,
    /// The scan has not begun, or covers only the shards of one node.
    is_partial: bool,
}

impl Cursor {
    /// Reads a client's cursor, or returns the text of the error. `shards` are all that have slots.
    pub fn parse(word: &[u8], shards: &[ShardId], version: u64) -> Result<Cursor, &'static str> {
        let number: u64 =
            str::from_utf8(word).ok().and_then(|it| it.parse().ok()).ok_or("ERR invalid cursor")?;
        let mix = |hash: u64, shard: &ShardId| (hash ^ u64::from(*shard)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let hash = shards.iter().fold(u64::MAX, mix) >> (u64::BITS - STAMP_BITS);
        let stamp = hash.wrapping_add(version) % (1 << STAMP_BITS);
        let index = (number >> (POSITION_BITS + STAMP_BITS)) as usize;
        let given = (number >> POSITION_BITS) % (1 << STAMP_BITS);
        let is_partial = number == 0 || given == stamp ^ PARTIAL;
        if index >= shards.len() || !is_partial && given != stamp {
            return Err("ERR invalid cursor: slots have moved during this scan; start again with cursor 0");
        }
        let position = u64::from(number as u32) * KEY_CURSOR_STEP;
        Ok(Cursor { index, position, stamp, shard_count: shards.len(), is_partial })
    }

    /// Continues over the shards of one node, unless the scan already covers all.
    pub fn over_part(self, shard_count: usize) -> Option<Cursor> {
        let cursor = Cursor { stamp: self.stamp ^ PARTIAL, shard_count, ..self };
        (self.is_partial && self.index < shard_count).then_some(cursor)
    }

    /// Continues over all shards, from their beginning if the scan has covered only a part.
    pub fn over_all(self) -> Cursor {
        if self.is_partial { Cursor { index: 0, position: 0, is_partial: false, ..self } } else { self }
    }

    /// Returns the client's next cursor, after the shard has returned `position`.
    pub fn after(self, position: u64) -> u64 {
        let index = self.index + usize::from(position == 0);
        if index == self.shard_count {
            return 0;
        }
        ((((index as u64) << STAMP_BITS) | self.stamp) << POSITION_BITS) | (position / KEY_CURSOR_STEP)
    }
}
