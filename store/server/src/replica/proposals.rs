//! What the hosts of all kinds do about their clients' proposals.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_protocol::NodeId;

use super::Replica;
use super::waiters::Waiters;

/// How long an earlier leader may still hand back proposals after a new leader's first entry.
const FORWARDING_GRACE: Duration = Duration::from_millis(500);

/// Entries committed and not yet applied above which new writes are refused.
const MAX_UNAPPLIED: u64 = 5_000;

impl Replica {
    /// Returns true if a write would only queue up.
    pub fn is_overloaded(&self) -> bool {
        self.committed.load(Ordering::Relaxed) > self.applied.load(Ordering::Relaxed) + MAX_UNAPPLIED
    }

    /// A new leader's first entry is applied, and with it everything that its predecessors have committed. A proposal that
    /// was sent to one of them and is not among that is probably lost: its client gets `error`, without waiting for the
    /// request timeout.
    ///
    /// But a leader that has transferred its leadership hands back what it has not taken, and that is proposed again. So there
    /// is a short grace period, and then `barrier` replicates a command that does nothing. It is ordered after what has been
    /// proposed again by then, however long that takes to commit.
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
