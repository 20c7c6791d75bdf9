//! A client's put or get of a value.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;

use super::reader::MAX_DAMAGES;
use super::{MAX_REQUESTS, Roles};
use crate::cache::{BLOCK_BYTES, KEEPERS, cost};
use crate::link::{Link, Member, Purpose, RETRY_MS, User};
use crate::message::CANNOT_WRITE;
use crate::{
    ALL_PIECES, Effect, MAX_VALUE_BYTES, Message, Name, Outcome, Piece, Reason, Record, RequestId, Verdict,
};

/// A put stops waiting for the keepers, and is acknowledged, if none has reported any bytes for this long.
const PUT_SILENCE_MS: u64 = 1000;
/// How long a put waits for keepers that still report, but whose copies make no progress.
const PUT_STALL_MS: u64 = 5000;
/// How long a get waits while no keeper has answered with a record. This is long enough to skip silent
/// keepers, and to ask the successors that replace them.
const GET_MS: u64 = 3500;

/// A question to the keepers of a name, which is repeated until they answer.
#[derive(Default)]
struct Poll {
    /// The name's successors, once they are known.
    nodes: Option<Vec<Member>>,
    /// The record whose value each keeper has.
    answers: BTreeMap<SocketAddr, Option<Record>>,
    began: u64,
    repeat_at: u64,
}

impl Poll {
    fn among(nodes: Vec<Member>, now: u64) -> Self {
        Poll { nodes: Some(nodes), began: now, ..Poll::default() }
    }

    fn includes(&self, node: SocketAddr) -> bool {
        self.nodes.iter().flatten().any(|peer| peer.node == node)
    }

    /// Sends this node's record to the keepers if they have all lost it, or else only this node would return
    /// the value. A client has just asked for the value, so the keepers may evict to make room for it.
    fn restore(&self, own: Option<Record>, link: &mut Link) {
        if let Some(record) = own.filter(|_| self.answers.values().all(|answer| *answer < own)) {
            let message = Message::Replicate { records: [record].into(), reason: Reason::Handover };
            self.answers.keys().for_each(|keeper| link.send(*keeper, message.clone()));
        }
    }

    /// Asks the keepers that have not answered, if a repetition is due. Returns how many they are, or `None`
    /// while the keepers are still being looked up.
    fn ask(&mut self, question: &Message, link: &mut Link) -> Option<usize> {
        let mut open = link.first_live(self.nodes.as_ref()?, KEEPERS);
        open.retain(|keeper| !self.answers.contains_key(&keeper.node));
        if link.now >= self.repeat_at {
            self.repeat_at = link.now + RETRY_MS;
            open.iter().for_each(|keeper| link.ask(keeper.node, question.clone()));
        }
        Some(open.len())
    }
}

pub struct Put {
    pub record: Record,
    poll: Poll,
    copied: BTreeMap<SocketAddr, u64>,
    heard: u64,
    progressed: u64,
    is_restamped: bool,
}

pub struct Get {
    /// The record whose value is pinned.
    chosen: Option<Record>,
    /// The pieces that the client has yet to take.
    pieces: Range<u32>,
    name: Name,
    poll: Poll,
    is_found: bool,
    damages: u32,
}

impl Get {
    pub fn pinned(&self) -> impl Iterator<Item = Piece> {
        self.chosen.into_iter().flat_map(|record| record.file().pieces_in(&self.pieces))
    }
}

impl Roles {
    pub fn on_reserve(&mut self, request: RequestId, bytes: u64) {
        let before = self.reservations.get(&request).copied();
        let total = before.unwrap_or(0).saturating_add(bytes);
        if total <= self.cache.limit && (before.is_some() || self.reservations.len() < MAX_REQUESTS) {
            self.make_room(bytes);
            if self.cache.reserve(bytes, &mut self.link) {
                self.reservations.insert(request, total);
                return self.link.emit(Effect::Reserved(request));
            }
        }
        self.link.end(request, Outcome::NoRoom);
    }

    pub fn on_put(&mut self, request: RequestId, mut record: Record) {
        self.close_put(request);
        if record.size > MAX_VALUE_BYTES || self.puts.len() >= MAX_REQUESTS {
            return self.link.end(request, Outcome::NoRoom);
        }
        // A put wins over the record that this node has, whatever the clocks say.
        let known = self.cache.record(record.name).map_or(0, |known| known.time_us);
        record.time_us = record.time_us.max(known.saturating_add(1));

        let file = record.file();
        file.pieces().for_each(|piece| self.cache.pin(piece));
        let put = Put {
            record,
            poll: Poll::default(),
            copied: BTreeMap::new(),
            heard: 0,
            progressed: 0,
            is_restamped: false,
        };
        self.puts.insert(request, put);
        let bytes = self.unreserved_bytes(file, &ALL_PIECES) + BLOCK_BYTES;
        self.make_room(bytes);
        if !self.cache.evict_for(bytes, &mut self.link) {
            self.close_put(request);
            return self.link.end(request, Outcome::NoRoom);
        }
        self.link.emit(Effect::KeepValue { request, file });
        for piece in file.pieces() {
            self.cancel_transfer(piece);
            self.arrived(piece, None);
            let bytes = file.piece_bytes(piece.index);
            if !self.cache.has(piece) && self.cache.reserve(cost(bytes), &mut self.link) {
                self.cache.insert(piece, bytes, false);
            }
        }
        self.publish(request, record);
    }

    fn publish(&mut self, request: RequestId, record: Record) {
        self.adopt(record, None);
        if self.cache.record(record.name) == Some(record) {
            self.cache.uncopied.insert(record.name);
        }
        self.routes.locate(record.name.key(), Purpose::Put(request), &mut self.link);
    }

    pub fn put_located(&mut self, request: RequestId, nodes: Vec<Member>) {
        let Some(put) = self.puts.get_mut(&request) else { return };
        self.sweeps.note_keepers(&self.link.first_live(&nodes, KEEPERS));
        put.poll = Poll::among(nodes, self.link.now);
        put.heard = self.link.now;
        put.progressed = self.link.now;
        self.advance_put(request);
    }

    fn advance_put(&mut self, request: RequestId) {
        let Some(put) = self.puts.get_mut(&request) else { return };
        let question = Message::Replicate { records: [put.record].into(), reason: Reason::Put };
        let Some(open) = put.poll.ask(&question, &mut self.link) else { return };
        let now = self.link.now;
        let unable = put
            .copied
            .iter()
            .filter(|(keeper, bytes)| **bytes == CANNOT_WRITE && !put.poll.answers.contains_key(keeper));
        if open > unable.count() && now - put.heard < PUT_SILENCE_MS && now - put.progressed < PUT_STALL_MS {
            return;
        }
        let newest = put.poll.answers.values().copied().max();
        // A keeper's newer record may come from a clock that is ahead, so repeat the put once with a later
        // time. A record that is newer even then belongs to a concurrent put.
        if let Some(newer) = newest.flatten().filter(|newest| *newest > put.record && !put.is_restamped) {
            put.record.time_us = newer.time_us.saturating_add(1);
            put.is_restamped = true;
            put.poll = Poll::default();
            let record = put.record;
            return self.publish(request, record);
        }
        if open > 0 || newest.is_none() {
            self.sweeps.records.hurry(now);
        }
        let is_declined = open == 0 && newest == Some(None);
        self.close_put(request);
        self.link.end(request, if is_declined { Outcome::NoRoom } else { Outcome::Complete });
    }

    pub fn on_copying(&mut self, from: SocketAddr, name: Name, bytes: u64) {
        for put in self.puts.values_mut().filter(|put| put.record.name == name && put.poll.includes(from)) {
            if (1..=MAX_VALUE_BYTES).contains(&bytes) {
                put.heard = self.link.now;
            }
            let copied = put.copied.entry(from).or_default();
            if bytes > *copied && (bytes <= MAX_VALUE_BYTES || bytes == CANNOT_WRITE) {
                *copied = bytes;
                put.progressed = self.link.now;
            }
        }
    }

    pub fn on_verdict(&mut self, from: SocketAddr, record: Record, verdict: Verdict) {
        let kept = (verdict == Verdict::Kept).then_some(record);
        if kept.is_some() && !self.incoming.contains_key(&record.name) {
            self.forget_older(record);
        }
        self.note_verdict(from, record, verdict);
        let mut answered = Vec::new();
        for (request, put) in self.puts.iter_mut().filter(|(_, put)| put.record.name == record.name) {
            let is_declined = verdict == Verdict::TooLarge && record == put.record;
            if put.poll.includes(from) && (is_declined || kept >= Some(put.record)) {
                put.poll.answers.entry(from).or_insert(kept);
                answered.push(*request);
            }
        }
        answered.into_iter().for_each(|request| self.advance_put(request));
    }

    pub fn close_put(&mut self, request: RequestId) {
        self.cache.reserved -= self.reservations.remove(&request).unwrap_or(0);
        if let Some(put) = self.puts.remove(&request) {
            put.record.file().pieces().for_each(|piece| self.cache.unpin(piece, &mut self.link));
        }
    }

    pub fn begin_get(&mut self, request: RequestId, name: Name, pieces: Range<u32>, damages: u32) {
        if self.gets.len() >= MAX_REQUESTS || damages >= MAX_DAMAGES {
            return self.link.end(request, Outcome::Missing);
        }
        self.gets.insert(
            request,
            Get { chosen: None, pieces, name, poll: Poll::default(), is_found: false, damages },
        );
        self.routes.locate(name.key(), Purpose::Get(request), &mut self.link);
    }

    pub fn get_located(&mut self, request: RequestId, nodes: Vec<Member>) {
        self.gets.entry(request).and_modify(|get| get.poll = Poll::among(nodes, self.link.now));
        self.advance_get(request);
    }

    pub fn on_answer(&mut self, from: SocketAddr, request: RequestId, name: Name, record: Option<Record>) {
        if let Some(get) =
            self.gets.get_mut(&request).filter(|get| get.name == name && get.poll.includes(from))
        {
            get.poll.answers.entry(from).or_insert(record.filter(|record| record.name == name));
            self.advance_get(request);
        }
    }

    pub fn advance_get(&mut self, request: RequestId) {
        let Some(get) = self.gets.get_mut(&request).filter(|get| !get.is_found) else { return };
        let name = get.name;
        let Some(record) = get.chosen else {
            let Some(open) = get.poll.ask(&Message::Ask { request, name }, &mut self.link) else { return };
            let limit = if get.poll.answers.values().any(Option::is_some) { 2 * RETRY_MS } else { GET_MS };
            if open == 0 || self.link.now - get.poll.began >= limit {
                let own = self.cache.whole_record(name);
                get.poll.restore(own, &mut self.link);
                get.poll.answers.insert(self.link.own.node, own);
                self.choose_record(request);
            }
            return;
        };
        let pieces = get.pieces.clone();
        match self.gathered(User::Get(request), record.file(), &pieces) {
            None => {}
            Some(true) => {
                self.gets.entry(request).and_modify(|get| get.is_found = true);
                if pieces == ALL_PIECES && self.cache.record(name).is_some() {
                    self.adopt(record, None);
                }
                self.forget_older(record);
                self.cache.touch_value(name);
                self.link.emit(Effect::Found { request, record });
            }
            Some(false) => {
                self.release_value(User::Get(request), record.file(), &pieces);
                self.choose_record(request);
            }
        }
    }

    /// Picks the newest untried record among the keepers' answers to a get, and begins to pull its value.
    /// Ends the get if no record is left, or there is no room.
    fn choose_record(&mut self, request: RequestId) {
        let Some(get) = self.gets.get_mut(&request) else { return };
        get.chosen = get.poll.answers.values().copied().max().flatten();
        let outcome = if get.chosen.is_some() { Outcome::NoRoom } else { Outcome::Missing };
        if let Some(record) = get.chosen {
            let answers = get.poll.answers.iter_mut();
            let sources: Vec<_> = answers
                .filter_map(|(node, answer)| answer.take_if(|its| *its == record).map(|_| *node))
                .collect();
            let pieces = get.pieces.clone();
            if self.gather(User::Get(request), record.file(), &pieces, &sources, true) {
                return;
            }
        }
        self.gets.remove(&request);
        self.link.end(request, outcome);
    }

    pub fn get_delivered(&mut self, request: RequestId) {
        let Some(get) = self.gets.get_mut(&request).filter(|get| get.is_found) else { return };
        let Some(piece) = get.pinned().next() else { return };
        get.pieces.start += 1;
        self.release(User::Get(request), piece);
    }

    pub fn get_met_damage(&mut self, request: RequestId) {
        if self.gets.get(&request).is_some_and(|get| get.is_found)
            && let Some(get) = self.close_get(request)
        {
            self.begin_get(request, get.name, get.pieces, get.damages + 1);
        }
    }

    pub fn close_get(&mut self, request: RequestId) -> Option<Get> {
        let get = self.gets.remove(&request)?;
        get.pinned().for_each(|piece| self.release(User::Get(request), piece));
        Some(get)
    }

    pub fn tick_store(&mut self) {
        let requests: Vec<_> = self.puts.keys().chain(self.gets.keys()).copied().collect();
        for request in requests {
            self.advance_put(request);
            self.advance_get(request);
        }
    }
}
