//! Fetch sessions (KIP-227). A consumer names its partitions once. Later requests name only those whose
//! position has changed, and responses have only those with records, new offsets or an error.
//!
//! A session belongs to its connection, and ends with it. So nobody else can use, close or evict it, and no
//! abandoned session takes memory. Kafka's sessions outlive connections, but clients must expect to lose one
//! at any time, and then send a full fetch. They do the same when there is no memory for a session.
//!
//! A session holds no rights and no state of the topics: each fetch looks its partitions up again.

use std::collections::BTreeMap;

use quorate_budget::Lease;

use crate::code::Code;
use crate::messages::fetch::{Request, RequestPartition, RequestTopic, Response, ResponsePartition};

/// The epochs of full fetches. The first asks for a session, and the second for none.
const INITIAL_EPOCH: i32 = 0;
pub(crate) const FINAL_EPOCH: i32 = -1;

/// The first version of `Fetch` that names topics by their ids.
const TOPIC_ID_VERSION: i16 = 13;

/// Bounds the work that a request of a few bytes can cause. No cluster has more partitions.
const MAX_PARTITIONS: usize = 20_000;

/// The memory that is reserved for a topic (without its name) and for a partition. It covers the nodes of the
/// maps, and the full request that is built for each fetch.
const TOPIC_BYTES: usize = 768;
const PARTITION_BYTES: usize = 128;

#[derive(Default)]
struct Partition {
    fetch_offset: i64,
    max_bytes: i32,
    /// The start offset, the last stable offset and the high watermark that the client was last told.
    reported: Option<[i64; 3]>,
}

struct Session {
    id: i32,
    next_epoch: i32,
    has_topic_ids: bool,
    /// The key is a topic's id and its name, of which each version has only one.
    topics: BTreeMap<(u128, String), BTreeMap<i32, Partition>>,
    lease: Option<Lease>,
}

/// The fetch session of a connection, if it has one.
#[derive(Default)]
pub(crate) struct FetchSession(Option<Session>);

impl FetchSession {
    /// Opens, continues or closes the session, and makes `request` a full fetch. Its `session_id` is then 0
    /// unless the fetch belongs to the session. An error tells the client to send a full fetch.
    pub fn begin(
        &mut self,
        request: &mut Request,
        version: i16,
        random: impl FnOnce() -> u64,
        reserve: impl FnOnce(usize) -> Option<Lease>,
    ) -> Result<(), Code> {
        let has_topic_ids = version >= TOPIC_ID_VERSION;
        let id = std::mem::take(&mut request.session_id);
        match request.session_epoch {
            FINAL_EPOCH => {
                self.0.take_if(|session| session.id == id);
                return Ok(());
            }
            INITIAL_EPOCH => {
                self.0 = None;
                let id = (random() % i32::MAX as u64) as i32 + 1;
                let mut session =
                    Session { id, next_epoch: 1, has_topic_ids, topics: BTreeMap::new(), lease: None };
                self.0 = session.add(&request.topics, reserve).map(|()| session);
            }
            epoch => {
                let session =
                    self.0.as_mut().filter(|it| it.id == id).ok_or(Code::FETCH_SESSION_ID_NOT_FOUND)?;
                if epoch != session.next_epoch {
                    return Err(Code::INVALID_FETCH_SESSION_EPOCH);
                }
                if has_topic_ids != session.has_topic_ids {
                    return Err(Code::FETCH_SESSION_TOPIC_ID_ERROR);
                }
                if session.add(&request.topics, reserve).is_none() {
                    self.0 = None;
                    return Err(Code::FETCH_SESSION_ID_NOT_FOUND);
                }
                session.forget(request);
                session.next_epoch = epoch.checked_add(1).unwrap_or(1);
                request.topics = session.all_topics();
                self.0.take_if(|session| session.topics.is_empty());
            }
        }
        request.session_id = self.0.as_ref().map_or(0, |session| session.id);
        Ok(())
    }

    /// Notes what `response` tells the client. Unless the fetch has opened the session, removes the
    /// partitions about which it tells nothing new. `request` is as [`Self::begin`] has left it.
    pub fn finish(&mut self, request: &Request, response: &mut Response) {
        let Some(session) = self.0.as_mut().filter(|it| it.id == request.session_id) else { return };
        let is_full = request.session_epoch == INITIAL_EPOCH;
        response.session_id = session.id;
        response.topics.retain_mut(|topic| {
            if let Some(known) = session.topics.get_mut(&(topic.topic_id, topic.name.clone())) {
                topic
                    .partitions
                    .retain(|it| known.get_mut(&it.index).is_none_or(|known| known.note(it)) || is_full);
            }
            is_full || !topic.partitions.is_empty()
        });
    }
}

impl Partition {
    /// Returns true if the client needs this response.
    fn note(&mut self, response: &ResponsePartition) -> bool {
        let offsets = [response.log_start_offset, response.last_stable_offset, response.high_watermark];
        let is_known = self.reported.replace(offsets) == Some(offsets);
        !is_known || response.error != Code::NONE || !response.records.0.is_empty()
    }
}

impl Session {
    /// Adds or updates partitions. Returns `None` if there is no room for them; the session must then end.
    fn add(&mut self, topics: &[RequestTopic], reserve: impl FnOnce(usize) -> Option<Lease>) -> Option<()> {
        let mut count: usize = self.topics.values().map(BTreeMap::len).sum();
        for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let known = self.topics.entry((topic.topic_id, topic.name.clone())).or_default();
            for asked in &topic.partitions {
                count += usize::from(!known.contains_key(&asked.index));
                if count > MAX_PARTITIONS {
                    return None;
                }
                let partition = known.entry(asked.index).or_default();
                partition.fetch_offset = asked.fetch_offset;
                partition.max_bytes = asked.partition_max_bytes;
            }
        }
        let topic_bytes: usize = self.topics.keys().map(|(_, name)| TOPIC_BYTES + 2 * name.len()).sum();
        let bytes = size_of::<Self>() + topic_bytes + count * PARTITION_BYTES;
        // Java's consumer removes and adds partitions all the time, so a lease that is somewhat too large
        // stays.
        if self.lease.as_ref().is_none_or(|lease| !(bytes..2 * bytes).contains(&lease.bytes())) {
            self.lease = None;
            self.lease = Some(reserve(bytes)?);
        }
        Some(())
    }

    fn forget(&mut self, request: &Request) {
        for topic in &request.forgotten_topics {
            if let Some(known) = self.topics.get_mut(&(topic.topic_id, topic.name.clone())) {
                topic.partitions.iter().for_each(|index| _ = known.remove(index));
            }
        }
        self.topics.retain(|_, partitions| !partitions.is_empty());
    }

    fn all_topics(&self) -> Vec<RequestTopic> {
        let topics = self.topics.iter().map(|((topic_id, name), partitions)| {
            let partitions = partitions.iter().map(|(index, it)| RequestPartition {
                index: *index,
                fetch_offset: it.fetch_offset,
                partition_max_bytes: it.max_bytes,
                ..RequestPartition::default()
            });
            RequestTopic { name: name.clone(), topic_id: *topic_id, partitions: partitions.collect() }
        });
        topics.collect()
    }
}
