//! The accounts in which a member counts memory, for its status and metrics.

use parking_lot::Mutex;
use quorate_budget::{Account, MemoryLimit, Share, Usage};

use super::NodeContext;

pub struct Accounts {
    /// The changes of all groups that no checkpoint has saved yet.
    pub unsaved: Account,
    named: Mutex<Vec<(&'static str, Account)>>,
}

impl Accounts {
    pub fn new(limit: MemoryLimit) -> Accounts {
        let unsaved = Account::root(limit.bytes_for(Share::UnsavedChanges));
        Accounts { named: vec![("unsaved_bytes", unsaved.clone())].into(), unsaved }
    }

    /// Creates an account that the status and the metrics show under this name.
    pub fn open(&self, name: &'static str, limit: usize) -> Account {
        let account = Account::root(limit);
        self.named.lock().push((name, account.clone()));
        account
    }
}

impl NodeContext {
    /// Returns the name and the usage of every budget of memory.
    pub fn memory_budgets(&self) -> Vec<(&'static str, Usage)> {
        let mut budgets =
            vec![("body_bytes", self.memory.bodies.usage()), ("block_bytes", self.memory.blocks.usage())];
        budgets.extend(self.memory.parts());
        budgets.extend(self.accounts.named.lock().iter().map(|(name, account)| (*name, account.usage())));
        budgets
    }
}
