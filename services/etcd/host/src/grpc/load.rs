//! `Keyspaces.KeyspaceLoad`: loads a snapshot of etcd or Quorate into a keyspace that has never been written
//! to.
//!
//! The parts of a snapshot file refer to each other, so the whole file is received first. Then a thread reads
//! the file and proposes its content one piece at a time, because other keyspaces share the log and must not
//! wait for the whole load.
//!
//! The keyspace has the alarm [`Alarm::LOADING`] until a load has finished, also after one has failed.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use quorate_admin::agreed_time_us;
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::{Alarm, AlarmChange, Command, Load, Principal, ROOT, Revision, Secret, levels};
use quorate_snapshot::{Continuation, SnapshotError};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{self, Sender};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::admission::Caller;
use super::backup;
use crate::keyspace::KeyspaceReplica;

pub type LoadStream = ReceiverStream<Result<pb::KeyspaceLoadResponse, Status>>;

/// The maximum number of responses that are queued for the client. Further progress messages are dropped.
const MAX_UNREAD: usize = 16;

/// A snapshot upload is abandoned if the client sends nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest pause between two proposals while a snapshot is loaded.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// Limits the number of snapshots received at the same time; others wait.
static RECEIVING: Semaphore = Semaphore::const_new(4);

/// A snapshot file may be twice as large as the quota, plus this many bytes to allow for its free pages.
const MAX_FREE_BYTES: u64 = 64 << 20;

/// The bytes of a snapshot file, in the pieces in which the client sends them.
pub type Parts = BoxStream<'static, Result<Bytes, Status>>;

/// What loading a snapshot does if the keyspace has already been written to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfWritten {
    Refuse,
    /// Succeed if the keyspace has the snapshot's content, so that a restore can be repeated.
    Compare,
}

struct Loading {
    group: Arc<KeyspaceReplica>,
    principal: Principal,
    answers: Sender<Result<pb::KeyspaceLoadResponse, Status>>,
    records: u64,
    revisions: Continuation,
    /// True if the keyspace may admit more clients than the saved one did.
    may_open: bool,
}

/// Returns a load command without records. Applying it discards the data of any unfinished load.
fn nothing() -> Load {
    Load::Records { after: Revision::default(), records: Vec::new() }
}

/// Starts loading a snapshot into the keyspace, and returns the stream of progress messages.
///
/// # Errors
/// Fails if the caller lacks permission.
pub async fn begin(
    caller: &Caller<'_>,
    mut parts: Streaming<pb::KeyspaceLoadRequest>,
) -> Result<LoadStream, Status> {
    let principal = caller.principal()?.clone();
    caller.as_node().check_permission(&principal, &Command::Load(Box::new(nothing())))?;
    let first = caller.patiently(parts.message()).await??.unwrap_or_default();
    let revisions = Continuation::new(first.keep_history, 0);
    let may_open = first.accept_open_target;
    let parts = futures_util::stream::iter([Ok(first)]).chain(parts).map_ok(|part| part.blob).boxed();
    Ok(spawn(caller.as_node(), principal, parts, IfWritten::Refuse, revisions, may_open))
}

pub fn spawn(
    group: &Arc<KeyspaceReplica>,
    principal: Principal,
    parts: Parts,
    if_written: IfWritten,
    revisions: Continuation,
    may_open: bool,
) -> LoadStream {
    let (answers, stream) = mpsc::channel(MAX_UNREAD);
    let mut loading =
        Loading { group: Arc::clone(group), principal, answers, records: 0, revisions, may_open };
    tokio::spawn(async move {
        let permit = RECEIVING.acquire().await;
        let working = std::thread::Builder::new().name("load".to_owned()).spawn(move || {
            let _permit = permit;
            let answer = loading.run(parts, if_written);
            let runtime = loading.group.node.runtime.clone();
            let _ = runtime.block_on(loading.answers.send(answer));
        });
        if let Err(error) = working {
            tracing::warn!("no thread for a client's snapshot: {error}");
        }
    });
    ReceiverStream::new(stream)
}

fn failed(error: io::Error) -> Status {
    Status::internal(format!("quorate: the snapshot cannot be kept until it is loaded: {error}"))
}

impl Loading {
    fn run(&mut self, parts: Parts, if_written: IfWritten) -> Result<pb::KeyspaceLoadResponse, Status> {
        // Propose an empty load before receiving anything, to fail early if the keyspace is not empty.
        self.group
            .node
            .runtime
            .block_on(self.group.cluster.wait_for_level(&Command::Load(Box::new(nothing()))));
        match self.propose(nothing()) {
            Err(error)
                if if_written == IfWritten::Compare
                    && error == ApiError::from(quorate_kv::Error::NotEmpty) =>
            {
                let revision = backup::compare(&self.group, self.receive(parts)?)?;
                return Ok(pb::KeyspaceLoadResponse { records: 0, revision });
            }
            result => result?,
        }
        let first_revision = self.group.state.read().meta().first_revision;
        if first_revision > 1 && matches!(self.revisions, Continuation::Kept) {
            return Err(Status::failed_precondition(
                "quorate: the keyspace begins above the revisions that an earlier one may have had: delete it, \
                 and create it with --keep-history",
            ));
        }
        self.group.node.runtime.block_on(self.close())?;
        let file = self.receive(parts)?;
        let mut refused = None;
        let target = (!self.may_open).then(|| self.group.protection());
        let loaded = quorate_snapshot::commands(file, Path::new("what was sent"), target, &mut |load| {
            self.skip_revisions(load, first_revision).and_then(|load| self.load(load)).map_err(|error| {
                refused = Some(error);
                SnapshotError::Refused
            })
        });
        match (loaded, refused) {
            (Ok(()), _) => {
                let (records, revision) = (self.records, self.group.revision());
                tracing::info!(records, revision, "a snapshot is loaded");
                Ok(pb::KeyspaceLoadResponse { records, revision })
            }
            (Err(error), refused) => {
                // Discard the snapshot's keys loaded so far. If that fails too, the next load or write
                // discards them.
                let _ = self.propose(nothing());
                Err(refused
                    .map_or_else(|| Status::invalid_argument(format!("quorate: {error}")), Status::from))
            }
        }
    }

    /// Closes the keyspace to clients. The target of `quorate follow` is closed, and must still answer it.
    async fn close(&self) -> Result<(), ApiError> {
        let member = Caller::member(&self.group);
        if !self.group.is_following() && member.has_level_8().await? {
            let change = AlarmChange { alarm: Alarm::LOADING, raise: true, automatic: false };
            self.group
                .propose_by(&self.principal, &Command::Alarm(change), member.deadline())
                .await?
                .outcome?;
        }
        Ok(())
    }

    /// Receives the snapshot into an unnamed file, which disappears when it is closed.
    fn receive(&self, mut parts: Parts) -> Result<File, Status> {
        let mut file = tempfile::tempfile_in(&self.group.replica.files.directory).map_err(failed)?;
        let quota = self.group.capacity.get().limit;
        let most = quota.map_or(u64::MAX, |quota| quota.saturating_mul(2).saturating_add(MAX_FREE_BYTES));
        let mut received = 0;
        while let Some(blob) = self.next(&mut parts)? {
            received += blob.len() as u64;
            if received > most {
                return Err(Status::resource_exhausted(format!(
                    "quorate: the snapshot is larger than {most} bytes, and the quota is half of that: defragment the source \
                     before, or raise the quota"
                )));
            }
            file.write_all(&blob).map_err(failed)?;
        }
        Ok(file)
    }

    fn next(&self, parts: &mut Parts) -> Result<Option<Bytes>, Status> {
        self.group.node.runtime.block_on(async {
            tokio::select! {
                part = tokio::time::timeout(STALL_TIMEOUT, parts.try_next()) => {
                    part.unwrap_or_else(|_| Err(ApiError::DeadlineExceeded.into()))
                }
                () = self.group.replica.shutdown.draining() => Err(ApiError::Stopped.into()),
            }
        })
    }

    /// Raises the revision at which a load ends, and marks all earlier ones as compacted. Watchers then read
    /// again, instead of waiting for revisions that they have seen before.
    fn skip_revisions(&self, mut load: Load, first_revision: i64) -> Result<Load, ApiError> {
        if let (Load::Finish(loaded), Continuation::Skipped { least }) = (&mut load, self.revisions) {
            let time_us = self.group.node.runtime.block_on(agreed_time_us(&self.group.cluster))?;
            let revision = Continuation::revision_after(loaded.revision, least, time_us);
            loaded.revision = revision.ok_or(ApiError::ClockBehind)?.max(first_revision.saturating_add(1));
            loaded.compact_revision = loaded.revision;
        }
        Ok(load)
    }

    fn load(&mut self, mut load: Load) -> Result<(), ApiError> {
        if let Load::Finish(loaded) = &mut load
            && self.group.node.level.get() < levels::KAFKA_SECURITY
        {
            Arc::make_mut(&mut loaded.auth).remove_verifiers();
            Arc::make_mut(&mut loaded.auth).remove_acls();
        }
        // Without a certificate, nobody could log in afterwards.
        if let Load::Finish(loaded) = &load
            && loaded.auth.user(ROOT).is_some_and(|root| root.password == Some(Secret::LOCKED))
            && !self.group.node.config.client_tls.client_cert_auth
        {
            return Err(ApiError::LockedRoot);
        }
        let more = if let Load::Records { records, .. } = &load { records.len() as u64 } else { 0 };
        let begun = Instant::now();
        self.propose(load)?;
        // Pause for as long as the proposal took, to leave the log and the disk to other
        // keyspaces half of the time.
        std::thread::sleep(begun.elapsed().min(MAX_PAUSE));
        self.records += more;
        let _ = self.answers.try_send(Ok(pb::KeyspaceLoadResponse { records: self.records, revision: 0 }));
        Ok(())
    }

    fn propose(&self, load: Load) -> Result<(), ApiError> {
        let (command, group) = (Command::Load(Box::new(load)), &self.group);
        let proposed = group.propose_by(&self.principal, &command, group.replica.deadline(None));
        group.node.runtime.block_on(proposed)?.outcome?;
        Ok(())
    }
}
