//! The holder of pieces: it decides what its upload slots are used for.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::cache::Cache;
use crate::link::Link;
use crate::{Message, Piece};

const SLOTS: usize = 4;
/// An offer that nobody takes up frees its slot after this time.
const OFFER_MS: u64 = 1000;
/// An upload frees its slot after this time, so that slow receivers cannot keep all others out.
const UPLOAD_MS: u64 = 30_000;
/// How long a holder remembers that a piece is wanted. This is long, because a home repeats `Wanted` only to
/// the most recent holders, and earlier holders should keep offering the piece too.
const WANTED_MS: u64 = 30_000;
const SLOW_MS: u64 = 60_000;
const MAX_WANTED: usize = 4096;
const MAX_UPLOADS: usize = 256;

struct Call {
    heard: u64,
    is_scarce: bool,
}

/// One of a holder's upload slots, occupied by an offer to a home or by an upload to a reader.
struct Slot {
    piece: Piece,
    peer: SocketAddr,
    since: u64,
}

#[derive(Default)]
pub struct Holder {
    /// The `Wanted` messages received, by piece and home. While the ring changes, a piece may have several
    /// homes.
    wanted: BTreeMap<(Piece, SocketAddr), Call>,
    offers: Vec<Slot>,
    uploads: Vec<Slot>,
    slow_until: u64,
}

impl Holder {
    pub fn is_slow(&self, now: u64) -> bool {
        now < self.slow_until
    }

    pub fn called_slow(&mut self, link: &mut Link) {
        if !self.is_slow(link.now) {
            for (&(piece, home), _) in self.wanted.iter().filter(|(_, call)| call.is_scarce) {
                link.send(home, Message::Strained { piece });
            }
        }
        self.slow_until = link.now + SLOW_MS;
    }

    pub fn wanted(
        &mut self,
        home: SocketAddr,
        piece: Piece,
        is_scarce: bool,
        cache: &mut Cache,
        link: &mut Link,
    ) {
        if !cache.can_share(piece) {
            return link.send(home, Message::Gone { piece });
        }
        cache.touch(piece);
        if is_scarce && self.is_slow(link.now) {
            link.send(home, Message::Strained { piece });
        }
        if self.wanted.len() < MAX_WANTED {
            self.wanted.insert((piece, home), Call { heard: link.now, is_scarce });
        }
        self.offer(cache, link);
    }

    pub fn unwanted(&mut self, home: SocketAddr, piece: Piece, cache: &Cache, link: &mut Link) {
        self.wanted.remove(&(piece, home));
        self.offers.retain(|offer| (offer.piece, offer.peer) != (piece, home));
        self.offer(cache, link);
    }

    pub fn upload_began(&mut self, piece: Piece, peer: SocketAddr, cache: &mut Cache, link: &mut Link) {
        self.offers.retain(|offer| offer.piece != piece);
        if self.uploads.len() < MAX_UPLOADS {
            self.uploads.push(Slot { piece, peer, since: link.now });
        }
        if let Some(cached) = cache.pieces.get_mut(&piece) {
            cached.uploads = cached.uploads.saturating_add(1);
        }
        self.offer(cache, link);
    }

    pub fn upload_ended(&mut self, piece: Piece, peer: SocketAddr, cache: &Cache, link: &mut Link) {
        if let Some(at) = self.uploads.iter().position(|upload| (upload.piece, upload.peer) == (piece, peer))
        {
            self.uploads.remove(at);
        }
        self.offer(cache, link);
    }

    fn offer(&mut self, cache: &Cache, link: &mut Link) {
        // A slow holder sends one piece at a time, so that a faster node has it as early as possible.
        let is_slow = self.is_slow(link.now);
        while self.offers.len() + self.uploads.len() < if is_slow { 1 } else { SLOTS } {
            let candidates = self.wanted.iter().filter_map(|(&(piece, home), call)| {
                let is_open =
                    (call.is_scarce || !is_slow) && self.offers.iter().all(|offer| offer.piece != piece);
                (is_open && cache.can_share(piece)).then_some((
                    cache.pieces.get(&piece)?.uploads,
                    piece.index,
                    piece,
                    home,
                ))
            });
            let Some((_, _, piece, home)) = candidates.min() else { return };
            if is_slow {
                self.wanted.remove(&(piece, home));
            }
            self.offers.push(Slot { piece, peer: home, since: link.now });
            link.send(home, Message::Offer { piece, holder: link.own.node });
        }
    }

    pub fn tick(&mut self, cache: &Cache, link: &mut Link) {
        let now = link.now;
        for offer in self.offers.extract_if(.., |offer| now - offer.since >= OFFER_MS) {
            self.wanted.remove(&(offer.piece, offer.peer));
            self.wanted.keys().for_each(|(_, home)| link.watch(*home));
        }
        self.wanted.retain(|(_, home), call| now - call.heard < WANTED_MS && link.silence(*home) < OFFER_MS);
        self.uploads.retain(|upload| {
            if now - upload.since >= OFFER_MS {
                link.watch(upload.peer);
            }
            now - upload.since < UPLOAD_MS && !link.is_silent(upload.peer)
        });
        self.offer(cache, link);
    }
}
