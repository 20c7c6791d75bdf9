//! Prepares the target cluster for `quorate follow`. If the target is empty, this loads a snapshot of the
//! source cluster into it. Otherwise it checks that the target's data comes from the source.

use quorate_api::proto::{etcdserverpb as pb, mvccpb::KeyValue};
use quorate_client::{Client, ClientError};
use tonic::Code;

use super::gate::Gate;
use super::{RETRY_INTERVAL, ZERO, after, arguments, endpoints, may_pass, protection, revision, say};
use crate::commands::load::Load;

/// The revision of a store that has never been written.
pub(super) const EMPTY: i64 = 1;

/// The clusters are compared in pages. Their length follows the size of the values, within these limits.
const FIRST_PAGE: usize = 16;
const MAX_PAGE: usize = 2000;
const PAGE_BYTES: usize = 4 << 20;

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

/// Checks that the target protects the data as the source does, and fills it if it is empty.
pub(super) async fn prepare(
    source: &Client,
    target: &Client,
    gate: &Gate<'_>,
    may_open: bool,
) -> Result<(), ClientError> {
    let needs_snapshot = revision(target).await? <= EMPTY && revision(source).await? > EMPTY;
    if !may_open {
        protection::check(source, target, needs_snapshot).await?;
    }
    if needs_snapshot { gate.fill(load(source, target, may_open)).await } else { Ok(()) }
}

/// Streams a snapshot of the source into the target, which must be a Quorate keyspace that has never been
/// written.
async fn load(source: &Client, target: &Client, may_open: bool) -> Result<(), ClientError> {
    say("the target is empty: loading a snapshot of the source");
    let connection = source.connect().await?;
    let refused = |status| connection.refused(&status);
    let mut snapshot = connection.receive(&pb::SnapshotRequest {}).await.map_err(refused)?;
    let mut load = Load::begin(target, true, may_open).await.map_err(|error| restored(error, source))?;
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
    limit: usize,
) -> Result<(Vec<KeyValue>, bool), ClientError> {
    let key = from.clone();
    let request =
        pb::RangeRequest { key, range_end: ZERO, limit: limit as i64, revision, ..Default::default() };
    let answer = client.read(&request).await?;
    Ok((answer.kvs, answer.more))
}

/// Returns true if a shorter page may succeed.
fn may_be_too_large(error: &ClientError) -> bool {
    let is_exhausted = matches!(error, ClientError::Refused { code: Code::ResourceExhausted, .. });
    is_exhausted || error.says("too large") || may_pass(error)
}

/// Checks that at the target cluster's revision `at`, source and target have the same keys, with the same
/// values, leases and revisions.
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
    let mut limit = FIRST_PAGE;
    while more {
        let theirs = async { page(source, &from, at, limit).await.map_err(|error| explain(error, source)) };
        let (theirs, ours) = match tokio::try_join!(theirs, page(target, &from, at, limit)) {
            Err(error) if limit > 1 && may_be_too_large(&error) => {
                limit = limit.div_ceil(FIRST_PAGE);
                continue;
            }
            pages => pages?,
        };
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
        let bytes: usize = theirs.0.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        limit = (limit * PAGE_BYTES / bytes.max(1)).clamp(1, MAX_PAGE.min(2 * limit));
        more = theirs.1;
        from = theirs.0.last().map_or(ZERO, |last| after(&last.key));
    }
    Ok(())
}
