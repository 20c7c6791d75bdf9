//! Prepares the target cluster for `quorate follow`. If the target is empty, this loads a snapshot of the
//! source cluster into it. Otherwise it checks that the target's data comes from the source.

use quorate_api::proto::{etcdserverpb as pb, mvccpb::KeyValue};
use quorate_client::{Client, ClientError};
use tonic::Code;

use super::{RETRY_INTERVAL, ZERO, after, arguments, endpoints, revision, say};
use crate::commands::load::Load;

/// The revision of a store that has never been written.
pub(super) const EMPTY: i64 = 1;

/// The number of keys that are compared between the source and target clusters at a time.
const PAGE: i64 = 5000;

/// Waits until the target cluster answers. So the operator can start this command first, and an etcd target
/// afterwards. The command then renews the target's leases as soon as the target is up, before they can
/// expire.
pub(super) async fn wait_for(target: &Client) -> Result<(), ClientError> {
    let mut was_said = false;
    loop {
        match revision(target).await {
            Err(ClientError::Unreachable(refusals)) => {
                if !std::mem::replace(&mut was_said, true) {
                    say(&format!("waiting until the target can be reached: {}", refusals.join("; ")));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            result => return result.map(drop),
        }
    }
}

/// Who may use a cluster or keyspace.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Open,
    OwnUsers,
    ClusterUsers,
    Application,
}

async fn access(client: &Client) -> Result<Access, ClientError> {
    Ok(match client.read(&pb::AuthStatusRequest {}).await {
        Ok(status) if status.application => Access::Application,
        Ok(status) if status.cluster_users => Access::ClusterUsers,
        Ok(status) if status.enabled => Access::OwnUsers,
        // etcd 3.4 does not tell. A snapshot brings its users along.
        Err(error) if !error.is_unimplemented() => return Err(error),
        _ => Access::Open,
    })
}

/// Checks that the target protects the data as the source does, and fills it if it is empty.
pub(super) async fn prepare(source: &Client, target: &Client, may_open: bool) -> Result<(), ClientError> {
    let needs_snapshot = revision(target).await? <= EMPTY && revision(source).await? > EMPTY;
    let lack = match (access(source).await?, access(target).await?) {
        (Access::Open, _) | (_, Access::Application) => None,
        // A snapshot replaces the target's own users with the source's.
        (Access::OwnUsers, _) if needs_snapshot => None,
        (_, Access::OwnUsers) if !needs_snapshot => None,
        (Access::Application, _) => Some("belongs to an application, and the target does not"),
        (_, Access::ClusterUsers) => None,
        (Access::OwnUsers, _) => Some("has authentication on, and the target has not"),
        (Access::ClusterUsers, _) => Some("is a closed keyspace, and the target is not"),
    };
    if let Some(lack) = lack.filter(|_| !may_open) {
        return Err(ClientError::Input(format!(
            "the source {lack}, so more clients could read the copy: name a target that does not allow that, or \
             add --accept-open-target; nothing was copied"
        )));
    }
    if needs_snapshot { load(source, target).await } else { Ok(()) }
}

/// Streams a snapshot of the source into the target, which must be a Quorate keyspace that has never been
/// written.
async fn load(source: &Client, target: &Client) -> Result<(), ClientError> {
    say("the target is empty: loading a snapshot of the source");
    let connection = source.connect().await?;
    let refused = |status| connection.refused(&status);
    let mut snapshot = connection.receive(&pb::SnapshotRequest {}).await.map_err(refused)?;
    let mut load = Load::begin(target, true).await.map_err(|error| restored(error, source))?;
    while let Some(pb::SnapshotResponse { blob, .. }) = snapshot.next().await.map_err(refused)? {
        if !load.send(blob).await {
            break;
        }
    }
    let revision = load.finish().await.map_err(|error| restored(error, source))?;
    say(&format!("loaded, at revision {revision}"));
    // The snapshot can bring users, who replace the cluster's in a closed keyspace.
    target.start_over();
    Ok(())
}

/// If the target cluster is an etcd, replaces the error with instructions for restoring a snapshot by hand.
/// An etcd cannot load a snapshot through its API.
fn restored(error: ClientError, source: &Client) -> ClientError {
    match error {
        ClientError::Refused { code: Code::Unimplemented, endpoint, .. } => {
            let from = arguments(source, "--keyspace");
            ClientError::Input(format!(
                "{endpoint} is an empty etcd, which only a snapshot can give the source's revisions. Stop it, and remove its data \
                 directory. Then make a new one, with the flags of its member:\n  quorate snapshot save source.db --endpoints \
                 {from}\n  etcdutl snapshot restore source.db --data-dir DIR --name NAME --initial-cluster … \
                 --initial-advertise-peer-urls …\nBegin this command again, and then start etcd"
            ))
        }
        error => error,
    }
}

/// Adds a remedy to the error if the source cluster has compacted changes that the target lacks.
pub(super) fn explain(error: ClientError, source: &Client) -> ClientError {
    if !error.says("compacted") {
        return error;
    }
    let why = format!(
        "{} has compacted changes that the target lacks, so the target must be filled again: delete and create the keyspace \
         (with --keep-history), or restore a new snapshot",
        endpoints(source)
    );
    ClientError::Explained(Box::new(error), why)
}

async fn page(
    client: &Client,
    from: &bytes::Bytes,
    revision: i64,
) -> Result<(Vec<KeyValue>, bool), ClientError> {
    let (key, range_end, limit) = (from.clone(), ZERO, PAGE);
    let request = pb::RangeRequest { key, range_end, limit, revision, keys_only: true, ..Default::default() };
    let answer = client.read(&request).await?;
    Ok((answer.kvs, answer.more))
}

/// Checks that at the target cluster's revision `at`, source and target have the same keys, with the same
/// create and mod revisions.
pub(super) async fn check_history(source: &Client, target: &Client, at: i64) -> Result<(), ClientError> {
    let other = |why: &str| {
        Err(ClientError::Input(format!(
            "the target is not empty, and has another history than the source: {why}. Name a keyspace that was created with \
             --keep-history, or an etcd that was restored from a snapshot of the source"
        )))
    };
    let newest = revision(source).await?;
    if at > newest {
        return other(&format!("it is at revision {at}, and the source at {newest}"));
    }
    let (mut from, mut more) = (ZERO, at > EMPTY);
    while more {
        let theirs = page(source, &from, at).await.map_err(|error| explain(error, source))?;
        let ours = page(target, &from, at).await?;
        if theirs != ours {
            let differing = theirs.0.iter().zip(&ours.0).find(|(theirs, ours)| theirs != ours);
            let key = differing.map(|(theirs, _)| &theirs.key).or(theirs
                .0
                .last()
                .or(ours.0.last())
                .map(|kv| &kv.key));
            let key = key.map_or_else(String::new, |key| String::from_utf8_lossy(key).into_owned());
            return other(&format!("they differ at the key {key}, as of revision {at}"));
        }
        more = theirs.1;
        from = theirs.0.last().map_or(ZERO, |last| after(&last.key));
    }
    Ok(())
}
