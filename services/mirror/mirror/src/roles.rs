//! The state of a node apart from its ring, and the dispatch of events to its roles.

mod hedge;
mod keeper;
mod purge;
mod reader;
mod store;
mod sweep;
mod transfer;
mod want;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use quorate_protocol::Violation;

use crate::cache::{Cache, cost};
use crate::holder::Holder;
use crate::home::Home;
use crate::link::{Link, Member, Purpose, User, Work};
use crate::neighbours::Neighbours;
use crate::routes::Routes;
use crate::{Config, Event, FileId, Message, Name, Piece, Record, RequestId, Rules};
use keeper::{Incoming, Miss};
use purge::Purge;
use reader::Read;
use store::{Get, Put};
use sweep::Sweeps;
use transfer::Transfers;
use want::{Queues, Want};

/// The maximum number of requests in progress on a node, counted separately for reads, puts, gets and so on.
pub const MAX_REQUESTS: usize = 4096;

/// The state of all roles. It holds the [`Rules`] as flags, not as a type parameter, so that its code is
/// compiled only once.
pub struct Roles {
    pub link: Link,
    pub routes: Routes,
    pub cache: Cache,
    pub home: Home,
    pub holder: Holder,
    pub sweeps: Sweeps,
    pub transfers: Transfers,
    pub wants: BTreeMap<Piece, Want>,
    pub queues: Queues,
    pub is_schedule_due: bool,
    pub reads: BTreeMap<RequestId, Read>,
    /// The relayed reads whose digest the host will report on.
    pub relayed: BTreeMap<RequestId, FileId>,
    /// The files that had a wrong digest, and until when they are relayed. An entry stays after that time:
    /// some peer may still have the wrong piece, so the file comes from the origin only.
    pub quarantine: BTreeMap<FileId, u64>,
    pub reservations: BTreeMap<RequestId, u64>,
    pub puts: BTreeMap<RequestId, Put>,
    pub gets: BTreeMap<RequestId, Get>,
    pub incoming: BTreeMap<Name, Incoming>,
    pub misses: Vec<Miss>,
    pub purges: Vec<Purge>,
    pub neighbours: Neighbours,
    pub seeds: Vec<SocketAddr>,
    pub verifies_before_last_piece: bool,
    pub newer_record_wins: bool,
}

impl Roles {
    pub fn new<R: Rules>(config: Config, seed: u64) -> Self {
        Roles {
            link: Link::new(config.own, seed),
            routes: Routes::default(),
            cache: Cache::new(config.max_bytes, R::spares_pieces_in_use()),
            home: Home::new(R::claims_expire(), R::grants_one_claim()),
            holder: Holder::default(),
            sweeps: Sweeps::default(),
            transfers: Transfers::default(),
            wants: BTreeMap::new(),
            queues: Queues::default(),
            is_schedule_due: false,
            reads: BTreeMap::new(),
            relayed: BTreeMap::new(),
            quarantine: BTreeMap::new(),
            reservations: BTreeMap::new(),
            puts: BTreeMap::new(),
            gets: BTreeMap::new(),
            incoming: BTreeMap::new(),
            misses: Vec::new(),
            purges: Vec::new(),
            neighbours: Neighbours::default(),
            seeds: Vec::new(),
            verifies_before_last_piece: R::verifies_before_last_piece(),
            newer_record_wins: R::newer_record_wins(),
        }
    }

    pub fn handle(&mut self, event: Event) {
        let Roles { link, cache, holder, .. } = self;
        match event {
            Event::Tick => self.tick(),
            Event::Seeds(_) | Event::Leave => {}
            Event::HandOver => self.sweeps.records.hurry(link.now),
            Event::Receive { from, message } => self.receive(from, message),
            Event::RecoveredPiece { piece, bytes } => cache.recover_piece(piece, bytes, link),
            Event::RecoveredRecord(record) => cache.recover_record(record, link),
            Event::RecoveredNeighbours(nodes) => self.neighbours.recover(nodes, link),
            Event::Damaged { piece, request } => {
                cache.delete(piece, link);
                if let Some(request) = request {
                    self.repeat_reading(request);
                }
            }
            Event::Unreadable(request) => self.repeat_reading(request),
            Event::DiskFull => self.on_disk_full(),
            Event::Read { request, file, pieces, verify } => self.on_read(request, file, pieces, verify),
            Event::Delivered(request) => {
                self.on_delivered(request);
                self.get_delivered(request);
            }
            Event::Verified { request, matches } => self.on_verified(request, matches),
            Event::Probed { request, piece_ms } => self.note_speed(request, piece_ms),
            Event::WrongDigest(file) => self.condemn(file),
            Event::Purge { request, file, gone } => self.begin_purge(request, file, gone),
            Event::Close(request) => {
                self.purges.retain(|purge| purge.request != request);
                self.close_read(request);
                self.close_put(request);
                self.close_get(request);
            }
            Event::Progress { transfer, bytes } => self.on_progress(transfer, bytes),
            Event::Finished { transfer, result } => self.on_finished(transfer, result),
            Event::UploadBegan { piece, to } => holder.upload_began(piece, to, cache, link),
            Event::UploadEnded { piece, to } => holder.upload_ended(piece, to, cache, link),
            Event::Reserve { request, bytes } => self.on_reserve(request, bytes),
            Event::Put { request, name, digest, size, time_us } => {
                self.on_put(request, Record { name, time_us, writer: self.link.own.id, digest, size });
            }
            Event::Get { request, name, pieces } => self.begin_get(request, name, pieces, 0),
        }
    }

    fn repeat_reading(&mut self, request: RequestId) {
        self.read_met_damage(request);
        self.get_met_damage(request);
    }

    fn receive(&mut self, from: SocketAddr, message: Message) {
        let Roles { link, cache, home, holder, .. } = self;
        link.heard(from, message.is_answer());
        match message {
            Message::Ring(_) | Message::Pong => {}
            Message::Ping => link.send(from, Message::Pong),
            Message::Want { piece, serial, fetched, stance } => {
                home.want(from, piece, serial, fetched, stance, link)
            }
            Message::Withdraw { piece } => home.withdraw(from, piece, link),
            Message::Have { pieces } => pieces.into_iter().for_each(|piece| home.have(from, piece, link)),
            Message::Gone { piece } => home.gone(from, piece, link),
            Message::Offer { piece, holder } => home.offer(piece, holder, link),
            Message::Wait { piece, fetched } => self.on_wait(from, piece, fetched),
            Message::Grant { piece, serial } => self.on_grant(from, piece, serial),
            Message::Take { piece, holder } => self.on_take(from, piece, holder),
            Message::Wanted { piece, is_scarce } => holder.wanted(from, piece, is_scarce, cache, link),
            Message::Unwanted { piece } => holder.unwanted(from, piece, cache, link),
            Message::Slow => holder.called_slow(link),
            Message::Strained { piece } => home.strained(from, piece, link),
            Message::Doubt { file } => {
                self.neighbours.report(from, file, link);
                self.on_doubt(file);
            }
            Message::Neighbours { file, nodes } => self.purge_widened(file, &nodes),
            Message::Forget { nodes } => self.neighbours.forget(&nodes),
            Message::Replicate { records, reason } => self.on_replicate(from, records, reason),
            Message::Verdicts { verdicts } => {
                verdicts.into_iter().for_each(|(record, verdict)| self.on_verdict(from, record, verdict))
            }
            Message::Copying { name, bytes } => self.on_copying(from, name, bytes),
            Message::Ask { request, name } => self.on_ask(from, request, name),
            Message::Answer { request, name, record } => {
                self.purge_answered(from, request);
                self.on_answer(from, request, name, record);
            }
        }
    }

    fn tick(&mut self) {
        self.link.tick();
        self.cache.tick(self.link.now);
        self.routes.tick(&mut self.link);
        self.home.tick(self.link.now);
        self.holder.tick(&self.cache, &mut self.link);
        self.neighbours.tick(&mut self.link);
        self.tick_transfers();
        self.tick_reads();
        self.tick_wants();
        self.tick_store();
        self.tick_purges();
        self.tick_sweeps();
    }

    pub fn ring_changed(&mut self, successors: &[Member]) {
        self.routes.ring_changed(successors);
        self.relocate_wants();
        self.sweeps.pieces.hurry(self.link.now);
        self.sweeps.records.hurry(self.link.now);
    }

    /// Processes the work that the node has queued for itself, until none is left.
    pub fn drain(&mut self) {
        loop {
            match self.link.work.pop_front() {
                Some(Work::Receive(message)) => self.receive(self.link.own.node, message),
                Some(Work::Located(purpose, nodes)) => match purpose {
                    Purpose::Want(piece) => self.homes_located(piece, nodes),
                    Purpose::Announce(piece) => self.announce([piece].into(), &nodes),
                    Purpose::Put(request) => self.put_located(request, nodes),
                    Purpose::Get(request) => self.get_located(request, nodes),
                    Purpose::Purge(request) => self.purge_located(request, &nodes),
                    Purpose::Sweep(subject) => self.sweep_located(subject, &nodes),
                },
                Some(Work::Wake(User::Read(request))) => self.advance_read(request),
                Some(Work::Wake(User::Get(request))) => self.advance_get(request),
                Some(Work::Wake(User::Copy(name))) => self.advance_copy(name),
                None if core::mem::take(&mut self.is_schedule_due) => self.schedule(),
                None => return,
            }
        }
    }

    pub fn check(&self) -> Result<(), Violation> {
        let values =
            (self.puts.values().map(|put| put.record)).chain(self.incoming.values().map(|copy| copy.record));
        let unsent =
            self.reads.values().flat_map(Read::pinned).chain(self.gets.values().flat_map(Get::pinned));
        let mut pins = BTreeMap::new();
        for piece in values.flat_map(|record| record.file().pieces()).chain(unsent) {
            *pins.entry(piece).or_default() += 1;
        }
        let wants = self.wants.values();
        let reserved: u64 =
            wants.clone().map(|want| cost(want.bytes)).chain(self.reservations.values().copied()).sum();
        let transfers = wants.filter(|want| want.transfer.is_some()).count();
        let is_needed = |piece| !self.cache.has(piece) && pins.contains_key(&piece);
        Violation::check_all([
            (self.cache.is_balanced(), "the cache's sums are right and within its limit"),
            (self.cache.reserved == reserved, "reserved room belongs to a want or a put"),
            (self.cache.pins == pins, "a piece is pinned once for each user"),
            (self.wants.keys().copied().all(is_needed), "a wanted piece is absent and has a user"),
            (self.queues.files.len() + self.queues.values.len() == self.wants.len(), "each want is queued"),
            (self.transfers.count() == transfers, "each transfer belongs to one want"),
        ])
    }
}
