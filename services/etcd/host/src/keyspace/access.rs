//! Asks the members which keyspaces have users of their own.
//!
//! One call to each member covers all keyspaces. The member answers by reading only atomic variables of the
//! replicas, so the call wakes no quiescent group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use quorate_api::proto::quorate::keyspace::Access;
use quorate_kv::{DirectoryEntry, GroupKind, levels};
use quorate_node::Cluster;
use quorate_node::groups::{FIRST_GROUP, GroupId};
use quorate_node::rpc::Interface;
use quorate_protocol::{NodeId, layout};
use tokio::time::timeout;

use super::KeyspaceReplica;
use super::routes::Route;

struct AccessCalls;

#[derive(Clone, Copy)]
enum Request {
    /// Asks, for each keyspace with a replica on the member, whether it has users of its own.
    Replicas,
    /// The form of [`Cluster::await_members`] below level 8.
    CatchUp,
    /// Like `Replicas`, for one keyspace, and linearizable.
    Confirm(GroupId),
}

struct ReplicaUsers {
    applied: u64,
    has_users: bool,
}

type Replicas = BTreeMap<GroupId, ReplicaUsers>;

/// The error of a member that could not confirm with a majority that its state is current.
struct NotCurrent {}

layout!(enum Request "access: unknown request" { 1 => Replicas, 2 => CatchUp, 30 => Confirm(keyspace) });
layout!(struct ReplicaUsers { applied, has_users });
layout!(
    struct NotCurrent {}
);

impl Interface for AccessCalls {
    const PREFIX: &'static [u8] = b"\0access";

    type Request = Request;
    type Response = Replicas;
    type Error = NotCurrent;
}

/// The members' reports on which keyspaces have users of their own.
pub struct AccessSurvey {
    is_cluster_closed: bool,
    members: BTreeMap<u64, Replicas>,
}

impl AccessSurvey {
    /// Returns who may use a keyspace, according to the replica that has applied the most entries.
    pub fn of(&self, keyspace: &DirectoryEntry) -> Access {
        let contacts = keyspace.contacts(|member| self.members.contains_key(&member));
        let replicas = contacts.into_iter().filter_map(|member| self.members.get(&member)?.get(&keyspace.id));
        match replicas.max_by_key(|replica| replica.applied) {
            None => Access::Unknown,
            Some(replica) if replica.has_users => Access::OwnUsers,
            Some(_) => without_users(self.is_cluster_closed),
        }
    }

    fn has_all_replicas(&self, keyspace: &DirectoryEntry) -> bool {
        let has_answered = |member| self.members.get(&member).is_some_and(|it| it.contains_key(&keyspace.id));
        keyspace.serving().all(has_answered)
    }
}

/// Returns the access mode of a keyspace that has no users of its own.
pub fn without_users(is_cluster_closed: bool) -> Access {
    if is_cluster_closed { Access::Closed } else { Access::Open }
}

/// See [`HasLogin`](quorate_admin::protection::HasLogin). The default keyspace has none: its users are the
/// cluster's.
pub async fn has_login(cluster: &Cluster, id: Option<GroupId>) -> bool {
    let Some(default) = cluster.host::<KeyspaceReplica>(FIRST_GROUP) else { return true };
    let directory = cluster.directory();
    let keyspaces = Vec::from_iter(directory.of_kind(GroupKind::Keyspace));
    let Some(id) = id else {
        if keyspaces.is_empty() {
            return false;
        }
        let survey = default.survey_access().await;
        let mut doubts = Vec::new();
        for (name, entry) in keyspaces {
            match survey.of(entry) {
                Access::OwnUsers | Access::Unknown => return true,
                _ if survey.has_all_replicas(entry) || directory.is_trashed(entry.id) => {}
                // The missing replica may be the only one that has applied `auth enable`.
                _ => doubts.push(may_have_users(&default, name)),
            }
        }
        return join_all(doubts).await.contains(&true);
    };
    match keyspaces.iter().find(|(_, it)| it.id == id) {
        Some((name, _)) => may_have_users(&default, name).await,
        None => id != FIRST_GROUP,
    }
}

async fn may_have_users(default: &Arc<KeyspaceReplica>, name: &str) -> bool {
    let Some(route) = default.shared.keyspaces.route(name) else { return true };
    default.has_own_users(&route).await != Some(false)
}

/// These methods must be called on the default keyspace.
impl KeyspaceReplica {
    pub fn serve_access_calls(self: &Arc<Self>) {
        let default = Arc::clone(self);
        self.cluster.rpc.serve::<AccessCalls, _>(&self.node.runtime, move |request| {
            let default = Arc::clone(&default);
            async move { default.answer_access(request).await }
        });
    }

    pub async fn survey_access(self: &Arc<Self>) -> AccessSurvey {
        AccessSurvey {
            members: self.ask_all(Request::Replicas).await,
            is_cluster_closed: self.is_cluster_closed(),
        }
    }

    /// Returns true once all replicas of a named keyspace have applied what it has committed.
    pub async fn confirm_replicas(self: &Arc<Self>, id: GroupId) -> bool {
        let members = self.ask_all(Request::Confirm(id)).await;
        let survey = AccessSurvey { members, is_cluster_closed: self.is_cluster_closed() };
        self.cluster.directory().iter().any(|(_, it)| it.id == id && survey.has_all_replicas(it))
    }

    /// Returns true if a keyspace has users of its own, or `None` if no replica can confirm that it has none.
    pub async fn has_own_users(self: &Arc<Self>, route: &Route) -> Option<bool> {
        let remote = match route {
            Route::Here(keyspace) => {
                if !keyspace.authenticator.is_enabled() {
                    keyspace.confirm_read().await.ok()?;
                }
                return Some(keyspace.authenticator.is_enabled());
            }
            Route::RemoteKeyspace(remote) => remote,
        };
        let can_confirm = self.node.level.get() >= levels::CONFIRMED_USERS;
        let request = if can_confirm { Request::Confirm(remote.id) } else { Request::Replicas };
        for member in &remote.members {
            let answer = self.node.runtime.spawn(Arc::clone(self).ask_member(member.0, request));
            if let Ok(Ok(Some(replicas))) = timeout(self.node.answer_timeout(), answer).await
                && let Some((_, replica)) = replicas.into_iter().find(|(id, _)| *id == remote.id)
            {
                return Some(replica.has_users);
            }
        }
        None
    }

    async fn answer_access(&self, request: Request) -> Result<Replicas, NotCurrent> {
        let users = |keyspace: Arc<KeyspaceReplica>| {
            let applied = keyspace.replica.applied.load(Ordering::SeqCst);
            (keyspace.replica.id, ReplicaUsers { applied, has_users: keyspace.authenticator.is_enabled() })
        };
        match request {
            Request::Replicas => Ok(self.shared.keyspaces.all().into_iter().map(users).collect()),
            Request::Confirm(id) => {
                let keyspace = self.cluster.host::<KeyspaceReplica>(id).ok_or(NotCurrent {})?;
                keyspace.confirm_read().await.map_err(|_| NotCurrent {})?;
                Ok(Replicas::from([users(keyspace)]))
            }
            Request::CatchUp => {
                self.confirm_read().await.map(|()| Replicas::new()).map_err(|_| NotCurrent {})
            }
        }
    }

    async fn ask_all(self: &Arc<Self>, request: Request) -> BTreeMap<u64, Replicas> {
        let ask = |member: u64| {
            // A call between members must not be dropped early, because only the call's own timeout closes
            // the tunnel to a hung member. So the call runs in a task that continues after the timeout.
            let answer = self.node.runtime.spawn(Arc::clone(self).ask_member(member, request));
            async move { Some((member, timeout(self.node.answer_timeout(), answer).await.ok()?.ok()??)) }
        };
        let members = self.cluster.members();
        join_all(members.iter().map(|member| ask(member.id))).await.into_iter().flatten().collect()
    }

    async fn ask_member(self: Arc<Self>, member: u64, request: Request) -> Option<Replicas> {
        if member == self.cluster.member() {
            return self.answer_access(request).await.ok();
        }
        if self.node.level.get() < levels::ACCESS_CALLS || !self.node.peers.is_responsive(NodeId(member)) {
            return None;
        }
        self.cluster.rpc.call::<AccessCalls>(member, &request).await.ok()?.ok()
    }
}
