//! The gRPC service `Enrollment`, through which a machine with a [token](crate::token) becomes a member, and
//! through which access is withdrawn again.
//!
//! The new member gets the authority's key and the master keys, so every member can do what the first can. It
//! begins as a learner, so a machine that never starts costs no majority.

pub mod tokens;

use std::sync::Arc;

use quorate_admin::{Service, audit, propose};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_config::{Url, same_urls};
use quorate_kv::trust::TrustChange;
use quorate_kv::{Command, DirectoryChange, MemberChange, levels};
use quorate_node::Cluster;
use quorate_node::identity::unix_seconds;
use quorate_wire::PeerResponse;
use tonic::{Request, Response, Status, async_trait};

use crate::certificates::Issuer;
use crate::service::Operations;
use crate::token::JoinToken;
use crate::{revocation, rotation};

pub struct Enrollment(pub Service);

pub fn refuse(why: impl std::fmt::Display) -> Status {
    Status::failed_precondition(format!("quorate: {why}"))
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn operations(cluster: &Cluster) -> Result<Arc<Operations>, ApiError> {
    quorate_admin::service(cluster)
}

pub fn issuer(cluster: &Cluster) -> Result<Arc<Issuer>, Status> {
    let issuer = operations(cluster)?.issuer.clone();
    issuer.ok_or_else(|| refuse("this cluster was not made by `quorate init`: see `quorate member add`"))
}

fn command(change: TrustChange) -> Command {
    Command::Keyspace(DirectoryChange::Trust(change))
}

/// Replicates a change. The directory may ignore it, so the caller looks at the result there.
pub async fn change(cluster: &Cluster, change: TrustChange) -> Result<(), Status> {
    propose(cluster, command(change)).await
}

/// Fails below level 8. It waits briefly, because a new cluster takes a moment to reach that level.
pub async fn check_level(cluster: &Cluster) -> Result<(), ApiError> {
    let any = command(TrustChange::RevokeTokens(Vec::new()));
    cluster.wait_for_level(&any).await.then_some(()).ok_or(ApiError::NeedsLevel8)
}

/// Returns true if the directory lists the valid tokens.
fn has_list(cluster: &Cluster) -> bool {
    cluster.node.level.get() >= levels::TRUST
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
        let authorities = issuer(caller.cluster())?.authorities();
        let certificate = authorities.bundle();
        let signer = Some(authorities.signer().chain()).filter(|it| *it != certificate).unwrap_or_default();
        Ok(Response::new(pb::AuthorityGetResponse { signer: signer.into(), certificate }))
    }

    async fn join_token_create(
        &self,
        request: Request<pb::JoinTokenCreateRequest>,
    ) -> RpcResult<pb::JoinTokenCreateResponse> {
        let (caller, request) = self.0.admit(request)?;
        tokens::create(&caller, request.ttl_seconds).await.map(Response::new)
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> RpcResult<pb::JoinResponse> {
        let actor = audit::actor(Some("the holder of a token"), request.extensions());
        let (caller, request) = self.0.admit(request)?;
        let cluster = caller.cluster();
        let issuer = issuer(cluster)?;
        let token = request.token.parse::<JoinToken>().map_err(refuse)?;
        caller.confirm_read().await?;
        let directory = cluster.directory();
        let trust = has_list(cluster).then(|| directory.trust());
        let signer = Arc::clone(issuer.authorities().signer());
        token.verify(&signer, trust, &request.proof_of_key, unix_seconds()).map_err(refuse)?;
        let master_keys =
            caller.config().files.s3_master_key_file.as_ref().map(std::fs::read_to_string).transpose();
        let master_keys =
            master_keys.map_err(|error| refuse(format_args!("cannot read the master keys: {error}")))?;
        add_member(cluster, &request).await?;
        let credential = match request.proof_of_key.is_empty() {
            true => format!("token {}", tokens::id(&token.fingerprint())),
            false => "the authority's key".into(),
        };
        let detail = format!("{} {} with {credential}", request.name, request.peer_url);
        cluster.node.events.record(&actor, "join", &detail, false);
        // From here on a rotation waits for the new member, so it is at most one stage behind.
        rotation::follow(cluster, None).await?;
        let authorities = issuer.authorities();
        Ok(Response::new(pb::JoinResponse {
            authority_key: authorities.signer().key(),
            rotation: authorities.rotation().unwrap_or_default(),
            master_keys: master_keys.unwrap_or_default(),
            initial_cluster: initial_cluster(cluster, &request),
            protocol: caller.config().protocol.to_string(),
            authority_chain: authorities.signer().chain().into(),
            certificate_lifetime_seconds: issuer.settings.lifetime.as_secs(),
        }))
    }

    async fn join_token_list(
        &self,
        request: Request<pb::JoinTokenListRequest>,
    ) -> RpcResult<pb::JoinTokenListResponse> {
        let (caller, _) = self.0.admit(request)?;
        caller.confirm_read().await?;
        tokens::list(caller.cluster()).await.map(Response::new)
    }

    async fn join_token_revoke(
        &self,
        request: Request<pb::JoinTokenRevokeRequest>,
    ) -> RpcResult<pb::JoinTokenRevokeResponse> {
        let (caller, request) = self.0.admit(request)?;
        caller.confirm_read().await?;
        tokens::revoke(caller.cluster(), &request).await.map(Response::new)
    }

    async fn certificate_list(
        &self,
        request: Request<pb::CertificateListRequest>,
    ) -> RpcResult<pb::CertificateListResponse> {
        let (caller, _) = self.0.admit(request)?;
        caller.confirm_read().await?;
        Ok(Response::new(revocation::list(caller.cluster())))
    }

    async fn certificate_revoke(
        &self,
        request: Request<pb::CertificateRevokeRequest>,
    ) -> RpcResult<pb::CertificateRevokeResponse> {
        let (caller, request) = self.0.admit(request)?;
        caller.confirm_read().await?;
        revocation::revoke(caller.cluster(), &request).await.map(Response::new)
    }

    async fn certificate_reinstate(
        &self,
        request: Request<pb::CertificateReinstateRequest>,
    ) -> RpcResult<pb::CertificateReinstateResponse> {
        let (caller, request) = self.0.admit(request)?;
        caller.confirm_read().await?;
        revocation::reinstate(caller.cluster(), &request.key).await.map(Response::new)
    }

    async fn authority_status(
        &self,
        request: Request<pb::AuthorityStatusRequest>,
    ) -> RpcResult<pb::AuthorityStatusResponse> {
        let (caller, _) = self.0.admit(request)?;
        caller.confirm_read().await?;
        rotation::status(caller.cluster()).map(Response::new)
    }

    async fn authority_rotate(
        &self,
        request: Request<pb::AuthorityRotateRequest>,
    ) -> RpcResult<pb::AuthorityRotateResponse> {
        let (caller, request) = self.0.admit(request)?;
        caller.confirm_read().await?;
        let cluster = Arc::clone(caller.cluster());
        // Until it is stored, the new key is only in this task, which must therefore outlive the client.
        let rotate = async move { rotation::rotate(&cluster, &request).await };
        caller.run_in(&caller.cluster().node.runtime, rotate).await?.map(Response::new)
    }

    async fn authority_erased(
        &self,
        request: Request<pb::AuthorityErasedRequest>,
    ) -> RpcResult<pb::AuthorityErasedResponse> {
        let (caller, _) = self.0.admit(request)?;
        caller.confirm_read().await?;
        let cluster = caller.cluster();
        change(cluster, TrustChange::Erased { removals: rotation::removals(cluster) }).await?;
        Ok(Response::new(pb::AuthorityErasedResponse {}))
    }
}
