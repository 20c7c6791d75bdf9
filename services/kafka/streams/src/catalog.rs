//! The catalog: all topics and brokers of the cluster, and the changes to them.
//!
//! Deleting a topic takes three steps. [`CatalogChange::Delete`] hides it, each shard
//! [closes](crate::Command::CloseTopics) its id, and [`CatalogChange::Forget`] frees its name. So a member
//! with a stale catalog cannot get a batch acknowledged for the old topic once there is a new one. The
//! [`trash`] keeps the same rule with fences, which can be lifted.

mod defaults;
mod follow;
mod quota;
mod trash;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::error::Error;
use crate::limits::MAX_PARTITIONS;
use crate::settings::cluster::ClusterSettings;
use crate::settings::{Edit, Settings};
use crate::topic::{MAX_SHARDS, SHARDS, ShardPosition, Topic, TopicId};
pub use quota::PartitionQuota;
use trash::Move;
pub use trash::{Fence, TrashChange};

/// Stands in place of the number of topics if an encoded catalog begins with moves, which level 6 lacks.
const MOVES_MARKER: u32 = u32::MAX;

/// Likewise for the cluster's settings, which precede the moves.
const SETTINGS_MARKER: u32 = u32::MAX - 70;

/// Where clients reach a broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub host: String,
    pub port: u32,
}

/// A member as Kafka's clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The broker's id, counted from 1. The member's id cannot be used, because Kafka's ids have only 32
    /// bits.
    pub number: u32,
    /// The advertised address of each of the member's listeners.
    pub addresses: Vec<Address>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub partitions: u32,
    pub settings: Settings,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CatalogChange {
    /// Creates a topic. `salt` is the random part of its UUID: see [`Topic::salt`].
    Create {
        topic: NewTopic,
        salt: u64,
    },
    /// Raises the number of partitions.
    Grow {
        topic: TopicId,
        partitions: u32,
    },
    /// Edits settings. If `is_replacing`, all other settings return to their defaults.
    Configure {
        topic: TopicId,
        edits: Vec<(String, Edit)>,
        is_replacing: bool,
    },
    Delete(TopicId),
    Forget(TopicId),
    /// Like `Create`, but the topic refuses producers and has no retention until `Unfollow`.
    Follow {
        topic: NewTopic,
        salt: u64,
        source: String,
    },
    Unfollow(TopicId),
    /// Records the addresses of a member. A member without addresses is not a broker.
    Announce {
        member: u64,
        addresses: Vec<Address>,
    },
    /// Like `Create`, but the topic stays hidden until `FinishRestore`. `origin` identifies the saved
    /// content.
    BeginRestore {
        topic: NewTopic,
        salt: u64,
        origin: Bytes,
    },
    FinishRestore(TopicId),
    /// Lets new topics use this many shards, unless they use more already. The shards must exist.
    UseShards(u8),
}

/// The counters from which the catalog allocates ids and shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    /// Greater than the id of every topic so far.
    next_topic: u64,
    brokers: u32,
    next_shard: ShardPosition,
    /// The value of `next_producer` when a topic was last deleted: see [`Topic::first_new_producer`].
    first_new_producer: i64,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    /// All topics, including those that are being deleted or are in the trash.
    topics: BTreeMap<TopicId, Entry>,
    /// The topics that are not in the trash, by name.
    ids: BTreeMap<Arc<str>, TopicId>,
    /// The number of partitions in `topics`.
    partitions: u32,
    /// The brokers by member id. Members that have left the cluster stay listed.
    pub brokers: BTreeMap<u64, Broker>,
    pub(crate) counters: Counters,
    /// The latest move of each topic that has been in the trash. It must be set before its topic is inserted.
    pub(crate) moves: BTreeMap<TopicId, Move>,
    pub settings: Arc<ClusterSettings>,
    /// What `settings` give a topic that has none of its own.
    defaults: Settings,
}

/// Omits the fields of level 7 while they are not in use, because recorded encodings include this text.
impl fmt::Debug for Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Catalog");
        out.field("topics", &self.topics).field("ids", &self.ids).field("partitions", &self.partitions);
        out.field("brokers", &self.brokers).field("counters", &self.counters);
        if !self.moves.is_empty() {
            out.field("moves", &self.moves);
        }
        if self.settings.version > 0 {
            out.field("settings", &self.settings);
        }
        out.finish()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub topic: Arc<Topic>,
    pub is_deleted: bool,
    /// Identifies the backup or the [source](follow) from which the topic comes, if any.
    pub origin: Option<Bytes>,
    pub is_restoring: bool,
}

/// The topics or the broker in the catalog that a change has touched.
pub(crate) enum Touched {
    Topics(Vec<TopicId>),
    Broker(u64),
}

impl Catalog {
    /// Returns the number of shards that new topics use. No topic uses more.
    pub fn shards(&self) -> u8 {
        self.counters.next_shard.count
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_id(*self.ids.get(name)?)
    }

    pub fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.undeleted(id).filter(|entry| !entry.is_restoring).map(|entry| &entry.topic)
    }

    /// Returns a topic whose restore has not finished. Such a topic is hidden from all other lookups, but it
    /// can be deleted.
    pub fn unfinished(&self, name: &str) -> Option<&Arc<Topic>> {
        self.undeleted(*self.ids.get(name)?).filter(|entry| entry.is_restoring).map(|entry| &entry.topic)
    }

    /// Returns the id of the backup from which the topic `name` has been restored, or is being restored.
    pub fn origin(&self, name: &str) -> Option<&Bytes> {
        self.undeleted(*self.ids.get(name)?)?.origin.as_ref()
    }

    fn undeleted(&self, id: TopicId) -> Option<&Entry> {
        self.topics.get(&id).filter(|entry| !entry.is_deleted && self.deletion(id).is_none())
    }

    pub fn by_uuid(&self, uuid: u128) -> Option<&Arc<Topic>> {
        self.by_id(TopicId(uuid as u64)).filter(|topic| topic.uuid() == uuid)
    }

    /// Returns all topics, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.ids.values().filter_map(|id| self.by_id(*id))
    }

    /// Returns one range of ids for each topic that is being deleted, as input for
    /// [`CloseTopics`](crate::Command::CloseTopics). Each range begins just after the previous topic in the
    /// catalog, and ends with the deleted topic. The other ids in the range are unused, and will stay so.
    pub fn deleted(&self) -> impl Iterator<Item = (TopicId, TopicId)> {
        let firsts =
            [TopicId(0)].into_iter().chain(self.topics.keys().map(|id| TopicId(id.0.saturating_add(1))));
        firsts
            .zip(&self.topics)
            .filter(|(_, (_, entry))| entry.is_deleted)
            .map(|(first, (id, _))| (first, *id))
    }

    /// Checks that a topic could be created now.
    ///
    /// # Errors
    /// Fails if the name is taken, or if the cluster would have too many partitions.
    pub fn check_create(&self, topic: &NewTopic) -> Result<(), Error> {
        match self.ids.get(&*topic.name) {
            Some(id) if self.by_id(*id).is_some() => Err(Error::TopicExists),
            Some(id) if self.undeleted(*id).is_some() => Err(Error::TopicIsBeingRestored),
            Some(_) => Err(Error::TopicIsBeingDeleted),
            None => self.check_unreserved(&topic.name).and(self.check_room(topic.partitions)),
        }
    }

    /// Checks that a topic could grow to this number of partitions now.
    ///
    /// # Errors
    /// Fails if the topic has that many partitions already, or if the cluster would have too many.
    pub fn check_grow(&self, topic: &Topic, partitions: u32) -> Result<(), Error> {
        match partitions.saturating_sub(topic.partitions) {
            0 => Err(Error::PartitionsCannotShrink),
            more => self.check_room(more),
        }
    }

    fn check_room(&self, more: u32) -> Result<(), Error> {
        let has_room = self.partitions.saturating_add(more) <= MAX_PARTITIONS;
        has_room.then_some(()).ok_or(Error::TooManyPartitions)
    }

    pub(crate) fn entry(&self, id: TopicId) -> Option<&Entry> {
        self.topics.get(&id)
    }

    pub(crate) fn insert(&mut self, mut entry: Entry) {
        Arc::make_mut(&mut entry.topic).settings.inherited = Arc::clone(&self.defaults.inherited);
        self.remove(entry.topic.id);
        self.partitions = self.partitions.saturating_add(entry.topic.partitions);
        if self.deletion(entry.topic.id).is_none() {
            self.ids.insert(entry.topic.name[..].into(), entry.topic.id);
        }
        self.topics.insert(entry.topic.id, entry);
    }

    fn remove(&mut self, id: TopicId) {
        if let Some(Entry { topic, .. }) = self.topics.remove(&id) {
            self.partitions = self.partitions.saturating_sub(topic.partitions);
            if self.ids.get(&*topic.name) == Some(&id) {
                self.ids.remove(&*topic.name);
            }
        }
    }

    /// Applies a change. `next_producer` is greater than the id of every producer so far.
    pub(crate) fn change(
        &mut self,
        change: CatalogChange,
        next_producer: i64,
        time_ms: u64,
    ) -> Result<Touched, Error> {
        let copy = |id| self.by_id(id).map(|topic| Topic::clone(topic)).ok_or(Error::NoSuchTopic);
        let even_hidden = |id| self.undeleted(id).map(|it| Topic::clone(&it.topic)).ok_or(Error::NoSuchTopic);
        let is_deleted = matches!(change, CatalogChange::Delete(_));
        let is_restoring = matches!(change, CatalogChange::BeginRestore { .. });
        let mut new_origin = None;
        let topic = match change {
            CatalogChange::Create { topic, salt } => self.create(topic, salt, time_ms)?,
            CatalogChange::Grow { topic, partitions } => {
                let topic = copy(topic)?;
                self.check_grow(&topic, partitions)?;
                Topic { partitions, ..topic }
            }
            CatalogChange::Configure { topic, edits, is_replacing } => {
                let mut topic = copy(topic)?;
                if is_replacing {
                    topic.settings = Settings::default();
                }
                edits.iter().for_each(|(name, edit)| topic.settings.edit(name, edit));
                topic
            }
            CatalogChange::BeginRestore { topic, salt, origin } => {
                new_origin = Some(origin);
                self.create(topic, salt, time_ms)?
            }
            CatalogChange::Follow { topic, salt, source } => {
                new_origin = Some(follow::origin(&source));
                self.create(topic, salt, time_ms)?
            }
            CatalogChange::UseShards(count) => return Ok(self.use_shards(count.min(MAX_SHARDS))),
            CatalogChange::Unfollow(id) => return self.unfollow(id),
            CatalogChange::Delete(id) | CatalogChange::FinishRestore(id) => even_hidden(id)?,
            CatalogChange::Forget(id) => {
                if self.entry(id).is_some_and(|entry| entry.is_deleted) {
                    self.remove(id);
                    self.moves.remove(&id);
                    self.counters.first_new_producer = next_producer;
                }
                return Ok(Touched::Topics([id].into()));
            }
            CatalogChange::Announce { member, addresses } => return Ok(self.announce(member, addresses)),
        };
        let id = topic.id;
        let mut touched = Vec::from([id]);
        if self.entry(id).is_none() {
            touched.extend(self.note_successor(&topic.name));
        }
        let origin = new_origin.or_else(|| self.entry(id)?.origin.clone());
        self.insert(Entry { topic: Arc::new(topic), is_deleted, origin, is_restoring });
        Ok(Touched::Topics(touched))
    }

    fn create(&mut self, new: NewTopic, salt: u64, time_ms: u64) -> Result<Topic, Error> {
        self.check_create(&new)?;
        let NewTopic { name, partitions, settings } = new;
        let Counters { next_shard, first_new_producer, .. } = self.counters;
        let ShardPosition { number: first_shard, count: shards } = next_shard;
        let id = TopicId(allocate_id(&mut self.counters.next_topic, time_ms));
        self.counters.next_shard = next_shard.advanced(partitions);
        Ok(Topic { id, name, salt, partitions, first_shard, shards, first_new_producer, settings })
    }

    /// The next partitions go to the added shards, which are empty.
    fn use_shards(&mut self, count: u8) -> Touched {
        let old = self.counters.next_shard;
        if count > old.count {
            // Members join one by one, so shards that were added before may be empty, too.
            let number = if old.number < SHARDS { old.count } else { old.number };
            self.counters.next_shard = ShardPosition { number, count };
        }
        Touched::Topics(Vec::new())
    }

    fn announce(&mut self, member: u64, addresses: Vec<Address>) -> Touched {
        let broker = self.brokers.entry(member).or_insert_with(|| {
            self.counters.brokers += 1;
            Broker { number: self.counters.brokers, addresses: Vec::new() }
        });
        broker.addresses = addresses;
        Touched::Broker(member)
    }
}

impl Encode for Catalog {
    fn encode(&self, out: &mut Writer) {
        if self.settings.version > 0 {
            out.u32(SETTINGS_MARKER);
            self.settings.encode(out);
        }
        if !self.moves.is_empty() {
            out.u32(MOVES_MARKER);
            self.moves.encode(out);
        }
        out.items(self.topics.values());
        (&self.brokers, self.counters).encode(out);
    }
}

impl Decode for Catalog {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let mut catalog = Catalog::default();
        let mut count = input.u32()?;
        if count == SETTINGS_MARKER {
            catalog.set_settings(Decode::decode(input)?);
            count = input.u32()?;
        }
        if count == MOVES_MARKER {
            (catalog.moves, count) = Decode::decode(input)?;
        }
        for _ in 0..count {
            catalog.insert(Entry::decode(input)?);
        }
        (catalog.brokers, catalog.counters) = Decode::decode(input)?;
        Ok(catalog)
    }
}

pub(crate) const IDS_PER_MS: u64 = 1_024;

/// Returns the next id of a topic or of a producer, and advances `next` past it.
///
/// Ids grow with the cluster's time, by 1,024 for each millisecond. A plain counter would go back when a
/// recovery loses the catalog's last writes. A new topic would then get the records of an older one, and a
/// new producer's batches would be dropped as duplicates of an older producer's.
pub(crate) fn allocate_id(next: &mut u64, time_ms: u64) -> u64 {
    let id = (*next).max(time_ms.saturating_mul(IDS_PER_MS)).min(i64::MAX as u64 - 1);
    *next = id + 1;
    id
}

pub(crate) fn take_shared<T: Decode>(input: &mut Reader) -> Result<Arc<T>, Malformed> {
    T::decode(input).map(Arc::new)
}

layout!(struct Address { host, port });
layout!(struct Broker { number, addresses });
layout!(struct NewTopic { name, partitions, settings });
layout!(struct Counters { next_topic, brokers, next_shard, first_new_producer });
layout!(struct Entry { topic <- take_shared, is_deleted, origin, is_restoring });
layout!(enum CatalogChange "catalog: unknown change" {
    1 => Create { topic, salt },
    2 => Grow { topic, partitions },
    3 => Configure { topic, edits, is_replacing },
    4 => Delete(topic),
    5 => Forget(topic),
    6 => Announce { member, addresses },
    7 => BeginRestore { topic, salt, origin },
    8 => FinishRestore(topic),
    60 => UseShards(count),
    90 => Follow { topic, salt, source },
    91 => Unfollow(topic),
});
