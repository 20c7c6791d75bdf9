//! A client's put or get of a value.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::reader::MAX_DAMAGES;
use super::{MAX_REQUESTS, Node};
use crate::cache::{BLOCK_BYTES, KEEPERS, cost};
use crate::link::{Link, Member, Purpose, RETRY_MS, User};
use crate::{Effect, MAX_VALUE_BYTES, Message, Name, Outcome, Reason, Record, RequestId};

/// A put is acknowledged when no keeper has reported on its copy for this time.
const PUT_SILENCE_MS: u64 = 1000;
/// A put waits this long for keepers that report, but receive nothing.
const PUT_STALL_MS: u64 = 5000;
/// A get that has no record yet waits this long, which is enough to reach those who stand in for keepers.
const GET_MS: u64 = 3500;

/// A question to the keepers of a name, which is repeated until they answer.
#[derive(Default)]
struct Poll {
    /// The name's successors, once they are known.
    nodes: Option<Vec<Member>>,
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

    /// Gives the keepers this node's record if all have lost it. Otherwise only this node would return it.
    fn repair(&self, own: Option<Record>, link: &mut Link) {
        if let Some(record) = own.filter(|_| self.answers.values().all(|answer| *answer < own)) {
            let message = Message::Keep { records: [record].into(), reason: Reason::Handover };
            self.answers.keys().for_each(|keeper| link.send(*keeper, message.clone()));
        }
    }

    /// Asks the keepers that have not answered, if that is due. Returns their number, once it is known.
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
}

pub struct Get {
    /// The record whose value is pinned.
    pub chosen: Option<Record>,
    name: Name,
    poll: Poll,
    is_found: bool,
    damages: u32,
}

impl Node {
    pub fn on_reserve(&mut self, request: RequestId, bytes: u64) {
        let before = self.reservations.get(&request).copied();
        let total = before.unwrap_or(0).saturating_add(bytes);
        if total <= self.cache.max_bytes && (before.is_some() || self.reservations.len() < MAX_REQUESTS) {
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
        // A later put wins over the earlier ones of this node, whatever its clock says.
        self.last_put_us = record.time_us.max(self.last_put_us.saturating_add(1));
        let known = self.cache.record(record.name).map_or(0, |known| known.time_us);
        record.time_us = self.last_put_us.max(known.saturating_add(1));

        let file = record.file();
        file.pieces().for_each(|piece| self.cache.pin(piece));
        let put = Put { record, poll: Poll::default(), copied: BTreeMap::new(), heard: 0, progressed: 0 };
        self.puts.insert(request, put);
        let bytes = self.unreserved_bytes(file) + BLOCK_BYTES;
        self.make_room(bytes);
        if bytes > self.cache.available_bytes() {
            self.close_put(request);
            return self.link.end(request, Outcome::NoRoom);
        }
        self.cache.evict(bytes.saturating_sub(self.cache.free_bytes()), &mut self.link);
        self.link.emit(Effect::KeepValue { request, file });
        for piece in file.pieces() {
            self.cancel_transfer(piece);
            self.arrived(piece, None);
            let bytes = file.piece_bytes(piece.index);
            if !self.cache.has(piece) && self.cache.reserve(cost(bytes), &mut self.link) {
                self.cache.insert(piece, bytes, false);
            }
        }
        self.adopt(record);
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
        let question = Message::Keep { records: [put.record].into(), reason: Reason::Put };
        let Some(open) = put.poll.ask(&question, &mut self.link) else { return };
        let now = self.link.now;
        if open == 0 || now - put.heard >= PUT_SILENCE_MS || now - put.progressed >= PUT_STALL_MS {
            if open > 0 || put.poll.answers.is_empty() {
                self.sweeps.records.hurry(now);
            }
            self.close_put(request);
            self.link.end(request, Outcome::Complete);
        }
    }

    pub fn on_copying(&mut self, from: SocketAddr, name: Name, bytes: u64) {
        for put in self.puts.values_mut().filter(|put| put.record.name == name && put.poll.includes(from)) {
            put.heard = self.link.now;
            let copied = put.copied.entry(from).or_default();
            if bytes > *copied && bytes <= MAX_VALUE_BYTES {
                *copied = bytes;
                put.progressed = self.link.now;
            }
        }
    }

    pub fn on_settled(&mut self, from: SocketAddr, record: Record) {
        self.note_settled(from, record);
        let put = self.puts.iter_mut().find(|(_, put)| put.record == record && put.poll.includes(from));
        if let Some((&request, put)) = put {
            put.poll.answers.insert(from, None);
            self.advance_put(request);
        }
    }

    pub fn close_put(&mut self, request: RequestId) {
        self.cache.reserved -= self.reservations.remove(&request).unwrap_or(0);
        if let Some(put) = self.puts.remove(&request) {
            put.record.file().pieces().for_each(|piece| self.cache.unpin(piece));
        }
    }

    pub fn begin_get(&mut self, request: RequestId, name: Name, damages: u32) {
        if self.gets.len() >= MAX_REQUESTS || damages >= MAX_DAMAGES {
            return self.link.end(request, Outcome::Missing);
        }
        self.gets
            .insert(request, Get { chosen: None, name, poll: Poll::default(), is_found: false, damages });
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
                get.poll.repair(own, &mut self.link);
                get.poll.answers.insert(self.link.own.node, own);
                self.choose_record(request);
            }
            return;
        };
        match self.gathered(User::Get(request), record.file()) {
            None => {}
            Some(true) => {
                self.gets.entry(request).and_modify(|get| get.is_found = true);
                if self.cache.record(name).is_some() {
                    self.adopt(record);
                    self.cache.touch_value(name);
                }
                self.link.emit(Effect::Found { request, record });
            }
            Some(false) => {
                self.release_value(User::Get(request), record.file());
                self.choose_record(request);
            }
        }
    }

    /// Gathers the value of the newest answer that has not been tried.
    fn choose_record(&mut self, request: RequestId) {
        let Some(get) = self.gets.get_mut(&request) else { return };
        get.chosen = get.poll.answers.values().copied().max().flatten();
        if let Some(record) = get.chosen {
            let answers = get.poll.answers.iter_mut();
            let sources: Vec<_> = answers
                .filter_map(|(node, answer)| answer.take_if(|its| *its == record).map(|_| *node))
                .collect();
            if self.gather(User::Get(request), record.file(), &sources, true) {
                return;
            }
        }
        self.gets.remove(&request);
        self.link.end(request, Outcome::Missing);
    }

    pub fn get_met_damage(&mut self, request: RequestId) {
        if let Some(&Get { name, damages, is_found: true, .. }) = self.gets.get(&request) {
            self.close_get(request);
            self.begin_get(request, name, damages + 1);
        }
    }

    pub fn close_get(&mut self, request: RequestId) {
        if let Some(record) = self.gets.remove(&request).and_then(|get| get.chosen) {
            self.release_value(User::Get(request), record.file());
        }
    }

    pub fn tick_store(&mut self) {
        let requests: Vec<_> = self.puts.keys().chain(self.gets.keys()).copied().collect();
        for request in requests {
            self.advance_put(request);
            self.advance_get(request);
        }
    }
}
