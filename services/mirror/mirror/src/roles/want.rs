//! The pieces that a node lacks and needs, and what it tells their homes.
//!
//! All users of a piece share one want. The node tells the home that it can fetch and pull the piece, until
//! it has to refuse a claim or an offer. The want is then *parked* until a transfer slot is free, so a node
//! whose slots are all busy causes few messages.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Roles;
use super::hedge::Hedging;
use super::transfer::Transfer;
use crate::cache::cost;
use crate::link::{Member, Purpose, REPEAT_MS, RETRY_MS, User, Work};
use crate::{File, Message, Piece, RequestId, Stance};

/// If no home answers for this time, the piece comes from the origin.
const HOMELESS_MS: u64 = 5000;
const RELOCATE_MS: u64 = 5000;
const MAX_WANTS: usize = 16_384;

#[derive(Default)]
pub struct Want {
    pub bytes: u32,
    pub users: BTreeSet<User>,
    /// The want's position in order of creation. Older wants get transfer slots first, since clients need the
    /// pieces in that order.
    rank: u64,
    pub transfer: Option<Transfer>,
    pub hedging: Hedging,
    pub is_urgent: bool,
    pub is_value: bool,
    /// For a piece of a value: the peers that are still to be tried, and the time of the next try.
    pub sources: VecDeque<SocketAddr>,
    pub retry_at: u64,
    pub avoids_peers: bool,
    pub failures: u32,
    pub is_fetch_parked: bool,
    pub is_pull_parked: bool,
    /// The node has told the home that it has a transfer slot for the piece again, and awaits the answer.
    pub is_waking: bool,
    /// When a home last answered, or a transfer ended.
    pub heard: u64,
    /// The most bytes that an owner of the claim is known to have fetched.
    fetched: u32,
    homes: Vec<Member>,
    home: Option<SocketAddr>,
    /// When to look up the piece's home again; `None` while a lookup is in progress.
    locate_at: Option<u64>,
    repeat_at: u64,
    stance: Stance,
    serial: u64,
}

/// All wanted pieces, in the order in which they get transfer slots: see [`Want::turn`].
#[derive(Default)]
pub struct Queues {
    pub files: BTreeMap<(bool, u64), Piece>,
    pub values: BTreeMap<(bool, u64), Piece>,
}

impl Queues {
    fn of(&mut self, want: &Want) -> &mut BTreeMap<(bool, u64), Piece> {
        if want.is_value { &mut self.values } else { &mut self.files }
    }
}

impl Want {
    /// Returns the sort key for assigning transfer slots: urgent wants come first, and then older ones.
    fn turn(&self) -> (bool, u64) {
        (!self.is_urgent, self.rank)
    }

    pub fn needs_no_claim(&self, now: u64) -> bool {
        self.avoids_peers || now - self.heard >= HOMELESS_MS
    }

    pub fn readers(&self) -> impl Iterator<Item = RequestId> {
        self.users
            .iter()
            .filter_map(|user| if let User::Read(request) = user { Some(*request) } else { None })
    }
}

impl Roles {
    /// Sees to it that a piece is cached or wanted. Returns false if there is no room for it.
    pub fn need(&mut self, user: User, file: File, index: u32, is_urgent: bool) -> bool {
        let piece = file.piece(index);
        if self.cache.has(piece) {
            return true;
        }
        if !self.wants.contains_key(&piece) {
            let bytes = file.piece_bytes(index);
            if self.wants.len() >= MAX_WANTS || !self.cache.reserve(cost(bytes), &mut self.link) {
                return false;
            }
            let is_value = !matches!(user, User::Read(_));
            let avoids_peers = self.quarantine.contains_key(&file.id);
            let rank = self.link.next_serial();
            self.wants.insert(
                piece,
                Want { bytes, rank, is_value, avoids_peers, heard: self.link.now, ..Want::default() },
            );
            if !is_value {
                self.routes.locate(piece.key(), Purpose::Want(piece), &mut self.link);
            }
        }
        if let Some(want) = self.wants.get_mut(&piece) {
            want.users.insert(user);
            self.queues.of(want).remove(&want.turn());
            let becomes_urgent = is_urgent && !core::mem::replace(&mut want.is_urgent, true);
            self.queues.of(want).insert(want.turn(), piece);
            if becomes_urgent {
                self.tell_home(piece);
            }
        }
        self.is_schedule_due = true;
        true
    }

    /// Removes a user's pin on a piece, and removes the user from the piece's want.
    pub fn release(&mut self, user: User, piece: Piece) {
        self.cache.unpin(piece, &mut self.link);
        if self.wants.get_mut(&piece).is_some_and(|want| want.users.remove(&user) && want.users.is_empty()) {
            self.abandon(piece);
        }
    }

    pub fn abandon(&mut self, piece: Piece) {
        self.cancel_transfer(piece);
        let Some(want) = self.wants.remove(&piece) else { return };
        self.queues.of(&want).remove(&want.turn());
        self.cache.reserved -= cost(want.bytes);
        self.link.work.extend(want.users.into_iter().map(Work::Wake));
        if let Some(home) = want.home {
            self.link.send(home, Message::Withdraw { piece });
        }
    }

    pub fn arrived(&mut self, piece: Piece, from: Option<SocketAddr>) {
        let Some(want) = self.wants.remove(&piece) else { return };
        self.queues.of(&want).remove(&want.turn());
        self.cache.insert(piece, want.bytes, !want.is_value);
        for request in want.readers() {
            self.reads.entry(request).and_modify(|read| read.received(from, self.link.now));
        }
        if let Some(home) = want.home {
            self.link.send(home, Message::Have { pieces: [piece].into() });
        } else if !want.is_value {
            self.routes.locate(piece.key(), Purpose::Announce(piece), &mut self.link);
        }
        self.link.work.extend(want.users.into_iter().map(Work::Wake));
    }

    pub fn homes_located(&mut self, piece: Piece, nodes: Vec<Member>) {
        let Some(want) = self.wants.get_mut(&piece) else { return };
        want.locate_at = Some(self.link.now + if nodes.is_empty() { RETRY_MS } else { RELOCATE_MS });
        if !nodes.is_empty() {
            want.homes = nodes;
            self.tell_home(piece);
        }
    }

    pub fn tell_home(&mut self, piece: Piece) {
        let Some(want) = self.wants.get_mut(&piece) else { return };
        let now = self.link.now;
        want.repeat_at = now + RETRY_MS;
        want.home = self.link.first_live(&want.homes, 1).first().map(|home| home.node);
        let Some(home) = want.home else {
            want.locate_at = want.locate_at.map(|at| at.min(now + RETRY_MS));
            return;
        };
        let transfer = want.transfer.as_ref();
        let fetch = transfer.filter(|transfer| transfer.holder().is_none());
        let stance = Stance {
            can_fetch: transfer.is_none() && !want.is_fetch_parked,
            can_pull: !want.avoids_peers && transfer.map_or(!want.is_pull_parked, |pull| pull.is_slow),
            is_fetching: fetch.is_some(),
            is_pulling: transfer.is_some() && fetch.is_none(),
            is_urgent: want.is_urgent,
            is_slow: self.holder.is_slow(now),
        };
        if stance != want.stance {
            want.stance = stance;
            want.serial = self.link.next_serial();
        }
        let fetched = fetch.map_or(0, |fetch| fetch.bytes);
        self.link.ask(home, Message::Want { piece, serial: want.serial, fetched, stance });
    }

    pub fn on_wait(&mut self, from: SocketAddr, piece: Piece, fetched: u32) {
        let Some(want) = self.wants.get_mut(&piece).filter(|want| want.home == Some(from)) else { return };
        let now = self.link.now;
        want.heard = now;
        if !want.stance.is_fetching {
            want.repeat_at = now + REPEAT_MS;
        }
        self.is_schedule_due |= core::mem::take(&mut want.is_waking);
        if fetched > want.fetched && fetched <= want.bytes {
            want.fetched = fetched;
            for request in want.readers() {
                self.reads.entry(request).and_modify(|read| read.progressed = now);
            }
        }
        self.hedge(piece, fetched);
    }

    pub fn on_grant(&mut self, from: SocketAddr, piece: Piece, serial: u64) {
        let Some(want) = self.wants.get(&piece).filter(|want| want.home == Some(from)) else {
            return self.correct_home(from, piece);
        };
        if want.serial != serial {
            return;
        }
        if want.transfer.is_none() {
            match self.request_to_fetch(piece, 0) {
                Some(request) => self.fetch(piece, request),
                None => _ = self.wants.entry(piece).and_modify(|want| want.is_fetch_parked = true),
            }
        }
        self.tell_home(piece);
    }

    pub fn on_take(&mut self, from: SocketAddr, piece: Piece, holder: SocketAddr) {
        let has_slot = self.has_pull_slot(piece, 0);
        match self.wants.get_mut(&piece) {
            None => self.correct_home(from, piece),
            Some(want) if want.avoids_peers || holder == self.link.own.node => {}
            Some(Want { transfer: Some(running), .. }) => {
                if running.is_slow && running.holder() != Some(holder) {
                    return self.pull(piece, holder);
                }
            }
            Some(_) if has_slot => return self.pull(piece, holder),
            Some(want) => {
                want.is_pull_parked = true;
                self.tell_home(piece);
            }
        }
        self.link.send(from, Message::Offer { piece, holder });
    }

    /// Answers a home that wrongly takes this node for one of its waiters.
    fn correct_home(&mut self, home: SocketAddr, piece: Piece) {
        let has = self.cache.has(piece);
        self.link.send(
            home,
            if has { Message::Have { pieces: [piece].into() } } else { Message::Withdraw { piece } },
        );
    }

    pub fn relocate_wants(&mut self) {
        for want in self.wants.values_mut() {
            want.locate_at = want.locate_at.map(|at| at.min(self.link.now + RETRY_MS));
        }
    }

    pub fn tick_wants(&mut self) {
        let now = self.link.now;
        let mut due = Vec::new();
        for (piece, want) in self.wants.iter_mut().filter(|(_, want)| !want.is_value) {
            if want.locate_at.take_if(|at| now >= *at).is_some() {
                self.routes.locate(piece.key(), Purpose::Want(*piece), &mut self.link);
            }
            if now >= want.repeat_at {
                due.push(*piece);
            }
        }
        due.into_iter().for_each(|piece| self.tell_home(piece));
        self.is_schedule_due = true;
    }
}
