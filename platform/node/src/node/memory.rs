//! The accounts in which a member counts memory, for its status and metrics.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_budget::{Account, Share, Usage};
use quorate_config::Config;
use quorate_storage::PageCache;

use super::NodeContext;

/// The cache for the pages of indexes gets this part of the memory limit, up to a maximum. More would gain
/// little, because the operating system caches the files, too.
const PAGE_CACHE_DIVISOR: u64 = 50;
const MAX_PAGE_CACHE_BYTES: u64 = 64 << 20;

/// All groups together retain extra entries for lagging followers up to this part of the memory limit.
const EXTRA_LOG_DIVISOR: u64 = 16;

/// All groups together keep their logs for the receivers of snapshots up to this part of the memory limit.
const CATCH_UP_LOG_DIVISOR: u64 = 4;

pub struct Accounts {
    /// The changes of all groups that no checkpoint has saved yet.
    pub unsaved: Account,
    pub indexes: Account,
    /// The extra entries that leaders retain. No client waits for this account, so the status omits it.
    pub extra_log: Account,
    pub catch_up_log: Account,
    pub page_cache: Arc<PageCache>,
    named: Mutex<Vec<(&'static str, Account)>>,
}

impl Accounts {
    pub fn new(config: &Config) -> Accounts {
        let limit = config.memory_limit();
        let unsaved = Account::root(limit.bytes_for(Share::UnsavedChanges));
        let indexes = Account::root(config.index_memory.unwrap_or(limit.index_bytes()) as usize);
        let catch_up_log = Account::root((limit.0 / CATCH_UP_LOG_DIVISOR) as usize);
        let named = Mutex::new(vec![
            ("unsaved_bytes", unsaved.clone()),
            ("index_bytes", indexes.clone()),
            ("catch_up_log_bytes", catch_up_log.clone()),
        ]);
        let page_cache = PageCache::new((limit.0 / PAGE_CACHE_DIVISOR).min(MAX_PAGE_CACHE_BYTES) as usize);
        let extra_log = Account::root((limit.0 / EXTRA_LOG_DIVISOR) as usize);
        Accounts { named, unsaved, indexes, extra_log, catch_up_log, page_cache: page_cache.into() }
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
