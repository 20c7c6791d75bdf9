//! Makes, lists and revokes [join tokens](crate::token).

use std::io::ErrorKind;

use quorate_admin::Caller;
use quorate_api::proto::quorate as pb;
use quorate_config::Url;
use quorate_kv::trust::{IssuedToken, Trust, TrustChange};
use quorate_kv::{Principal, levels};
use quorate_node::Cluster;
use quorate_node::identity::unix_seconds;
use quorate_protocol::NodeId;
use tonic::Status;

use super::{change, check_level, has_list, hex, issuer, refuse};
use crate::rotation;
use crate::service::Operations;
use crate::token::{JoinToken, first_token_file};

/// The most members that a token names.
const MAX_ENDPOINTS: usize = 3;
const MAX_TTL_SECONDS: u64 = 7 * 24 * 3600;
const ID_BYTES: usize = 8;

/// Returns the name by which commands and events know a token.
pub fn id(fingerprint: &[u8]) -> String {
    hex(fingerprint.get(..ID_BYTES).unwrap_or(fingerprint))
}

/// Returns the id that a request names. Any other text may be a part of a secret, so it is never shown.
fn named_id(request: &pb::JoinTokenRevokeRequest) -> Option<String> {
    let text = &request.token;
    let is_id = text.len() == 2 * ID_BYTES && text.bytes().all(|it| it.is_ascii_hexdigit());
    let token = text.parse::<JoinToken>().ok();
    token.map(|token| id(&token.fingerprint())).or_else(|| is_id.then(|| text.to_ascii_lowercase()))
}

pub fn describe(request: &pb::JoinTokenRevokeRequest) -> String {
    if request.all { "all".into() } else { named_id(request).unwrap_or_default() }
}

async fn add(cluster: &Cluster, token: &JoinToken, user: String) -> Result<(), Status> {
    let issued = IssuedToken { user, created_seconds: unix_seconds(), expires_seconds: token.expires };
    change(cluster, TrustChange::AddToken(token.fingerprint(), issued)).await
}

pub async fn create(caller: &Caller<'_>, ttl_seconds: u64) -> Result<pb::JoinTokenCreateResponse, Status> {
    let cluster = caller.cluster();
    if !(1..=MAX_TTL_SECONDS).contains(&ttl_seconds) {
        return Err(Status::invalid_argument("quorate: a token lasts from 1s to 168h"));
    }
    rotation::follow(cluster, None).await?;
    let authorities = issuer(cluster)?.authorities();
    let members = cluster.members();
    let running = members
        .iter()
        .filter(|it| it.id == cluster.member() || cluster.node.peers.is_responsive(NodeId(it.id)));
    let urls = running.filter_map(|member| member.client_urls.first()?.parse::<Url>().ok());
    let endpoints = urls.take(MAX_ENDPOINTS).map(|url| url.authority()).collect();
    let expires = unix_seconds() + ttl_seconds;
    if !has_list(cluster) {
        let token = JoinToken::new(authorities.signer(), endpoints, expires);
        return Ok(pb::JoinTokenCreateResponse { token: token.to_string(), id: String::new() });
    }
    let token = JoinToken::random(authorities.signer(), endpoints, expires);
    let token = token.ok_or_else(|| refuse("the system gives no random numbers"))?;
    let user = match caller.principal() {
        Ok(Principal::User { name, .. }) => String::from_utf8_lossy(name).into_owned(),
        _ => "anonymous".into(),
    };
    add(cluster, &token, user).await?;
    let directory = cluster.directory();
    match &directory.trust().tokens {
        listed if listed.contains_key(&token.fingerprint()) => {
            Ok(pb::JoinTokenCreateResponse { token: token.to_string(), id: id(&token.fingerprint()) })
        }
        listed if listed.len() < Trust::MAX_TOKENS => {
            Err(refuse("the authority has just changed: repeat this"))
        }
        listed => Err(refuse(format_args!("{} tokens are valid: see `quorate token revoke`", listed.len()))),
    }
}

/// Returns true if the cluster reaches level 8 without anybody's help, however slow its disk is.
fn is_rising(cluster: &Cluster) -> bool {
    let is_held =
        cluster.read_meta(|meta| meta.maintenance.as_ref().is_some_and(|it| it.downgrade.is_some()));
    cluster.members().iter().count() == 1 && cluster.levels().max >= levels::TRUST && is_held != Some(true)
}

/// Lists the token that `quorate init` has printed. No client is served before, so none has revoked it.
pub async fn list_first(operations: &Operations) -> Result<(), Status> {
    let Operations { cluster, issuer: Some(issuer), .. } = operations else { return Ok(()) };
    let path = first_token_file(&issuer.settings.folder);
    let text = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        text => text.map_err(|error| refuse(format_args!("cannot read {}: {error}", path.display())))?,
    };
    if let Ok(token) = text.parse::<JoinToken>() {
        match check_level(cluster).await {
            Ok(()) => add(cluster, &token, "init".into()).await?,
            Err(error) if is_rising(cluster) => return Err(error.into()),
            Err(_) => {}
        }
    }
    // Emptying is durable, so a power failure cannot bring back a token that is revoked later.
    quorate_tls::issue::write(&path, "", 0o600).map_err(refuse)?;
    _ = std::fs::remove_file(&path);
    Ok(())
}

pub async fn list(cluster: &Cluster) -> Result<pb::JoinTokenListResponse, Status> {
    issuer(cluster)?;
    check_level(cluster).await?;
    let directory = cluster.directory();
    let valid = directory.trust().tokens.iter().filter(|(_, token)| token.expires_seconds > unix_seconds());
    let mut tokens = Vec::from_iter(valid.map(|(fingerprint, token)| {
        let IssuedToken { user, created_seconds, expires_seconds } = token.clone();
        pb::ListedJoinToken { id: id(fingerprint), user, created_seconds, expires_seconds }
    }));
    tokens.sort_by_key(|token| token.created_seconds);
    Ok(pb::JoinTokenListResponse { tokens })
}

/// Every join reads the directory linearizably, so no member needs to confirm this.
pub async fn revoke(
    cluster: &Cluster,
    request: &pb::JoinTokenRevokeRequest,
) -> Result<pb::JoinTokenRevokeResponse, Status> {
    issuer(cluster)?;
    check_level(cluster).await?;
    let named = named_id(request);
    let directory = cluster.directory();
    let is_meant = |token: &&Vec<u8>| request.all || named == Some(id(token));
    let revoked = Vec::from_iter(directory.trust().tokens.keys().filter(is_meant).cloned());
    if revoked.is_empty() && !request.all {
        return Err(Status::not_found(
            "quorate: this is not a valid token, or its id: see `quorate token list`",
        ));
    }
    let ids = revoked.iter().map(|token| id(token)).collect();
    change(cluster, TrustChange::RevokeTokens(revoked)).await?;
    Ok(pb::JoinTokenRevokeResponse { ids })
}
