//! Fetches from the origin and pulls from peers: their slots, their supervision, and their failures.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Roles;
use super::hedge::{MEASURE_MS, extrapolate};
use crate::link::RETRY_MS;
use crate::{Effect, Failure, Message, Outcome, PIECE_BYTES, Piece, RequestId, TransferId};

const FETCH_SLOTS: usize = 4;
const PULL_SLOTS: usize = 8;
/// The limit on concurrent pulls that replaces `PULL_SLOTS` for a piece that a client waits for.
const URGENT_SLOTS: usize = 32;
const FETCH_STALL_MS: u64 = 60_000;
const PULL_STALL_MS: u64 = 5000;
const MAX_PULL_MS: u64 = 600_000;
/// After this many failed transfers, a piece is fetched from the origin instead of from peers. If the disk is
/// at fault, the reads that need the piece are relayed.
const MAX_FAILURES: u32 = 4;
const SLOW_FACTOR: u64 = 8;
const SAMPLES: usize = 15;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The origin, with the credentials of this request.
    Origin(RequestId),
    Peer(SocketAddr),
}

pub struct Transfer {
    pub bytes: u32,
    /// The pull is too slow, so the node is looking for another holder.
    pub is_slow: bool,
    /// Another node has the claim, and fetches the same piece.
    pub is_hedge: bool,
    pub began: u64,
    id: TransferId,
    source: Source,
    is_resumed: bool,
    progressed: u64,
}

impl Transfer {
    pub fn request(&self) -> Option<RequestId> {
        if let Source::Origin(request) = self.source { Some(request) } else { None }
    }

    pub fn holder(&self) -> Option<SocketAddr> {
        if let Source::Peer(holder) = self.source { Some(holder) } else { None }
    }
}

#[derive(Default)]
pub struct Transfers {
    running: BTreeMap<TransferId, (Piece, Source)>,
    fetches: usize,
    last_id: u64,
    /// The durations of the latest pulls of full pieces.
    durations: VecDeque<u64>,
    /// When the latest of those pulls ended.
    sampled_at: u64,
}

impl Transfers {
    pub fn count(&self) -> usize {
        self.running.len()
    }

    /// Returns how long a pull may take just because all running transfers share this node's own link.
    fn crowded_ms(&self) -> u64 {
        2 * self.count() as u64 * self.durations.iter().min().unwrap_or(&0)
    }

    fn median_ms(&self) -> Option<u64> {
        let mut sorted = Vec::from(self.durations.clone());
        sorted.sort_unstable();
        (sorted.len() >= 3).then(|| sorted[sorted.len() / 2])
    }
}

impl Roles {
    /// Returns the fastest request for which the piece can be fetched now, if `promised` more slots count as
    /// taken. A request with no running fetch may exceed `FETCH_SLOTS` for its next piece, so an origin that
    /// hangs does not delay the requests to other origins.
    pub fn request_to_fetch(&self, piece: Piece, promised: usize) -> Option<RequestId> {
        let want = self.wants.get(&piece)?;
        let taken = self.transfers.fetches + promised;
        let is_starved =
            |request| self.transfers.running.values().all(|(_, source)| *source != Source::Origin(request));
        let ready = want.readers().filter(|request| {
            (taken < FETCH_SLOTS || want.is_urgent && is_starved(*request))
                && self.reads.get(request).is_some_and(|read| self.link.now >= read.fetch_at)
        });
        ready.min_by_key(|request| self.reads.get(request).and_then(|read| read.piece_ms))
    }

    pub fn has_pull_slot(&self, piece: Piece, promised: usize) -> bool {
        let taken = self.transfers.count() - self.transfers.fetches + promised;
        taken < PULL_SLOTS
            || taken < URGENT_SLOTS && self.wants.get(&piece).is_some_and(|want| want.is_urgent)
    }

    /// Assigns free transfer slots to the wanted pieces that are waiting for one.
    pub fn schedule(&mut self) {
        let now = self.link.now;
        let waits = |(_, piece): &(_, &Piece)| {
            let want = &self.wants[*piece];
            want.transfer.is_none()
                && now >= want.retry_at
                && (want.is_value || want.is_fetch_parked || want.is_pull_parked || want.needs_no_claim(now))
        };
        // All pieces of a value are wanted at once, so that queue can be long.
        let values = self.queues.values.iter().filter(waits).take(URGENT_SLOTS);
        let waiting = self.queues.files.iter().filter(waits).chain(values);
        let mut queue: Vec<_> = waiting.map(|(turn, piece)| (*turn, *piece)).collect();
        queue.sort_unstable();
        let mut promised_fetches = 0;
        let mut promised_pulls = 0;
        for (_, piece) in queue {
            let request = self.request_to_fetch(piece, promised_fetches);
            let can_pull = self.has_pull_slot(piece, promised_pulls);
            let Some(want) = self.wants.get_mut(&piece) else { continue };
            if want.is_value {
                want.sources.retain(|source| !self.link.is_silent(*source));
                if want.sources.is_empty() {
                    self.abandon(piece);
                    self.is_schedule_due = true;
                } else if can_pull && let Some(source) = want.sources.pop_front() {
                    self.pull(piece, source);
                }
            } else if let Some(request) = request.filter(|_| want.needs_no_claim(now)) {
                self.fetch(piece, request);
                self.tell_home(piece);
            } else {
                let wakes_fetch = request.is_some() && core::mem::take(&mut want.is_fetch_parked);
                let wakes_pull = can_pull && core::mem::take(&mut want.is_pull_parked);
                promised_fetches += usize::from(wakes_fetch);
                promised_pulls += usize::from(wakes_pull);
                if wakes_fetch || wakes_pull {
                    want.is_waking = true;
                    self.tell_home(piece);
                }
            }
        }
    }

    pub fn fetch(&mut self, piece: Piece, request: RequestId) {
        self.begin(piece, Source::Origin(request), None);
    }

    /// Begins a pull, or moves a slow one to another holder.
    pub fn pull(&mut self, piece: Piece, holder: SocketAddr) {
        let slow = self.take_transfer(piece);
        if let Some(holder) = slow.as_ref().and_then(Transfer::holder) {
            self.link.send(holder, Message::Slow);
        }
        self.begin(piece, Source::Peer(holder), slow.map(|slow| slow.id));
    }

    fn begin(&mut self, piece: Piece, source: Source, resumes: Option<TransferId>) {
        let Some(want) = self.wants.get_mut(&piece) else { return };
        self.transfers.last_id += 1;
        let id = TransferId(self.transfers.last_id);
        let now = self.link.now;
        let is_resumed = resumes.is_some();
        want.transfer = Some(Transfer {
            id,
            source,
            bytes: 0,
            is_slow: false,
            is_hedge: false,
            is_resumed,
            began: now,
            progressed: now,
        });
        self.transfers.running.insert(id, (piece, source));
        self.transfers.fetches += usize::from(matches!(source, Source::Origin(_)));
        self.link.emit(match source {
            Source::Origin(request) => Effect::Fetch { transfer: id, request, piece, bytes: want.bytes },
            Source::Peer(from) => Effect::Pull { transfer: id, from, piece, bytes: want.bytes, resumes },
        });
    }

    fn take_transfer(&mut self, piece: Piece) -> Option<Transfer> {
        let transfer = self.wants.get_mut(&piece)?.transfer.take()?;
        self.transfers.running.remove(&transfer.id);
        self.transfers.fetches -= usize::from(transfer.holder().is_none());
        self.is_schedule_due = true;
        Some(transfer)
    }

    pub fn cancel_transfer(&mut self, piece: Piece) {
        if let Some(transfer) = self.take_transfer(piece) {
            self.link.emit(Effect::Cancel(transfer.id));
        }
    }

    pub fn on_progress(&mut self, id: TransferId, bytes: u32) {
        if let Some((piece, _)) = self.transfers.running.get(&id)
            && let Some(transfer) = self.wants.get_mut(piece).and_then(|want| want.transfer.as_mut())
            && bytes > transfer.bytes
        {
            transfer.bytes = bytes;
            transfer.progressed = self.link.now;
        }
    }

    pub fn on_finished(&mut self, id: TransferId, result: Result<(), Failure>) {
        let Some(&(piece, source)) = self.transfers.running.get(&id) else { return };
        if result == Err(Failure::DiskFull) {
            self.on_disk_full();
        }
        let Some(transfer) = self.take_transfer(piece) else { return };
        if let Err(failure) = result {
            return self.failed(piece, source, failure);
        }
        let is_full = self.wants.get(&piece).is_some_and(|want| u64::from(want.bytes) == PIECE_BYTES);
        if is_full && transfer.holder().is_some() && !transfer.is_resumed {
            self.transfers.durations.push_front(self.link.now - transfer.began);
            self.transfers.durations.truncate(SAMPLES);
            self.transfers.sampled_at = self.link.now;
        }
        if let Some(request) = transfer.request().filter(|_| is_full) {
            self.note_speed(request, self.link.now - transfer.began);
        }
        self.link.emit(Effect::Keep { transfer: id, piece });
        self.arrived(piece, transfer.holder());
    }

    pub fn on_disk_full(&mut self) {
        let running =
            self.transfers.running.values().filter_map(|(piece, _)| self.wants[piece].transfer.as_ref());
        let written =
            running.map(|transfer| u64::from(transfer.bytes)).chain(self.reservations.values().copied());
        self.cache.lower_limit(written.sum(), self.link.now);
    }

    fn failed(&mut self, piece: Piece, source: Source, failure: Failure) {
        if failure == Failure::Disk {
            self.report_unwritable(piece);
        }
        let Some(want) = self.wants.get_mut(&piece) else { return };
        want.heard = self.link.now;
        match source {
            _ if matches!(failure, Failure::Disk | Failure::DiskFull) => {
                want.failures += 1;
                if want.is_value
                    && let Source::Peer(holder) = source
                {
                    want.retry_at = self.link.now + RETRY_MS;
                    want.sources.push_back(holder);
                }
                if want.failures >= MAX_FAILURES || !self.cache.evict_for(0, &mut self.link) {
                    let readers: Vec<_> = want.readers().collect();
                    readers.into_iter().for_each(|request| self.end_read_soon(request, Outcome::Relay));
                    self.abandon(piece);
                }
            }
            Source::Origin(request) => {
                want.is_fetch_parked = true;
                self.origin_failed(request, failure);
            }
            Source::Peer(holder) => {
                want.failures += 1;
                want.avoids_peers |= want.failures >= MAX_FAILURES;
                if want.is_value && failure != Failure::Absent && want.failures < MAX_FAILURES {
                    if want.sources.is_empty() || want.failures > 1 {
                        want.retry_at = self.link.now + RETRY_MS;
                    }
                    want.sources.push_back(holder);
                }
            }
        }
        self.tell_home(piece);
    }

    pub fn tick_transfers(&mut self) {
        let now = self.link.now;
        for (piece, source) in self.transfers.running.clone().into_values() {
            let Some(want) = self.wants.get_mut(&piece) else { continue };
            let Some(transfer) = &mut want.transfer else { continue };
            let stalled = now - transfer.progressed;
            let age = now - transfer.began;
            if let Some(read) = transfer.request().and_then(|request| self.reads.get_mut(&request))
                && age >= MEASURE_MS
            {
                read.piece_ms = Some(extrapolate(age, transfer.bytes, PIECE_BYTES as u32));
            }
            let mut is_dead = stalled >= FETCH_STALL_MS;
            if let Source::Peer(holder) = source
                && stalled >= RETRY_MS
            {
                self.link.watch(holder);
                is_dead = stalled >= PULL_STALL_MS || self.link.is_silent(holder);
            }
            let is_pull = transfer.holder().is_some();
            if is_dead || is_pull && age >= MAX_PULL_MS {
                // After a repeated failure, use the origin: each stalled pull costs the client
                // `PULL_STALL_MS`.
                want.avoids_peers |= is_pull && stalled >= PULL_STALL_MS && want.failures > 0;
                self.cancel_transfer(piece);
                self.failed(piece, source, Failure::Broken);
            } else if is_pull
                && !transfer.is_slow
                && age >= RETRY_MS
                && let Some(median) = self.transfers.median_ms()
            {
                let expected_ms = age * u64::from(want.bytes) / u64::from(transfer.bytes.max(1));
                let limit_ms = self.transfers.crowded_ms().max(SLOW_FACTOR * median.max(100));
                // Leave a pull that has received nothing to the timeouts, or it could switch holders forever.
                if transfer.bytes > 0 && age > median && expected_ms > limit_ms {
                    transfer.is_slow = true;
                    // Blame the holder only if another pull has ended meanwhile. Otherwise this node may be
                    // the slow one.
                    if let Some(holder) =
                        transfer.holder().filter(|_| self.transfers.sampled_at > transfer.began)
                    {
                        self.link.send(holder, Message::Slow);
                    }
                    self.tell_home(piece);
                }
            }
        }
    }
}
