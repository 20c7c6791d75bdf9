//! A node together with its part of the ring.

use alloc::vec::Vec;
use core::net::SocketAddr;

use quorate_chord::LookupId;
use quorate_chord::overlay::{self, Overlay};
use quorate_protocol::Violation;

use crate::roles::Roles;
use crate::{Config, Correct, Effect, Event, Message, Peer, Piece, RequestId, Rules, Status, TICK_MS};

/// The node's clock advances by at most this much between two events. A longer gap means that the process was
/// paused, and the answers of its peers are probably waiting to be read.
const MAX_GAP_MS: u64 = 5 * TICK_MS;

/// One node of a mirror.
pub struct Mirror<R: Rules = Correct> {
    ring: Overlay<R>,
    roles: Roles,
    predecessor: Option<Peer>,
    last_ms: u64,
}

impl<R: Rules> Mirror<R> {
    /// Creates a node that works alone until [`Event::Seeds`] has led it into a ring.
    pub fn new(config: Config, seed: u64) -> Self {
        Self::on(Overlay::new(config.own, seed), config, seed)
    }

    /// Creates a node that is already part of a ring. `sorted` lists the ring's members by identifier.
    pub fn among(config: Config, sorted: &[Peer], seed: u64) -> Self {
        Self::on(Overlay::among(config.own, sorted, seed), config, seed)
    }

    fn on(ring: Overlay<R>, config: Config, seed: u64) -> Self {
        let mut mirror = Mirror { ring, roles: Roles::new::<R>(config, seed), predecessor: None, last_ms: 0 };
        mirror.note_neighbours();
        mirror
    }

    /// Takes an event and appends its effects. `now_ms` is the time on a monotonic clock.
    pub fn step(&mut self, now_ms: u64, event: Event, out: &mut Vec<Effect>) {
        self.roles.link.now += now_ms.saturating_sub(self.last_ms).min(MAX_GAP_MS);
        self.last_ms = self.last_ms.max(now_ms);
        match event {
            Event::Seeds(seeds) => {
                self.roles.seeds.clone_from(&seeds);
                self.step_ring(overlay::Event::Seeds(seeds));
            }
            Event::Leave => self.step_ring(overlay::Event::Leave),
            Event::Receive { from, message: Message::Ring(message) } => {
                self.roles.link.heard(from, false);
                self.step_ring(overlay::Event::Receive { from, message });
            }
            Event::Tick => {
                self.step_ring(overlay::Event::Tick);
                self.roles.handle(event);
            }
            event => self.roles.handle(event),
        }
        self.roles.drain();
        while let Some((lookup, key)) = self.roles.routes.unsent.pop_front() {
            self.step_ring(overlay::Event::Lookup { lookup: LookupId(lookup), key });
            self.roles.drain();
        }
        out.append(&mut self.roles.link.effects);
    }

    fn step_ring(&mut self, event: overlay::Event) {
        let mut effects = Vec::new();
        self.ring.step(event, &mut effects);
        self.note_neighbours();
        let Roles { routes, link, .. } = &mut self.roles;
        for effect in effects {
            match effect {
                overlay::Effect::Send { to, message } => {
                    link.emit(Effect::Send { to, message: Message::Ring(message) })
                }
                overlay::Effect::Found { lookup, after, nodes, .. } => {
                    routes.located(lookup.0, after, &nodes, link)
                }
                overlay::Effect::Failed { lookup } => routes.failed(lookup.0, link),
                // `note_neighbours` notices these events as changes of the node's neighbours.
                overlay::Effect::Joined | overlay::Effect::Lost | overlay::Effect::Given { .. } => {}
            }
        }
    }

    fn note_neighbours(&mut self) {
        let successors = if self.ring.is_member() { self.ring.successors() } else { &[] };
        if successors != self.roles.routes.successors || self.ring.predecessor() != self.predecessor {
            self.predecessor = self.ring.predecessor();
            let present = successors.iter().chain(&self.predecessor).map(|peer| peer.node).collect();
            self.roles.neighbours.set_present(present, &self.roles.link);
            self.roles.ring_changed(successors);
        }
    }

    pub fn status(&self) -> Status {
        let Roles { link, cache, reads, reservations, puts, gets, .. } = &self.roles;
        Status {
            own: link.own,
            is_member: self.ring.is_member(),
            predecessor: self.ring.predecessor(),
            successors: self.ring.successors().to_vec(),
            cached_bytes: cache.bytes,
            limit_bytes: cache.limit,
            cached_pieces: cache.pieces.len(),
            records: cache.records.len(),
            uncopied_values: cache.uncopied.len(),
            requests: reads.len() + reservations.len() + puts.len() + gets.len(),
        }
    }

    pub fn has_piece(&self, piece: Piece) -> bool {
        self.roles.cache.can_share(piece)
    }

    /// Returns the nodes that an [`Event::Purge`] has found, and whether each has confirmed it.
    pub fn confirmations(&self, request: RequestId) -> Vec<(SocketAddr, bool)> {
        let purges = self.roles.purges.iter().filter(|purge| purge.request == request);
        purges.flat_map(|purge| purge.confirmations()).collect()
    }

    /// Checks the node's invariants. It visits the whole cache, so it is meant for tests.
    pub fn check(&self) -> Result<(), Violation> {
        self.roles.check()
    }
}
