//! `quorate snapshot`: saves one keyspace to a file, and restores it from there.
//!
//! `save` receives a database file that is followed by its SHA-256, and writes it to `<file>.part`. It
//! renames that to `<file>` only after the checksum is verified and the data is on the disk.
//!
//! So `<file>` is never incomplete, and an existing `<file>` is replaced only by a complete snapshot. Only
//! `<file>.part` is ever deleted.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::quorate::{
    AccessKeyListRequest, BucketListRequest, CacheListRequest, KeyspaceListRequest, TopicListRequest,
    VirtualHostListRequest,
};
use quorate_api::rpc::Rpc;
use quorate_client::{ClientError, Connection};
use serde_json::json;
use sha2::{Digest, Sha256};
use tonic::metadata::AsciiMetadataValue;

use super::Context;
use super::output::size;
use crate::restore::{Restore, RestoreFn};

/// Save one keyspace to a snapshot file, or restore a snapshot
#[derive(Debug, Clone, clap::Args)]
pub struct Snapshot {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Save one keyspace to a file that only the file's owner can read
    ///
    /// Other keyspaces, buckets, access keys, topics, caches and virtual hosts are left out: `quorate backup`
    /// saves everything.
    ///
    /// The command fails if no data arrives for a minute. If --command-timeout is given, it limits the total
    /// time.
    Save {
        /// The file; it is replaced if it exists
        file: PathBuf,
        /// How current it must be. `any` needs no majority, and may lack acknowledged writes
        #[arg(long, default_value = "linearizable")]
        consistency: AsciiMetadataValue,
    },
    Restore(Restore),
}

/// The longest wait for the next chunk of the snapshot. The whole transfer may take any time, unless
/// `--command-timeout` is given.
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for the lists that serve only to warn about what a snapshot leaves out.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// The length of the checksum at the end of the file.
const SUM_BYTES: usize = 32;

impl Snapshot {
    pub(super) async fn run(self, context: &Context, restore: RestoreFn) -> Result<(), ClientError> {
        let (file, consistency) = match self.action {
            Action::Save { file, consistency } => (file, consistency),
            Action::Restore(flags) => return restore(&flags).map_err(ClientError::Input),
        };
        let context = &Context { client: context.client.with_consistency(consistency), ..*context };
        let mut connection = context.client.connect().await?;
        let part = file.with_added_extension("part");
        let timeout = context.client.whole_timeout();
        let saving = save_with_failover(context, &mut connection, &part);
        let saved = match tokio::time::timeout(timeout.unwrap_or(Duration::MAX), saving).await {
            Ok(saved) => saved,
            Err(_) => Err(late(timeout.unwrap_or_default(), "is not there")),
        };
        let saved =
            saved.and_then(|bytes| std::fs::rename(&part, &file).map(|()| bytes).map_err(failed(&file)));
        if saved.is_err() {
            let _ = std::fs::remove_file(&part);
        }
        let (bytes, shown) = (saved?, file.display().to_string());
        eprintln!("quorate: {} saved", size(bytes as i64));
        warn_of_the_rest(&connection).await;
        context.output.show(&json!({ "path": shown, "size": bytes }), format!("Snapshot saved at {shown}\n"))
    }
}

/// Warns about each kind of data that the cluster has and the snapshot leaves out. If the server cannot list
/// a kind, for example because it is an etcd or has no majority, that list counts as empty.
async fn warn_of_the_rest(connection: &Connection) {
    if connection.metadata().iter().any(|(name, value)| *name == "quorate-keyspace" && value != "default") {
        return eprintln!(
            "quorate: a snapshot lacks the keyspace's settings; `quorate backup` saves everything"
        );
    }
    let (keyspaces, buckets, keys, topics, caches, hosts) = tokio::join!(
        listed(connection, KeyspaceListRequest {}),
        listed(connection, BucketListRequest {}),
        listed(connection, AccessKeyListRequest {}),
        listed(connection, TopicListRequest { without_offsets: true }),
        listed(connection, CacheListRequest { leaders: false }),
        listed(connection, VirtualHostListRequest { usage: false }),
    );
    let counts = [
        ("buckets", buckets.buckets.len()),
        ("access keys", keys.keys.len()),
        ("other keyspaces", keyspaces.keyspaces.len()),
        ("topics", topics.topics.len()),
        ("caches", caches.caches.len()),
        ("virtual hosts", hosts.virtual_hosts.len()),
    ];
    let rest: Vec<&str> = counts.iter().filter(|(_, count)| *count > 0).map(|(what, _)| *what).collect();
    if !rest.is_empty() {
        eprintln!(
            "quorate: the cluster has {}, and a snapshot contains none of them: `quorate backup` saves everything",
            rest.join(" and ")
        );
    }
}

/// Sends a request for a list. Returns an empty list if the call fails or times out.
async fn listed<Q: Rpc>(connection: &Connection, request: Q) -> Q::Response {
    let answer = tokio::time::timeout(LIST_TIMEOUT, connection.call(&request)).await;
    answer.ok().and_then(Result::ok).unwrap_or_default()
}

fn late(time: Duration, what: &str) -> ClientError {
    ClientError::Input(format!("the snapshot {what} after {time:?}; see --command-timeout"))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> ClientError {
    let what = path.display().to_string();
    move |error| ClientError::Io { what, error }
}

/// Like [`save`], but passes over members whose data are corrupt.
async fn save_with_failover(
    context: &Context,
    connection: &mut Connection,
    path: &Path,
) -> Result<u64, ClientError> {
    let client = &context.client;
    for _ in 1..client.endpoints().len() {
        match save(connection, path).await {
            Err(error) if client.avoid_if_corrupt(connection, &error) => {
                *connection = client.connect().await?
            }
            saved => return saved,
        }
    }
    save(connection, path).await
}

/// Writes the server's snapshot to a file. Returns its size.
async fn save(connection: &Connection, path: &Path) -> Result<u64, ClientError> {
    // Remove a file left by an interrupted run instead of reusing it: it may be accessible to other users, or
    // be a link to another file.
    let _ = std::fs::remove_file(path);
    let options = File::options().write(true).create_new(true).mode(0o600).open(path);
    let mut file = options.map_err(failed(path))?;
    let refused = |status| connection.refused(&status);
    let responses = connection.receive(&pb::SnapshotRequest {});
    let mut responses = in_time(responses).await?.map_err(refused)?;
    let (mut written, mut sum, mut tail) = (0, Sha256::new(), Vec::new());
    while let Some(pb::SnapshotResponse { blob, .. }) = in_time(responses.next()).await?.map_err(refused)? {
        file.write_all(&blob).map_err(failed(path))?;
        written += blob.len() as u64;
        digest(&mut sum, &mut tail, &blob);
    }
    if tail.len() < SUM_BYTES || sum.finalize().as_slice() != tail {
        return Err(ClientError::Input("the snapshot arrived damaged, and was not kept: try again".into()));
    }
    file.sync_all().map_err(failed(path))?;
    Ok(written)
}

/// Waits for the next chunk of the snapshot, for at most `PART_TIMEOUT`.
async fn in_time<T>(part: impl Future<Output = T>) -> Result<T, ClientError> {
    tokio::time::timeout(PART_TIMEOUT, part).await.map_err(|_| late(PART_TIMEOUT, "has not gone on"))
}

/// Adds `blob` to the checksum, but holds back the last [`SUM_BYTES`] received so far in `tail`. At the end
/// of the stream, `tail` therefore has the checksum that the server has sent.
fn digest(sum: &mut Sha256, tail: &mut Vec<u8>, blob: &Bytes) {
    tail.extend_from_slice(blob);
    let body = tail.len().saturating_sub(SUM_BYTES);
    sum.update(&tail[..body]);
    tail.drain(..body);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_covers_all_but_itself_however_it_is_cut() {
        let body: Vec<u8> = (0..=255).collect();
        let mut all = body.clone();
        all.extend_from_slice(&Sha256::digest(&body));
        for step in [1, 7, 32, 100, 288] {
            let (mut sum, mut tail) = (Sha256::new(), Vec::new());
            all.chunks(step).for_each(|blob| digest(&mut sum, &mut tail, &Bytes::copy_from_slice(blob)));
            assert_eq!(sum.finalize().as_slice(), tail, "{step}");
        }
    }
}
