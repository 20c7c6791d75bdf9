//! Moves the leadership to a replica that has a table, and decides when a [witness](crate::holders) has one.
//!
//! | a replica that | does this |
//! |---|---|
//! | leads without a table | offers the leadership to the replicas that report one, in turn |
//! | is such a leader and a witness | loads if there is no such replica, or if its offers fail |
//! | is a witness and leads with a table | offers the leadership to the holders that report one |
//! | is a witness and follows | drops its table once the running holders have theirs |

use quorate_cache::Input;
use quorate_kv::GroupKind;
use quorate_node::replica::apply::KindHost;
use quorate_protocol::NodeId;

use super::Driver;
use crate::time::monotonic_ms;

/// The interval between checks of which other replicas have a table. It doubles with each attempt to transfer
/// the leadership, since an attempt pauses the group.
const INTERVAL_MS: u64 = 300;
const MAX_DOUBLINGS: usize = 6;

const OFFERS_BEFORE_LOADING: usize = 3;

/// How long a witness avoids offering the leadership back to the previous leader, which has probably handed
/// it over in order to stop.
const PREDECESSOR_PAUSE_MS: u64 = 5_000;

/// The state of the leadership offers since the replica's role last changed.
#[derive(Default)]
pub(super) struct Succession {
    pub due_ms: Option<u64>,
    since_ms: Option<u64>,
    offers: usize,
}

impl Driver {
    /// Decides whether this replica should load its table, drop it, or hand over the leadership. Returns true
    /// if the table should be dropped, but `may_take_long` is false.
    pub(super) fn manage_table(&mut self, may_take_long: bool) -> bool {
        let is_witness = self.route.is_witness(self.shared.cluster.member());
        let has_table = self.cache.is_loaded() && !self.is_damaged;
        self.wants_table |= !is_witness;
        self.report_table(has_table);
        let leads = self.round.is_some();
        let is_as_planned = if is_witness { !leads && !self.wants_table } else { !leads || has_table };
        if is_as_planned {
            self.succession = Succession::default();
            return false;
        }
        let now_ms = monotonic_ms();
        // A replica that is loading delays its first offer: it may finish before the leadership could move.
        let first_ms = if self.wants_table { now_ms + INTERVAL_MS } else { now_ms };
        if now_ms < *self.succession.due_ms.get_or_insert(first_ms) {
            return false;
        }
        let pause_ms = INTERVAL_MS << self.succession.offers.min(MAX_DOUBLINGS);
        if leads {
            self.offer_leadership(has_table, now_ms);
        } else if self.is_table_spare() {
            if !may_take_long {
                return true;
            }
            self.wants_table = false;
            self.report_table(false);
            self.step(Input::Restored);
        }
        self.succession.due_ms = Some(now_ms + pause_ms);
        false
    }

    pub(super) fn report_table(&mut self, has_table: bool) {
        if std::mem::replace(&mut self.is_table_reported, has_table) != has_table {
            self.shared.report(|health| {
                health.tables.retain(|group| *group != self.route.group);
                health.tables.extend(has_table.then_some(self.route.group));
            });
        }
    }

    fn offer_leadership(&mut self, has_table: bool, now_ms: u64) {
        let is_new = now_ms < *self.succession.since_ms.get_or_insert(now_ms) + PREDECESSOR_PAUSE_MS;
        let is_witness = self.route.is_witness(self.shared.cluster.member());
        let predecessor = self.route.predecessor().filter(|_| is_witness && is_new);
        let mut candidates = self.running_peers();
        candidates.retain(|peer| Some(*peer) != predecessor && !(has_table && self.route.is_witness(*peer)));
        // Prefer peers with a table. Failing that, a damaged replica takes any peer, which can still load
        // one.
        if !self.is_damaged || candidates.iter().any(|peer| self.has_table_at(*peer)) {
            candidates.retain(|peer| self.has_table_at(*peer));
        }
        self.wants_table |= candidates.is_empty() || self.succession.offers >= OFFERS_BEFORE_LOADING;
        if let Some(turn) = self.succession.offers.checked_rem(candidates.len()) {
            let successor = NodeId(candidates[turn]);
            // Resign at most once in each round, because resigning resets the pauses between offers.
            if self.cache.is_serving() && self.round > self.resigned {
                return self.resign(successor);
            }
            self.journal.replica().orderer().transfer_leadership(successor);
            self.succession.offers += 1;
        }
    }

    /// Returns true if this witness can drop its table, because all running holders have theirs. A former
    /// leader keeps it until it has told its clients the outcome of their last calls.
    fn is_table_spare(&self) -> bool {
        let mut holders = self.running_peers();
        holders.retain(|peer| !self.route.is_witness(*peer));
        self.is_settled() && !holders.is_empty() && holders.iter().all(|peer| self.has_table_at(*peer))
    }

    fn has_table_at(&self, member: u64) -> bool {
        self.shared.health.lock().get(&member).is_some_and(|health| health.tables.contains(&self.route.group))
    }

    /// Returns the other members that are fit to lead, and have the whole journal.
    fn running_peers(&self) -> Vec<u64> {
        let cluster = &self.shared.cluster;
        let directory = cluster.directory();
        let cache = directory.of_kind(GroupKind::Cache).find(|(_, entry)| entry.id == self.route.group);
        let serving = cache.into_iter().flat_map(|(_, entry)| entry.serving());
        let runs = |peer| cluster.can_lead(peer, self.route.group);
        serving.filter(|peer| *peer != cluster.member() && runs(NodeId(*peer))).collect()
    }
}
