//! Rebuilds a virtual host from its store, without reading the messages of its queues.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_group::Replicated;
use quorate_kv::{State, Storage};
use quorate_protocol::codec::{Malformed, Reader};

use super::backlog::Deferred;
use super::clients::{Channel, Connection, Consumer};
use super::letters::Letter;
use super::lists::Page;
use super::pages::page_of;
use super::records::{
    BindingId, ChannelId, ConnectionId, ConsumerId, DefaultsId, DeferredId, ExchangeId, LetterId, ListId,
    QueueId, TimerId,
};
use super::timers::{Purpose, Timer};
use super::topology::{Binding, Destination, Queue};
use super::{Content, VirtualHost, keys, read};
use crate::QUEUE_SAFEGUARDS;
use crate::output::MessageId;

const KEY: Malformed = Malformed("virtual host: key");

/// A record is loaded after those that it refers to.
const ORDER: [u8; 23] = [
    keys::LEVEL,
    keys::IMPORT,
    keys::COUNTERS,
    keys::FEED,
    keys::MESSAGE,
    keys::ARRIVAL,
    keys::ARRIVAL_PAGE,
    keys::AGE_MARK,
    keys::DEFAULTS,
    keys::LIST,
    keys::PAGE,
    keys::CONNECTION,
    keys::CHANNEL,
    keys::EXCHANGE,
    keys::QUEUE,
    keys::BINDING,
    keys::CONSUMER,
    keys::DEFERRED,
    keys::BACKLOG_TURN,
    keys::LETTER,
    keys::LETTER_TURN,
    keys::ABANDONED,
    keys::TIMER,
];

impl<S: Storage> Replicated for VirtualHost<S> {
    type Storage = S;

    fn restore(store: State<S>) -> Result<Self, Malformed> {
        let mut content = Content::default();
        content.load_kinds(&store, &[keys::IMPORT])?;
        if content.import.as_ref().is_some_and(|import| !import.is_finished) {
            content.load_kinds(&store, &[keys::LEVEL, keys::FEED])?;
        } else {
            content = Content::load_all(&store)?;
        }
        Ok(VirtualHost { store, content })
    }

    fn store(&self) -> &State<S> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut State<S> {
        &mut self.store
    }
}

fn require(is_present: bool) -> Result<(), Malformed> {
    if is_present { Ok(()) } else { Err(Malformed("virtual host: a record refers to one that is absent")) }
}

impl Content {
    pub(super) fn load_all<S: Storage>(store: &State<S>) -> Result<Content, Malformed> {
        let mut content = Content::default();
        if content.load_kinds(store, &ORDER)? != store.key_count() {
            return Err(KEY);
        }
        content.topology.mark_stored();
        content.clients.mark_stored();
        content.lists.mark_stored();
        content.backlog.mark_stored();
        content.ages.mark_stored();
        content.timers.mark_stored();
        content.letters.mark_stored();
        Ok(content)
    }

    /// Returns the number of keys that it has loaded.
    fn load_kinds<S: Storage>(&mut self, store: &State<S>, kinds: &[u8]) -> Result<u64, Malformed> {
        let mut loaded = 0;
        for kind in kinds {
            let mut found = Vec::new();
            store.scan_keys(&[*kind], &[*kind], store.revision(), &mut |key| {
                found.push(key.to_vec());
                true
            });
            for key in &found {
                self.load(key, || read(store, key).ok_or(KEY))?;
            }
            loaded += found.len() as u64;
        }
        Ok(loaded)
    }

    fn load(
        &mut self,
        key: &[u8],
        value: impl FnOnce() -> Result<Bytes, Malformed>,
    ) -> Result<(), Malformed> {
        let (kind, numbers) = keys::parse(key).ok_or(KEY)?;
        match (kind, &numbers[..]) {
            (keys::LEVEL, []) => self.level = Reader::whole(value()?)?,
            (keys::COUNTERS, []) => self.counters = Reader::whole(value()?)?,
            (keys::IMPORT, []) => self.import = Some(Reader::whole(value()?)?),
            (keys::MESSAGE, &[id, size]) => self.messages.load(MessageId(id), size.try_into().or(Err(KEY))?),
            (keys::PAGE, &[list, _]) => {
                for (position, reference) in Reader::whole::<Page>(value()?)? {
                    require(self.lists.has_assigned(ListId(list), position))?;
                    require(self.messages.size(reference.message).is_some())?;
                    self.retain(&reference);
                    self.lists.insert(ListId(list), position, reference);
                }
            }
            (_, &[id]) => self.load_record(kind, id, value()?)?,
            _ => return Err(KEY),
        }
        Ok(())
    }

    fn load_record(&mut self, kind: u8, id: u64, value: Bytes) -> Result<(), Malformed> {
        let Content { feeds, topology, clients, lists, unacknowledged, backlog, .. } = self;
        match kind {
            keys::FEED => feeds.load(Reader::whole(value)?),
            keys::LIST => lists.load(ListId(id), Reader::whole(value)?),
            keys::CONNECTION => {
                let connection: Connection = Reader::whole(value)?;
                require(lists.is_owned(connection.unwritten))?;
                clients.add_connection(ConnectionId(id), connection);
            }
            keys::CHANNEL => {
                let channel: Channel = Reader::whole(value)?;
                require(lists.is_owned(channel.unacknowledged))?;
                require(clients.connections.get(channel.connection).is_some())?;
                lists.iter(channel.unacknowledged).for_each(|it| unacknowledged.increment(it.queue));
                clients.add_channel(ChannelId(id), channel);
            }
            keys::EXCHANGE => topology.add_exchange(ExchangeId(id), Reader::whole(value)?),
            keys::DEFAULTS => topology.defaults.insert(DefaultsId(id), Reader::whole(value)?),
            keys::QUEUE => {
                let queue: Queue = Reader::whole(value)?;
                require(lists.is_owned(queue.ready))?;
                require(queue.owner.is_none_or(|owner| clients.connections.get(owner).is_some()))?;
                topology.add_queue(QueueId(id), queue);
            }
            keys::BINDING => {
                let binding: Binding = Reader::whole(value)?;
                require(topology.has(Destination::Exchange(binding.source)))?;
                require(topology.has(binding.destination))?;
                topology.add_binding(BindingId(id), binding);
            }
            keys::CONSUMER => {
                let consumer: Consumer = Reader::whole(value)?;
                require(clients.channels.get(consumer.channel).is_some())?;
                require(topology.has(Destination::Queue(consumer.queue)))?;
                clients.add_consumer(ConsumerId(id), consumer);
            }
            keys::DEFERRED => {
                let deferred: Deferred = Reader::whole(value)?;
                require(clients.connections.get(deferred.connection).is_some())?;
                backlog.push(DeferredId(id), deferred);
            }
            keys::BACKLOG_TURN => require(backlog.turns.load(ConnectionId(id), Reader::whole(value)?))?,
            _ => self.load_timed_record(kind, id, value)?,
        }
        Ok(())
    }

    fn load_timed_record(&mut self, kind: u8, id: u64, value: Bytes) -> Result<(), Malformed> {
        let Content { topology, clients, messages, arrivals, ages, letters, .. } = self;
        match kind {
            keys::ARRIVAL => arrivals.load(id, Reader::whole(value)?, false),
            keys::ARRIVAL_PAGE if self.level >= QUEUE_SAFEGUARDS => {
                for (last_id, time) in Reader::whole::<Vec<(u64, u64)>>(value)? {
                    require(page_of(last_id) == id)?;
                    arrivals.load(last_id, time, true);
                }
            }
            keys::AGE_MARK => ages.load(id, Reader::whole(value)?),
            keys::LETTER => {
                let letter: Letter = Reader::whole(value)?;
                require(messages.size(letter.message).is_some())?;
                messages.retain(letter.message);
                let list = letter.list;
                letters.push(LetterId(id), letter);
                if !self.has_place_for_letters(list) {
                    self.letters.abandon(list);
                }
            }
            keys::LETTER_TURN => require(letters.turns.load(QueueId(id), Reader::whole(value)?))?,
            keys::ABANDONED => topology.abandoned.insert(ExchangeId(id), Reader::whole(value)?),
            keys::TIMER => {
                let timer: Timer = Reader::whole(value)?;
                require(match timer.purpose {
                    Purpose::Head(queue) | Purpose::Unused(queue) => topology.has(Destination::Queue(queue)),
                    Purpose::Delivery(channel, _) => clients.channels.get(channel).is_some(),
                    Purpose::Retry(_, letter) => letters.is_postponed(letter),
                    Purpose::Delay(_, message) => messages.size(message).is_some(),
                })?;
                if let Purpose::Delay(_, message) = timer.purpose {
                    messages.retain(message);
                }
                self.add_timer(TimerId(id), timer);
            }
            _ => return Err(KEY),
        }
        Ok(())
    }
}
