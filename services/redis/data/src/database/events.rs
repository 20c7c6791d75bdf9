//! Keyspace notifications. Commands report their events in the order in which Redis does.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_table::Db;

use super::{Database, Effect};
use crate::channels::Topic;

const MAX_BACKLOG_BYTES: usize = 256 << 10;

/// A flag of `notify-keyspace-events`. All but `Keyspace` and `Keyevent` are classes of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Generic,
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Expired,
    Evicted,
    Stream,
    /// A key was created. `Database` raises this event by itself, like `Expired` and `Evicted`.
    New = 10,
    Keyspace,
    Keyevent,
    Miss,
}

/// The letters of the flags, by their number. `d` stands for the events of modules, which never occur.
const LETTERS: &[u8] = b"g$lshzxetdnKEm";

/// The flags that `A` stands for.
const ALL: u16 = (1 << Class::New as u16) - 1;

/// The value of `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Events(u16);

impl Events {
    pub fn parse(letters: &[u8]) -> Option<Events> {
        let flags_of = |letter| match letter {
            b'A' => Some(ALL),
            _ => LETTERS.iter().position(|it| *it == letter).map(|at| 1 << at),
        };
        letters.iter().try_fold(0, |flags, letter| Some(flags | flags_of(*letter)?)).map(Events)
    }

    pub fn letters(self) -> String {
        let has_all = self.0 & ALL == ALL;
        let flags = if has_all { self.0 & !ALL } else { self.0 };
        let rest = (0..LETTERS.len()).filter(|at| flags >> at & 1 == 1).map(|at| char::from(LETTERS[at]));
        has_all.then_some('A').into_iter().chain(rest).collect()
    }

    #[inline]
    pub fn has(self, flag: Class) -> bool {
        self.0 >> flag as u16 & 1 == 1
    }
}

#[derive(Debug)]
pub struct Event {
    pub channel: Vec<u8>,
    pub payload: Vec<u8>,
}

/// All events of an epoch, kept for subscribers that have not yet attached to the new leader. The backlog is
/// discarded once it grows too large.
#[derive(Default)]
pub struct Backlog {
    events: Vec<Event>,
    bytes: usize,
}

impl Backlog {
    pub fn add(&mut self, event: Event) {
        self.bytes += size_of::<Event>() + event.channel.len() + event.payload.len();
        if self.bytes < MAX_BACKLOG_BYTES { self.events.push(event) } else { self.give_up() }
    }

    pub fn give_up(&mut self) {
        *self = Backlog { events: Vec::new(), bytes: MAX_BACKLOG_BYTES };
    }

    pub fn events(&self) -> Option<&[Event]> {
        (self.bytes < MAX_BACKLOG_BYTES).then_some(&self.events)
    }
}

/// Returns false if a subscription certainly gets no events.
pub fn may_match_events(topic: Topic, name: &[u8]) -> bool {
    match topic {
        Topic::Channel => name.starts_with(b"__key"),
        Topic::Pattern => {
            name.iter().take_while(|it| !b"*?[\\".contains(it)).zip(b"__key").all(|(a, b)| a == b)
        }
        Topic::ShardChannel | Topic::Monitor => false,
    }
}

impl Database {
    /// Reports an event of a key in the selected database, unless the command is rolled back later.
    #[inline]
    pub fn notify(&mut self, class: Class, event: &str, key: &[u8]) {
        self.notify_in(self.selected, class, event, key);
    }

    #[inline]
    pub fn notify_in(&mut self, db: Db, class: Class, event: &str, key: &[u8]) {
        if self.events.has(class) && !self.is_read_only && self.is_served(key) {
            self.record_event(db, event, key);
        }
    }

    /// Raises `event` for a removal of elements from `key`, followed by `del` if the key no longer exists.
    pub fn notify_removal(&mut self, class: Class, event: &str, key: &[u8]) {
        self.notify(class, event, key);
        if self.events.has(Class::Generic) && self.get(key).is_none() {
            self.notify(Class::Generic, "del", key);
        }
    }

    #[cold]
    fn record_event(&mut self, db: Db, event: &str, key: &[u8]) {
        if !self.has_room_for_effect(key) {
            self.effects.pop_if(|last| matches!(last, Effect::EventLost));
            return self.effects.push(Effect::EventLost);
        }
        _ = self.spend(self.channels.of(Topic::Pattern).len());
        if self.events.has(Class::Keyspace) {
            let channel = [format!("__keyspace@{db}__:").as_bytes(), key].concat();
            self.effects.push(Effect::Notified(Event { channel, payload: event.into() }));
        }
        if self.events.has(Class::Keyevent) {
            let channel = format!("__keyevent@{db}__:{event}").into();
            self.effects.push(Effect::Notified(Event { channel, payload: key.into() }));
        }
    }
}
