//! Makes a deletion, or the withdrawal of a right, take effect on all members before its command succeeds.
//!
//! 1. The member that has made the change asks every member to confirm that it has applied it, and that its
//!    services have followed. It asks those that it does not reach through the first group's leader.
//! 2. Those that do not are recorded as outdated in the directory, and the others confirm that, too. From
//!    then on they bar the outdated members from all groups but the first.
//! 3. An outdated member that finds itself in the record has applied the change. Once the requests that it
//!    has admitted before have expired, it ends its own record.
//!
//! Below level 8 there is no such record, so only the first step is taken, and the command fails unless all
//! members confirm.
//!
//! Leases would bound how stale a member can be, but every group would then stop with the first one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_kv::{Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, levels};
use quorate_protocol::{NodeId, layout};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::{Cluster, NotApplied};
use crate::node::ManagerInput;
use crate::node::rpc::Interface;

/// A member must apply a change within this many of its answer timeouts. Its services then have a request
/// timeout to follow, since all members may be busy with the same large replica.
const CONFIRMATION_TIMEOUTS: u32 = 2;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

struct Confirmations;

/// Asks for an answer once `member` has followed the first group's log up to `index`. If that is not the
/// called member, it forwards the request.
#[derive(Clone, Copy)]
struct Confirm {
    member: u64,
    index: u64,
}

struct Empty {}

layout!(struct Confirm { member, index });
layout!(
    struct Empty {}
);

impl Interface for Confirmations {
    const PREFIX: &'static [u8] = b"\0confirm";

    type Request = Confirm;
    type Response = Empty;
    type Error = Empty;
}

/// The form in which members confirm below level 8. The keyspaces' service answers it, with an empty map.
enum CatchUp {
    Now,
}

layout!(enum CatchUp "access: unknown request" { 2 => Now });

impl Interface for CatchUp {
    const PREFIX: &'static [u8] = b"\0access";

    type Request = CatchUp;
    type Response = BTreeMap<u64, u64>;
    type Error = Empty;
}

#[derive(Default)]
pub(super) struct Enforcement {
    /// The index of the first group's log up to which the services have followed the directory.
    followed: watch::Sender<u64>,
    /// While this member is outdated: the index in its record, and the task that ends the record.
    rejoining: Mutex<Option<(u64, AbortHandle)>>,
    /// See [`Cluster::presume_outdated`].
    presumed: Mutex<BTreeSet<u64>>,
}

/// Why a change that has been made may not be in effect everywhere.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotInEffect {
    #[error("the change is made, but the members have not confirmed it: {0}")]
    Unconfirmed(#[from] NotApplied),
    #[error(
        "the change is made, but is not yet in effect for {groups}, where a majority of the replicas does not answer. \
         It will be when one of these members returns: {members}. If they are lost, see `quorate recover`"
    )]
    Groups { groups: String, members: String },
    #[error(
        "the change is made, but is not yet in effect at {members}. It will be as each catches up; members can be \
         left out until then only from level 8 on"
    )]
    Members { members: String },
}

impl Cluster {
    /// Waits until all that this member has applied in the first group is in effect in the groups that are
    /// `concerned`, each with its name in the directory.
    ///
    /// # Errors
    /// Fails if members that have not confirmed it may be a quorum of such a group, or if they cannot be
    /// recorded as outdated.
    pub async fn enforce(
        self: &Arc<Self>,
        concerned: Vec<(&str, &DirectoryEntry)>,
    ) -> Result<(), NotInEffect> {
        let level = self.node.level.get();
        let outdated = match level {
            levels::OUTDATED_MEMBERS.. => {
                // The change is made, so this task goes on even if the caller gives up.
                let task = self.node.runtime.spawn(Arc::clone(self).confirm_or_bar());
                task.await.unwrap_or(Err(NotApplied("the member stops")))?
            }
            levels::ACCESS_CALLS.. => self.await_members().await,
            // No other member can confirm, so only those that do not answer at all count.
            _ => self.await_members().await.into_iter().filter(|member| !self.can_ask(*member)).collect(),
        };
        let table = self.members();
        let members = Vec::from_iter(outdated.iter().map(|member| table.name_of(*member))).join(", ");
        let concerned = concerned.iter().filter(|(name, _)| GroupKind::of(name).has_consensus());
        let are_barred = level >= levels::OUTDATED_MEMBERS || outdated.is_empty();
        let is_closed = are_barred || concerned.clone().next().is_none();
        let open = Vec::from_iter(concerned.filter(|(_, it)| it.may_commit_among(&outdated)).map(|it| it.0));
        let groups = match open[..] {
            [] => return is_closed.then_some(()).ok_or(NotInEffect::Members { members }),
            [only] => only.to_owned(),
            [first, ..] => format!("{first} and {} more groups", open.len() - 1),
        };
        Err(NotInEffect::Groups { groups, members })
    }

    /// Waits until the members have followed all that this one has applied in the first group, and returns
    /// those that have not in time. It bars none, so it suffices only for a change that takes nothing away.
    pub async fn await_members(self: &Arc<Self>) -> Vec<u64> {
        self.unconfirmed(&self.started_members()).await
    }

    /// A member that has never started catches up before it serves.
    fn started_members(&self) -> Vec<u64> {
        self.members().iter().filter(|it| it.is_started()).map(|it| it.id).collect()
    }

    /// Returns the members that have not confirmed, after all others have barred them.
    async fn confirm_or_bar(self: Arc<Self>) -> Result<Vec<u64>, NotApplied> {
        let index = self.applied_index();
        let before = self.directory();
        let mut asked = self.started_members();
        let mut outdated = Vec::new();
        loop {
            self.await_return().await?;
            let members = self.unconfirmed(&asked).await;
            if members.is_empty() {
                break;
            }
            if self.is_outdated() {
                continue;
            }
            asked.retain(|member| !members.contains(member));
            outdated.extend(&members);
            self.propose(&Command::Keyspace(DirectoryChange::Outdated { members, index })).await?;
        }
        if outdated.iter().any(|member| !before.outdated().contains_key(member)) {
            // Until then it may have a leader's lease, or tunnels to the others.
            sleep(Duration::from_millis(self.node.config.election_timeout_ms)).await;
        }
        Ok(outdated)
    }

    fn applied_index(&self) -> u64 {
        let stored = self.read_meta(|meta| meta.applied_index).unwrap_or_default();
        stored.max(self.first.applied.load(Ordering::SeqCst))
    }

    fn is_outdated(&self) -> bool {
        self.directory().outdated().contains_key(&self.member())
    }

    /// Waits until this member is not outdated. Until then the others refuse its calls, so it would bar them
    /// all.
    async fn await_return(&self) -> Result<(), NotApplied> {
        let deadline = Instant::now() + 2 * self.node.request_timeout();
        while self.is_outdated() {
            if Instant::now() >= deadline {
                return Err(NotApplied("this member is still catching up"));
            }
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns those of `members` that do not confirm in time all that this member has applied.
    async fn unconfirmed(self: &Arc<Self>, members: &[u64]) -> Vec<u64> {
        let index = self.applied_index();
        let ask = |member: u64| async move {
            let confirm = Confirm { member, index };
            let mut is_confirmed = self.ask_to_confirm(member, confirm).await;
            if !is_confirmed
                && !self.can_ask(member)
                && let Some(leader) = self.first.leadership.leader()
            {
                is_confirmed = self.ask_to_confirm(leader, confirm).await;
            }
            (!is_confirmed).then_some(member)
        };
        join_all(members.iter().copied().map(ask)).await.into_iter().flatten().collect()
    }

    fn confirmation_timeout(&self) -> Duration {
        self.node.answer_timeout() * CONFIRMATION_TIMEOUTS
    }

    fn can_ask(&self, member: u64) -> bool {
        member == self.member() || self.node.peers.is_responsive(NodeId(member))
    }

    /// Returns true if a member confirms. `through` is the member itself, or one that forwards the request.
    async fn ask_to_confirm(self: &Arc<Self>, through: u64, confirm: Confirm) -> bool {
        if through == self.member() {
            return confirm.member == through && self.follow_up_to(confirm.index).await;
        }
        // `Rpc::call` must not be cancelled, so it runs in a task that outlives the timeout.
        let mut answer = self.node.runtime.spawn(Arc::clone(self).call_to_confirm(through, confirm));
        let deadline = Instant::now() + self.node.request_timeout();
        while self.can_ask(through) && Instant::now() < deadline {
            if let Ok(answer) = timeout(self.confirmation_timeout(), &mut answer).await {
                return answer.unwrap_or(false);
            }
        }
        false
    }

    async fn call_to_confirm(self: Arc<Self>, through: u64, confirm: Confirm) -> bool {
        let deadline = Instant::now() + self.confirmation_timeout();
        while self.can_ask(through) && Instant::now() < deadline {
            let answer = match self.node.level.get() {
                levels::OUTDATED_MEMBERS.. => {
                    self.rpc.call::<Confirmations>(through, &confirm).await.map(|it| it.is_ok())
                }
                levels::ACCESS_CALLS.. if through == confirm.member => {
                    self.rpc.call::<CatchUp>(through, &CatchUp::Now).await.map(|it| it.is_ok())
                }
                _ => return false,
            };
            match answer {
                Ok(is_confirmed) => return is_confirmed,
                // The peer may not have followed this member's return yet.
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
        false
    }

    /// Returns true once this member's services have followed the directory up to `index`.
    async fn follow_up_to(&self, index: u64) -> bool {
        if self.applied_index() < index {
            // The read makes the leader send its commit index at once.
            let read = timeout(self.confirmation_timeout(), self.first.confirm_read()).await;
            if !matches!(read, Ok(Ok(_))) {
                return false;
            }
        }
        let mut followed = self.enforcement.followed.subscribe();
        self.node.manager.send(ManagerInput::Directory);
        let reached = followed.wait_for(|followed| *followed >= index);
        timeout(self.node.request_timeout(), reached).await.is_ok_and(|reached| reached.is_ok())
    }

    pub(super) fn serve_confirmations(self: &Arc<Self>) {
        let cluster = Arc::clone(self);
        self.rpc.serve::<Confirmations, _>(&self.node.runtime, move |confirm: Confirm| {
            let cluster = Arc::clone(&cluster);
            async move {
                cluster.ask_to_confirm(confirm.member, confirm).await.then_some(Empty {}).ok_or(Empty {})
            }
        });
    }

    /// Bars these members too, from the next [`set_followed`](Self::set_followed) on. A member that restarts
    /// may have confirmed their record, and yet need a leader of the first group to apply it again.
    pub fn presume_outdated(&self, members: BTreeSet<u64>) {
        *self.enforcement.presumed.lock() = members;
    }

    /// Bars the outdated members, and confirms the first group's log up to `applied`. Call it once the
    /// services have followed `directory`, which is the one at that index.
    pub fn set_followed(self: &Arc<Self>, directory: &Directory, applied: u64) {
        let own = self.member();
        let presumed = self.enforcement.presumed.lock().clone();
        let others = directory.outdated().keys().chain(&presumed).filter(|member| **member != own);
        self.node.peers.set_barred(&BTreeSet::from_iter(others.copied().map(NodeId)));
        self.enforcement.followed.send_replace(applied);

        let needed = directory.outdated().get(&own).copied();
        let mut rejoining = self.enforcement.rejoining.lock();
        if rejoining.as_ref().map(|(index, _)| *index) != needed {
            rejoining.take().inspect(|(_, task)| task.abort());
            let has_served = self.node.readiness.is_set();
            let spawn = |index| self.node.runtime.spawn(Arc::clone(self).rejoin(index, has_served));
            *rejoining = needed.map(|index| (index, spawn(index).abort_handle()));
        }
    }

    /// Ends this member's record as outdated. If it has served clients, their requests may still be waiting
    /// for a leader. It goes on until it is aborted, since a concurrent command can restore the same record.
    async fn rejoin(self: Arc<Self>, index: u64, has_served: bool) {
        if has_served {
            tracing::warn!(
                "this member has missed a change, and rejoins once its waiting requests have expired"
            );
            sleep(self.node.request_timeout()).await;
        }
        let change = Command::Keyspace(DirectoryChange::UpToDate { member: self.member(), index });
        while !self.first.is_stopping() {
            let _ = self.propose(&change).await;
            sleep(RETRY_INTERVAL).await;
        }
    }
}
