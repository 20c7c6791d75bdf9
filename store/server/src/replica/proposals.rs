//! The handling of clients' proposals that the hosts of all kinds share.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_protocol::NodeId;

use super::Replica;
use super::waiters::Waiters;

/// How long an earlier leader may still hand back proposals after a new leader's first entry.
const FORWARDING_GRACE: Duration = Duration::from_millis(500);

/// New writes are refused while more than this many entries are committed but not applied.
const MAX_UNAPPLIED: u64 = 5_000;

impl Replica {
    /// Returns true if a write would only queue up.
    pub fn is_overloaded(&self) -> bool {
        self.committed.load(Ordering::Relaxed) > self.applied.load(Ordering::Relaxed) + MAX_UNAPPLIED
    }

    /// Fails the proposals that were probably lost in a leader change. Called when a new leader's first entry
    /// is applied, and with it everything that its predecessors have committed. A proposal that was sent to a
    /// predecessor and is not applied by then is probably lost: its client gets `error` without waiting for
    /// the request timeout.
    ///
    /// But a leader that has transferred its leadership hands back the proposals that it has not accepted,
    /// and they are proposed again. So there is a short grace period, and then `barrier` replicates a no-op.
    /// The no-op is ordered after all proposals repeated by then, however long they take to commit.
    pub fn fail_lost_proposals<H, T, E, F>(
        &self,
        host: &Arc<H>,
        proposals: fn(&H) -> &Waiters<Result<T, E>>,
        (leader, error): (NodeId, E),
        barrier: fn(Arc<H>) -> F,
    ) where
        H: Send + Sync + 'static,
        T: Send + 'static,
        E: Copy + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let (host, before) = (Arc::clone(host), proposals(host).next());
        self.node.runtime.spawn(async move {
            tokio::time::sleep(FORWARDING_GRACE).await;
            let unanswered = || proposals(&host).sent_to_others(before, leader.0);
            if unanswered().is_empty() {
                return;
            }
            barrier(Arc::clone(&host)).await;
            let lost = unanswered();
            if !lost.is_empty() {
                tracing::warn!(count = lost.len(), "writes that were sent to a former leader have failed");
                proposals(&host).complete(lost.into_iter().map(|number| (number, Err(error))));
            }
        });
    }
}
