//! The Keyspaces service: creates and deletes keyspaces (separate etcd stores within the cluster), and
//! reports where their replicas are. Its calls must be addressed to the default keyspace, except for [loading
//! a snapshot](super::load).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::ApiError;
use quorate_api::metadata::AWAIT_LOAD;
use quorate_api::proto::quorate as pb;
use quorate_group::cluster::placement;
use quorate_kv::{
    Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings, LineageChange, Member,
    NodeSettings, Placement,
};
use quorate_protocol::NodeId;
use quorate_wire::{PeerRequest, PeerResponse};
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::admission::{Caller, Service};
use super::guards::{Guard, is_forced};
use super::load::{self, LoadStream};
use crate::keyspace::{KeyspaceReplica, access};
use quorate_node::groups::GroupId;

/// The interval between two checks of whether a new keyspace is ready.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// How long the creation of a keyspace waits for the remaining replicas to start, once a majority runs.
const START_TIMEOUT: Duration = Duration::from_secs(2);

/// Converts the settings of a keyspace from their protobuf message.
///
/// # Errors
/// Fails if the port number is out of range.
fn settings(message: Option<pb::KeyspaceSettings>) -> Result<GroupSettings, Status> {
    let message = message.unwrap_or_default();
    let pb::KeyspaceSettings { port, quota_bytes, replicas, writes_per_second } = message;
    let port = u16::try_from(port).map_err(|_| Status::invalid_argument("quorate: there is no such port"))?;
    Ok(GroupSettings { port, quota_bytes, replicas, writes_per_second })
}

/// The status of a keyspace, as reported by a member that has a replica.
#[derive(Default)]
pub struct Condition {
    leader: u64,
    revision: i64,
    pub in_use_bytes: u64,
    pub is_full: bool,
}

impl Condition {
    fn of(group: &KeyspaceReplica) -> Self {
        Condition {
            leader: group.replica.leadership.leader().unwrap_or(0),
            revision: group.revision(),
            in_use_bytes: group.capacity.get().in_use,
            is_full: group.capacity.get().is_full() || group.replica.index.is_full(),
        }
    }
}

impl Caller<'_> {
    /// Asks the members that hold a keyspace for its status. A follower may not know a new leader yet,
    /// so members are asked until one names a leader. If none does, returns the first answer. Returns
    /// `None` if no member answers.
    pub async fn ask_remote(&self, keyspace: GroupId, members: &[NodeId]) -> Option<Condition> {
        let peers = &self.as_node().node.peers;
        let mut leaderless = None;
        let timeout = self.as_node().node.answer_timeout();
        let mut members = members.to_vec();
        while let Some(member) = peers.take_replica(keyspace, &mut members) {
            if let Some(PeerResponse::Keyspace { leader, revision, in_use_bytes, is_full }) =
                peers.ask(keyspace, member, &PeerRequest::Keyspace, timeout).await
            {
                let condition = Condition { leader, revision, in_use_bytes, is_full };
                if leader != 0 {
                    return Some(condition);
                }
                leaderless.get_or_insert(condition);
            }
        }
        leaderless
    }

    fn directory(&self) -> Arc<Directory> {
        self.state().meta().directory.clone().unwrap_or_default()
    }

    fn wanted_replicas(&self, settings: &GroupSettings) -> usize {
        self.directory().replicas_for(settings)
    }

    /// Changes the directory, and returns the resulting keyspace.
    async fn change_keyspace(&self, name: &str, change: DirectoryChange) -> Result<pb::Keyspace, ApiError> {
        self.check_cluster()?;
        self.propose(&Command::Keyspace(change)).await?.outcome?;
        let survey = self.as_node().survey_access().await;
        let directory = self.directory();
        let keyspace = directory.keyspace(name).ok_or(ApiError::KeyspaceNotFound)?;
        Ok(self.describe(name, keyspace, survey.of(keyspace)).await)
    }

    /// Creates a keyspace, and waits until it is served.
    pub async fn create_keyspace(
        &self,
        name: String,
        settings: GroupSettings,
        keeps_history: bool,
        awaits_load: bool,
    ) -> Result<pb::Keyspace, Status> {
        let write_quorum = self.as_node().replica.view.write_quorum();
        let wanted = self.wanted_replicas(&settings);
        let replicas = placement::choose_among(
            &self.members(),
            &self.directory(),
            GroupKind::Keyspace,
            wanted,
            &|member| self.as_node().cluster.fitness_of(member),
        );
        self.check_cluster()?;
        if self.directory().get(&name).is_none() {
            let room = self.as_node().cluster.check_room(&replicas).await;
            room.map_err(|refusal| Status::resource_exhausted(format!("quorate: {refusal}")))?;
        }
        self.set_first_revision(&name, keeps_history).await?;
        let change = if awaits_load && self.has_level_8().await? {
            let name = name.clone();
            DirectoryChange::Lineage(LineageChange::CreateForLoad { name, settings, write_quorum, replicas })
        } else {
            DirectoryChange::Create { name: name.clone(), settings, write_quorum, replicas }
        };
        self.propose(&Command::Keyspace(change)).await?.outcome.map_err(ApiError::from)?;
        let created = self.new_keyspace(&name).await?;
        let keyspace = self.wait_for_leader(created).await?;
        self.wait_for_replicas(&keyspace).await;
        Ok(keyspace)
    }

    /// Describes a keyspace that has just been created, and so has no users.
    async fn new_keyspace(&self, name: &str) -> Result<pb::Keyspace, ApiError> {
        let directory = self.directory();
        let keyspace = directory.keyspace(name).ok_or(ApiError::KeyspaceNotFound)?;
        Ok(self.describe(name, keyspace, access::without_users(self.as_node().is_cluster_closed())).await)
    }

    /// Returns the status of a keyspace. It looks up the replicas in the directory, because this member's
    /// routing table lags behind the directory while the disk is slow.
    pub async fn condition(&self, name: &str, keyspace: &DirectoryEntry) -> Option<Condition> {
        let node = &self.as_node().node;
        let is_up = |member| member == node.identity.member || node.peers.is_responsive(NodeId(member));
        let serving = Vec::from_iter(keyspace.contacts(is_up).into_iter().map(NodeId));
        let is_here = serving.contains(&NodeId(self.as_node().replica.member()));
        match self.keyspaces().get(name).filter(|group| is_here && group.replica.id == keyspace.id) {
            Some(group) => Some(Condition::of(&group)),
            None => self.ask_remote(keyspace.id, &serving).await,
        }
    }

    async fn describe(
        &self,
        name: &str,
        keyspace: &DirectoryEntry,
        access: pb::keyspace::Access,
    ) -> pb::Keyspace {
        let Condition { leader, revision, in_use_bytes, .. } =
            self.condition(name, keyspace).await.unwrap_or_default();
        let GroupSettings { port, quota_bytes, replicas, writes_per_second } = keyspace.settings;
        let port = port.into();
        pb::Keyspace {
            name: name.to_owned(),
            id: keyspace.id,
            settings: Some(pb::KeyspaceSettings { port, quota_bytes, replicas, writes_per_second }),
            leader,
            revision,
            in_use_bytes,
            replicas: keyspace.replicas.clone(),
            joining: keyspace.joining.clone(),
            leaving: keyspace.leaving.clone(),
            access: access.into(),
            pinned: self.directory().is_pinned(keyspace.id),
        }
    }

    /// Waits until a new keyspace has a leader, and this member can route calls to the keyspace.
    async fn wait_for_leader(&self, created: pb::Keyspace) -> Result<pb::Keyspace, ApiError> {
        let is_served =
            || self.keyspaces().route(&created.name).is_some_and(|route| route.id() == created.id);
        loop {
            match self.new_keyspace(&created.name).await? {
                keyspace if keyspace.leader != 0 && is_served() => return Ok(keyspace),
                _ => self.pause(CHECK_INTERVAL).await?,
            }
        }
    }

    /// Waits until the other members have started their replicas of a new keyspace. Until then, those members
    /// refuse the keyspace's clients. A majority of the replicas is already running, so it is not an error if
    /// a member is down or takes too long.
    async fn wait_for_replicas(&self, created: &pb::Keyspace) {
        let (peers, end) = (&self.as_node().node.peers, Instant::now() + START_TIMEOUT);
        for member in created.replicas.iter().copied().map(NodeId) {
            while peers.is_responsive(member)
                && let Some(left) = end.checked_duration_since(Instant::now())
                && let Some(PeerResponse::Unsupported) =
                    peers.ask(created.id, member, &PeerRequest::Keyspace, left).await
            {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }

    fn node(&self, member: &Member, directory: &Directory) -> pb::Node {
        let NodeSettings { zone, is_drained } =
            directory.nodes().get(&member.id).cloned().unwrap_or_default();
        let has = |members: &[u64]| members.contains(&member.id);
        let count = |is_counted: &dyn Fn(&DirectoryEntry) -> bool| {
            directory.iter().filter(|(_, keyspace)| is_counted(keyspace)).count() as u32
        };
        pb::Node {
            id: member.id,
            name: member.name.clone(),
            settings: Some(pb::NodeSettings { zone, drained: is_drained }),
            replicas: count(&|keyspace| has(&keyspace.replicas)),
            moving: count(&|keyspace| has(&keyspace.joining) || has(&keyspace.leaving)),
        }
    }

    fn nodes(&self) -> Vec<pb::Node> {
        let (directory, table) = (self.directory(), self.members());
        let voters = table.iter().filter(|member| !member.is_learner);
        voters.map(|member| self.node(member, &directory)).collect()
    }
}

#[async_trait]
impl pb::keyspaces_server::Keyspaces for Service {
    async fn keyspace_create(
        &self,
        request: Request<pb::KeyspaceCreateRequest>,
    ) -> Result<Response<pb::KeyspaceCreateResponse>, Status> {
        let awaits_load = request.metadata().contains_key(AWAIT_LOAD);
        let (caller, pb::KeyspaceCreateRequest { name, settings, keep_history }) = self.admit(request)?;
        let keyspace =
            caller.create_keyspace(name, self::settings(settings)?, keep_history, awaits_load).await?;
        Ok(Response::new(pb::KeyspaceCreateResponse { keyspace: Some(keyspace) }))
    }

    async fn keyspace_list(
        &self,
        request: Request<pb::KeyspaceListRequest>,
    ) -> Result<Response<pb::KeyspaceListResponse>, Status> {
        let (caller, pb::KeyspaceListRequest {}) = self.admit(request)?;
        caller.check_cluster()?;
        caller.confirm_read().await?;
        let (directory, mut keyspaces) = (caller.directory(), Vec::new());
        let survey = caller.as_node().survey_access().await;
        for (name, keyspace) in directory.live(GroupKind::Keyspace) {
            keyspaces.push(caller.describe(name, keyspace, survey.of(keyspace)).await);
        }
        Ok(Response::new(pb::KeyspaceListResponse { keyspaces }))
    }

    async fn keyspace_set(
        &self,
        request: Request<pb::KeyspaceSetRequest>,
    ) -> Result<Response<pb::KeyspaceSetResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::KeyspaceSetRequest { name, settings }) = self.admit(request)?;
        caller.check_cluster()?;
        let settings = self::settings(settings)?;
        caller.confirm_read().await?;
        caller.check_login(caller.directory().keyspace(&name).ok_or(ApiError::KeyspaceNotFound)?.id).await?;
        let wanted = caller.wanted_replicas(&settings);
        let before =
            caller.directory().keyspace(&name).map(|keyspace| caller.wanted_replicas(&keyspace.settings));
        if before.is_some_and(|before| wanted < before) {
            let is_this = |kind, other: &str| kind == GroupKind::Keyspace && other == name;
            caller
                .guard(Guard::Shrinking, is_forced, |survey| survey.against_shrinking(wanted, is_this))
                .await?;
        }
        let change = DirectoryChange::Set { name: name.clone(), settings };
        let keyspace = Some(caller.change_keyspace(&name, change).await?);
        Ok(Response::new(pb::KeyspaceSetResponse { keyspace }))
    }

    async fn keyspace_delete(
        &self,
        request: Request<pb::KeyspaceDeleteRequest>,
    ) -> Result<Response<pb::KeyspaceDeleteResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::KeyspaceDeleteRequest { name }) = self.admit(request)?;
        caller.delete_keyspace(name, is_forced).await?;
        Ok(Response::new(pb::KeyspaceDeleteResponse {}))
    }

    async fn keyspace_move(
        &self,
        request: Request<pb::KeyspaceMoveRequest>,
    ) -> Result<Response<pb::KeyspaceMoveResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::KeyspaceMoveRequest { name, members: mut replicas }) = self.admit(request)?;
        caller.confirm_read().await?;
        let directory = caller.directory();
        let keyspace = directory.keyspace(&name).ok_or(ApiError::KeyspaceNotFound)?;
        caller.check_login(keyspace.id).await?;
        if replicas.is_empty() {
            let change = DirectoryChange::Unpin(vec![keyspace.last_move()]);
            let keyspace = Some(caller.change_keyspace(&name, change).await?);
            return Ok(Response::new(pb::KeyspaceMoveResponse { keyspace }));
        }
        replicas.sort_unstable();
        replicas.dedup();
        let wanted = caller.wanted_replicas(&keyspace.settings).min(caller.members().full_members().count());
        if replicas.len() != wanted {
            let text = format!("quorate: the keyspace has {wanted} replicas, so name as many members");
            return Err(Status::invalid_argument(text));
        }
        if replicas.iter().any(|member| directory.is_drained(*member)) {
            return Err(Status::failed_precondition(
                "quorate: a named member is drained, so undrain it first",
            ));
        }
        caller.guard(Guard::Move, is_forced, |survey| survey.against_move(&name, &replicas)).await?;
        let placement = Placement { id: keyspace.id, replicas };
        let pin = DirectoryChange::Pin(placement.clone());
        let can_pin = caller.as_node().node.level.get() >= Command::Keyspace(pin.clone()).level();
        let change = if can_pin { pin } else { DirectoryChange::Place(vec![placement]) };
        let keyspace = Some(caller.change_keyspace(&name, change).await?);
        Ok(Response::new(pb::KeyspaceMoveResponse { keyspace }))
    }

    type KeyspaceLoadStream = LoadStream;

    async fn keyspace_load(
        &self,
        request: Request<Streaming<pb::KeyspaceLoadRequest>>,
    ) -> Result<Response<Self::KeyspaceLoadStream>, Status> {
        let is_forced = is_forced(&request);
        let (mut caller, parts) = self.admit_stream(request)?;
        caller.admit_copy(is_forced).await?;
        Ok(Response::new(load::begin(&caller, parts).await?))
    }

    async fn node_list(
        &self,
        request: Request<pb::NodeListRequest>,
    ) -> Result<Response<pb::NodeListResponse>, Status> {
        let (caller, pb::NodeListRequest {}) = self.admit(request)?;
        caller.check_cluster()?;
        caller.confirm_read().await?;
        Ok(Response::new(pb::NodeListResponse { nodes: caller.nodes() }))
    }

    async fn node_set(
        &self,
        request: Request<pb::NodeSetRequest>,
    ) -> Result<Response<pb::NodeSetResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::NodeSetRequest { id: member, settings }) = self.admit(request)?;
        caller.check_cluster()?;
        let pb::NodeSettings { zone, drained: is_drained } = settings.unwrap_or_default();
        caller.confirm_read().await?;
        // Skip the safety check for the last undrained member: the directory itself refuses to drain that
        // member.
        let directory = caller.directory();
        let has_other = caller.members().full_members().any(|id| id != member && !directory.is_drained(id));
        if is_drained && !directory.is_drained(member) && has_other && !is_forced {
            Guard::check_drain(&caller.as_node().cluster, member).await?;
        }
        let change = DirectoryChange::Node { member, settings: NodeSettings { zone, is_drained } };
        caller.propose(&Command::Keyspace(change)).await?.outcome.map_err(ApiError::from)?;
        let node = caller.nodes().into_iter().find(|node| node.id == member);
        Ok(Response::new(pb::NodeSetResponse { node }))
    }
}
