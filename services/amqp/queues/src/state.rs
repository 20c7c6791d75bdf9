//! The replicated state of a virtual host.
//!
//! Commands change values in memory, which note what has changed. At the end of an entry these changes are
//! written to the store as one revision. Indexes are not stored; [`restore`] rebuilds them.
//!
//! | module | has |
//! |---|---|
//! | [`records`], [`keys`] | what is stored, and under which keys |
//! | [`topology`] | exchanges, queues and bindings |
//! | [`clients`] | connections, channels and consumers |
//! | [`lists`], [`messages`] | references to messages, and the messages |
//! | [`execution`], [`backlog`] | the commands, and those that wait for a later entry |
//! | [`inspection`], [`transfer`] | what operators see; backup and restore |

mod backlog;
mod clients;
mod execution;
pub mod inspection;
mod keys;
mod lists;
mod messages;
mod records;
mod restore;
mod routing;
mod topology;
pub mod transfer;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_feed::Feeds;
use quorate_kv::{self as kv, DeleteRange, KeyRange, Op, Principal, Put, State, Storage, Txn};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;

use crate::command::{Entry, Message};
use crate::limits::{MAX_BACKLOG_BYTES, MAX_REFERENCES};
use crate::output::MessageId;
use backlog::Backlog;
use clients::Clients;
use execution::Execution;
pub(crate) use execution::Replies;
use lists::Lists;
use messages::Messages;
use records::Writes;
use topology::Topology;
use transfer::Import;

/// A virtual host needs no history. Its store is compacted when it has this many revisions, or when about
/// `COMPACTION_BYTES` are obsolete. A message that is compacted before the next checkpoint never reaches the
/// state's file.
const COMPACTION_REVISIONS: i64 = 1_000;
const COMPACTION_BYTES: u64 = 4 << 20;

#[derive(Debug)]
pub struct VirtualHost<S> {
    store: State<S>,
    content: Content,
}

/// Everything but the store. It always equals what [`restore`] makes of the store.
#[derive(Debug, Default, PartialEq, Eq)]
struct Content {
    counters: Counters,
    feeds: Feeds,
    topology: Topology,
    clients: Clients,
    lists: Lists,
    messages: Messages,
    backlog: Backlog,
    import: Option<Import>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Counters {
    /// The last number that was used as an id of anything, or as a consumer's turn.
    last_id: u64,
    /// What has been rewritten or freed since the last compaction.
    obsolete_bytes: u64,
    /// The id of the connection whose deferred commands have had the last turn.
    last_resumed: u64,
}

layout!(struct Counters { last_id, obsolete_bytes, last_resumed });

impl Counters {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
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

    pub fn usage(&self) -> Usage {
        let Content { messages, lists, backlog, .. } = &self.content;
        Usage {
            messages: messages.count(),
            message_bytes: messages.bytes(),
            references: lists.references(),
            backlog_bytes: backlog.bytes(),
        }
    }

    /// Reads a message from the store. Returns `None` if it has been freed.
    pub fn message(&self, id: MessageId) -> Option<Message> {
        let key = keys::message(id, self.content.messages.size(id)?);
        Reader::whole(self.store.at(&key, self.store.revision())?.value).ok()
    }

    pub(crate) fn has_pending_work(&self) -> bool {
        let Content { backlog, lists, messages, .. } = &self.content;
        !backlog.is_empty() || lists.has_orphans() || messages.has_unreferenced()
    }

    pub(crate) fn apply(&mut self, index: u64, entry: Entry, replies: Replies) {
        if self.is_restoring() {
            return;
        }
        let Some(mut writes) = Execution::new(&mut self.content, replies).run(entry) else { return };
        let Content { counters, topology, clients, lists, messages, backlog, .. } = &mut self.content;
        topology.flush(&mut writes);
        clients.flush(&mut writes);
        lists.flush(&mut writes);
        backlog.flush(&mut writes);
        let rewritten: usize = writes.iter().filter_map(|(_, value)| value.as_ref()).map(Bytes::len).sum();
        counters.obsolete_bytes += rewritten as u64 + messages.flush(&mut writes);
        let must_compact = counters.obsolete_bytes >= COMPACTION_BYTES
            || self.store.revision() - self.store.compact_revision() >= COMPACTION_REVISIONS;
        if must_compact {
            counters.obsolete_bytes = 0;
        }
        writes.push((Vec::from([keys::COUNTERS]), Some(Writer::whole(counters))));
        self.commit(index, writes, must_compact);
    }

    fn commit(&mut self, index: u64, writes: Writes, must_compact: bool) {
        let operation = |(key, value): (Vec<u8>, Option<Bytes>)| match value {
            Some(value) => Op::Put(Put { key: key.into(), value, ..Put::default() }),
            None => Op::DeleteRange(DeleteRange { range: KeyRange::single(key), prev_kv: false }),
        };
        let txn = Txn { success: writes.into_iter().map(operation).collect(), ..Txn::default() };
        let applied = self.store.execute_by(&Principal::Node, index, &kv::Command::Txn(Box::new(txn)));
        applied.outcome.expect("plain puts and deletions cannot fail");
        if must_compact {
            self.store.execute_by(
                &Principal::Node,
                index,
                &kv::Command::Compact { revision: applied.revision },
            );
        }
    }
}

/// Compares everything but the stores.
impl<S> PartialEq for VirtualHost<S> {
    fn eq(&self, other: &Self) -> bool {
        self.content == other.content
    }
}
