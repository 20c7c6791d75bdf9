//! A client's read of a file: the window of pieces ahead of it, their delivery, and the check of the digest.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::ops::Range;

use super::{MAX_REQUESTS, Roles};
use crate::cache::cost;
use crate::link::User;
use crate::{Effect, Failure, File, FileId, Message, Outcome, PIECE_BYTES, Piece, RequestId};

const MAX_WINDOW: u64 = 32;
/// Reading ahead stops while the node is already waiting for this many pieces.
const MAX_WANTS_AHEAD: usize = 1024;
/// A read that has waited this long without progress fetches from the origin, even if the homes still answer.
const PATIENCE_MS: u64 = 120_000;
const QUARANTINE_MS: u64 = 600_000;
const MAX_QUARANTINED: usize = 4096;
const MAX_SUPPLIERS: usize = 256;
const MAX_BACKOFFS: u32 = 8;
const FIRST_BACKOFF_MS: u64 = 100;
const MAX_RETRY_AFTER_MS: u64 = 300_000;
/// A request that meets damaged pieces this often in a row gives up on the disk.
pub const MAX_DAMAGES: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Waiting,
    Verifying,
    Delivering,
}

pub struct Read {
    /// The end of the backoff: nothing is fetched from the origin for this request before this time.
    pub fetch_at: u64,
    pub progressed: u64,
    /// How long a full piece takes from the origin with this request's credentials, as last measured.
    pub piece_ms: Option<u64>,
    file: File,
    /// The pinned pieces. The first is the one that the client gets next.
    window: Range<u32>,
    end: u32,
    phase: Phase,
    must_verify: bool,
    /// How the read ends once the host has finished with the present piece.
    ending: Option<Outcome>,
    suppliers: BTreeSet<SocketAddr>,
    backoffs: u32,
    damages: u32,
}

impl Read {
    pub fn pinned(&self) -> impl Iterator<Item = Piece> {
        self.window.clone().map(|index| self.file.piece(index))
    }

    pub fn received(&mut self, from: Option<SocketAddr>, now: u64) {
        self.progressed = now;
        self.backoffs = 0;
        if self.suppliers.len() < MAX_SUPPLIERS {
            self.suppliers.extend(from);
        }
    }
}

impl Roles {
    pub fn on_read(&mut self, request: RequestId, file: File, pieces: Range<u32>, verify: bool) {
        let is_quarantined = self.quarantine.get(&file.id).is_some_and(|until| self.link.now < *until);
        let is_relayed =
            is_quarantined || self.cache.has_stale_piece(file.id) || self.reads.len() >= MAX_REQUESTS;
        let read = Read {
            fetch_at: 0,
            piece_ms: None,
            progressed: self.link.now,
            file,
            window: pieces.start..pieces.start,
            end: pieces.end.min(file.piece_count()),
            phase: Phase::Waiting,
            must_verify: verify && self.verifies_before_last_piece,
            ending: is_relayed.then_some(Outcome::Relay),
            suppliers: BTreeSet::new(),
            backoffs: 0,
            damages: 0,
        };
        self.reads.insert(request, read);
        self.advance_read(request);
    }

    pub fn note_speed(&mut self, request: RequestId, piece_ms: u64) {
        self.reads.entry(request).and_modify(|read| read.piece_ms = Some(piece_ms));
    }

    pub fn advance_read(&mut self, request: RequestId) {
        let Some(read) = self.reads.get_mut(&request).filter(|read| read.phase == Phase::Waiting) else {
            return;
        };
        let file = read.file;
        let piece = file.piece(read.window.start);
        if let Some(outcome) = (piece.index >= read.end).then_some(Outcome::Complete).or(read.ending) {
            return self.end_read(request, outcome);
        }
        if read.window.is_empty() {
            read.window.end += 1;
            self.cache.pin(piece);
        }
        if !self.cache.has(piece) {
            if !self.wants.contains_key(&piece) {
                self.make_room(cost(file.piece_bytes(piece.index)));
            }
            if !self.need(User::Read(request), file, piece.index, true) {
                return self.end_read(request, Outcome::Relay);
            }
        } else if read.must_verify && piece.index + 1 == read.end {
            read.phase = Phase::Verifying;
            self.link.emit(Effect::Verify { request, piece });
        } else {
            read.phase = Phase::Delivering;
            self.link.emit(Effect::Deliver { request, piece });
        }
        self.widen_window(request);
    }

    /// Returns how many pieces each read may pin. The reads share half of the cache. The other half keeps
    /// pieces that they have already delivered, for slower peers.
    fn fair_window(&self) -> u32 {
        (self.cache.limit / 2 / PIECE_BYTES / self.reads.len().max(1) as u64).clamp(1, MAX_WINDOW) as u32
    }

    fn widen_window(&mut self, request: RequestId) {
        let width = self.fair_window();
        while let Some(read) = self.reads.get(&request)
            && read.window.end < read.end.min(read.window.start.saturating_add(width))
            && self.wants.len() < MAX_WANTS_AHEAD
        {
            let file = read.file;
            let index = read.window.end;
            self.narrow_windows(width, PIECE_BYTES);
            if !self.need(User::Read(request), file, index, false) {
                return;
            }
            self.cache.pin(file.piece(index));
            self.reads.entry(request).and_modify(|read| read.window.end += 1);
        }
    }

    /// Shrinks the read-ahead windows until `bytes` are available for something that a client waits for.
    pub fn make_room(&mut self, bytes: u64) {
        if bytes <= self.cache.limit {
            self.narrow_windows(self.fair_window(), bytes);
            self.narrow_windows(1, bytes);
        }
    }

    /// Shrinks the read-ahead window of one read after another to `width` pieces, until `bytes` are
    /// available.
    fn narrow_windows(&mut self, width: u32, bytes: u64) {
        while self.cache.available_bytes() < bytes
            && let Some((&request, _)) =
                self.reads.iter().find(|(_, read)| read.window.len() > width as usize)
        {
            self.narrow_window(request, width);
        }
    }

    fn narrow_window(&mut self, request: RequestId, width: u32) {
        while let Some(read) = self.reads.get_mut(&request).filter(|read| read.window.len() > width as usize)
        {
            read.window.end -= 1;
            let piece = read.file.piece(read.window.end);
            self.release(User::Read(request), piece);
        }
    }

    pub fn on_delivered(&mut self, request: RequestId) {
        let Some(read) = self.reads.get_mut(&request).filter(|read| read.phase == Phase::Delivering) else {
            return;
        };
        let piece = read.file.piece(read.window.start);
        read.window.start += 1;
        read.phase = Phase::Waiting;
        read.progressed = self.link.now;
        read.damages = 0;
        self.release(User::Read(request), piece);
        self.advance_read(request);
    }

    pub fn on_verified(&mut self, request: RequestId, matches: bool) {
        if let Some(read) = self.reads.get_mut(&request).filter(|read| read.phase == Phase::Verifying) {
            let file = read.file;
            if !matches {
                return self.condemn(file.id);
            }
            // If the piece was deleted meanwhile, the one that replaces it has to be verified too.
            read.must_verify = !self.cache.has(file.piece(read.window.start));
            read.phase = Phase::Waiting;
            self.advance_read(request);
            self.reads.entry(request).and_modify(|read| read.must_verify = true);
        } else if let Some(file) = self.relayed.remove(&request).filter(|_| !matches) {
            self.condemn(file);
        }
    }

    /// Quarantines a file with a wrong digest. It is unknown which piece was wrong, so all pieces are
    /// deleted.
    pub fn condemn(&mut self, file: FileId) {
        if self.quarantine.len() >= MAX_QUARANTINED
            && let Some((&oldest, _)) = self.quarantine.iter().min_by_key(|(_, until)| **until)
        {
            self.quarantine.remove(&oldest);
        }
        self.quarantine.insert(file, self.link.now + QUARANTINE_MS);
        let mut suppliers = BTreeSet::new();
        let mut requests = Vec::new();
        for (request, read) in self.reads.iter_mut().filter(|(_, read)| read.file.id == file) {
            suppliers.append(&mut read.suppliers);
            requests.push(*request);
            // Only a read whose client is taking a piece has to wait for the host.
            if read.phase == Phase::Verifying {
                read.phase = Phase::Waiting;
            }
        }
        requests.into_iter().for_each(|request| self.end_read_soon(request, Outcome::WrongDigest));
        suppliers.into_iter().for_each(|supplier| self.link.send(supplier, Message::Doubt { file }));
        self.cache.delete_file(file, &mut self.link);
    }

    /// Deletes a file. Its reads go on at the origin.
    pub fn on_doubt(&mut self, file: FileId) {
        let reads = self.reads.iter().filter(|(_, read)| read.file.id == file);
        let requests: Vec<_> = reads.map(|(request, _)| *request).collect();
        requests.into_iter().for_each(|request| self.end_read_soon(request, Outcome::Relay));
        self.cache.delete_file(file, &mut self.link);
    }

    pub fn read_met_damage(&mut self, request: RequestId) {
        let Some(read) = self.reads.get_mut(&request) else { return };
        read.phase = Phase::Waiting;
        read.progressed = self.link.now;
        read.damages += 1;
        if read.damages >= MAX_DAMAGES {
            read.ending.get_or_insert(Outcome::Relay);
        }
        self.advance_read(request);
    }

    /// Handles a failed fetch from the origin: the read backs off, or fails. This affects only `request`,
    /// whose credentials the fetch used.
    pub fn origin_failed(&mut self, request: RequestId, failure: Failure) {
        let Some(read) = self.reads.get_mut(&request) else { return };
        let now = self.link.now;
        let asked = if let Failure::Throttled { retry_after_ms: Some(ms) } = failure { ms } else { 0 };
        // Fetches that fail together count once.
        read.backoffs += u32::from(now >= read.fetch_at);
        let is_final = matches!(failure, Failure::Denied | Failure::Changed);
        if is_final || read.backoffs > MAX_BACKOFFS || asked > MAX_RETRY_AFTER_MS {
            return self.end_read_soon(request, Outcome::Failed(failure));
        }
        let backoff = FIRST_BACKOFF_MS << read.backoffs;
        read.fetch_at = read.fetch_at.max(now + asked.max(self.link.random.between(backoff / 2, backoff)));
    }

    /// Ends a read, but not in the middle of a piece.
    pub fn end_read_soon(&mut self, request: RequestId, outcome: Outcome) {
        self.reads.entry(request).and_modify(|read| read.ending = Some(outcome));
        self.narrow_window(request, 1);
        self.advance_read(request);
    }

    fn end_read(&mut self, request: RequestId, outcome: Outcome) {
        let Some(read) = self.close_read(request) else { return };
        if outcome == Outcome::Relay && read.must_verify && self.relayed.len() < MAX_REQUESTS {
            self.relayed.insert(request, read.file.id);
        }
        self.link.end(request, outcome);
    }

    pub fn close_read(&mut self, request: RequestId) -> Option<Read> {
        self.narrow_window(request, 0);
        self.relayed.remove(&request);
        self.reads.remove(&request)
    }

    pub fn tick_reads(&mut self) {
        for read in self.reads.values() {
            if read.phase == Phase::Waiting && self.link.now - read.progressed >= PATIENCE_MS {
                for piece in read.pinned() {
                    self.wants.entry(piece).and_modify(|want| want.avoids_peers = true);
                }
            }
        }
    }
}
