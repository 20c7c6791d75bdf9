//! The keeper of values: it copies them from the node that sends their records.
//!
//! A keeper adopts a record only when it has the whole value. A writer that dies early therefore cannot hide
//! an older value behind one that nobody has.

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::{MAX_REQUESTS, Node};
use crate::cache::{BLOCK_BYTES, cost};
use crate::link::{User, Work};
use crate::message::RECORDS_PER_MESSAGE;
use crate::{Effect, File, Id, Message, Name, Reason, Record, RequestId};

/// With this many wants, copies that no client waits for are left to the sender's next sweep.
const MAX_WANTS_FOR_SWEEPS: usize = 512;
const MAX_SOURCES: usize = 8;

/// A value on its way to this keeper.
pub struct Incoming {
    pub record: Record,
    /// Who has sent this record or an older one, and gets an answer at the end.
    senders: Vec<(SocketAddr, Record)>,
}

impl Record {
    /// Returns the file that holds the value.
    pub fn file(&self) -> File {
        File::of_value(self.digest, self.size)
    }
}

impl Name {
    /// Returns the name's place on the ring. Names and their keys have the same order.
    pub fn key(&self) -> Id {
        Id(u64::from_be_bytes(core::array::from_fn(|at| self.0[at])))
    }
}

impl Node {
    /// Pins a value and pulls its absent pieces. If there is no room, it does neither and returns false.
    pub fn gather(&mut self, user: User, file: File, sources: &[SocketAddr], is_urgent: bool) -> bool {
        file.pieces().for_each(|piece| self.cache.pin(piece));
        let bytes = self.unreserved_bytes(file);
        if is_urgent {
            self.make_room(bytes);
        }
        // Only the first piece is urgent, so that a large value leaves slots for small ones.
        if bytes > self.cache.available_bytes()
            || !file.pieces().all(|piece| self.need(user, file, piece.index, is_urgent && piece.index == 0))
        {
            self.release_value(user, file);
            return false;
        }
        self.add_sources(file, sources);
        self.link.work.push_back(Work::Wake(user));
        true
    }

    /// Returns the room for the pieces of a file that are neither cached nor wanted.
    pub fn unreserved_bytes(&self, file: File) -> u64 {
        let wanted = file.pieces().filter_map(|piece| self.wants.get(&piece));
        self.cache.missing_bytes(file) - wanted.map(|want| cost(want.bytes)).sum::<u64>()
    }

    fn add_sources(&mut self, file: File, sources: &[SocketAddr]) {
        for piece in file.pieces() {
            let Some(want) = self.wants.get_mut(&piece) else { continue };
            for source in sources.iter().filter(|source| **source != self.link.own.node) {
                if want.sources.len() < MAX_SOURCES && !want.sources.contains(source) {
                    want.sources
                        .insert(self.link.random.below(want.sources.len() as u64 + 1) as usize, *source);
                }
            }
        }
    }

    /// Returns whether a value has been gathered, or `None` if that is still open.
    pub fn gathered(&self, user: User, file: File) -> Option<bool> {
        let mut absent = file.pieces().filter(|piece| !self.cache.has(*piece)).peekable();
        if absent.peek().is_none() {
            return Some(true);
        }
        absent
            .any(|piece| self.wants.get(&piece).is_none_or(|want| !want.users.contains(&user)))
            .then_some(false)
    }

    pub fn release_value(&mut self, user: User, file: File) {
        file.pieces().for_each(|piece| self.release(user, piece));
    }

    fn is_news(&self, record: Record) -> bool {
        let known = self.cache.whole_record(record.name);
        if self.newer_record_wins { Some(record) > known } else { Some(record) != known }
    }

    /// Stores the record of a value that is whole and pinned, unless a newer one is here.
    pub fn adopt(&mut self, record: Record) {
        if self.is_news(record) && self.cache.insert_record(record, &mut self.link) {
            self.link.emit(Effect::SaveRecord(record));
        }
    }

    pub fn on_keep(&mut self, from: SocketAddr, mut records: Vec<Record>, reason: Reason) {
        records.truncate(RECORDS_PER_MESSAGE);
        records.retain(|record| self.consider(from, *record, reason));
        if !records.is_empty() {
            self.link.send(from, Message::Settled { records });
        }
    }

    /// Begins to copy a value if that is needed and possible. Returns true if the matter is settled.
    fn consider(&mut self, from: SocketAddr, record: Record, reason: Reason) -> bool {
        if !self.is_news(record) {
            return true;
        }
        let name = record.name;
        let file = record.file();
        let is_put = reason == Reason::Put;
        if self.copies.get(&name).is_none_or(|copy| copy.record < record) {
            let bytes = self.cache.missing_bytes(file) + BLOCK_BYTES;
            // If repairs evicted, full keepers would push the same values to each other for ever.
            let may_evict = reason != Reason::Repair || self.cache.record(name).is_some();
            if bytes > if may_evict { self.cache.max_bytes } else { self.cache.free_bytes() } {
                self.cache.delete_record(name, &mut self.link);
                return true;
            }
            let is_busy =
                self.wants.len() >= MAX_WANTS_FOR_SWEEPS || self.cache.reserved > self.cache.max_bytes / 4;
            if self.copies.len() >= MAX_REQUESTS || is_busy && !is_put {
                return false;
            }
            let senders = self.close_copy(name);
            if !self.gather(User::Copy(name), file, &[from], is_put) {
                return false;
            }
            self.copies.insert(name, Incoming { record, senders });
        }
        let Some(copy) = self.copies.get_mut(&name) else { return false };
        let copied = copy.record.file();
        if copy.senders.len() < MAX_SOURCES && !copy.senders.contains(&(from, record)) {
            copy.senders.push((from, record));
            self.add_sources(file, &[from]);
        }
        if is_put {
            let received = copied.pieces().map(|piece| match self.wants.get(&piece) {
                Some(want) => want.transfer.as_ref().map_or(0, |transfer| transfer.bytes),
                None => copied.piece_bytes(piece.index),
            });
            self.link.send(from, Message::Copying { name, bytes: received.map(u64::from).sum() });
        }
        false
    }

    pub fn advance_copy(&mut self, name: Name) {
        let Some(&Incoming { record, .. }) = self.copies.get(&name) else { return };
        let Some(is_whole) = self.gathered(User::Copy(name), record.file()) else { return };
        if is_whole {
            self.adopt(record);
        }
        for (sender, sent) in self.close_copy(name).into_iter().filter(|_| is_whole) {
            self.link.send(sender, Message::Settled { records: [sent].into() });
        }
    }

    fn close_copy(&mut self, name: Name) -> Vec<(SocketAddr, Record)> {
        let Some(copy) = self.copies.remove(&name) else { return Vec::new() };
        self.release_value(User::Copy(name), copy.record.file());
        copy.senders
    }

    pub fn on_ask(&mut self, from: SocketAddr, request: RequestId, name: Name) {
        let record = self.cache.whole_record(name);
        if record.is_some() {
            self.cache.touch_value(name);
        }
        self.link.send(from, Message::Answer { request, name, record });
    }
}
