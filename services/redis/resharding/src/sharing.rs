//! Gives one shard the users, settings, scripts and functions of the first.

use alloc::string::String;

use quorate_commands::shard_steps::{Revision, ShardReply, ShardStep};

use crate::Outcome;

#[derive(Debug)]
pub enum Next {
    Ask(u32, ShardStep),
    /// On success, the shard has what the first one had when the sharing began, or something newer.
    Done(Result<(), String>),
}

#[derive(Debug)]
pub struct Sharing {
    first: u32,
    shard: u32,
    wanted: Option<Revision>,
}

impl Sharing {
    pub fn begin(first: u32, shard: u32) -> (Sharing, Next) {
        (Sharing { first, shard, wanted: None }, Next::Ask(first, ShardStep::Revision))
    }

    /// Like [`begin`](Self::begin), but does not trust the shard's revision. That may stem from an earlier
    /// first shard, and equal the current one's by chance.
    pub fn begin_comparing(first: u32, shard: u32) -> (Sharing, Next) {
        (Sharing { first, shard, wanted: None }, Next::Ask(shard, ShardStep::Inventory))
    }

    pub fn advance(&mut self, outcome: Outcome) -> Next {
        match outcome {
            Ok(ShardReply::Revision(Some(revision))) if self.wanted.is_none() => {
                self.wanted = Some(revision);
                Next::Ask(self.shard, ShardStep::Revision)
            }
            Ok(ShardReply::Revision(known @ Some(_))) if known == self.wanted => Next::Done(Ok(())),
            Ok(ShardReply::Revision(_) | ShardReply::Behind) => Next::Ask(self.shard, ShardStep::Inventory),
            Ok(ShardReply::Inventory(inventory)) => Next::Ask(self.first, ShardStep::Compare(inventory)),
            Ok(ShardReply::Update(update)) => Next::Ask(self.shard, ShardStep::Adopt(update)),
            Ok(ShardReply::Done) => Next::Done(Ok(())),
            Ok(_) => Next::Done(Err("a shard's reply is unexpected".into())),
            Err(why) => Next::Done(Err(why)),
        }
    }
}
