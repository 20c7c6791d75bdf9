//! The replicated part of feeds: the latest feed of each member.
//!
//! A feed that has ended keeps its record, so that a delayed [`Entry::Open`] cannot open it again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_protocol::{NodeId, layout};

use crate::entry::{Entry, FeedId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feed {
    pub id: FeedId,
    pub nonce: u64,
    /// The number of the last entry that has been applied.
    pub applied: u64,
    pub is_open: bool,
}

layout!(struct Feed { id, nonce, applied, is_open });

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Feeds(BTreeMap<NodeId, Feed>);

/// What an entry that takes effect means for the state that the feeds serve.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome<C> {
    /// The connections that the member had so far are gone. A new feed may be open.
    Reset,
    Execute(Vec<C>),
}

impl Feeds {
    /// Returns `None` if the entry changes nothing. Otherwise the caller must store the returned record, and
    /// pass it to the member's [`Sender`](crate::Sender) after the outputs of the commands.
    pub fn apply<C>(&mut self, entry: Entry<C>) -> Option<(Feed, Outcome<C>)> {
        match entry {
            Entry::Open { feed: id, nonce } => {
                if id != self.next_id(id.member) {
                    return None;
                }
                let feed = Feed { id, nonce, applied: 0, is_open: true };
                self.0.insert(id.member, feed);
                Some((feed, Outcome::Reset))
            }
            Entry::Commands { feed, number, commands } => {
                let feed = self.open_mut(feed).filter(|feed| feed.applied + 1 == number)?;
                feed.applied = number;
                Some((*feed, Outcome::Execute(commands)))
            }
            Entry::End { feed } => {
                let feed = self.open_mut(feed)?;
                feed.is_open = false;
                Some((*feed, Outcome::Reset))
            }
        }
    }

    /// Returns the member's latest feed, whether it is open or not.
    pub fn latest(&self, member: NodeId) -> Option<&Feed> {
        self.0.get(&member)
    }

    /// Returns the only id with which the member can open a feed now.
    pub fn next_id(&self, member: NodeId) -> FeedId {
        FeedId { member, generation: self.latest(member).map_or(0, |feed| feed.id.generation) + 1 }
    }

    pub fn open(&self) -> impl Iterator<Item = FeedId> {
        self.0.values().filter(|feed| feed.is_open).map(|feed| feed.id)
    }

    /// Adds a record that was stored.
    pub fn load(&mut self, feed: Feed) {
        self.0.insert(feed.id.member, feed);
    }

    fn open_mut(&mut self, id: FeedId) -> Option<&mut Feed> {
        self.0.get_mut(&id.member).filter(|feed| feed.id == id && feed.is_open)
    }
}
