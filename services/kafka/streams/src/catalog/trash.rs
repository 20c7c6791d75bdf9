//! The trash for topics. A topic in it keeps its id, UUID, settings, records and committed offsets.
//!
//! | phase | visible | name | shards |
//! |---|---|---|---|
//! | `Entering` | no | reserved | are being fenced |
//! | `Trashed` | no | free | fenced |
//! | `Leaving` | no | reserved | are being unfenced |
//! | `Restored` | yes | taken | unfenced |
//!
//! A move into or out of the trash takes three steps: the catalog begins it with a new version, every shard
//! applies a [`Fence`] of that version, and [`TrashChange::Settle`] ends it. A step with an older version has
//! no effect, so any member may repeat the last two steps at any time.

use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_kv::Deletion;
use quorate_protocol::layout;

use super::{Catalog, Entry, allocate_id};
use crate::error::Error;
use crate::topic::{Topic, TopicId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrashChange {
    /// Begins a move into the trash. It fails with [`Error::TopicExists`] if the topic has been restored
    /// since it had `version`. An unfinished restore from a backup is deleted for good.
    Delete { topic: TopicId, version: u64, deletion: Deletion },
    /// Begins a move out of the trash. A topic that has the name is deleted with `replaced`.
    Restore { topic: TopicId, deleted_ms: u64, replaced: Option<Deletion> },
    /// Ends a move, after all shards have applied its fence.
    Settle { topic: TopicId, version: u64 },
    /// Begins the final deletion of a topic in the trash.
    Purge { topic: TopicId, deleted_ms: u64 },
    /// Raises a topic's version above that of a move that the catalog has lost in a recovery.
    Supersede { topic: TopicId, version: u64 },
}

/// Tells a shard whether a topic is in the trash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fence {
    pub topic: TopicId,
    pub version: u64,
    pub is_fenced: bool,
    /// True if another topic has had the name meanwhile, and may have taken some of a producer's batches.
    pub has_successor: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    Entering,
    Trashed,
    Leaving,
    #[default]
    Restored,
}

/// A topic's latest move. The default stands for a topic that has never been in the trash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Move {
    version: u64,
    phase: Phase,
    deletion: Deletion,
    has_successor: bool,
}

impl Move {
    fn is_unsettled(&self) -> bool {
        matches!(self.phase, Phase::Entering | Phase::Leaving)
    }

    fn is_fenced(&self) -> bool {
        matches!(self.phase, Phase::Entering | Phase::Trashed)
    }
}

impl Catalog {
    /// Returns the topics in the trash, including those on their way in or out, ordered by id.
    pub fn trashed(&self) -> impl Iterator<Item = (&Arc<Topic>, Deletion)> {
        self.moves.keys().filter_map(|id| Some((&self.kept(*id).ok()?.topic, self.deletion(*id)?)))
    }

    /// Returns the fence that all shards should have for a topic. Its version is 0 before the first move.
    pub fn fence(&self, topic: TopicId) -> Fence {
        let last = self.last_move(topic);
        Fence { topic, version: last.version, is_fenced: last.is_fenced(), has_successor: last.has_successor }
    }

    /// Returns the fences of the moves that have not ended, in the order in which they can be settled.
    pub fn unsettled(&self) -> Vec<Fence> {
        let ids = self.in_phase(Phase::Entering).chain(self.in_phase(Phase::Leaving));
        ids.map(|id| self.fence(id)).collect()
    }

    /// Returns the deletion by which a topic is in the trash, if it is.
    pub(super) fn deletion(&self, id: TopicId) -> Option<Deletion> {
        self.moves.get(&id).filter(|it| it.phase != Phase::Restored).map(|it| it.deletion)
    }

    pub(super) fn check_unreserved(&self, name: &str) -> Result<(), Error> {
        match (self.named_in(Phase::Leaving, name), self.named_in(Phase::Entering, name)) {
            (Some(_), _) => Err(Error::TopicExists),
            (None, Some(_)) => Err(Error::TopicIsBeingDeleted),
            (None, None) => Ok(()),
        }
    }

    /// Notes in the trashed topics of this name that another topic has taken it. Returns those that changed.
    pub(super) fn note_successor(&mut self, name: &str) -> Vec<TopicId> {
        let mut touched = Vec::new();
        for (id, last) in self.moves.iter_mut().filter(|(_, it)| it.is_fenced() && !it.has_successor) {
            if self.topics.get(id).is_some_and(|entry| entry.topic.name == name) {
                last.has_successor = true;
                touched.push(*id);
            }
        }
        touched
    }

    /// Applies a change, and returns the topics that it has touched. After an error, nothing has changed.
    pub(crate) fn change_trash(
        &mut self,
        change: TrashChange,
        next_producer: i64,
        time_ms: u64,
    ) -> Result<Vec<TopicId>, Error> {
        match change {
            TrashChange::Delete { topic, version, deletion } => {
                let entry = self.kept(topic)?.clone();
                match self.last_move(topic) {
                    last if last.is_fenced() => return Err(Error::NoSuchTopic),
                    last if last.version != version => return Err(Error::TopicExists),
                    _ => self.move_to_trash(entry, deletion, time_ms),
                }
                Ok([topic].into())
            }
            TrashChange::Restore { topic, deleted_ms, replaced } => {
                self.restore(topic, deleted_ms, replaced, time_ms)
            }
            TrashChange::Settle { topic, version } => self.settle(topic, version, next_producer),
            TrashChange::Purge { topic, deleted_ms } => {
                if !self.deleted_at(topic, deleted_ms)?.is_fenced() {
                    return Err(Error::NoSuchTopic);
                }
                self.insert(Entry { is_deleted: true, ..self.kept(topic)?.clone() });
                Ok([topic].into())
            }
            TrashChange::Supersede { topic, version } => {
                self.kept(topic)?;
                let last = self.moves.entry(topic).or_default();
                last.version = last.version.max(version.saturating_add(1));
                Ok([topic].into())
            }
        }
    }

    fn move_to_trash(&mut self, mut entry: Entry, deletion: Deletion, time_ms: u64) {
        if entry.is_restoring {
            entry.is_deleted = true;
        } else {
            self.begin_move(entry.topic.id, Phase::Entering, deletion, time_ms);
        }
        self.insert(entry);
    }

    fn begin_move(&mut self, id: TopicId, phase: Phase, deletion: Deletion, time_ms: u64) {
        let last = self.last_move(id);
        let version = allocate_id(&mut last.version.saturating_add(1), time_ms);
        let has_successor = last.has_successor && last.phase != Phase::Restored;
        self.moves.insert(id, Move { version, phase, deletion, has_successor });
    }

    fn restore(
        &mut self,
        id: TopicId,
        deleted_ms: u64,
        replaced: Option<Deletion>,
        time_ms: u64,
    ) -> Result<Vec<TopicId>, Error> {
        let last = self.deleted_at(id, deleted_ms)?;
        let name = &*self.kept(id)?.topic.name;
        if last.deletion.is_expired() {
            return Err(Error::NoSuchTopic);
        }
        if !last.is_fenced() {
            return Ok(Vec::new());
        }
        let holder = self.named_in(Phase::Leaving, name).or(self.ids.get(name).copied());
        if let Some(successor) = holder.and_then(|id| self.kept(id).ok()).cloned() {
            self.move_to_trash(successor, replaced.ok_or(Error::TopicExists)?, time_ms);
        }
        self.begin_move(id, Phase::Leaving, last.deletion, time_ms);
        Ok(holder.into_iter().chain([id]).collect())
    }

    fn settle(&mut self, id: TopicId, version: u64, next_producer: i64) -> Result<Vec<TopicId>, Error> {
        let last = self.last_move(id);
        if !last.is_unsettled() {
            return Ok(Vec::new());
        }
        if last.version != version {
            return Err(Error::Unavailable);
        }
        if last.phase == Phase::Entering {
            self.moves.insert(id, Move { phase: Phase::Trashed, ..last });
            self.counters.first_new_producer = next_producer;
            return Ok([id].into());
        }
        let mut entry = self.kept(id)?.clone();
        let name = &*entry.topic.name;
        if self.ids.contains_key(name) || self.named_in(Phase::Entering, name).is_some() {
            return Err(Error::TopicIsBeingDeleted);
        }
        let mut touched = self.note_successor(name);
        touched.push(id);
        if last.has_successor {
            Arc::make_mut(&mut entry.topic).first_new_producer = next_producer;
        }
        self.moves.insert(id, Move { phase: Phase::Restored, ..last });
        self.insert(entry);
        Ok(touched)
    }

    /// Returns a topic, in the trash or not, unless its final deletion has begun.
    pub(crate) fn kept(&self, id: TopicId) -> Result<&Entry, Error> {
        self.entry(id).filter(|entry| !entry.is_deleted).ok_or(Error::NoSuchTopic)
    }

    fn last_move(&self, id: TopicId) -> Move {
        self.moves.get(&id).copied().unwrap_or_default()
    }

    fn deleted_at(&self, id: TopicId, deleted_ms: u64) -> Result<Move, Error> {
        self.moves
            .get(&id)
            .copied()
            .filter(|it| it.deletion.deleted_ms == deleted_ms)
            .ok_or(Error::NoSuchTopic)
    }

    fn in_phase(&self, phase: Phase) -> impl Iterator<Item = TopicId> {
        self.moves.iter().filter(move |(_, it)| it.phase == phase).map(|(id, _)| *id)
    }

    fn named_in(&self, phase: Phase, name: &str) -> Option<TopicId> {
        self.in_phase(phase).find(|id| self.entry(*id).is_some_and(|entry| entry.topic.name == name))
    }
}

layout!(struct Fence { topic, version, is_fenced, has_successor });
layout!(struct Move { version, phase, deletion, has_successor });
layout!(enum Phase "catalog: unknown phase" { 1 => Entering, 2 => Trashed, 3 => Leaving, 4 => Restored });
layout!(enum TrashChange "catalog: unknown change of the trash" {
    1 => Delete { topic, version, deletion },
    2 => Restore { topic, deleted_ms, replaced },
    3 => Settle { topic, version },
    4 => Purge { topic, deleted_ms },
    5 => Supersede { topic, version },
});
