//! Shares memory among holders whose number is not known in advance, such as keyspaces and their connections.
//!
//! Accounts form a tree, whose root has the limit. An account may hold at most [`RATIO`] times the room that
//! it leaves in its parent (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet
//! switches", 1998). So one holder alone gets three quarters, busy holders tend to equal shares, and a
//! newcomer finds room. Nothing here waits or locks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::Usage;

const RATIO: usize = 3;

/// A holder of memory. See the [module](self). The default account has no limit.
#[derive(Clone, Debug)]
pub struct Account(Arc<Node>);

#[derive(Debug, Default)]
struct Node {
    parent: Option<Account>,
    /// The bytes that the account may hold whatever others hold. For a root, that is its limit.
    guaranteed: usize,
    used: AtomicUsize,
    refusals: AtomicU64,
    evictions: AtomicU64,
}

/// Bytes that count against an account and its ancestors until this is dropped.
#[derive(Debug)]
pub struct Charge {
    account: Account,
    bytes: usize,
}

impl Default for Account {
    fn default() -> Self {
        Account::root(usize::MAX)
    }
}

impl Account {
    pub fn root(limit: usize) -> Account {
        Account(Arc::new(Node { guaranteed: limit, ..Node::default() }))
    }

    /// Creates an account within this one. It may always hold `guaranteed` bytes, even beyond the limit.
    pub fn child(&self, guaranteed: usize) -> Account {
        Account(Arc::new(Node { parent: Some(self.clone()), guaranteed, ..Node::default() }))
    }

    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Returns the bytes that the account may take in addition.
    pub fn room(&self) -> usize {
        self.room_with(&Account::used)
    }

    /// Returns the room that the account has while nothing is charged to any account of the tree.
    pub fn limit(&self) -> usize {
        self.room_with(&|_| 0)
    }

    fn room_with(&self, used_by: &impl Fn(&Account) -> usize) -> usize {
        let used = used_by(self);
        let of_parent = self.0.parent.as_ref().map_or(0, |parent| parent.room_with(used_by));
        let shared = of_parent.saturating_mul(RATIO).saturating_sub(used) / (RATIO + 1);
        shared.max(self.0.guaranteed.saturating_sub(used))
    }

    /// Charges bytes that are already in memory, whether or not there is room.
    pub fn charge(&self, bytes: usize) -> Charge {
        let mut charge = Charge { account: self.clone(), bytes: 0 };
        charge.resize(bytes);
        charge
    }

    pub fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.charge(0);
        charge.try_grow(bytes).then_some(charge)
    }

    pub fn count_refusal(&self) {
        self.path().for_each(|node| _ = node.refusals.fetch_add(1, Ordering::Relaxed));
    }

    pub fn count_eviction(&self) {
        self.path().for_each(|node| _ = node.evictions.fetch_add(1, Ordering::Relaxed));
    }

    pub fn usage(&self) -> Usage {
        Usage {
            used: self.used(),
            limit: self.limit(),
            refusals: self.0.refusals.load(Ordering::Relaxed),
            evictions: self.0.evictions.load(Ordering::Relaxed),
        }
    }

    /// Returns the account and its ancestors.
    fn path(&self) -> impl Iterator<Item = &Node> {
        std::iter::successors(Some(&*self.0), |node| node.parent.as_ref().map(|parent| &*parent.0))
    }
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Adds `bytes` if the account has room. Threads that call this at the same moment may see the same room.
    #[must_use]
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.account.room();
        if fits {
            self.resize(self.bytes + bytes);
        }
        fits
    }

    /// Sets the size, whether or not there is room.
    pub fn resize(&mut self, bytes: usize) {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        if change != 0 {
            self.account.path().for_each(|node| _ = node.used.fetch_add(change, Ordering::Relaxed));
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(account: &Account) -> Charge {
        let mut charge = account.charge(0);
        while charge.try_grow(1) {}
        charge
    }

    #[test]
    fn any_number_of_clients_leave_a_quarter_to_other_tenants() {
        let root = Account::root(16_000);
        let tenant = root.child(0);
        assert_eq!([tenant.limit(), tenant.child(0).limit()], [12_000, 9_000]);
        let held = Vec::from_iter((0..100).map(|_| fill(&tenant.child(0))));
        assert_eq!(held[0].bytes(), 9_000);
        assert!(root.child(0).room() >= 3_000);
        assert_eq!([0, 50].map(|guaranteed| fill(&tenant.child(guaranteed)).bytes()), [0, 50]);
        drop(held);
        assert_eq!([root.used(), tenant.used()], [0, 0]);
    }

    #[test]
    fn holders_that_keep_taking_and_returning_end_with_equal_shares() {
        let root = Account::root(10_000);
        let mut charges = [(); 3].map(|()| fill(&root.child(0)));
        for _ in 0..100 {
            for charge in &mut charges {
                charge.resize(charge.bytes() / 2);
                while charge.try_grow(1) {}
            }
        }
        assert!(charges.iter().all(|charge| charge.bytes().abs_diff(3_000) <= 3), "{charges:?}");
    }
}
