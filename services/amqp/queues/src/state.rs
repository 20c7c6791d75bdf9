//! The replicated state of a virtual host.
//!
//! Commands change values in memory, which note what has changed. At the end of an entry these changes are
//! written to the store as one revision. Indexes are not stored; [`restore`] rebuilds them.
//!
//! | module | has |
//! |---|---|
//! | [`records`], [`keys`] | what is stored, and under which keys |
//! | [`topology`] | exchanges, queues, bindings and default arguments |
//! | [`clients`] | connections, channels and consumers |
//! | [`lists`], [`pages`], [`messages`] | references to messages, and the messages |
//! | [`arrivals`], [`timers`] | when messages have arrived, and what must happen at which time |
//! | [`ages`] | for how long messages have waited |
//! | [`letters`] | the dead letters that are yet to be routed |
//! | [`room`] | which dead letters and delayed messages wait while the virtual host is full |
//! | [`execution`], [`backlog`] | the commands, and those that wait for a later entry |
//! | [`inspection`], [`transfer`] | what operators see; backup and restore |

mod ages;
mod arrivals;
mod backlog;
mod clients;
mod execution;
pub mod inspection;
mod keys;
mod letters;
mod lists;
mod messages;
mod pages;
mod records;
mod restore;
mod room;
mod routing;
mod timers;
mod topology;
pub mod transfer;
mod turns;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_feed::Feeds;
use quorate_kv::{State, Storage};
use quorate_protocol::codec::Writer;
use quorate_protocol::layout;

use crate::QUEUE_SAFEGUARDS;
use crate::command::{Entry, Message};
use crate::drops::DropReason;
use crate::limits::{MAX_BACKLOG_BYTES, MAX_REFERENCES};
use crate::output::MessageId;
use ages::Ages;
use arrivals::Arrivals;
use backlog::Backlog;
use clients::Clients;
use execution::Execution;
pub use execution::REPLY_TO;
pub(crate) use execution::Replies;
use letters::Letters;
use lists::{Lists, Reference};
use messages::Messages;
use records::{ListId, QueueId, Tally};
use timers::Timers;
pub use topology::Defaults;
use topology::{IsBusy, Topology};
use transfer::Import;

/// The store is compacted when about this much is obsolete. A checkpoint writes what is not compacted yet.
const COMPACTION_BYTES: u64 = 256 << 10;

#[derive(Debug)]
pub struct VirtualHost<S> {
    store: State<S>,
    content: Content,
}

/// Everything but the store. It always equals what [`restore`] makes of the store.
#[derive(Debug, Default, PartialEq, Eq)]
struct Content {
    /// The highest [level](Entry::level) of an applied entry.
    level: u32,
    counters: Counters,
    feeds: Feeds,
    topology: Topology,
    clients: Clients,
    lists: Lists,
    /// The number of deliveries in the lists of all channels, by queue.
    unacknowledged: Tally<QueueId>,
    messages: Messages,
    backlog: Backlog,
    import: Option<Import>,
    arrivals: Arrivals,
    ages: Ages,
    timers: Timers,
    letters: Letters,
}

impl Content {
    fn has_safeguards(&self) -> bool {
        self.level >= QUEUE_SAFEGUARDS
    }

    /// From level 8 on, an auto-delete exchange outlives its last binding if it still delays messages.
    fn remove_from_topology<T>(&mut self, remove: impl FnOnce(&mut Topology, IsBusy) -> T) -> T {
        let has_safeguards = self.has_safeguards();
        let is_busy = |exchange| has_safeguards && self.timers.first_delayed_by(exchange).is_some();
        remove(&mut self.topology, &is_busy)
    }

    /// Returns true if the postponed letters of a list are in a queue or a [remnant](letters).
    fn has_place_for_letters(&self, list: ListId) -> bool {
        self.lists.is_owned(list) || self.remnant_of(list).is_some()
    }

    fn remnant_of(&self, list: ListId) -> Option<QueueId> {
        Some(QueueId(list.0)).filter(|id| self.has_safeguards() && self.topology.queues.get(*id).is_some())
    }

    /// Returns the number of letters in a [remnant](letters), or 0 for any other queue.
    fn letters_in_remnant(&self, queue: QueueId) -> u64 {
        if self.has_safeguards() { self.letters.postponed_count(ListId(queue.0)) } else { 0 }
    }

    /// Returns true if a client may have had a message before. The backup from which it was restored does
    /// not know what happened later.
    fn is_redelivered(&self, reference: &Reference) -> bool {
        reference.returns != 0 || self.import.as_ref().is_some_and(|it| reference.message.0 <= it.last_id)
    }

    /// Counts a reference that is about to enter a list. One that only moves between lists stays counted.
    fn retain(&mut self, reference: &Reference) {
        self.messages.retain(reference.message);
        self.arrivals.add(reference);
    }

    fn release(&mut self, reference: &Reference) {
        self.messages.release(reference.message);
        self.arrivals.remove(reference);
    }

    fn references(&self) -> u64 {
        self.lists.references() + self.letters.count() as u64 + self.timers.delays()
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Counters {
    /// The last number that was used as an id of anything, or as a consumer's turn.
    last_id: u64,
    /// What has been rewritten or freed since it last caused a compaction.
    obsolete_bytes: u64,
    /// The time of the last [`Entry::Expire`]. It can decrease, so the next entry corrects a wrong clock.
    now_ms: u64,
    /// The [source](timers) of timers that has had the latest turn.
    last_source: u64,
    dropped: BTreeMap<DropReason, u64>,
    dead_lettered: BTreeMap<DropReason, u64>,
}

layout!(struct Counters { last_id, obsolete_bytes, now_ms, last_source, dropped, dead_lettered });

impl Counters {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn count_dropped(&mut self, reason: DropReason, messages: u64) {
        *self.dropped.entry(reason).or_default() += messages;
    }
}

/// What a virtual host holds, including what awaits cleanup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub messages: u64,
    /// The sum of the messages' [sizes](Message::size).
    pub message_bytes: u64,
    /// See [`MAX_REFERENCES`].
    pub references: u64,
    /// See [`MAX_BACKLOG_BYTES`].
    pub backlog_bytes: u64,
}

impl Usage {
    /// Returns the reason why members must block their publishers, if they must. What they have already read
    /// is still applied, so a virtual host can exceed its limits by that much.
    pub fn reason_to_block(&self, quota_bytes: u64) -> Option<&'static str> {
        if self.message_bytes >= quota_bytes {
            return Some("the virtual host has reached its quota");
        }
        if self.backlog_bytes >= MAX_BACKLOG_BYTES {
            return Some("the virtual host is behind with its work");
        }
        (self.references >= MAX_REFERENCES).then_some("the virtual host has reached its limit of messages")
    }
}

impl<S: Storage> VirtualHost<S> {
    pub fn feeds(&self) -> &Feeds {
        &self.content.feeds
    }

    /// Returns false until an entry has raised the level to [`QUEUE_SAFEGUARDS`].
    pub fn has_safeguards(&self) -> bool {
        self.content.has_safeguards()
    }

    pub fn usage(&self) -> Usage {
        let Content { messages, backlog, .. } = &self.content;
        Usage {
            messages: messages.count(),
            message_bytes: messages.bytes(),
            references: self.content.references(),
            backlog_bytes: backlog.bytes(),
        }
    }

    /// Returns the [size](Message::size) of a message without reading it, or `None` if it has been freed.
    pub fn message_size(&self, id: MessageId) -> Option<usize> {
        self.content.messages.size(id).map(|size| size as usize)
    }

    /// Reads a message from the store. Returns `None` if it has been freed.
    pub fn message(&self, id: MessageId) -> Option<Message> {
        Some(self.content.messages.read(id, &|key| read(&self.store, key))?.message)
    }

    /// Returns how many messages the virtual host has ever dropped for a reason, without making dead letters
    /// of them. A message counts for each of its queues.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.content.counters.dropped.get(&reason).copied().unwrap_or(0)
    }

    /// Returns how many dead letters it has ever made for a reason. One that no queue takes then also counts
    /// as [dropped](Self::dropped), for the reason of that.
    pub fn dead_lettered(&self, reason: DropReason) -> u64 {
        self.content.counters.dead_lettered.get(&reason).copied().unwrap_or(0)
    }

    pub(crate) fn last_id(&self) -> u64 {
        self.content.counters.last_id
    }

    pub(crate) fn has_untimed(&self) -> bool {
        self.content.arrivals.has_untimed()
    }

    /// Considers the messages after this id whose TTL has not begun.
    pub(crate) fn shortest_untimed_ttl_ms(&self, last_id: u64) -> Option<u64> {
        self.content.arrivals.shortest_untimed_ttl(last_id)
    }

    pub(crate) fn has_deadlines(&self) -> bool {
        !self.content.timers.is_empty() || self.content.letters.next().is_some() || self.needs_time(u64::MAX)
    }

    /// Returns true if an [`Entry::Expire`] would fire a timer or route a dead letter.
    pub(crate) fn is_due(&self, now_ms: u64, quota_bytes: u64) -> bool {
        self.content.letters.next().is_some()
            || self.content.timers.has_due(now_ms)
            || self.content.next_to_resume(quota_bytes).is_some()
    }

    /// Returns true if something waits for its start, or if the state's time misjudges whether a message has
    /// expired. That message may be held, or far from its queue's head, but must not be delivered from now
    /// on.
    pub(crate) fn needs_time(&self, now_ms: u64) -> bool {
        let Content { counters, messages, arrivals, ages, timers, .. } = &self.content;
        arrivals.has_untimed()
            || timers.has_unstarted()
            || ages.needs_mark(messages, now_ms)
            || arrivals.has_deadline_between(counters.now_ms, now_ms)
    }

    pub(crate) fn has_pending_work(&self) -> bool {
        let Content { topology, backlog, lists, messages, letters, .. } = &self.content;
        !backlog.is_empty()
            || letters.next_abandoned().is_some()
            || lists.has_orphans()
            || messages.has_unreferenced()
            || topology.abandoned.count() != 0
    }

    /// Unlike other entries, this one also takes effect during a restore.
    pub(crate) fn raise_level(&mut self, level: u32, replies: Replies) {
        if level > self.content.level {
            self.content.level = level;
            self.store.write_batch([(Vec::from([keys::LEVEL]), Some(Writer::whole(&level)))], false);
            self.apply(Entry::Level(level), replies);
        }
    }

    pub(crate) fn apply(&mut self, entry: Entry, replies: Replies) {
        if self.is_restoring() {
            return;
        }
        let store = |key: &[u8]| read(&self.store, key);
        let Some(mut writes) = Execution::new(&mut self.content, &store, replies).run(entry) else { return };
        let Content {
            counters,
            topology,
            clients,
            lists,
            messages,
            backlog,
            arrivals,
            ages,
            timers,
            letters,
            ..
        } = &mut self.content;
        arrivals.flush(&mut writes);
        timers.flush(&mut writes);
        letters.flush(&mut writes);
        topology.flush(&mut writes);
        clients.flush(&mut writes);
        lists.flush(&mut writes);
        backlog.flush(&mut writes);
        let rewritten: usize = writes.iter().filter_map(|(_, value)| value.as_ref()).map(Bytes::len).sum();
        counters.obsolete_bytes += rewritten as u64 + messages.flush(&mut writes);
        ages.flush(messages, &mut writes);
        let must_compact = counters.obsolete_bytes >= COMPACTION_BYTES;
        if must_compact {
            counters.obsolete_bytes = 0;
        }
        writes.push((Vec::from([keys::COUNTERS]), Some(Writer::whole(counters))));
        self.store.write_batch(writes, must_compact);
    }
}

fn read<S: Storage>(store: &State<S>, key: &[u8]) -> Option<Bytes> {
    store.at(key, store.revision()).map(|record| record.value)
}

/// Compares everything but the stores.
impl<S> PartialEq for VirtualHost<S> {
    fn eq(&self, other: &Self) -> bool {
        self.content == other.content
    }
}
