//! The gRPC service `Enrollment`, through which a machine with a [token](crate::token) becomes a member.
//!
//! The new member gets the authority's key and the master keys, so every member can do what the first can. It
//! begins as a learner, so a machine that never starts costs no majority.

use std::sync::Arc;

use quorate_admin::{Service, audit, propose};
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_config::{Url, same_urls};
use quorate_kv::{Command, MemberChange};
use quorate_node::Cluster;
use quorate_node::identity::unix_seconds;
use quorate_protocol::NodeId;
use quorate_wire::PeerResponse;
use tonic::{Request, Response, Status, async_trait};

use crate::certificates::Issuer;
use crate::token::JoinToken;

/// The most members that a token names.
const MAX_ENDPOINTS: usize = 3;
/// A token cannot be revoked, so it must not last long.
const MAX_TTL_SECONDS: u64 = 7 * 24 * 3600;

pub struct Enrollment(pub Service);

fn refuse(why: impl std::fmt::Display) -> Status {
    Status::failed_precondition(format!("quorate: {why}"))
}

fn issuer(cluster: &Cluster) -> Result<Arc<Issuer>, Status> {
    let issuer = quorate_admin::service::<crate::service::Operations>(cluster)?.issuer.clone();
    issuer.ok_or_else(|| refuse("this cluster was not made by `quorate init`: see `quorate member add`"))
}

async fn add_member(cluster: &Arc<Cluster>, request: &pb::JoinRequest) -> Result<(), Status> {
    let pb::JoinRequest { name, peer_url, .. } = request;
    let is_name = (1..=253).contains(&name.len())
        && name.bytes().all(|it| it.is_ascii_graphic() && !b"=,".contains(&it));
    if !is_name || !peer_url.parse().is_ok_and(|url: Url| url.is_secure()) {
        return Err(Status::invalid_argument(
            "quorate: a member needs a name without spaces, `=` and `,`, and a peer URL with https",
        ));
    }
    let peer_urls = vec![peer_url.clone()];
    let members = cluster.members();
    let earlier = members.iter().find(|member| same_urls(&member.peer_urls, &peer_urls));
    if members.iter().any(|member| member.name == *name && Some(member) != earlier) {
        return Err(refuse(format_args!("another member is named {name}: choose one with --name")));
    }
    match earlier {
        None => {
            let join =
                MemberChange::Join { id: quorate_node::entropy().max(1), name: name.clone(), peer_urls };
            propose(cluster, Command::Member(join)).await
        }
        // A learner that has never started has promised nothing, so the new attempt can take its place.
        Some(member) if member.is_learner && !member.is_started() => Ok(()),
        Some(member) if request.replace_lost_disk => {
            match cluster.replace_lost(member.id, &peer_urls).await {
                PeerResponse::Refused { why } => Err(refuse(why)),
                _ => Ok(()),
            }
        }
        Some(member) => Err(refuse(format_args!(
            "the member {} has this address: if its data is lost, add --replace-lost-disk",
            member.name
        ))),
    }
}

/// Returns the value of `--initial-cluster` for a member that has just been added.
fn initial_cluster(cluster: &Cluster, new: &pb::JoinRequest) -> String {
    let members = cluster.members();
    let mut entries = vec![format!("{}={}", new.name, new.peer_url)];
    for member in members.iter().filter(|member| member.is_started()) {
        entries.extend(member.peer_urls.iter().map(|url| format!("{}={url}", member.name)));
    }
    entries.join(",")
}

#[async_trait]
impl pb::enrollment_server::Enrollment for Enrollment {
    async fn authority_get(
        &self,
        request: Request<pb::AuthorityGetRequest>,
    ) -> RpcResult<pb::AuthorityGetResponse> {
        let (caller, _) = self.0.admit(request)?;
        Ok(Response::new(pb::AuthorityGetResponse {
            certificate: issuer(caller.cluster())?.authority.chain().into(),
        }))
    }

    async fn join_token_create(
        &self,
        request: Request<pb::JoinTokenCreateRequest>,
    ) -> RpcResult<pb::JoinTokenCreateResponse> {
        let (caller, request) = self.0.admit(request)?;
        let cluster = caller.cluster();
        if !(1..=MAX_TTL_SECONDS).contains(&request.ttl_seconds) {
            return Err(Status::invalid_argument("quorate: a token lasts from 1s to 168h"));
        }
        let members = cluster.members();
        let running = members
            .iter()
            .filter(|it| it.id == cluster.member() || cluster.node.peers.is_responsive(NodeId(it.id)));
        let urls = running.filter_map(|member| member.client_urls.first()?.parse::<Url>().ok());
        let endpoints = urls.take(MAX_ENDPOINTS).map(|url| url.authority()).collect();
        let token =
            JoinToken::new(&issuer(cluster)?.authority, endpoints, unix_seconds() + request.ttl_seconds);
        Ok(Response::new(pb::JoinTokenCreateResponse { token: token.to_string() }))
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> RpcResult<pb::JoinResponse> {
        let actor = audit::actor(Some("the holder of a token"), request.extensions());
        let (caller, request) = self.0.admit(request)?;
        let cluster = caller.cluster();
        let issuer = issuer(cluster)?;
        let token = request.token.parse::<JoinToken>().map_err(refuse)?;
        token.verify(&issuer.authority, unix_seconds()).map_err(refuse)?;
        let master_keys =
            caller.config().files.s3_master_key_file.as_ref().map(std::fs::read_to_string).transpose();
        let master_keys =
            master_keys.map_err(|error| refuse(format_args!("cannot read the master keys: {error}")))?;
        caller.confirm_read().await?;
        add_member(cluster, &request).await?;
        cluster.node.events.record(&actor, "join", &format!("{} {}", request.name, request.peer_url), false);
        Ok(Response::new(pb::JoinResponse {
            authority_key: issuer.authority.key(),
            master_keys: master_keys.unwrap_or_default(),
            initial_cluster: initial_cluster(cluster, &request),
            protocol: caller.config().protocol.to_string(),
            certificate_lifetime_seconds: issuer.settings.lifetime.as_secs(),
        }))
    }
}
