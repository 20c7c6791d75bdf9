//! Collects the members' reports for the [assessment](quorate_group::cluster::assessment) of the cluster.
//!
//! Reports are collected only on request. A member runs one survey at a time, and callers share its result,
//! so that health probes and metrics scrapes cannot multiply the traffic between members.
//!
//! The report of a member that this one does not reach is fetched through a member that does.

mod leader;
mod probe;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_group::cluster::assessment::{Health, Survey};
use quorate_group::cluster::refusals::{Cause, Causes, Refusals};
use quorate_group::cluster::report::{
    BlocksReport, DiskSpace, FragmentsReport, FullReport, MemberReport, Usage,
};
use quorate_kv::levels;
use quorate_pool::meter::Rate;
use quorate_pool::process;
use quorate_protocol::{NodeId, layout};
use tokio::time::timeout;

use super::Cluster;
use crate::node::groups::GroupId;
use crate::node::rpc::Interface;
use probe::Probe;

/// How long a member may take to report. After that it counts as down.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long this member's report waits for the disk space and the refusals. After that it uses the last
/// known ones.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long it waits for the [`States`]. After that it is marked as outdated.
const STATES_TIMEOUT: Duration = Duration::from_millis(1500);

struct ReportCalls;

struct ReportRequest {}

/// The error that a member returns instead of its report while it is stopping, or instead of a report
/// that it cannot fetch.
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

struct FullReportCalls;

impl Interface for FullReportCalls {
    const PREFIX: &'static [u8] = b"\0full-report";

    /// The member whose report is wanted. If that is not the called member, it forwards the request.
    type Request = u64;
    type Response = FullReport;
    type Error = NotServing;
}

/// A survey with its assessment, which is computed once for all callers.
pub struct Assessed {
    pub survey: Survey,
    pub groups: Vec<Health>,
    pub refusals: BTreeMap<GroupId, Causes>,
}

impl Assessed {
    fn new(survey: Survey) -> Arc<Self> {
        Arc::new(Assessed { groups: survey.assess(&[]), refusals: survey.refusals(), survey })
    }
}

#[derive(Default)]
pub(super) struct Surveys {
    /// Held during a survey, so that only one runs at a time.
    running: tokio::sync::Mutex<()>,
    /// The last survey, and when it began.
    last: Mutex<Option<(Instant, Arc<Assessed>)>>,
    /// The disk space for the data directory and for the blocks.
    disks: Probe<[DiskSpace; 2]>,
    refusals: Probe<Refusals>,
    states: Probe<States>,
    /// The usage, and when it may be measured again.
    usage: Probe<(Usage, Option<Instant>)>,
    process_load: Rate,
}

/// The parts of a report that the guards depend on, and that need locks which are held during disk access.
#[derive(Clone, Default)]
struct States {
    unloaded: Vec<GroupId>,
    undecided: BTreeSet<GroupId>,
    blocks: BlocksReport,
    fragments: FragmentsReport,
}

impl Cluster {
    /// Begins to answer the other members' requests for this member's report.
    pub fn serve_reports(self: &Arc<Self>) {
        self.serve_surveys();
        let cluster = Arc::clone(self);
        self.rpc.serve::<ReportCalls, _>(&self.node.runtime, move |ReportRequest {}| {
            let cluster = Arc::clone(&cluster);
            // This encoding cannot say that the replicas do not count, so the member must count as down.
            let is_sound = |report: &MemberReport| !report.is_outdated && report.dropout.is_none();
            async move { cluster.own_report().await.filter(is_sound).ok_or(NotServing {}) }
        });
        let cluster = Arc::clone(self);
        self.rpc.serve::<FullReportCalls, _>(&self.node.runtime, move |member| {
            let answer = Arc::clone(&cluster).ask(member, member);
            async move { answer.await.flatten().map(FullReport).ok_or(NotServing {}) }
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
            let (began, survey) = match cluster.fetch_survey(max_age).await {
                Some(fetched) => fetched,
                None => (Instant::now(), cluster.ask_all().await),
            };
            let survey = Assessed::new(survey);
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
        let ask = |member: u64, through: u64| {
            // An RPC's future must not be dropped before it completes (see `Rpc::call`), so it runs in a task
            // that continues after the timeout.
            let answer = self.node.runtime.spawn(Arc::clone(self).ask(member, through));
            async move { Some((member, timeout(REPORT_TIMEOUT, answer).await.ok()?.ok()??)) }
        };
        let answers = join_all(survey.members.iter().map(|member| ask(member.id, member.id))).await;
        survey.answers = answers.into_iter().flatten().collect();
        if self.node.level.get() >= levels::FULL_SURVEYS {
            let missing = self.unreached().into_iter().filter(|id| !survey.answers.contains_key(id));
            let relayed =
                Vec::from_iter(missing.filter_map(|id| Some(ask(id, survey.relay_to(id, self.member())?))));
            survey.answers.extend(join_all(relayed).await.into_iter().flatten());
        }
        survey
    }

    fn is_reached(&self, member: u64) -> bool {
        member == self.member() || self.node.peers.is_reachable(NodeId(member))
    }

    fn unreached(&self) -> BTreeSet<u64> {
        self.members().iter().map(|member| member.id).filter(|id| !self.is_reached(*id)).collect()
    }

    /// Asks a member for its report. Returns `None` if the member is down, and `Some(None)` if its release is
    /// too old to send reports. `through` is the member itself, or one that forwards the request.
    async fn ask(self: Arc<Self>, member: u64, through: u64) -> Option<Option<MemberReport>> {
        if member == self.member() {
            return self.own_report().await.map(Some);
        }
        if !self.is_reached(through) {
            return None;
        }
        if self.node.level.get() >= levels::FULL_SURVEYS {
            let FullReport(report) = self.rpc.call::<FullReportCalls>(through, &member).await.ok()?.ok()?;
            return Some(Some(report));
        }
        if self.node.level.get() < levels::SURVEYS && self.ask_levels(member).await?.max < levels::SURVEYS {
            return Some(None);
        }
        self.rpc.call::<ReportCalls>(member, &ReportRequest {}).await.ok()?.ok().map(Some)
    }

    async fn own_report(self: &Arc<Self>) -> Option<MemberReport> {
        if self.node.shutdown.is_draining() {
            return None;
        }
        let Surveys { disks, refusals, states, usage, process_load, .. } = &self.surveys;
        let (_, _, _, is_recent) = tokio::join!(
            usage.refresh(PROBE_TIMEOUT, self.deferred(Self::recent_usage)),
            disks.refresh(PROBE_TIMEOUT, self.deferred(Self::measure_disks)),
            refusals.refresh(PROBE_TIMEOUT, self.deferred(Self::find_refusals)),
            states.refresh(STATES_TIMEOUT, self.deferred(Self::inspect_states)),
        );
        let [data_disk, files_disk] = disks.last();
        let States { unloaded, undecided, blocks, fragments } = states.last();
        let all = self.replicas();
        let mut replicas = BTreeMap::from_iter(all.iter().filter_map(|it| Some((it.id, it.report()?))));
        // Report a replica as lagging if it lacks the data that it needs to serve. The assessment then counts
        // its vote, but does not count it as up to date.
        for group in unloaded {
            replicas.entry(group).and_modify(|replica| replica.lagging.push(NodeId(self.member())));
        }
        let dropout = self.node.peers.detector().condition().dropout;
        let process_load = process_load.update(1000 * process::resident_bytes_and_cpu_ms().1);
        Some(MemberReport {
            replicas,
            blocks,
            data_disk,
            files_disk,
            disk_failures: self.volumes().and_then(|access| access.folders.failures()),
            undecided,
            unreached: self.unreached(),
            snapshot_permille: self.node.peers.snapshot_permille(),
            dropout,
            refusals: refusals.last(),
            is_outdated: !is_recent,
            withheld_bytes: self.node.disk_limits.withheld_bytes(),
            memory: self.memory_usage(),
            usage: Usage { process_load, ..usage.last().0 },
            fragments,
        })
    }

    fn deferred<T>(self: &Arc<Self>, measure: fn(&Self) -> T) -> impl FnOnce() -> T + use<T> {
        let cluster = Arc::clone(self);
        move || measure(&cluster)
    }

    /// Thousands of replicas have as many files, so measuring may take at most a fiftieth of the time.
    fn recent_usage(&self) -> (Usage, Option<Instant>) {
        let began = Instant::now();
        match self.surveys.usage.last() {
            (usage, Some(until)) if began < until => (usage, Some(until)),
            _ => (self.measure_usage(), Some(began + 50 * began.elapsed().min(PROBE_TIMEOUT))),
        }
    }

    fn measure_disks(&self) -> [DiskSpace; 2] {
        let mut files = DiskSpace::default();
        for space in self.files_disks().iter().map(|path| disk_space(path)) {
            files.used_bytes = files.used_bytes.saturating_add(space.used_bytes);
            files.free_bytes = files.free_bytes.saturating_add(space.free_bytes);
        }
        [disk_space(&self.node.config.data_dir), files]
    }

    fn find_refusals(&self) -> Refusals {
        let replicas = self.replicas();
        let led = BTreeSet::from_iter(replicas.iter().filter(|it| it.leadership.is_leader()).map(|it| it.id));
        let absent = replicas.iter().filter(|it| it.is_withdrawn());
        let absent =
            absent.map(|it| (it.id, if it.has_failed() { Cause::ReplicaFailed } else { Cause::Withdrawn }));
        let large =
            replicas.iter().filter(|it| it.index.is_nearly_full()).map(|it| (it.id, Cause::LargeIndex));
        let mut refusals = Refusals { groups: absent.chain(large).collect(), ..Refusals::default() };
        for service in self.services() {
            service.report_refusals(&|group| led.contains(&group), &mut refusals);
        }
        refusals
    }

    fn inspect_states(&self) -> States {
        let all = self.replicas();
        let machines = all.iter().filter(|it| !it.has_failed()).filter_map(|replica| replica.machine());
        let (blocks, fragments) = self.blocks_report();
        States {
            unloaded: self.services().iter().flat_map(|service| service.unloaded_groups()).collect(),
            undecided: machines.flat_map(|machine| machine.undecided_groups()).collect(),
            blocks,
            fragments,
        }
    }

    fn blocks_report(&self) -> (BlocksReport, FragmentsReport) {
        let Some(access) = self.volumes() else { return Default::default() };
        let health = access.volumes.health();
        let (missing, fragments) = access.volumes.missing_by_form();
        let report = BlocksReport {
            missing,
            is_counted: health.is_counted,
            is_usable: health.disk_failure.is_none(),
            is_full: health.report.is_full,
            left_out: health.left_out,
        };
        (report, fragments)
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
