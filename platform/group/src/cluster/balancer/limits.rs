//! The limits on the number of moves, and on the rate of those that only balance.
//!
//! The rate is kept by delaying the beginning of moves. Slowing down the copies instead would also slow a
//! repair that shares their connections, and prolong the time in which a group has an incomplete replica.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::GroupKind;

use crate::GroupId;
use crate::cluster::placement::Limits;

const KINDS: usize = GroupKind::ALL.len();

/// The most replicas of one kind that a member receives at a time for repair. It takes part in at most as
/// many other moves of that kind.
const MAX_MOVING: usize = 16;

const TICKS_PER_SECOND: u64 = 100;

/// A member may be this far ahead of the rate. It is the interval at which an idle balancer runs.
const BURST_SECONDS: u64 = 5;

/// A move that must wait longer is planned again only with the next sample of the loads.
const SOON_SECONDS: u64 = 40;

/// A member's part in one move.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slot {
    Repair(u64),
    Other(u64),
}

impl Slot {
    pub fn all_of(is_repair: bool, joining: &[u64], leaving: &[u64]) -> Vec<Slot> {
        match is_repair {
            true => joining.iter().copied().map(Slot::Repair).collect(),
            false => joining.iter().chain(leaving).copied().map(Slot::Other).collect(),
        }
    }
}

/// Counts the moves of one kind in which each member takes part.
#[derive(Default)]
pub(super) struct Slots {
    taken: BTreeMap<Slot, usize>,
    /// True if a repair is in progress, or any move is planned that is more urgent than balancing.
    pub has_urgent: bool,
}

impl Slots {
    pub fn has_free(&self, slots: &[Slot]) -> bool {
        slots.iter().all(|slot| self.taken.get(slot).is_none_or(|taken| *taken < MAX_MOVING))
    }

    pub fn take(&mut self, slots: &[Slot]) {
        slots.iter().for_each(|slot| *self.taken.entry(*slot).or_default() += 1);
        self.has_urgent |= matches!(slots, [Slot::Repair(_), ..]);
    }
}

/// The bytes by which each member is ahead of the rate, for each kind. The kinds share the rate equally, so
/// that a small group does not wait for a large volume.
#[derive(Clone, Debug, Default)]
pub(super) struct Debts {
    bytes: BTreeMap<u64, [u64; KINDS]>,
    rate_bytes: u64,
    repaid_at: u64,
}

impl Debts {
    pub fn add(&mut self, kind: GroupKind, member: u64, bytes: u64) {
        let debt = &mut self.bytes.entry(member).or_default()[kind as usize];
        *debt = debt.saturating_add(bytes);
    }

    pub fn repay(&mut self, rate_bytes: u64, now: u64) {
        let seconds = (now / TICKS_PER_SECOND).saturating_sub(self.repaid_at / TICKS_PER_SECOND);
        self.rate_bytes = rate_bytes;
        self.repaid_at = now;
        self.bytes.retain(|_, debts| {
            let owing = debts.iter().filter(|debt| **debt > 0).count() as u64;
            let part = rate_bytes.saturating_mul(seconds).div_ceil(owing.max(1));
            *debts = debts.map(|debt| debt.saturating_sub(part));
            owing > 0
        });
    }

    fn is_ahead(&self, kind: GroupKind, member: u64, seconds: u64) -> bool {
        self.bytes.get(&member).is_some_and(|it| it[kind as usize] > self.rate_bytes.saturating_mul(seconds))
    }
}

/// The limits during one plan.
pub(super) struct Allowance<'a> {
    /// In the order of [`GroupKind::ALL`].
    pub slots: [Slots; KINDS],
    pub debts: Debts,
    pub cooling: &'a BTreeMap<GroupId, u64>,
    /// True if a move has been refused that can soon begin.
    pub has_refused: bool,
}

impl Limits for Allowance<'_> {
    fn is_suspended(&self, kind: GroupKind) -> bool {
        self.slots[kind as usize].has_urgent
    }

    fn is_cooling(&self, id: GroupId) -> bool {
        self.cooling.contains_key(&id)
    }

    fn admit(&mut self, kind: GroupKind, members: [u64; 2], bytes: u64) -> bool {
        let slots = &mut self.slots[kind as usize];
        let is_ahead = |seconds| members.iter().any(|it| self.debts.is_ahead(kind, *it, seconds));
        if !slots.has_free(&members.map(Slot::Other)) || is_ahead(BURST_SECONDS) {
            self.has_refused |= !is_ahead(SOON_SECONDS);
            return false;
        }
        slots.take(&members.map(Slot::Other));
        members.into_iter().for_each(|member| self.debts.add(kind, member, bytes));
        true
    }
}
