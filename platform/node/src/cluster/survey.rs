//! Collects the members' reports for the [assessment](quorate_group::cluster::assessment) of the cluster.
//!
//! Reports are collected only on request. A member runs one survey at a time, and callers share its result,
//! so that health probes and metrics scrapes cannot multiply the traffic between members.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_group::cluster::assessment::{Health, Survey};
use quorate_group::cluster::report::{BlocksReport, DiskSpace, MemberReport};
use quorate_protocol::{NodeId, layout};
use tokio::time::timeout;

use super::Cluster;
use crate::node::rpc::Interface;

/// The cluster level that introduced [`ReportCalls`].
const LEVEL: u32 = 6;

/// How long a member may take to report. After that it counts as down.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long this member's status report waits for the disk space to be measured. After that it uses the last
/// known figures.
const SPACE_TIMEOUT: Duration = Duration::from_millis(500);

struct ReportCalls;

struct ReportRequest {}

/// The error that a member returns instead of its report while it is stopping.
struct NotServing {}

layout!(
    struct ReportRequest {}
);
layout!(
    struct NotServing {}
);

impl Interface for ReportCalls {
    const PREFIX: &'static [u8] = b"\0report";

    type Request = ReportRequest;
    type Response = MemberReport;
    type Error = NotServing;
}

/// A survey with its assessment, which is computed once for all callers.
pub struct Assessed {
    pub survey: Survey,
    pub groups: Vec<Health>,
}

impl Assessed {
    fn new(survey: Survey) -> Arc<Self> {
        Arc::new(Assessed { groups: survey.assess(&[]), survey })
    }
}

#[derive(Default)]
pub(super) struct Surveys {
    /// Held during a survey, so that only one runs at a time.
    running: tokio::sync::Mutex<()>,
    /// The last survey, and when it began.
    last: Mutex<Option<(Instant, Arc<Assessed>)>>,
    /// Held while the disk space is measured, so that a hung file system blocks only one thread.
    measuring: Arc<tokio::sync::Mutex<()>>,
    /// The disk space for the data directory and for the blocks, as last measured.
    disks: Mutex<[DiskSpace; 2]>,
}

impl Cluster {
    /// Begins to answer the other members' requests for this member's report.
    pub fn serve_reports(self: &Arc<Self>) {
        let cluster = Arc::clone(self);
        self.rpc.serve::<ReportCalls, _>(&self.node.runtime, move |ReportRequest {}| {
            let cluster = Arc::clone(&cluster);
            async move { cluster.own_report().await.ok_or(NotServing {}) }
        });
    }

    /// Returns a survey that began at most `max_age` before this call. It is based on this member's
    /// directory, which can be stale unless a linearizable read precedes the call.
    pub async fn survey(self: &Arc<Self>, max_age: Duration) -> Arc<Assessed> {
        if let Some(recent) = self.last_survey(max_age) {
            return recent;
        }
        let asked = Instant::now();
        let cluster = Arc::clone(self);
        // The survey runs in its own task, so it completes for the next caller even if this one gives up.
        let task = self.node.runtime.spawn(async move {
            let _running = cluster.surveys.running.lock().await;
            if let Some(recent) = cluster.last_survey(asked.elapsed() + max_age) {
                return recent;
            }
            let began = Instant::now();
            let survey = Assessed::new(cluster.ask_all().await);
            *cluster.surveys.last.lock() = Some((began, Arc::clone(&survey)));
            survey
        });
        // The task fails only while this member is stopping, and then no member can be asked anyway.
        task.await.unwrap_or_else(|_| Assessed::new(self.without_answers()))
    }

    /// Returns the last survey, unless it began more than `max_age` ago.
    pub fn last_survey(&self, max_age: Duration) -> Option<Arc<Assessed>> {
        let (began, survey) = self.surveys.last.lock().clone()?;
        (began.elapsed() <= max_age).then_some(survey)
    }

    fn without_answers(&self) -> Survey {
        Survey { members: self.members(), directory: self.directory(), ..Survey::default() }
    }

    async fn ask_all(self: &Arc<Self>) -> Survey {
        let mut survey = self.without_answers();
        let ask = |member: u64| {
            // An RPC's future must not be dropped before it completes (see `Rpc::call`), so it runs in a task
            // that continues after the timeout.
            let answer = self.node.runtime.spawn(Arc::clone(self).ask(member));
            async move { Some((member, timeout(REPORT_TIMEOUT, answer).await.ok()?.ok()??)) }
        };
        let answers = join_all(survey.members.iter().map(|member| ask(member.id))).await;
        survey.answers = answers.into_iter().flatten().collect();
        survey
    }

    /// Asks a member for its report. Returns `None` if the member is down, and `Some(None)` if its release is
    /// too old to send reports.
    async fn ask(self: Arc<Self>, member: u64) -> Option<Option<MemberReport>> {
        if member == self.member() {
            return self.own_report().await.map(Some);
        }
        let peers = &self.node.peers;
        if !peers.is_connected(NodeId(member)) || peers.is_silent(NodeId(member)) {
            return None;
        }
        if self.node.level.get() < LEVEL && self.ask_levels(member).await?.max < LEVEL {
            return Some(None);
        }
        self.rpc.call::<ReportCalls>(member, &ReportRequest {}).await.ok()?.ok().map(Some)
    }

    async fn own_report(self: &Arc<Self>) -> Option<MemberReport> {
        if self.node.shutdown.is_draining() {
            return None;
        }
        let _ = timeout(SPACE_TIMEOUT, self.measure_disks()).await;
        let [data_disk, files_disk] = *self.surveys.disks.lock();
        let all = Vec::from_iter(self.first.all_others().into_iter().chain([Arc::clone(&self.first)]));
        let mut replicas = BTreeMap::from_iter(all.iter().filter_map(|it| Some((it.id, it.report()?))));
        // Report a replica as lagging if it lacks the data that it needs to serve. The assessment then counts
        // its vote, but does not count it as up to date.
        for group in self.services().iter().flat_map(|service| service.unloaded_groups()) {
            replicas.entry(group).and_modify(|replica| replica.lagging.push(NodeId(self.member())));
        }
        let machines = all.iter().filter_map(|replica| replica.machine());
        let undecided = machines.flat_map(|machine| machine.undecided_groups()).collect();
        Some(MemberReport { replicas, blocks: self.blocks_report(), data_disk, files_disk, undecided })
    }

    async fn measure_disks(self: &Arc<Self>) {
        let measuring = Arc::clone(&self.surveys.measuring).lock_owned().await;
        let cluster = Arc::clone(self);
        let measured = self.node.runtime.spawn_blocking(move || {
            let config = &cluster.node.config;
            let disks = [disk_space(&config.data_dir), disk_space(&config.files_directory())];
            *cluster.surveys.disks.lock() = disks;
            drop(measuring);
        });
        let _ = measured.await;
    }

    fn blocks_report(&self) -> BlocksReport {
        let Some(access) = self.volumes() else { return BlocksReport::default() };
        let health = access.volumes.health();
        BlocksReport {
            missing: health.report.missing,
            is_counted: health.is_counted,
            is_usable: health.disk_failure.is_none(),
            is_full: health.report.is_full,
            left_out: health.left_out,
        }
    }
}

/// Returns the space of the file system of `path`, or of its nearest ancestor that exists.
fn disk_space(path: &Path) -> DiskSpace {
    let mut ancestors = path.ancestors().chain([Path::new(".")]);
    let Some(space) = ancestors.find_map(|ancestor| rustix::fs::statvfs(ancestor).ok()) else {
        return DiskSpace::default();
    };
    let bytes = |fragments: u64| fragments.saturating_mul(space.f_frsize);
    DiskSpace {
        used_bytes: bytes(space.f_blocks.saturating_sub(space.f_bfree)),
        free_bytes: bytes(space.f_bavail),
    }
}
