//! The subscribers of channels and patterns, and the messages on their way to them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::layout;
use quorate_resp::Reply;

use crate::conditions::ClientId;
use crate::database::{Database, Effect};
use crate::error::{self, Error};

/// The channel on which a client gets invalidations in RESP2.
pub const INVALIDATIONS: &[u8] = b"__redis__:invalidate";

const WORK_PER_RECEIVER: usize = 4;

/// The memory that a message takes for each receiver while it waits to be sent.
pub const BYTES_PER_RECEIVER: usize = 128;

/// What a client can subscribe to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Channel,
    Pattern,
    ShardChannel,
    /// The feed of executed commands, for `MONITOR`. Such a subscription has an empty name.
    Monitor,
}

layout!(enum Topic "topic" { 0 => Channel, 1 => Pattern, 2 => ShardChannel, 3 => Monitor });

pub const TOPICS: [Topic; 4] = [Topic::Channel, Topic::Pattern, Topic::ShardChannel, Topic::Monitor];

#[derive(Debug, Default)]
pub struct Channels([BTreeMap<Bytes, BTreeSet<ClientId>>; TOPICS.len()]);

impl Channels {
    #[inline]
    pub fn of(&self, topic: Topic) -> &BTreeMap<Bytes, BTreeSet<ClientId>> {
        &self.0[topic as usize]
    }

    pub fn add(&mut self, topic: Topic, name: Bytes, id: ClientId) {
        self.0[topic as usize].entry(name).or_default().insert(id);
    }

    pub fn remove(&mut self, topic: Topic, name: &[u8], id: ClientId) {
        let names = &mut self.0[topic as usize];
        if names.get_mut(name).is_some_and(|clients| clients.remove(&id) && clients.is_empty()) {
            names.remove(name);
        }
    }
}

/// A message whose bytes are shared by all receivers that speak the same protocol.
#[derive(Debug)]
pub struct Message {
    resp2: Bytes,
    resp3: Option<Bytes>,
}

impl Message {
    pub fn new(words: &[&[u8]]) -> Self {
        let mut reply = Reply::new(false);
        reply.push(words.len());
        words.iter().for_each(|word| reply.bulk(word));
        Message { resp2: reply.into_bytes().into(), resp3: None }
    }

    /// Tells a client to forget these keys, or all keys if there are none.
    pub fn invalidation(keys: &[Bytes]) -> Self {
        let encode = |is_resp3, words: &[&[u8]]| {
            let mut reply = Reply::new(is_resp3);
            reply.push(words.len() + 1);
            words.iter().for_each(|word| reply.bulk(word));
            if keys.is_empty() {
                reply.null()
            } else {
                reply.array(keys.len())
            }
            keys.iter().for_each(|key| reply.bulk(key));
            Bytes::from(reply.into_bytes())
        };
        Message {
            resp2: encode(false, &[b"message", INVALIDATIONS]),
            resp3: Some(encode(true, &[b"invalidate"])),
        }
    }

    /// Creates a message whose encoding is `bytes` in both RESP2 and RESP3.
    pub fn raw(bytes: Bytes) -> Self {
        Message { resp2: bytes.clone(), resp3: Some(bytes) }
    }

    /// Stands for a message that its receivers may have missed. They are closed.
    fn lost() -> Self {
        Message::raw(Bytes::new())
    }

    pub fn is_lost(&self) -> bool {
        self.resp2.is_empty()
    }

    pub fn encoded(&mut self, is_resp3: bool) -> Bytes {
        match is_resp3 {
            true => self.resp3.get_or_insert_with(|| [b">", &self.resp2[1..]].concat().into()).clone(),
            false => self.resp2.clone(),
        }
    }
}

impl Database {
    /// Publishes a message, unless the command is rolled back later. Returns the number of its receivers.
    pub fn publish(&mut self, topic: Topic, channel: &[u8], payload: &[u8]) -> error::Result<usize> {
        let messages = self.messages(topic, channel, payload, false)?;
        let count = messages.iter().filter(|it| !it.0.is_lost()).map(|(_, receivers)| receivers.len()).sum();
        self.has_published = true;
        self.effects.extend(messages.into_iter().map(|(message, ids)| Effect::Published(message, ids)));
        Ok(count)
    }

    /// Builds the messages that deliver `payload`, each with its receivers: one for the subscribers of
    /// `channel`, and one for each subscribed pattern that matches it.
    pub fn messages(
        &mut self,
        topic: Topic,
        channel: &[u8],
        payload: &[u8],
        is_event: bool,
    ) -> error::Result<Vec<(Message, Vec<ClientId>)>> {
        let mut work = 0;
        let mut messages = Vec::new();
        let mut undecided = BTreeSet::new();
        let mut published_bytes = self.published_bytes;
        let mut send = |words: &[&[u8]], receivers: &BTreeSet<ClientId>| -> error::Result {
            let bytes: usize = words.iter().map(|word| word.len()).sum();
            self.spend(receivers.len() * WORK_PER_RECEIVER)?;
            self.spend_bytes(bytes)?;
            published_bytes += bytes + receivers.len() * BYTES_PER_RECEIVER;
            if published_bytes > self.reply_limit() {
                return Err(Error::limit(
                    "OOM the published messages are too large for this cache's --memory",
                ));
            }
            messages.push((Message::new(words), receivers.iter().copied().collect()));
            Ok(())
        };
        let is_sharded = topic == Topic::ShardChannel;
        if let Some(receivers) = self.channels.of(topic).get(channel) {
            send(&[if is_sharded { b"smessage" } else { b"message" }, channel, payload], receivers)?;
        }
        for (pattern, receivers) in self.channels.of(Topic::Pattern).iter().take_while(|_| !is_sharded) {
            if is_event && work >= self.event_budget {
                self.event_budget = 0;
                return Err(Error::Slow);
            }
            match self.spend(1).and_then(|()| self.matches_counting(pattern, channel, &mut work)) {
                Ok(true) => send(&[b"pmessage", pattern, channel, payload], receivers)?,
                Ok(false) => {}
                Err(Error::Slow) => return Err(Error::Slow),
                // A subscriber whose pattern is too costly must not make the publishers fail.
                Err(_) => undecided.extend(receivers.iter().copied()),
            }
        }
        if !undecided.is_empty() {
            messages.push((Message::lost(), Vec::from_iter(undecided)));
        }
        if is_event {
            self.event_budget = self.event_budget.saturating_sub(work);
        }
        self.published_bytes = published_bytes;
        Ok(messages)
    }
}
