//! Hedged fetches: a read does not wait for another client's fetch if its own would be much faster.
//!
//! An origin may be slow for one machine, one user or one connection. If it is slow for all, a second fetch
//! only takes bandwidth from the first, so hedging has these bounds:
//!
//! * A read hedges only the piece that its client waits for, and only if its probe or its last fetch was
//!   fast.
//! * A hedge that does not gain on the first fetch is cancelled. Its read then counts as slow.
//! * After a hedge has begun, the home hides the claim from the other waiters for a while.
//! * Within one node, a hedge replaces the first fetch, but not once half of the piece has arrived.

use super::Roles;
use crate::{PIECE_BYTES, Piece};

/// The speed of a fetch is judged after this time.
pub const MEASURE_MS: u64 = 2000;
/// Another's fetch is watched for longer: on a busy link, one connection may get nothing for seconds.
const WATCH_MS: u64 = 4000;
/// A fetch that will end within this time is not hedged.
const MIN_REMAINING_MS: u64 = 10_000;
const SPEEDUP: u64 = 4;
const MAX_HEDGES: u32 = 2;

/// What a waiter knows of the fetch that it waits for.
#[derive(Default)]
pub struct Hedging {
    /// When the fetch was first seen, and how many bytes it had then.
    first_seen: Option<(u64, u32)>,
    hedges: u32,
}

impl Hedging {
    /// Notes the bytes of the fetch, or 0 if there is none. Returns how long it will take to reach `size`.
    fn observe(&mut self, fetched: u32, size: u32, now: u64) -> Option<u64> {
        self.first_seen.take_if(|(_, first)| fetched < *first);
        if fetched == 0 {
            return None;
        }
        let (since, first) = *self.first_seen.get_or_insert((now, fetched));
        (now - since >= WATCH_MS)
            .then(|| extrapolate(now - since, fetched - first, size.saturating_sub(fetched)))
    }
}

/// Returns the time for `bytes`, if `received` bytes have taken `elapsed_ms`.
pub fn extrapolate(elapsed_ms: u64, received: u32, bytes: u32) -> u64 {
    elapsed_ms.saturating_mul(bytes.into()) / u64::from(received.max(1))
}

impl Roles {
    /// Begins or cancels a hedge, after the home has said that the claim's owner has `fetched` bytes.
    pub fn hedge(&mut self, piece: Piece, fetched: u32) {
        let now = self.link.now;
        let Some(want) = self.wants.get_mut(&piece) else { return };
        let Some(remaining_ms) = want.hedging.observe(fetched, want.bytes, now) else { return };
        match &want.transfer {
            Some(own) if own.is_hedge => {
                let own_ms = extrapolate(now - own.began, own.bytes, want.bytes.saturating_sub(own.bytes));
                if now - own.began > MEASURE_MS && own.bytes < fetched && own_ms > remaining_ms / 2 {
                    self.cancel_transfer(piece);
                    self.tell_home(piece);
                }
                return;
            }
            Some(own) if own.holder().is_some() || own.bytes > want.bytes / 2 => return,
            _ if remaining_ms < MIN_REMAINING_MS || want.hedging.hedges >= MAX_HEDGES => return,
            _ => {}
        }
        let fetcher = want.transfer.as_ref().and_then(|own| own.request());
        let is_faster = |ms| extrapolate(ms, PIECE_BYTES as u32, want.bytes) < remaining_ms / SPEEDUP;
        let Some(request) = want.readers().filter(|request| Some(*request) != fetcher).find(|request| {
            self.reads.get(request).is_some_and(|read| {
                read.pinned().next() == Some(piece)
                    && now >= read.fetch_at
                    && read.piece_ms.is_some_and(is_faster)
            })
        }) else {
            return;
        };
        want.hedging.hedges += 1;
        want.hedging.first_seen.take_if(|_| fetcher.is_some());
        self.cancel_transfer(piece);
        self.fetch(piece, request);
        if let Some(transfer) = self.wants.get_mut(&piece).and_then(|want| want.transfer.as_mut()) {
            transfer.is_hedge = fetcher.is_none();
        }
        self.tell_home(piece);
    }
}
