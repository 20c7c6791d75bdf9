//! The Cluster service: lists and changes the members.
//!
//! A change goes through the log like any command, and is answered once it is in force (see
//! [`members`](crate::keyspace::members)). As in etcd, a change needs a healthy cluster. Before the change is
//! proposed, this member checks that enough members are connected to it now. When the change is applied, the
//! replicated table of members checks that enough members have *started*, that is, have ever published their
//! client URLs. Before a member is removed, a [guard](super::guards) checks that the removal is safe for the
//! other groups, and the volumes make sure that they can do without the member's copies of blocks.
//!
//! Every keyspace reports the cluster's members as its own. Only a call to the default keyspace can change
//! the members.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_api::convert::response::members;
use quorate_api::proto::etcdserverpb as pb;
use quorate_kv::{Member, MemberChange};
use quorate_volumes::Volumes;
use tonic::{Request, Response, Status, async_trait};

use super::admission::{Caller, Service};
use super::guards::{Guard, is_forced};

use quorate_config::Url;

use crate::keyspace::{KeyspaceReplica, Scope};
use quorate_node::identity::{member_id, unix_seconds};

/// While a member is being removed, how often to check whether all groups can do without it.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Parses a list of URLs.
///
/// # Errors
/// Returns `BadMemberUrls` if the list is empty, or if a URL is malformed.
fn parse_urls(texts: &[String]) -> Result<Vec<Url>, ApiError> {
    let urls: Result<Vec<Url>, _> = texts.iter().map(|text| text.parse::<Url>()).collect();
    urls.ok().filter(|urls| !urls.is_empty()).ok_or(ApiError::BadMemberUrls)
}

fn texts(urls: &[Url]) -> Vec<String> {
    urls.iter().map(ToString::to_string).collect()
}

/// The host name by which a client has selected a keyspace. It is stored in the request's extensions.
#[derive(Clone, Debug)]
pub struct AskedHost(pub String);

/// Returns the members with the URLs that clients should use. A client of a keyspace may connect to these
/// URLs, and must not reach the default keyspace through them. So the URLs have the keyspace's own port. If
/// it has none, they have the host name by which the client selected the keyspace.
pub fn members_for_clients(group: &KeyspaceReplica, asked: Option<&AskedHost>) -> Vec<pb::Member> {
    let mut members = members(&*group.cluster.members());
    let port = own_port(group);
    for url in members.iter_mut().flat_map(|member| &mut member.client_ur_ls) {
        let Ok(parsed) = url.parse::<Url>() else { continue };
        match asked {
            _ if port != 0 => *url = group.node.config.keyspace_url(port, &parsed).to_string(),
            Some(AskedHost(host)) => *url = parsed.with_host(host).to_string(),
            None => {}
        }
    }
    members
}

/// Returns the keyspace's own port, or 0 if it has none.
fn own_port(group: &KeyspaceReplica) -> u16 {
    let Scope::Keyspace { name, .. } = &group.scope else { return 0 };
    group.cluster.directory().get(name).map_or(0, |keyspace| keyspace.settings.port)
}

/// Removes a member. Returns the remaining members and, if known, the number of blocks left without a copy.
/// Do not drop this future, even if the client has gone: the member being removed accepts no blocks until its
/// removal is completed or cancelled.
async fn remove(
    group: Arc<KeyspaceReplica>,
    volumes: Volumes,
    id: u64,
    is_forced: bool,
) -> Result<(Vec<Member>, Option<u64>), Status> {
    let removal = volumes.secure_blocks_of(id).await.map_err(|error| match error {
        quorate_volumes::Error::Unconfirmed => Status::failed_precondition(format!("quorate: {error}")),
        _ => group.timeout_error().into(),
    })?;
    if removal.blocks_without_copy != Some(0) && !is_forced {
        volumes.cancel_removal(removal);
        let blocks = match removal.blocks_without_copy {
            Some(count) => format!("{count} blocks of objects have"),
            None => "blocks of objects cannot be counted, and may have".into(),
        };
        return Err(Guard::Removal.refusal(&format!(
            "{blocks} no copy on a member that answers: start all members, and see `quorate files status`"
        )));
    }
    let strict = group.node.config.strict_reconfig_check;
    let name = group.cluster.members().name_of(id);
    let removed = group.change_members(MemberChange::Remove { id, strict }).await;
    match (&removed, removal.blocks_without_copy) {
        (Err(error), _) if !error.is_ambiguous() => volumes.cancel_removal(removal),
        (Err(_), _) | (_, Some(0)) => {}
        (_, Some(count)) => tracing::warn!(
            "member {name} is removed, and {count} blocks of objects have no copy at a member that answers: keep its disk"
        ),
        (_, None) => tracing::warn!(
            "member {name} is removed, and blocks of objects may have no other copy: keep its disk, and see `quorate files status`"
        ),
    }
    Ok((removed?, removal.blocks_without_copy))
}

impl Caller<'_> {
    /// Checks that this call may change the member `id`.
    ///
    /// # Errors
    /// Fails if the call is addressed to a keyspace other than the default one.
    fn check_change(&self, id: u64) -> Result<(), ApiError> {
        match self.check_cluster() {
            // As in etcd, the error for an unknown member takes precedence.
            Err(_) if self.members().get(id).is_none() => Err(ApiError::MemberNotFound),
            checked => checked,
        }
    }

    async fn add(&self, request: &pb::MemberAddRequest) -> Result<(u64, Vec<Member>), ApiError> {
        let urls = parse_urls(&request.peer_ur_ls)?;
        let is_learner = request.is_learner;
        self.as_node().wait_for_new_connections().await;
        self.as_node().check_add(is_learner)?;
        // As in etcd, the id is derived from the URLs and the time: the cluster token is used only for the
        // initial members.
        let id = member_id(&urls, "", Some(unix_seconds()));
        let (max_learners, strict) = (self.config().max_learners, self.config().strict_reconfig_check);
        let peer_urls = texts(&urls);
        let change = MemberChange::Add { id, peer_urls, is_learner, max_learners, strict };
        Ok((id, self.as_node().change_members(change).await?))
    }

    /// Waits until no group needs the vote of a removed member, so that the operator may switch that member
    /// off as soon as the request to remove it is answered.
    ///
    /// # Errors
    /// Fails if the request times out. The member has been removed from the cluster nonetheless.
    async fn wait_for_groups(&self, removed: u64) -> Result<(), ApiError> {
        let cluster = &self.as_node().cluster;
        // A member that has removed itself cannot survey the others, so it skips this wait. It goes on voting
        // for a few seconds.
        while removed != cluster.member()
            && !cluster.directory().is_empty()
            && !cluster.survey(Duration::ZERO).await.survey.awaiting_removal(removed).is_empty()
        {
            self.pause(REMOVAL_CHECK_INTERVAL).await?;
        }
        Ok(())
    }

    async fn promote(&self, id: u64) -> Result<Vec<Member>, ApiError> {
        self.as_node().check_in_sync(id).await?;
        let strict = self.config().strict_reconfig_check;
        self.as_node().change_members(MemberChange::Promote { id, strict }).await
    }

    fn cluster_header(&self) -> Option<pb::ResponseHeader> {
        Some(self.answering().cluster_header())
    }
}

#[async_trait]
impl pb::cluster_server::Cluster for Service {
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let asked: Option<AskedHost> = request.extensions().get().cloned();
        let (caller, request) = self.admit(request)?;
        if request.linearizable {
            let default = caller.as_node().default_keyspace().unwrap_or(caller.as_node());
            default.confirm_read_by(caller.deadline()).await?;
        }
        let (header, members) =
            (caller.cluster_header(), members_for_clients(caller.as_node(), asked.as_ref()));
        Ok(Response::new(pb::MemberListResponse { header, members }))
    }

    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        let (caller, request) = self.admit(request)?;
        caller.check_cluster()?;
        let (id, all) = caller.add(&request).await?;
        let member = all.iter().find(|member| member.id == id).map(pb::Member::from);
        let header = caller.cluster_header();
        Ok(Response::new(pb::MemberAddResponse { header, member, members: members(&all) }))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        let is_forced = is_forced(&request);
        let (mut caller, pb::MemberRemoveRequest { id }) = self.admit(request)?;
        let is_forced = is_forced || !caller.config().strict_reconfig_check;
        caller.check_change(id)?;
        caller.as_node().wait_for_new_connections().await;
        caller.as_node().check_remove(id)?;
        let group = Arc::clone(caller.as_node());
        caller.renew_deadline();
        // Skip the safety check if the member has a group's only replica: the directory itself refuses such a
        // removal.
        let skips_guard = is_forced || group.cluster.directory().depends_on(id);
        caller.guard(Guard::Removal, skips_guard, |survey| survey.against_removal(id)).await?;
        let access = group.cluster.volumes().ok_or(ApiError::Stopped)?;
        let removal = remove(group, access.volumes, id, is_forced);
        let (all, without_copy) = caller.admission().run_in(&access.runtime, removal).await??;
        if !is_forced {
            caller.renew_deadline();
            caller.wait_for_groups(id).await?;
        }
        Ok(Response::new(pb::MemberRemoveResponse {
            header: caller.cluster_header(),
            members: members(&all),
            blocks_without_copy: without_copy.unwrap_or(0),
            blocks_uncounted: without_copy.is_none(),
        }))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        let (caller, pb::MemberUpdateRequest { id, peer_ur_ls }) = self.admit(request)?;
        caller.check_change(id)?;
        let peer_urls = texts(&parse_urls(&peer_ur_ls)?);
        let all = caller.as_node().change_members(MemberChange::Update { id, peer_urls }).await?;
        let (header, members) = (caller.cluster_header(), members(&all));
        Ok(Response::new(pb::MemberUpdateResponse { header, members }))
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        let (caller, pb::MemberPromoteRequest { id }) = self.admit(request)?;
        caller.check_change(id)?;
        let all = caller.promote(id).await?;
        let (header, members) = (caller.cluster_header(), members(&all));
        Ok(Response::new(pb::MemberPromoteResponse { header, members }))
    }
}
