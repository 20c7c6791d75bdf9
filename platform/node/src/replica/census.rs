//! Compares the data of a group's replicas, by hashes of the same revisions. The group's kind decides what
//! follows from a difference.
//!
//! A census does not involve the consensus core, so it does not wake a quiescent group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_kv::HashKv;
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse, StateHash};
use tokio::time::Instant;

use super::Replica;

/// The timeout for a peer's data hash is this multiple of the time that hashing took locally, plus the
/// request timeout.
const SLOWNESS: u32 = 4;

/// The maximum number of key versions that are hashed before the state's lock is released again.
const STEP_RECORDS: usize = 1000;

/// The delay before a member that was behind is asked for its hash again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// How long after a member has become ready it compares all its replicas, unless the interval is shorter.
const FIRST_DELAY: Duration = Duration::from_secs(10);

/// The pause after a round of comparisons is at least this many times as long as that round.
const MIN_PAUSE_FACTOR: u32 = 20;

/// Calls `compare` for the replicas of a kind, one after the other, for as long as the member runs: soon
/// after its start for all of them, and then at every `--corrupt-check-time` for those that it leads.
pub async fn compare_regularly<T, F: Future<Output = ()>>(
    first: &Replica,
    replicas: impl Fn() -> Vec<T>,
    is_leader: impl Fn(&T) -> bool,
    compare: impl Fn(T) -> F,
) {
    let interval = first.node.config.corrupt_check_time;
    if interval.is_zero() {
        return;
    }
    first.node.readiness.wait().await;
    let mut pause = interval.min(FIRST_DELAY);
    let mut is_first = true;
    loop {
        tokio::time::sleep(pause).await;
        let begun = Instant::now();
        for replica in replicas() {
            if is_first || is_leader(&replica) {
                compare(replica).await;
            }
        }
        is_first = false;
        // An interval below the first delay is taken literally.
        pause =
            if interval < FIRST_DELAY { interval } else { interval.max(begun.elapsed() * MIN_PAUSE_FACTOR) };
    }
}

/// The members, grouped by the hash of their data.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// The number of members, including those that have not answered.
    members: usize,
    /// Member ids by hash. Members whose data agrees with the local member's are listed under the local hash.
    by_hash: BTreeMap<u32, Vec<u64>>,
}

impl Census {
    pub fn agree(&self) -> bool {
        self.by_hash.len() <= 1
    }

    /// Returns the data hash that a majority of the members has.
    fn right(&self) -> Option<u32> {
        let majority = |members: &Vec<u64>| members.len() > self.members / 2;
        self.by_hash.iter().find(|(_, members)| majority(members)).map(|(hash, _)| *hash)
    }

    /// Returns the members that have the majority's hash. It is empty if no hash has a majority.
    pub fn majority(&self) -> &[u64] {
        self.right().map_or(&[], |hash| &self.by_hash[&hash])
    }

    /// Returns the members whose data could be compared.
    pub fn compared(&self) -> Vec<u64> {
        self.by_hash.values().flatten().copied().collect()
    }

    /// Returns true if the data of every member could be compared.
    pub fn is_complete(&self) -> bool {
        self.compared().len() == self.members
    }

    /// Returns the members that differ from the majority. The id 0 means that the members disagree, but it is
    /// unknown which are wrong.
    pub fn suspects(&self) -> Vec<u64> {
        match self.right() {
            _ if self.agree() => Vec::new(),
            None => vec![0],
            Some(right) => {
                let wrong = self.by_hash.iter().filter(|(hash, _)| **hash != right);
                wrong.flat_map(|(_, members)| members.iter().copied()).collect()
            }
        }
    }
}

/// Returns whether two members have the same data, or `None` if different compactions make their hashes
/// incomparable. `theirs` must not be behind `ours`.
fn is_equal(ours: &StateHash, theirs: &StateHash) -> Option<bool> {
    if theirs.applied == ours.applied {
        return Some(theirs == ours);
    }
    let is_comparable = theirs.compact_revision == ours.compact_revision;
    is_comparable.then_some(theirs.hash == ours.hash && theirs.revision >= ours.revision)
}

impl Replica {
    /// Hashes the stored versions of all keys up to `revision`, or up to the current revision if that is
    /// lower. Returns `None` if a compaction has intervened.
    fn hash_state(&self, revision: i64) -> Option<StateHash> {
        let (applied, last, mut hashing) = self.machine()?.read(|state| {
            let last = state.revision();
            Some((state.meta().applied_index, last, state.begin_hash_kv(revision.min(last)).ok()?))
        })?;
        loop {
            // The lock is released between steps, so that entries can be applied.
            let step = self.machine()?.read(|state| state.continue_hash_kv(&mut hashing, STEP_RECORDS));
            if let Some(HashKv { hash, compact_revision, .. }) = step.ok()? {
                return Some(StateHash { applied, revision: last, compact_revision, hash });
            }
        }
    }

    /// Answers [`PeerRequest::HashKv`] with the hash of this replica's data at `revision`. The answer is
    /// `NotFound` if the entry `applied` has not been applied here yet, or if the hash cannot be computed.
    pub fn hash_here(&self, applied: u64, revision: i64) -> PeerResponse {
        let is_behind = self.applied.load(Ordering::SeqCst) < applied;
        let hash = if is_behind { None } else { self.hash_state(revision) };
        hash.map_or(PeerResponse::NotFound, PeerResponse::HashKv)
    }

    /// Compares this member's data with the data of the other replicas, until all have answered or
    /// `is_enough` returns true. Members that do not answer in time are left out.
    pub async fn take_census(self: &Arc<Self>, is_enough: impl Fn(&Census) -> bool) -> Option<Census> {
        if self.view.replicas().iter().eq([&NodeId(self.member())]) {
            // The hash would read all data, and be compared with nothing.
            return Some(Census { members: 1, by_hash: [(0, vec![self.member()])].into() });
        }
        let begun = Instant::now();
        let replica = Arc::clone(self);
        let ours = tokio::task::spawn_blocking(move || replica.hash_state(i64::MAX)).await.ok()??;
        let deadline = Instant::now() + self.node.request_timeout() + begun.elapsed() * SLOWNESS;
        let mut others = self.view.replicas();
        others.remove(&NodeId(self.member()));
        let mut census = Census { members: others.len() + 1, ..Census::default() };
        census.by_hash.insert(ours.hash, vec![self.member()]);
        others.retain(|node| self.node.peers.is_responsive(*node));
        let ask = |node| {
            // A question must run to its end, which unregisters it.
            let replica = Arc::clone(self);
            tokio::spawn(async move { (node, replica.ask_hash(node, ours, deadline).await) })
        };
        let mut answers: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        while !is_enough(&census)
            && let Some(answer) = answers.next().await
        {
            let (node, theirs) = answer.ok()?;
            let Some((theirs, is_equal)) =
                theirs.and_then(|theirs| Some((theirs, is_equal(&ours, &theirs)?)))
            else {
                continue;
            };
            // A member with our hash can still differ from us, for example in its revision. In that case,
            // flip a bit of its hash, so that it is not listed among the members that agree with us.
            let hash = if is_equal { ours.hash } else { theirs.hash ^ u32::from(theirs.hash == ours.hash) };
            census.by_hash.entry(hash).or_default().push(node.0);
        }
        Some(census)
    }

    async fn ask_hash(&self, node: NodeId, ours: StateHash, deadline: Instant) -> Option<StateHash> {
        let ask = PeerRequest::HashKv { applied: ours.applied, revision: ours.revision };
        loop {
            let timeout = deadline.saturating_duration_since(Instant::now());
            match self.node.peers.ask(self.id, node, &ask, timeout).await? {
                PeerResponse::HashKv(hash) => return Some(hash),
                PeerResponse::NotFound if !timeout.is_zero() => tokio::time::sleep(RETRY_INTERVAL).await,
                // The time is up, or the member runs a release that does not support this request.
                _ => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn census(members: usize, by_hash: &[(u32, &[u64])]) -> Census {
        let by_hash = by_hash.iter().map(|(hash, members)| (*hash, members.to_vec())).collect();
        Census { members, by_hash }
    }

    #[test]
    fn the_majority_is_right() {
        for (census, suspects) in [
            (census(3, &[(7, &[1, 2, 3])]), vec![]),
            (census(3, &[(7, &[1])]), vec![]),
            (census(3, &[(7, &[1, 3]), (8, &[2])]), vec![2]),
            (census(3, &[(7, &[1]), (8, &[2, 3])]), vec![1]),
            (census(3, &[(7, &[1]), (8, &[2])]), vec![0]),
            (census(5, &[(7, &[1]), (8, &[2, 3, 4]), (9, &[5])]), vec![1, 5]),
        ] {
            assert_eq!(census.suspects(), suspects, "{census:?}");
        }
    }

    #[test]
    fn hashes_are_compared_where_they_can_be() {
        let ours = StateHash { applied: 9, revision: 5, compact_revision: 2, hash: 7 };
        let other = |applied, revision, compact_revision, hash| {
            is_equal(&ours, &StateHash { applied, revision, compact_revision, hash })
        };
        assert_eq!(other(9, 5, 2, 7), Some(true));
        assert_eq!(
            [other(9, 4, 2, 7), other(9, 6, 2, 7), other(9, 5, 3, 7), other(9, 5, 2, 8)],
            [Some(false); 4]
        );
        assert_eq!(other(10, 6, 2, 7), Some(true));
        assert_eq!([other(10, 4, 2, 7), other(10, 6, 2, 8)], [Some(false); 2]);
        assert_eq!(other(10, 6, 3, 8), None);
    }
}
