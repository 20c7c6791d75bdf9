//! The keeper of values: it copies them from the node that sends their records.
//!
//! A keeper adopts a record only when it has the whole value. A writer that dies early therefore cannot hide
//! an older value behind one that nobody has.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;

use super::{MAX_REQUESTS, Roles};
use crate::cache::{BLOCK_BYTES, cost, value_cost};
use crate::link::{User, Work};
use crate::message::{CANNOT_WRITE, RECORDS_PER_MESSAGE};
use crate::{
    ALL_PIECES, CONTENDED, Effect, File, Id, Message, Name, Piece, Reason, Record, RequestId, Verdict,
};

/// Once the node has this many wants, it begins only the copies that a client waits for. The sender's next
/// sweep asks for the other copies again.
const MAX_WANTS_FOR_SWEEPS: usize = 512;
const MAX_SOURCES: usize = 8;
const CONTENTION_MS: u64 = 2000;
const MAX_MISSES: usize = 1024;

/// The first node that has lately asked in vain for a watched name.
pub struct Miss {
    name: Name,
    asker: SocketAddr,
    at: u64,
}

/// A value on its way to this keeper.
pub struct Incoming {
    pub record: Record,
    /// The nodes that have sent this record or an older one. They get a verdict when the copy is complete.
    senders: Vec<(SocketAddr, Record)>,
    supplier: SocketAddr,
}

impl Record {
    /// Returns the file that holds the value.
    pub fn file(&self) -> File {
        File::of_value(self.digest, self.size)
    }
}

impl Name {
    /// Returns a name whose keepers report [`CONTENDED`]. The mark is in the name, so that keepers of release
    /// 0.4 can be asked with the same message. They report nothing.
    pub fn watched(mut self) -> Name {
        self.0[20..].fill(0);
        self
    }

    /// Returns the name's place on the ring. Names and their keys have the same order.
    pub fn key(&self) -> Id {
        Id(u64::from_be_bytes(core::array::from_fn(|at| self.0[at])))
    }
}

impl Roles {
    /// Pins pieces of a value and pulls the absent ones. Without room, it does neither and returns false.
    pub fn gather(
        &mut self,
        user: User,
        file: File,
        pieces: &Range<u32>,
        sources: &[SocketAddr],
        is_urgent: bool,
    ) -> bool {
        file.pieces_in(pieces).for_each(|piece| self.cache.pin(piece));
        let bytes = self.unreserved_bytes(file, pieces);
        if is_urgent {
            self.make_room(bytes);
        }
        // Only the first piece is urgent, so that a large value leaves slots for small ones.
        if bytes > self.cache.available_bytes()
            || !file
                .pieces_in(pieces)
                .all(|piece| self.need(user, file, piece.index, is_urgent && piece.index == pieces.start))
        {
            self.release_value(user, file, pieces);
            return false;
        }
        self.add_sources(file, sources);
        self.link.work.push_back(Work::Wake(user));
        true
    }

    /// Returns the cache space still to be reserved for `pieces`: for those that are neither cached nor
    /// wanted.
    pub fn unreserved_bytes(&self, file: File, pieces: &Range<u32>) -> u64 {
        let new =
            file.pieces_in(pieces).filter(|piece| !self.cache.has(*piece) && !self.wants.contains_key(piece));
        new.map(|piece| cost(file.piece_bytes(piece.index))).sum()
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

    /// Returns true if all these pieces are cached, false if one has been given up, and `None` while pieces
    /// are still arriving.
    pub fn gathered(&self, user: User, file: File, pieces: &Range<u32>) -> Option<bool> {
        let mut absent = file.pieces_in(pieces).filter(|piece| !self.cache.has(*piece)).peekable();
        if absent.peek().is_none() {
            return Some(true);
        }
        absent
            .any(|piece| self.wants.get(&piece).is_none_or(|want| !want.users.contains(&user)))
            .then_some(false)
    }

    pub fn release_value(&mut self, user: User, file: File, pieces: &Range<u32>) {
        file.pieces_in(pieces).for_each(|piece| self.release(user, piece));
    }

    fn is_news(&self, record: Record) -> bool {
        let known = self.cache.whole_record(record.name);
        if self.newer_record_wins { Some(record) > known } else { Some(record) != known }
    }

    /// Stores the record of a value that is whole and pinned, unless a newer one is here.
    pub fn adopt(&mut self, record: Record, supplier: Option<SocketAddr>) {
        let former = self.cache.records.get(&record.name).and_then(|cached| cached.supplier);
        if self.is_news(record)
            && let Some(cached) = self.cache.insert_record(record, &mut self.link)
        {
            cached.supplier = supplier;
            self.cache.touch_value(record.name);
            self.link.emit(Effect::SaveRecord(record));
            if let Some(former) = former.filter(|_| former != supplier) {
                self.confirm(former, record);
            }
        }
    }

    fn confirm(&mut self, to: SocketAddr, record: Record) {
        self.link.send(to, Message::Verdicts { verdicts: [(record, Verdict::Kept)].into() });
    }

    /// Deletes this node's record of the name if it is older than `record`. Otherwise the older record would
    /// spread again once the keepers evict the newer one.
    pub fn forget_older(&mut self, record: Record) {
        if self.cache.record(record.name).is_some_and(|own| own < record) {
            self.cache.delete_record(record.name, &mut self.link);
        }
    }

    pub fn on_replicate(&mut self, from: SocketAddr, records: Vec<Record>, reason: Reason) {
        let records = records.into_iter().take(RECORDS_PER_MESSAGE);
        let verdicts: Vec<_> = records.filter_map(|record| self.consider(from, record, reason)).collect();
        if !verdicts.is_empty() {
            self.link.send(from, Message::Verdicts { verdicts });
        }
    }

    /// Handles a record that `from` asks this keeper to store, and begins to copy its value if that is needed
    /// and possible. Returns the verdict to send back, or `None` if there is none yet.
    fn consider(&mut self, from: SocketAddr, record: Record, reason: Reason) -> Option<(Record, Verdict)> {
        if !self.is_news(record) {
            return Some((self.cache.record(record.name)?, Verdict::Kept));
        }
        let name = record.name;
        let file = record.file();
        let is_put = reason == Reason::Put;
        if self.incoming.get(&name).is_none_or(|copy| copy.record < record) {
            if value_cost(record.size) > self.cache.limit {
                self.forget_older(record);
                return Some((record, Verdict::TooLarge));
            }
            // If a repair could evict, full keepers would push the same values to each other forever.
            let may_evict = reason != Reason::Repair || self.cache.record(name).is_some();
            if !may_evict && self.cache.missing_bytes(file) + BLOCK_BYTES > self.cache.spare_bytes() {
                return Some((record, Verdict::Full));
            }
            let is_busy =
                self.wants.len() >= MAX_WANTS_FOR_SWEEPS || self.cache.reserved > self.cache.limit / 4;
            if self.incoming.len() >= MAX_REQUESTS || is_busy && !is_put {
                return None;
            }
            let senders = self.close_copy(name);
            if !self.gather(User::Copy(name), file, &ALL_PIECES, &[from], is_put) {
                return None;
            }
            self.incoming.insert(name, Incoming { record, senders, supplier: from });
        }
        let copy = self.incoming.get_mut(&name)?;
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
        None
    }

    /// Tells the writers of the values with this piece not to wait for this keeper.
    pub fn report_unwritable(&mut self, piece: Piece) {
        for user in self.wants.get(&piece).into_iter().flat_map(|want| &want.users) {
            let User::Copy(name) = *user else { continue };
            for (sender, _) in self.incoming.get(&name).into_iter().flat_map(|copy| &copy.senders) {
                self.link.send(*sender, Message::Copying { name, bytes: CANNOT_WRITE });
            }
        }
    }

    pub fn advance_copy(&mut self, name: Name) {
        let Some(&Incoming { record, supplier, .. }) = self.incoming.get(&name) else { return };
        let Some(is_whole) = self.gathered(User::Copy(name), record.file(), &ALL_PIECES) else { return };
        if is_whole {
            self.adopt(record, Some(supplier));
        }
        let senders = self.close_copy(name);
        if let Some(kept) = self.cache.whole_record(name).filter(|kept| *kept >= record) {
            senders.into_iter().for_each(|(sender, _)| self.confirm(sender, kept));
        }
    }

    fn close_copy(&mut self, name: Name) -> Vec<(SocketAddr, Record)> {
        let Some(copy) = self.incoming.remove(&name) else { return Vec::new() };
        self.release_value(User::Copy(name), copy.record.file(), &ALL_PIECES);
        copy.senders
    }

    pub fn on_ask(&mut self, from: SocketAddr, request: RequestId, name: Name) {
        let record = self.cache.whole_record(name);
        if record.is_some() {
            self.cache.touch_value(name);
        }
        let record = record.or_else(|| self.note_miss(from, name));
        self.link.send(from, Message::Answer { request, name, record });
    }

    fn note_miss(&mut self, asker: SocketAddr, name: Name) -> Option<Record> {
        if name != name.watched() {
            return None;
        }
        let now = self.link.now;
        self.misses.retain(|miss| now - miss.at < CONTENTION_MS);
        if let Some(first) = self.misses.iter().find(|miss| miss.name == name) {
            let record = Record { name, time_us: 0, writer: Id(0), digest: CONTENDED, size: 0 };
            return (first.asker != asker).then_some(record);
        }
        if self.misses.len() < MAX_MISSES {
            self.misses.push(Miss { name, asker, at: now });
        }
        None
    }
}
