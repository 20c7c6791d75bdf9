//! The home of pieces: it brings waiters and holders together, and grants claims.
//!
//! A node serves any peer that treats it as a home, so standing in for another home needs no protocol. A home
//! has no retry timers: the waiters repeat their wants, and that drives all retries here.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::link::{ANNOUNCE_MS, Link, REPEAT_MS, RETRY_MS, SILENCE_MS};
use crate::{Message, Piece, Stance};

const MAX_HOLDERS: usize = 16;
const MAX_PIECES_PER_GENERATION: usize = 1 << 16;
const MAX_DEMANDS: usize = 8192;
const MAX_WAITERS: usize = 1 << 17;
/// A want whose serial is behind the waiter's last one by this much or more was not reordered: it comes from
/// a new process.
const MAX_REORDERING: u64 = 1 << 32;
/// After one waiter has begun a second fetch of a piece, no other learns of the claim for this time.
const HEDGE_PAUSE_MS: u64 = 5000;

struct Waiter {
    serial: u64,
    stance: Stance,
    heard: u64,
    /// The holder whose offer was last passed on to this waiter.
    holder: Option<SocketAddr>,
}

struct Claim {
    owner: SocketAddr,
    serial: u64,
    renewed: u64,
    granted: u64,
    fetched: u32,
}

/// A home's state for a piece that at least one node is waiting for.
#[derive(Default)]
struct Demand {
    waiters: BTreeMap<SocketAddr, Waiter>,
    claim: Option<Claim>,
    /// When holders were told that the piece is wanted.
    told: BTreeMap<SocketAddr, u64>,
    /// When the demand began, or an offer was last passed on.
    served: u64,
    /// The holder that has last said that it uploads slowly.
    strained: Option<SocketAddr>,
    /// When a waiter was last chosen for the claim.
    claimed: Option<u64>,
    /// The earliest time at which the piece is fetched again because its only holder is slow. That holder
    /// first gets as much time as the fetch from the origin took.
    refetch_at: u64,
    /// The earliest time at which another waiter may hedge the claim.
    hedge_at: u64,
}

/// The holders of each piece, the most recent last. The entries are kept in two generations, `young` and
/// `old`. A piece that nobody announces during either is forgotten.
#[derive(Default)]
struct Directory {
    young: BTreeMap<Piece, Vec<SocketAddr>>,
    old: BTreeMap<Piece, Vec<SocketAddr>>,
    born: u64,
}

impl Directory {
    fn holders(&mut self, piece: Piece) -> Option<&mut Vec<SocketAddr>> {
        self.young.get_mut(&piece).or(self.old.get_mut(&piece))
    }

    fn add(&mut self, piece: Piece, holder: SocketAddr, now: u64) {
        if self.young.len() >= MAX_PIECES_PER_GENERATION || now - self.born > 2 * ANNOUNCE_MS {
            self.old = core::mem::take(&mut self.young);
            self.born = now;
        }
        let holders = self.young.entry(piece).or_insert_with(|| self.old.remove(&piece).unwrap_or_default());
        holders.retain(|known| *known != holder);
        if holders.len() == MAX_HOLDERS {
            holders.remove(0);
        }
        holders.push(holder);
    }
}

#[derive(Default)]
pub struct Home {
    directory: Directory,
    demands: BTreeMap<Piece, Demand>,
    /// An upper bound on the number of waiters in all demands. Each tick resets it to the exact number.
    waiter_count: usize,
    claims_expire: bool,
    grants_one_claim: bool,
}

impl Home {
    pub fn new(claims_expire: bool, grants_one_claim: bool) -> Self {
        Home { claims_expire, grants_one_claim, ..Home::default() }
    }

    pub fn want(
        &mut self,
        from: SocketAddr,
        piece: Piece,
        serial: u64,
        fetched: u32,
        stance: Stance,
        link: &mut Link,
    ) {
        let now = link.now;
        let known = self.demands.get(&piece).and_then(|demand| demand.waiters.get(&from));
        match known {
            Some(known) if (1..MAX_REORDERING).contains(&known.serial.wrapping_sub(serial)) => return,
            Some(_) => {}
            None if self.waiter_count >= MAX_WAITERS || self.demands.len() >= MAX_DEMANDS => return,
            None => self.waiter_count += 1,
        }
        let holder = known.and_then(|known| known.holder);
        let was_fetching = known.is_some_and(|known| known.stance.is_fetching);
        let demand = self.demands.entry(piece).or_insert_with(|| Demand { served: now, ..Demand::default() });
        demand.waiters.insert(from, Waiter { serial, stance, heard: now, holder });
        let is_owner = demand.claim.as_ref().is_some_and(|claim| claim.owner == from);
        if stance.is_fetching && (is_owner || demand.claim.is_none()) {
            demand.claim =
                Some(Claim { owner: from, serial, renewed: now, granted: now, fetched: fetched.max(1) });
        } else if stance.can_fetch && (is_owner || !self.grants_one_claim && demand.claim.is_some()) {
            demand.grant(piece, from, link);
        } else if is_owner {
            demand.claim = None;
        } else if stance.is_fetching && !was_fetching {
            demand.hedge_at = now + HEDGE_PAUSE_MS;
        }
        let live = demand.claim.as_ref().filter(|claim| now - claim.renewed <= SILENCE_MS);
        let shown = live.filter(|_| stance.is_fetching || now >= demand.hedge_at);
        link.send(from, Message::Wait { piece, fetched: shown.map_or(0, |claim| claim.fetched) });
        self.serve(piece, link);
    }

    pub fn withdraw(&mut self, from: SocketAddr, piece: Piece, link: &mut Link) {
        let Some(demand) = self.demands.get_mut(&piece) else { return };
        demand.waiters.remove(&from);
        demand.claim.take_if(|claim| claim.owner == from);
        if demand.waiters.is_empty() {
            self.demands.remove(&piece);
        }
        self.serve(piece, link);
    }

    pub fn have(&mut self, from: SocketAddr, piece: Piece, link: &mut Link) {
        self.directory.add(piece, from, link.now);
        if let Some(demand) = self.demands.get_mut(&piece)
            && let Some(claimed) = demand.claimed.take()
        {
            demand.refetch_at = link.now + (link.now - claimed);
        }
        self.withdraw(from, piece, link);
    }

    pub fn gone(&mut self, from: SocketAddr, piece: Piece, link: &mut Link) {
        if let Some(holders) = self.directory.holders(piece) {
            holders.retain(|holder| *holder != from);
        }
        if let Some(demand) = self.demands.get_mut(&piece) {
            demand.told.remove(&from);
        }
        self.serve(piece, link);
    }

    pub fn strained(&mut self, from: SocketAddr, piece: Piece, link: &mut Link) {
        self.demands.entry(piece).and_modify(|demand| demand.strained = Some(from));
        self.serve(piece, link);
    }

    pub fn offer(&mut self, piece: Piece, holder: SocketAddr, link: &mut Link) {
        if let Some(demand) = self.demands.get_mut(&piece) {
            let can_take = |address, waiter: &Waiter| {
                let is_leaving_it = waiter.stance.is_pulling && waiter.holder == Some(holder);
                waiter.stance.can_pull && address != holder && !is_leaving_it
            };
            if let Some(taker) = demand.choose(&can_take, link)
                && let Some(waiter) = demand.waiters.get_mut(&taker)
            {
                waiter.stance = Stance::default();
                waiter.holder = Some(holder);
                demand.served = link.now;
                return link.send(taker, Message::Take { piece, holder });
            }
            demand.told.remove(&holder);
        }
        link.send(holder, Message::Unwanted { piece });
    }

    /// Asks the holders for offers. If there is no holder, ensures that a waiter has the claim.
    ///
    /// A piece whose only holder is slow is treated as having none. That holder has the pieces that it
    /// fetches before any other node, so it would stay ahead, get every claim, and limit all nodes to its
    /// upload rate. The price is a second fetch of the piece.
    fn serve(&mut self, piece: Piece, link: &mut Link) {
        let Some(demand) = self.demands.get_mut(&piece) else { return };
        let now = link.now;
        demand.claim.take_if(|claim| self.claims_expire && now - claim.renewed > SILENCE_MS);
        let mut is_held = false;
        if let Some(holders) = self.directory.holders(piece) {
            holders.retain(|holder| !link.is_silent(*holder));
            is_held = !holders.is_empty();
            demand.tell(piece, holders, link);
            if holders.iter().any(|holder| Some(*holder) != demand.strained || now < demand.refetch_at) {
                return;
            }
        }
        if let Some(claim) = &mut demand.claim {
            // Repeat a grant whose claim is not renewed: the `Grant` or the owner's `Have` may have been
            // lost.
            if now - claim.renewed > 2 * RETRY_MS && now - claim.granted >= RETRY_MS {
                claim.granted = now;
                link.send(claim.owner, Message::Grant { piece, serial: claim.serial });
            }
            return;
        }
        let is_overdue = !is_held && now - demand.served >= REPEAT_MS;
        let can_fetch =
            |_, waiter: &Waiter| waiter.stance.can_fetch && (is_overdue || !waiter.stance.is_slow);
        if let Some(owner) = demand.choose(&can_fetch, link) {
            demand.claimed = Some(now);
            demand.grant(piece, owner, link);
        }
    }

    pub fn tick(&mut self, now: u64) {
        self.waiter_count = 0;
        self.demands.retain(|_, demand| {
            demand.waiters.retain(|_, waiter| now - waiter.heard <= REPEAT_MS + SILENCE_MS);
            self.waiter_count += demand.waiters.len();
            !demand.waiters.is_empty()
        });
    }
}

impl Demand {
    /// Picks a random waiter that was heard lately; if possible, one whose client waits for this piece.
    fn choose(&self, suits: &dyn Fn(SocketAddr, &Waiter) -> bool, link: &mut Link) -> Option<SocketAddr> {
        let mut urgent = Vec::new();
        let mut others = Vec::new();
        for (address, waiter) in &self.waiters {
            if link.now - waiter.heard <= REPEAT_MS + RETRY_MS && suits(*address, waiter) {
                let list = if waiter.stance.is_urgent { &mut urgent } else { &mut others };
                list.push(*address);
            }
        }
        link.choose(if urgent.is_empty() { &others } else { &urgent })
    }

    fn grant(&mut self, piece: Piece, owner: SocketAddr, link: &mut Link) {
        let Some(&Waiter { serial, .. }) = self.waiters.get(&owner) else { return };
        self.claim = Some(Claim { owner, serial, renewed: link.now, granted: link.now, fetched: 0 });
        link.send(owner, Message::Grant { piece, serial });
    }

    fn tell(&mut self, piece: Piece, holders: &[SocketAddr], link: &mut Link) {
        if !self.waiters.values().any(|waiter| waiter.stance.can_pull) {
            return;
        }
        let is_scarce = holders.len() == 1 || link.now - self.served >= SILENCE_MS;
        self.told.retain(|holder, told| link.now - *told < REPEAT_MS && holders.contains(holder));
        for holder in holders {
            self.told.entry(*holder).or_insert_with(|| {
                link.ask(*holder, Message::Wanted { piece, is_scarce });
                link.now
            });
        }
    }
}
