//! Revokes certificates, and closes the connections of all that are withdrawn.
//!
//! Each member reviews its [watchlist](quorate_tls::watchlist) every second, and before it confirms a change
//! of the revoked keys to [`Cluster::enforce`]. A revocation counts on the peer port, too. So a key that a
//! member uses there cannot be revoked: that would cut it off from the log in which it could be undone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::trust::{Fingerprint, Revocation, Trust, TrustChange};
use quorate_node::Cluster;
use quorate_node::identity::unix_seconds;
use quorate_protocol::NodeId;
use quorate_tls::authority::{MEMBER_NAME, parse_certificate, read_certificate};
use quorate_tls::certificate::{common_name, is_authority, key_fingerprint};
use quorate_tls::watchlist::Decisions;
use tokio::task::spawn_blocking;
use tonic::Status;

use crate::enrollment::{change, hex, operations, refuse};
use crate::service::Operations;

const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
const FINGERPRINT_BYTES: usize = 32;
const MAX_NAME_BYTES: usize = 64;

/// Closes this member's connections whose certificate is withdrawn. It blocks.
pub fn review_now(operations: &Operations) {
    let cluster = &operations.cluster;
    let mut known = operations.reviewing.lock();
    let Some(directory) = cluster.read_meta(|meta| meta.directory.clone().unwrap_or_default()) else {
        return;
    };
    let revoked_keys = BTreeSet::from_iter(directory.trust().revoked.keys().cloned());
    if *known != revoked_keys {
        // This comes first, so that a command which loses its connection finds a new key in `admin.env`.
        operations.issuer.iter().for_each(|issuer| issuer.renew(cluster));
        known.clone_from(&revoked_keys);
    }
    cluster.node.peers.watchlist.review(&Decisions {
        revoked_keys,
        // A member that is removed still answers the call that has removed it.
        is_removed: &|id| id != cluster.member() && !cluster.node.peers.accepts(NodeId(id)),
    });
}

/// Runs [`review_now`] unless the last review had the keys that `trust` revokes.
pub fn follow(operations: &Operations, trust: &Trust) {
    let is_reviewed = operations.reviewing.lock().iter().eq(trust.revoked.keys());
    if !is_reviewed {
        review_now(operations);
    }
}

/// Runs [`review_now`] on a thread that may block.
///
/// # Errors
/// Fails if the member stops.
pub async fn review(cluster: &Cluster) -> Result<(), ApiError> {
    let operations = operations(cluster)?;
    spawn_blocking(move || review_now(&operations)).await.map_err(|_| ApiError::Stopped)
}

pub async fn run(cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(REVIEW_INTERVAL).await;
        if !cluster.node.peers.watchlist.is_idle() || !cluster.directory().trust().revoked.is_empty() {
            _ = review(&cluster).await;
        }
    }
}

/// Returns the keys that this member, and those that it reaches, use on the peer port. It blocks.
fn keys_of_members(cluster: &Cluster) -> Vec<Fingerprint> {
    let tls = &cluster.node.config.peer_tls;
    let files = tls.cert_file.iter().chain(&tls.client_cert_file);
    let own = files.filter_map(|file| key_fingerprint(&read_certificate(file).ok()?));
    own.chain(cluster.node.peers.watchlist.keys_of_members()).collect()
}

fn unhex(text: &str) -> Option<Fingerprint> {
    let byte = |at: usize| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok();
    (0..FINGERPRINT_BYTES).map(byte).collect::<Option<_>>().filter(|_| text.len() == 2 * FINGERPRINT_BYTES)
}

fn revocation(name: &str, revoked_seconds: u64) -> Revocation {
    Revocation { name: name[..name.floor_char_boundary(MAX_NAME_BYTES)].into(), revoked_seconds }
}

fn requested(request: &pb::CertificateRevokeRequest) -> Result<BTreeMap<Fingerprint, Revocation>, String> {
    if !request.restored.is_empty() {
        let entry =
            |it: &pb::RevokedCertificate| Some((unhex(&it.key)?, revocation(&it.name, it.revoked_seconds)));
        return request.restored.iter().map(entry).collect::<Option<_>>().ok_or("a key is no SHA-256".into());
    }
    let certificate = parse_certificate(&request.certificate, Path::new("the request"));
    let certificate = certificate.map_err(|error| error.to_string())?;
    let key = key_fingerprint(&certificate).ok_or("the certificate is damaged")?;
    let name = common_name(&certificate).unwrap_or_default();
    if is_authority(&certificate) {
        return Err(
            "this is an authority: use `quorate authority rotate`, or take it out of --trusted-ca-file"
                .into(),
        );
    }
    if name == MEMBER_NAME {
        return Err(
            "this is a member's certificate: use `quorate member remove`, then `authority rotate`".into()
        );
    }
    Ok([(key, revocation(&name, unix_seconds()))].into())
}

pub fn describe(request: &pb::CertificateRevokeRequest) -> String {
    let keys = requested(request).unwrap_or_default();
    Vec::from_iter(keys.iter().map(|(key, it)| format!("{} {}", it.name, hex(key)))).join("; ")
}

fn message((key, revocation): (&Fingerprint, &Revocation)) -> pb::RevokedCertificate {
    let Revocation { name, revoked_seconds } = revocation.clone();
    pb::RevokedCertificate { key: hex(key), name, revoked_seconds }
}

pub fn list(cluster: &Cluster) -> pb::CertificateListResponse {
    pb::CertificateListResponse { revoked: cluster.directory().trust().revoked.iter().map(message).collect() }
}

pub async fn revoke(
    cluster: &Arc<Cluster>,
    request: &pb::CertificateRevokeRequest,
) -> Result<pb::CertificateRevokeResponse, Status> {
    let keys = requested(request).map_err(|why| Status::invalid_argument(format!("quorate: {why}")))?;
    let own = Arc::clone(cluster);
    let in_use = spawn_blocking(move || keys_of_members(&own)).await.map_err(|_| ApiError::Stopped)?;
    if in_use.iter().any(|key| keys.contains_key(key)) {
        return Err(refuse("a member uses this key: first remove it, or restart it with another key"));
    }
    change(cluster, TrustChange::Revoke(keys.clone())).await?;
    let directory = cluster.directory();
    let revoked = keys.keys().map(|key| directory.trust().revoked.get_key_value(key).map(message));
    let revoked = revoked.collect::<Option<_>>().ok_or_else(|| {
        let most = Trust::MAX_REVOKED;
        refuse(format_args!("{most} keys are revoked: reinstate those whose certificates have all expired"))
    })?;
    Ok(pb::CertificateRevokeResponse { revoked })
}

pub async fn reinstate(
    cluster: &Arc<Cluster>,
    key: &str,
) -> Result<pb::CertificateReinstateResponse, Status> {
    let key = unhex(key).filter(|key| cluster.directory().trust().revoked.contains_key(key));
    let key = key.ok_or_else(|| {
        Status::not_found("quorate: no such key is revoked: see `quorate certificate list`")
    })?;
    change(cluster, TrustChange::Reinstate(key)).await?;
    cluster.await_members().await;
    Ok(pb::CertificateReinstateResponse {})
}
