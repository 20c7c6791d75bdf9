//! Finds members whose data differ, by comparing hashes of the same revisions.
//!
//! | flag | who compares, and when | what follows |
//! |---|---|---|
//! | `--corrupt-check-time` | the leader, with each of its followers, at the interval that the flag gives | the alarm `CORRUPT` is raised for each member that differs |
//! | `--experimental-initial-corrupt-check` | each member, before it serves clients | the member stops if its data differ |
//!
//! The majority's hash counts as correct. If no hash has a majority, the corrupt member cannot be identified.
//! As in etcd, the periodic check then raises the alarm for the member id 0, which stands for all members,
//! and the initial check stops the member that runs it.
//!
//! Source: etcd 3.5, `server/etcdserver/corrupt.go`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::{Alarm, AlarmChange, AlarmKind, Command, Error, HashKv};
use quorate_node::workers::report_failure;
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse, StateHash};
use tokio::time::Instant;

use super::KeyspaceReplica;

/// The maximum number of key versions that are hashed before the state's lock is released again.
const STEP_RECORDS: usize = 1000;

/// The delay before a member that was behind is asked for its hash again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The members, grouped by the hash of their data.
#[derive(Debug, Default, PartialEq, Eq)]
struct Census {
    /// The number of members, including those that have not answered.
    members: usize,
    /// Member ids by hash. Members whose data agrees with the local member's are listed under the local hash.
    by_hash: BTreeMap<u32, Vec<u64>>,
}

impl Census {
    fn agree(&self) -> bool {
        self.by_hash.len() <= 1
    }

    /// Returns the data hash that a majority of the members has.
    fn right(&self) -> Option<u32> {
        let majority = |members: &Vec<u64>| members.len() > self.members / 2;
        self.by_hash.iter().find(|(_, members)| majority(members)).map(|(hash, _)| *hash)
    }

    /// Returns the members for which the corruption alarm must be raised. The id 0 means that the members
    /// disagree, but it is unknown which are wrong.
    fn suspects(&self) -> Vec<u64> {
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

impl KeyspaceReplica {
    /// Hashes the stored versions of all keys up to `revision`, or up to the current revision if that is
    /// lower. Returns `None` if a compaction has intervened.
    pub fn hash_state(&self, revision: i64) -> Option<StateHash> {
        let state = self.state.read();
        let (applied, last) = (state.meta().applied_index, state.revision());
        let mut hashing = state.begin_hash_kv(revision.min(last)).ok()?;
        drop(state);
        loop {
            // The lock is released between steps, so that entries can be applied.
            let step: Result<Option<HashKv>, Error> =
                self.state.read().continue_hash_kv(&mut hashing, STEP_RECORDS);
            if let Some(HashKv { hash, compact_revision, .. }) = step.ok()? {
                return Some(StateHash { applied, revision: last, compact_revision, hash });
            }
        }
    }

    /// Returns the answer to [`PeerRequest::HashKv`].
    pub fn hash_here(&self, applied: u64, revision: i64) -> PeerResponse {
        let is_behind = self.replica.applied.load(std::sync::atomic::Ordering::SeqCst) < applied;
        let hash = if is_behind { None } else { self.hash_state(revision) };
        hash.map_or(PeerResponse::NotFound, PeerResponse::HashKv)
    }

    /// Compares this member's data with the others'. Members that do not answer in time are left out.
    async fn take_census(self: &Arc<Self>) -> Option<Census> {
        let group = Arc::clone(self);
        let ours = tokio::task::spawn_blocking(move || group.hash_state(i64::MAX)).await.ok()??;
        let others = self.replica.view.replicas().into_iter().filter(|node| node.0 != self.replica.member());
        let deadline = Instant::now() + self.node.request_timeout();
        let asked: Vec<_> = others
            .map(|node| {
                let group = Arc::clone(self);
                tokio::spawn(async move { (node, group.ask_hash(node, ours, deadline).await) })
            })
            .collect();
        let mut census = Census { members: asked.len() + 1, ..Census::default() };
        census.by_hash.insert(ours.hash, vec![self.replica.member()]);
        for asked in asked {
            let (node, theirs) = asked.await.ok()?;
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
            match self.node.peers.ask(self.replica.id, node, &ask, timeout).await? {
                PeerResponse::HashKv(hash) => return Some(hash),
                PeerResponse::NotFound => tokio::time::sleep(RETRY_INTERVAL).await,
                // The member runs a release that does not support this request.
                _ => return None,
            }
        }
    }

    /// Checks this member's data before it serves clients.
    ///
    /// # Errors
    /// Fails if the members' data differ and no majority agrees with this member.
    pub async fn check_initially(self: &Arc<Self>) -> Result<(), String> {
        let Some(census) = self.take_census().await.filter(|census| !census.agree()) else { return Ok(()) };
        let is_right = |hash| census.by_hash[&hash].contains(&self.replica.member());
        if census.right().is_some_and(is_right) {
            tracing::warn!(
                "the data of these members differ from those of the majority: {:x?}",
                census.suspects()
            );
            return Ok(());
        }
        Err("its data differ from those of other members (--experimental-initial-corrupt-check): if theirs are right, move its data \
             directory away, and start it with --replace-lost-disk"
            .to_owned())
    }

    async fn check_followers(self: &Arc<Self>) {
        let Some(census) = self.take_census().await else { return };
        for member in census.suspects() {
            let alarm = Alarm { kind: AlarmKind::Corrupt, member };
            if self.maintenance().alarms.contains_key(&alarm) {
                continue;
            }
            tracing::error!(
                group = self.replica.name(),
                "the data of member {} differ from those of others: {census:x?}",
                self.cluster.members().name_of(member)
            );
            let raise = Command::Alarm(AlarmChange { alarm, raise: true, automatic: false });
            if let Err(error) = self.propose_as_node(&raise).await {
                report_failure(format_args!("the alarm CORRUPT cannot be raised now: {}", error.text()));
            }
        }
    }
}

/// Compares data hashes with the followers of every keyspace that this member leads, one after the other, for
/// as long as the member runs.
pub async fn run(default: Arc<KeyspaceReplica>) {
    let interval = default.node.config.corrupt_check_time;
    while !interval.is_zero() {
        tokio::time::sleep(interval).await;
        let groups = [vec![Arc::clone(&default)], default.shared.keyspaces.all()].concat();
        for group in groups.iter().filter(|group| group.replica.leadership.is_leader()) {
            group.check_followers().await;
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
