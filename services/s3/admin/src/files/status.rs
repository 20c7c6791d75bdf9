//! Reports the members' storage status, either once or as a stream that shows the progress of a long
//! operation.
//!
//! The first message of a progress stream shows the status before the work, and the message with `done` shows
//! the status after the work. If the client does not read, at most one message is buffered. The stream ends
//! when the client has gone or the member stops.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_files::{Error, Health, ObjectStore, Report};
use quorate_kv::{DirectoryEntry, GroupKind, levels};
use tokio::sync::mpsc::{self, Sender};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::erasure;
use quorate_node::Cluster;
use quorate_s3_host::{MemberReport, S3Service};

pub type ProgressStream = ReceiverStream<Result<pb::FilesProgress, Status>>;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// How long a status request waits for a linearizable read. If the read times out, the status is based on
/// this member's own copy of the directory, which may be stale.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

const REPORT_TIMEOUT_MS: u64 = 2_000;

fn message(report: Report) -> pb::FilesReport {
    pb::FilesReport {
        blocks: report.blocks,
        bytes: report.bytes,
        full: report.is_full,
        missing: report.missing,
        fetched: report.fetched,
        handed_over: report.handed_over,
        swept: report.swept,
        damaged: report.damaged,
        repairs: report.repairs_begun,
        scrubbing: report.is_scrubbing,
        scrubbed: report.scrubbed,
    }
}

fn health_message(health: Health) -> pb::FilesHealth {
    pb::FilesHealth {
        counted: health.is_counted,
        silent_buckets: health.silent_owners,
        disk_failure: health.disk_failure.unwrap_or_default(),
        unreadable: health.unreadable,
        used_bytes: health.used_bytes,
        stalled: health.is_stalled,
        clock_offset_ms: health.clock_offset_ms,
    }
}

fn buckets_message(report: MemberReport) -> pb::BucketsReport {
    let MemberReport { diverged, disputed, master_keys, needs_master_keys } = report;
    pb::BucketsReport { diverged, disputed, master_keys, needs_master_keys }
}

/// Returns the current status. Every wait has a timeout, so it returns soon even if members hang.
pub async fn current(cluster: &Arc<Cluster>, store: &S3Service) -> pb::FilesStatusResponse {
    let _ = cluster.first.confirm_read_by(cluster.first.deadline(Some(CONFIRM_TIMEOUT))).await;
    let of_blocks = store.files.volumes().survey_members(Some(REPORT_TIMEOUT_MS));
    let erasure = erasure::status(cluster, &store.files, Some(REPORT_TIMEOUT_MS));
    let (of_blocks, mut of_buckets, erasure) = tokio::join!(of_blocks, store.reports.collect(), erasure);
    let mut status = describe(cluster, of_blocks, erasure);
    for member in &mut status.members {
        member.buckets = of_buckets.remove(&member.id).map(buckets_message);
    }
    if cluster.node.level.get() < levels::OBJECT_STORE {
        let assessed = cluster.survey(Duration::ZERO).await;
        for member in status.members.iter_mut().filter(|member| member.report.is_none()) {
            member.older_release = assessed.survey.answers.get(&member.id) == Some(&None);
        }
    }
    status
}

fn describe(
    cluster: &Cluster,
    reports: Vec<(u64, Option<Report>, Option<Health>)>,
    erasure: Option<pb::ErasureStatus>,
) -> pb::FilesStatusResponse {
    let (directory, table) = (cluster.directory(), cluster.members());
    let count = |is_counted: &dyn Fn(&DirectoryEntry) -> bool| {
        directory.of_kind(GroupKind::Volume).filter(|(_, volume)| is_counted(volume)).count() as u32
    };
    let member = |(id, report, health): (u64, Option<Report>, Option<Health>)| pb::FilesMember {
        id,
        name: table
            .iter()
            .find(|member| member.id == id)
            .map(|member| member.name.clone())
            .unwrap_or_default(),
        volumes: count(&|volume| volume.replicas.contains(&id)),
        joining: count(&|volume| volume.joining.contains(&id)),
        leaving: count(&|volume| volume.leaving.contains(&id)),
        report: report.map(message),
        health: health.map(health_message),
        older_release: false,
        buckets: None,
    };
    pb::FilesStatusResponse {
        members: reports.into_iter().map(member).collect(),
        volumes: count(&|_| true),
        moving: count(&|volume| !volume.is_settled()),
        erasure,
    }
}

/// Runs a long operation, and streams its progress. The operation is cancelled if the client stops listening.
pub fn with_progress(
    cluster: &Arc<Cluster>,
    store: &S3Service,
    work: impl Future<Output = Result<(), Error>> + Send + 'static,
) -> ProgressStream {
    let (answers, stream) = mpsc::channel(1);
    let progress = Progress { cluster: Arc::clone(cluster), files: store.files.clone(), answers };
    store.runtime.spawn(async move {
        let result = tokio::select! {
            result = progress.run(work) => result,
            () = progress.cluster.first.shutdown.draining() => Err(ApiError::Stopped.into()),
            () = progress.answers.closed() => Ok(()),
        };
        // Release the handle of the keyspace's replica before sending the error: a slow client must not keep
        // it alive.
        let Progress { answers, cluster, files } = progress;
        drop((cluster, files));
        if let Err(status) = result {
            let _ = answers.send(Err(status)).await;
        }
    });
    ReceiverStream::new(stream)
}

struct Progress {
    cluster: Arc<Cluster>,
    files: ObjectStore,
    answers: Sender<Result<pb::FilesProgress, Status>>,
}

impl Progress {
    async fn run(&self, work: impl Future<Output = Result<(), Error>>) -> Result<(), Status> {
        self.send(false).await;
        let meanwhile = async {
            loop {
                tokio::time::sleep(PROGRESS_INTERVAL).await;
                self.send(false).await;
            }
        };
        tokio::select! {
            result = work => result.map_err(super::status_of)?,
            () = meanwhile => {}
        }
        self.send(true).await;
        Ok(())
    }

    /// Sends a progress message. Waits for each member's report with the same timeout that the operation
    /// uses, so that a slow member is not reported as absent.
    async fn send(&self, done: bool) {
        let of_blocks = self.files.volumes().survey_members(None);
        let (of_blocks, erasure) = tokio::join!(of_blocks, erasure::status(&self.cluster, &self.files, None));
        let status = Some(describe(&self.cluster, of_blocks, erasure));
        let _ = self.answers.send(Ok(pb::FilesProgress { status, done })).await;
    }
}
