//! Limits the memory of a group's index, which grows with the number and the length of its keys.

use parking_lot::Mutex;

use crate::{Account, Charge};

/// A group's index may have this size whatever others have.
const GUARANTEED_BYTES: usize = 1 << 20;

/// What adds to an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexGrowth {
    /// A write, which raises the revision.
    Write,
    /// A new lease, which does not.
    Lease,
    Restore,
}

#[derive(Debug)]
pub struct IndexMemory {
    all_groups: Account,
    account: Account,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    charge: Charge,
    compact_revision: i64,
    /// The bytes that do not count until the next compaction.
    exempt_bytes: u64,
    /// Set while more than that is stuck: the charge at which this began. The next write is then admitted
    /// whatever the index has.
    stuck_at_bytes: Option<usize>,
}

impl IndexMemory {
    /// `all_groups` is the account for the indexes of the whole member.
    pub fn new(all_groups: &Account) -> Self {
        let account = all_groups.child(GUARANTEED_BYTES);
        let state =
            State { charge: account.charge(0), compact_revision: 0, exempt_bytes: 0, stuck_at_bytes: None };
        IndexMemory { all_groups: all_groups.clone(), account, state: state.into() }
    }

    /// Sets the size of the index. `stuck_bytes` are those of keys that were deleted at the compaction's own
    /// revision, if that is the newest. Only a compaction after a further write removes them, so up to an
    /// eighth of the index stops counting, to let that write in.
    pub fn set(&self, bytes: u64, compact_revision: i64, stuck_bytes: u64) {
        let state = &mut *self.state.lock();
        if std::mem::replace(&mut state.compact_revision, compact_revision) != compact_revision {
            state.exempt_bytes = 0;
            state.stuck_at_bytes = None;
        }
        state.exempt_bytes = state.exempt_bytes.max(stuck_bytes.min(bytes / 8));
        let counted = bytes.saturating_sub(state.exempt_bytes) as usize;
        // An index that is far beyond a lowered limit needs that write, too.
        state.stuck_at_bytes =
            state.stuck_at_bytes.or(Some(counted)).filter(|_| stuck_bytes > state.exempt_bytes);
        state.charge.resize(counted);
    }

    pub fn bytes(&self) -> u64 {
        self.account.used() as u64
    }

    /// Returns true if the index has over three quarters of what it can get.
    pub fn is_nearly_full(&self) -> bool {
        self.account.room() < self.account.used() / 3
    }

    pub fn is_full(&self) -> bool {
        self.account.room() == 0 && self.state.lock().stuck_at_bytes.is_none()
    }

    /// Returns true if a command that adds to the index may be proposed. Otherwise counts a refusal.
    ///
    /// A group's share depends on the order in which the groups have grown. So that a backup fits where it
    /// was made, a restore is refused only if its group alone exceeds the member's limit, or if all groups
    /// exceed that by half.
    pub fn admit(&self, growth: IndexGrowth) -> bool {
        let used = self.account.used();
        let is_admitted = match growth {
            IndexGrowth::Write => !self.is_full(),
            // The write that stuck deletions wait for may need a lease.
            IndexGrowth::Lease => {
                self.account.room() > 0
                    || self.state.lock().stuck_at_bytes.is_some_and(|bytes| used < bytes + GUARANTEED_BYTES)
            }
            IndexGrowth::Restore => {
                !self.is_full() || used.max(self.all_groups.used() / 3 * 2) < self.all_groups.limit()
            }
        };
        if !is_admitted {
            self.account.count_refusal();
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the last of these indexes takes a put, and a restore, under a limit of 8 MiB.
    fn admitted<const N: usize>(mebibytes: [u64; N]) -> [bool; 2] {
        let member = Account::root(8 << 20);
        let groups = mebibytes.map(|mebibytes| {
            let index = IndexMemory::new(&member);
            index.set(mebibytes << 20, 0, 0);
            index
        });
        [IndexGrowth::Write, IndexGrowth::Restore].map(|growth| groups[N - 1].admit(growth))
    }

    #[test]
    fn the_largest_group_can_be_restored_last_but_not_on_a_far_smaller_member() {
        assert_eq!(admitted([2, 2, 6]), [false, true]);
        assert_eq!([admitted([8]), admitted([5, 5, 3])], [[false; 2]; 2]);
    }

    #[test]
    fn stuck_deletions_let_a_write_in_and_still_count_against_other_groups() {
        let member = Account::root(8 << 20);
        let index = IndexMemory::new(&member);
        index.set(16 << 20, 1, 16 << 20);
        let admitted = || [IndexGrowth::Write, IndexGrowth::Lease].map(|growth| index.admit(growth));
        assert_eq!((admitted(), member.used()), ([true, true], 14 << 20));
        index.set(18 << 20, 1, 16 << 20);
        assert_eq!(admitted(), [true, false]);
        index.set(16 << 20, 1, 0);
        assert_eq!(admitted(), [false, false]);
    }
}
