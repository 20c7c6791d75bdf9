//! Revokes clients' certificates, and closes the connections of all that are withdrawn.
//!
//! Each member reviews its [watchlist](quorate_tls::watchlist) every second, and at once when a command asks.
//! A revocation counts on the client ports only. On the peer port it could cut a member off from the log in
//! which it would be undone, and members that are started with flags may all share one certificate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_admin::confirm_read;
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::trust::{Fingerprint, Revocation, Trust, TrustChange};
use quorate_node::Cluster;
use quorate_node::identity::unix_seconds;
use quorate_node::rpc::Interface;
use quorate_protocol::{NodeId, layout};
use quorate_tls::authority::{MEMBER_NAME, parse_certificate};
use quorate_tls::certificate::{common_name, is_authority, key_fingerprint};
use quorate_tls::watchlist::Decisions;
use tokio::task::spawn_blocking;
use tonic::Status;

use crate::enrollment::{change, hex, operations, refuse};
use crate::service::Operations;

const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
const FINGERPRINT_BYTES: usize = 32;
const MAX_NAME_BYTES: usize = 64;

/// Asks a member to catch up with the directory, and to review its connections.
struct Reviews;

pub struct Empty {}

layout!(
    struct Empty {}
);

impl Interface for Reviews {
    const PREFIX: &'static [u8] = b"\0trust-review";

    type Request = Empty;
    type Response = Empty;
    type Error = Empty;
}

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

pub fn serve(cluster: &Arc<Cluster>) {
    let own = Arc::clone(cluster);
    cluster.rpc.serve::<Reviews, _>(&cluster.node.runtime, move |Empty {}| {
        let cluster = Arc::clone(&own);
        async move {
            confirm_read(&cluster).await.map_err(|_| Empty {})?;
            review(&cluster).await.map(|()| Empty {}).map_err(|_| Empty {})
        }
    });
}

/// Has all members act on the directory. Returns the names of those that have not confirmed it.
async fn spread(cluster: &Arc<Cluster>) -> Result<Vec<String>, Status> {
    let members = cluster.members();
    // A member that has never started catches up before it serves.
    let others = members.iter().filter(|it| it.is_started() && it.id != cluster.member());
    let calls = others.map(|member| {
        let id = member.id;
        let caller = Arc::clone(cluster);
        // `Rpc::call` must not be cancelled, so it runs in a task of its own.
        let call = cluster.node.runtime.spawn(async move { caller.rpc.call::<Reviews>(id, &Empty {}).await });
        async move { (!matches!(call.await, Ok(Ok(Ok(_))))).then(|| member.name.clone()) }
    });
    let calls = join_all(calls);
    review(cluster).await?;
    Ok(calls.await.into_iter().flatten().collect())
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
    change(cluster, TrustChange::Revoke(keys.clone())).await?;
    let directory = cluster.directory();
    let revoked = keys.keys().map(|key| directory.trust().revoked.get_key_value(key).map(message));
    let revoked = revoked.collect::<Option<_>>().ok_or_else(|| {
        let most = Trust::MAX_REVOKED;
        refuse(format_args!("{most} keys are revoked: reinstate those whose certificates have all expired"))
    })?;
    Ok(pb::CertificateRevokeResponse { revoked, unconfirmed: spread(cluster).await? })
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
    Ok(pb::CertificateReinstateResponse { unconfirmed: spread(cluster).await? })
}
