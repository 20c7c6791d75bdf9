//! The Maintenance service: a member's status, alarms, snapshots, and hashes to compare the members' data.

use std::sync::atomic::Ordering;

use quorate_admin::agreed_time_us;
use quorate_api::ApiError;
use quorate_api::convert::alarm::alarm_kind;
use quorate_api::metadata::{ADMIN_TOKEN, SKIP_REVISIONS};
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::version::{CLUSTER_VERSION, STORAGE_VERSION, VERSION, downgrade_target};
use quorate_kv::{Alarm, AlarmChange, AlarmKind, Command, Outcome, levels, revision_after_loss};
use quorate_protocol::NodeId;
use tonic::{Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use super::backup::recheck;
use super::consistency::Consistency;
use super::guards::is_forced;
use super::snapshot::{self, SnapshotStream};
use crate::keyspace::capacity::shown_bytes;
use crate::keyspace::moved;

/// The metadata of a status that tells its keyspace from all others, also from those of other clusters.
const IDENTITY: &str = "quorate-identity";

/// How often to check whether the leadership has moved.
const MOVE_CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(20);

const MAY_BE_OLD: &str = "this member cannot confirm that it has all acknowledged writes; `quorate snapshot \
    save --consistency any` saves what it has";
const MAY_BE_WITHDRAWN: &str = "quorate: this member is cut off, and cannot confirm the caller's rights: add \
    --admin-token-file with the admin token of a member that has a replica, and ask that member";
const HAS_MOVED: &str = "quorate: `quorate follow` has closed this cluster, because its clients use another; \
    `quorate alarm disarm --reopen` opens it, without what they have written there since";
const MAY_DIFFER: &str = "quorate: the alarm CORRUPT stays, because a replica differs from the majority or cannot \
    be compared: start or replace it. With `quorate alarm disarm --force` it serves what it has";

impl Caller<'_> {
    fn status(&self) -> pb::StatusResponse {
        let (size, revision) = {
            let state = self.state();
            (shown_bytes(&state), state.revision())
        };
        let leader = self.leadership().leader();
        let mut errors = Vec::new();
        if leader.is_none() {
            errors.push(ApiError::NoLeader.text().to_owned());
        }
        let maintenance = self.as_node().maintenance();
        errors.extend(maintenance.alarms.keys().map(alarm_text));
        if self.as_node().replica.view.is_repairing() {
            errors.push("quorate: this member is fetching what its log has lost".to_owned());
        }
        pb::StatusResponse {
            header: Some(self.answering().header(revision)),
            version: VERSION.to_owned(),
            db_size: size,
            leader: leader.unwrap_or(0),
            raft_index: self
                .as_node()
                .replica
                .committed
                .load(Ordering::SeqCst)
                .max(self.as_node().replica.applied.load(Ordering::SeqCst)),
            raft_term: self.leadership().round(),
            raft_applied_index: self.as_node().replica.applied.load(Ordering::SeqCst),
            errors,
            db_size_in_use: size,
            is_learner: self.as_node().replica.is_learner(),
            storage_version: STORAGE_VERSION.to_owned(),
            db_size_quota: self.as_node().capacity.get().limit.map_or(0, |quota| quota as i64),
            downgrade_info: Some(pb::DowngradeInfo {
                enabled: maintenance.downgrade.is_some(),
                target_version: maintenance.downgrade.unwrap_or_default(),
            }),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            level: self.as_node().node.level.get(),
            max_level: self.as_node().cluster.levels().max,
        }
    }

    /// Transfers the leadership, and waits until that is done.
    async fn move_leader_to(&self, target: u64) -> Result<(), ApiError> {
        if !self.leadership().is_leader() {
            return Err(ApiError::NotLeader);
        }
        let is_voter = self.members().get(target).is_some_and(|member| !member.is_learner)
            && !self.as_node().replica.view.membership().learners().contains(&NodeId(target));
        let peers = &self.as_node().node.peers;
        if !is_voter
            || peers.is_connected(NodeId(target)) && peers.detector().dropout_of(NodeId(target)).is_some()
        {
            return Err(ApiError::BadLeaderTransferee);
        }
        while self.leadership().leader() != Some(target) {
            // Repeat the request: consensus abandons a transfer after an election timeout. Writes pause
            // meanwhile, so none is begun in vain.
            let is_current = self.as_node().replica.view.current_followers().contains(&NodeId(target));
            if is_current && peers.is_up(NodeId(target)) {
                self.as_node().replica.orderer().transfer_leadership(NodeId(target));
            }
            self.pause(MOVE_CHECK_INTERVAL).await?;
        }
        Ok(())
    }
}

/// Formats an alarm as etcd's `Status` does, including the trailing space.
fn alarm_text(alarm: &Alarm) -> String {
    let member = if alarm.member == 0 { String::new() } else { format!("memberID:{} ", alarm.member) };
    format!("{member}alarm:{} ", alarm.kind.name())
}

impl Caller<'_> {
    async fn list_alarms(&self, kind: Option<AlarmKind>) -> Result<Vec<pb::AlarmMember>, ApiError> {
        // A client whose write was refused for lack of space must see the NOSPACE alarm, so raise
        // it first if it is due.
        if self.as_node().capacity.get().needs_alarm() {
            self.as_node().update_alarm(self.deadline()).await;
        }
        self.confirm_read().await?;
        let maintenance = self.as_node().maintenance();
        let is_asked = |alarm: &&Alarm| kind.is_none_or(|kind| kind == alarm.kind);
        Ok(maintenance.alarms.keys().filter(is_asked).map(Into::into).collect())
    }

    /// Fails if the keyspace would serve wrong data without the alarm. `etcdctl alarm disarm` clears all.
    async fn check_disarm(&mut self, alarm: Alarm) -> Result<(), Status> {
        self.confirm_read().await?;
        if alarm == Alarm::LOADING {
            return Err(ApiError::KeyspaceLoading.into());
        }
        if moved::is_of_move(&alarm) {
            return Err(Status::failed_precondition(HAS_MOVED));
        }
        let can_clear = self.as_node().can_clear_corrupt(alarm.member).await;
        self.renew_deadline();
        can_clear.then_some(()).ok_or_else(|| Status::failed_precondition(MAY_DIFFER))
    }

    /// Skips the revisions that another cluster may have used while the alarm has closed this one.
    async fn skip_revisions_under(&self, alarm: Alarm) -> Result<(), ApiError> {
        self.confirm_read().await?;
        if self.as_node().maintenance().alarms.contains_key(&alarm) {
            let to = revision_after_loss(self.revision(), agreed_time_us(&self.as_node().cluster).await?);
            self.propose(&Command::SkipRevisions { below: to, to }).await?.outcome?;
        }
        Ok(())
    }

    /// Returns false if a member of an earlier release may exist. The caller may know more than this member.
    pub(super) async fn has_level_8(&self) -> Result<bool, ApiError> {
        let group = self.as_node();
        let has_level = || group.node.level.get() >= levels::LINEAGE;
        if !has_level() {
            group.default_keyspace().unwrap_or(group).confirm_read_by(self.deadline()).await?;
        }
        Ok(has_level())
    }

    /// Raises or clears an alarm. Returns the alarm, or an empty list when asked to clear an inactive alarm.
    async fn change_alarm(&self, alarm: Alarm, raise: bool) -> Result<Vec<pb::AlarmMember>, ApiError> {
        if raise && alarm.kind == AlarmKind::Corrupt {
            self.as_node().record_read_only_level(self.deadline()).await?;
        }
        let change = AlarmChange { alarm, raise, automatic: false };
        let was_active = match self.propose(&Command::Alarm(change)).await?.outcome? {
            Outcome::Alarm { was_active } => was_active,
            _ => false,
        };
        Ok(if raise || was_active { vec![(&alarm).into()] } else { Vec::new() })
    }

    /// Checks that a downgrade to `version` may begin. Returns the target version, as `MAJOR.MINOR.0`.
    ///
    /// # Errors
    /// Fails if `version` is not the minor release before this one, or if a downgrade is already in progress.
    async fn check_downgrade(&self, version: &str) -> Result<String, ApiError> {
        let target = downgrade_target(version)?;
        self.confirm_read().await?;
        match self.as_node().maintenance().downgrade {
            Some(_) => Err(ApiError::DowngradeInProgress),
            None => Ok(target),
        }
    }

    async fn change_downgrade(&self, target: Option<String>) -> Result<(), ApiError> {
        self.propose(&Command::Downgrade(target)).await?.outcome?;
        Ok(())
    }
}

#[async_trait]
impl pb::maintenance_server::Maintenance for Service {
    type SnapshotStream = SnapshotStream;

    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        let is_forced = is_forced(&request);
        let skips = request.metadata().contains_key(SKIP_REVISIONS);
        let (mut caller, request) = self.admit(request)?;
        use pb::alarm_request::AlarmAction;
        let action = AlarmAction::try_from(request.action);
        let action = action.map_err(|_| Status::invalid_argument("etcdserver: unknown alarm action"))?;
        let kind = alarm_kind(request.alarm)
            .map_err(|_| Status::invalid_argument("etcdserver: unknown alarm type"))?;
        let alarms = match (action, kind) {
            (AlarmAction::Get, kind) => caller.list_alarms(kind).await?,
            (_, None) => Vec::new(),
            (action, Some(kind)) => {
                let alarm = Alarm { kind, member: request.member_id };
                if action == AlarmAction::Deactivate && kind == AlarmKind::Corrupt && !is_forced {
                    caller.check_disarm(alarm).await?;
                }
                if skips || moved::is_of_import(&alarm) && action == AlarmAction::Activate {
                    caller.has_level_8().await?.then_some(()).ok_or(ApiError::NeedsLevel8)?;
                }
                if skips && action == AlarmAction::Deactivate {
                    caller.skip_revisions_under(alarm).await?;
                }
                caller.change_alarm(alarm, action == AlarmAction::Activate).await?
            }
        };
        let header = Some(caller.answering().header(caller.revision()));
        Ok(Response::new(pb::AlarmResponse { header, alarms }))
    }

    async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        let (caller, _) = self.admit(request)?;
        let mut response = Response::new(caller.status());
        let cluster = caller.as_node().cluster.directory().lineage().cluster;
        if cluster != 0
            && let Ok(identity) = format!("{cluster:016x}/{}", caller.as_node().replica.id).parse()
        {
            response.metadata_mut().insert(IDENTITY, identity);
        }
        Ok(response)
    }

    /// Does nothing, because the state's file needs no defragmentation. Operators of etcd expect success.
    async fn defragment(
        &self,
        request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        self.admit(request)?;
        Ok(Response::new(pb::DefragmentResponse { header: None }))
    }

    /// Returns a hash of all stored versions of the keyspace's keys. In contrast, etcd hashes its database
    /// file.
    async fn hash(&self, request: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        let (caller, _) = self.admit(request)?;
        let state = caller.state();
        let hash = state.hash_kv(0).map_err(ApiError::from)?.hash;
        let header = Some(caller.answering().header(state.revision()));
        Ok(Response::new(pb::HashResponse { header, hash }))
    }

    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        let state = caller.state();
        let hash = state.hash_kv(request.revision).map_err(ApiError::from)?;
        Ok(Response::new(pb::HashKvResponse {
            header: Some(caller.answering().header(state.revision())),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }))
    }

    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let consistency = Consistency::of(request.metadata().as_ref())?.unwrap_or(Consistency::Linearizable);
        let token = request.metadata().get(ADMIN_TOKEN).cloned();
        let (caller, _) = self.admit(request)?;
        // The last replica must be rescued somehow. Who has the token can also read the member's disk.
        let is_rescue = token.is_some_and(|it| caller.as_node().shared.admin_token.is_valid(it.as_bytes()));
        if !is_rescue && !matches!(consistency, Consistency::Linearizable | Consistency::Lease) {
            caller.as_node().check_stale_read().map_err(|_| Status::failed_precondition(MAY_BE_WITHDRAWN))?;
        }
        match caller.reach(consistency).await {
            Ok(_) => Ok(Response::new(snapshot::begin(caller.as_node(), recheck(&caller, caller.as_node())))),
            Err(error) if caller.as_node().replica.is_diverged() || error == ApiError::Corrupt => {
                Err(ApiError::Corrupt.into())
            }
            Err(error) => Err(Status::new(error.code(), format!("{error}: {MAY_BE_OLD}"))),
        }
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        caller.move_leader_to(request.target_id).await?;
        Ok(Response::new(pb::MoveLeaderResponse { header: None }))
    }

    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        use pb::downgrade_request::DowngradeAction;
        match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => drop(caller.check_downgrade(&request.version).await?),
            Ok(DowngradeAction::Enable) => {
                let target = caller.check_downgrade(&request.version).await?;
                caller.change_downgrade(Some(target)).await?;
            }
            Ok(DowngradeAction::Cancel) => {
                caller.confirm_read().await?;
                caller.as_node().maintenance().downgrade.ok_or(ApiError::NoDowngrade)?;
                caller.change_downgrade(None).await?;
            }
            Err(_) => return Err(Status::invalid_argument("etcdserver: unknown method")),
        }
        let header = Some(caller.answering().header(caller.revision()));
        Ok(Response::new(pb::DowngradeResponse { header, version: CLUSTER_VERSION.to_owned() }))
    }
}
