//! `Maintenance.Snapshot`: streams this member's state in etcd's file format, while the member keeps serving.
//!
//! A thread reads the state from an immutable checkpoint. It proceeds only as fast as the client reads the
//! stream.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_api::ApiError;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::version::SNAPSHOT_VERSION;
use quorate_snapshot::{SnapshotError, measure, write};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{self, Sender};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::keyspace::KeyspaceReplica;
use quorate_node::replica::checkpoint::checkpoint;

pub type SnapshotStream = ReceiverStream<Result<pb::SnapshotResponse, Status>>;

/// The number of bytes of the snapshot file in one gRPC message, as in etcd.
const BLOB_BYTES: usize = 32 << 10;

/// The maximum number of gRPC messages that are queued for the client that downloads a snapshot.
const MAX_UNREAD: usize = 16;

/// A client that reads nothing for this long counts as gone. The limit matters because the state's file grows
/// for as long as a checkpoint is being read.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Limits the number of snapshots sent at the same time; others wait.
static SENDING: Semaphore = Semaphore::const_new(4);

/// Sends a snapshot, if `recheck` passes once its content is fixed, and before each message.
pub fn begin(
    group: &Arc<KeyspaceReplica>,
    recheck: impl Fn() -> Result<(), ApiError> + Send + 'static,
) -> SnapshotStream {
    let (messages, stream) = mpsc::channel(MAX_UNREAD);
    let group = Arc::clone(group);
    tokio::spawn(async move {
        if group.replica.is_diverged() {
            return drop(messages.try_send(Err(ApiError::Corrupt.into())));
        }
        if let Err(error) = group.check_not_moved(true) {
            return drop(messages.try_send(Err(error.into())));
        }
        let permit = tokio::select! {
            permit = SENDING.acquire() => permit,
            () = messages.closed() => return,
            () = group.replica.shutdown.draining() => return drop(messages.try_send(Err(ApiError::Stopped.into()))),
        };
        let sending = std::thread::Builder::new().name("snapshot".to_owned()).spawn(move || {
            let _permit = permit;
            if let Err(error) = send(&group, recheck, &messages) {
                tracing::info!("a client's snapshot was not completed: {error}");
                let _ = messages.try_send(Err(Status::internal(error.to_string())));
            }
        });
        if let Err(error) = sending {
            tracing::warn!("no thread for a client's snapshot: {error}");
        }
    });
    ReceiverStream::new(stream)
}

fn send(
    group: &Arc<KeyspaceReplica>,
    recheck: impl Fn() -> Result<(), ApiError>,
    messages: &Sender<Result<pb::SnapshotResponse, Status>>,
) -> Result<(), SnapshotError> {
    checkpoint(&group.replica)?;
    let view = group.state.read().storage().view()?;
    if let Err(error) = recheck() {
        let _ = messages.try_send(Err(error.into()));
        return Ok(());
    }
    quorate_snapshot::access::warning(group.state.read().auth()).inspect(|it| tracing::warn!("{it}"));
    let measured = measure(&view, group.protection())?;
    let left = measured.bytes();
    let blob = Vec::with_capacity(BLOB_BYTES);
    let mut blobs = Blobs { messages, recheck: &recheck, runtime: &group.node.runtime, left, blob };
    let hash = write(&view, &measured, &mut blobs)?;
    blobs.flush()?;
    // As in etcd, the file's hash follows the data in a separate message.
    blobs.send(Bytes::copy_from_slice(&hash))?;
    Ok(())
}

/// A writer that sends a snapshot file as gRPC messages. etcd calls the data of each a *blob*.
struct Blobs<'a> {
    messages: &'a Sender<Result<pb::SnapshotResponse, Status>>,
    recheck: &'a dyn Fn() -> Result<(), ApiError>,
    runtime: &'a Handle,
    /// Bytes of the file that are not sent yet.
    left: u64,
    blob: Vec<u8>,
}

impl Blobs<'_> {
    fn send(&self, blob: Bytes) -> io::Result<()> {
        let message = pb::SnapshotResponse {
            header: None,
            remaining_bytes: self.left,
            blob,
            version: SNAPSHOT_VERSION.into(),
        };
        let right = (self.recheck)();
        let sending = self.messages.send(right.map(|()| message).map_err(Status::from));
        match self.runtime.block_on(async { tokio::time::timeout(STALL_TIMEOUT, sending).await }) {
            Ok(Ok(())) => right.map_err(|error| io::Error::new(io::ErrorKind::PermissionDenied, error)),
            Ok(Err(_)) => Err(io::Error::new(io::ErrorKind::BrokenPipe, "the client has gone")),
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the client takes nothing more")),
        }
    }
}

impl Write for Blobs<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BLOB_BYTES - self.blob.len());
        self.blob.extend_from_slice(&bytes[..taken]);
        if self.blob.len() == BLOB_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.blob.is_empty() {
            return Ok(());
        }
        let blob = std::mem::replace(&mut self.blob, Vec::with_capacity(BLOB_BYTES));
        self.left = self.left.saturating_sub(blob.len() as u64);
        self.send(blob.into())
    }
}
