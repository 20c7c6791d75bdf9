//! In a cluster with observers, metrics and health probes use the survey of the first group's leader.
//!
//! Every member is scraped and probed, so surveys of their own would cost a call and a tunnel for each pair
//! of members. A member asks all others only if it gets no survey from the leader. Guards and the status
//! accept no age at all, and always do.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_group::cluster::assessment::Survey;
use quorate_group::cluster::report::FullReport;
use tokio::time::timeout;

use super::{NotServing, REPORT_TIMEOUT};
use crate::cluster::Cluster;
use crate::node::rpc::Interface;

/// With more groups and volumes, a survey has hundreds of kilobytes. Sending it to every member would then
/// cost the leader more than the calls cost the others.
const MAX_ENTRIES: usize = 2_000;

struct SurveyCalls;

impl Interface for SurveyCalls {
    const PREFIX: &'static [u8] = b"\0survey";

    /// The greatest acceptable age, in milliseconds.
    type Request = u64;
    /// How many milliseconds before the request's arrival the survey began, and the reports by member.
    type Response = (u64, Vec<(u64, FullReport)>);
    type Error = NotServing;

    fn is_bulk(_: &u64) -> bool {
        true
    }
}

impl Cluster {
    pub(super) fn serve_surveys(self: &Arc<Self>) {
        let cluster = Arc::clone(self);
        self.rpc.serve::<SurveyCalls, _>(&self.node.runtime, move |max_age_ms| {
            let cluster = Arc::clone(&cluster);
            async move {
                let arrived = Instant::now();
                if !cluster.first.leadership.is_leader() {
                    return Err(NotServing {});
                }
                cluster.survey(Duration::from_millis(max_age_ms)).await;
                let (began, assessed) = cluster.surveys.last.lock().clone().ok_or(NotServing {})?;
                let age_ms = arrived.saturating_duration_since(began).as_nanos().div_ceil(1_000_000) as u64;
                let reports =
                    Vec::from_iter(assessed.survey.reports().map(|(id, it)| (id, FullReport(it.clone()))));
                Ok((age_ms, reports))
            }
        });
    }

    /// Returns the leader's survey with a new report of this member, and a time before the survey began.
    /// Returns `None` if this member must make its own survey.
    pub(super) async fn fetch_survey(self: &Arc<Self>, max_age: Duration) -> Option<(Instant, Survey)> {
        let own = self.member();
        let leader = self.first.leadership.leader().filter(|id| *id != own && self.is_reached(*id))?;
        if max_age.is_zero() || !self.members().has_observers() || self.directory().len() > MAX_ENTRIES {
            return None;
        }
        let asked = Instant::now();
        let mut survey = self.without_answers();
        let cluster = Arc::clone(self);
        let max_age_ms = max_age.as_millis() as u64;
        // `Rpc::call` must not be cancelled, so it runs in a task that outlives the timeout.
        let call = self
            .node
            .runtime
            .spawn(async move { cluster.rpc.call::<SurveyCalls>(leader, &max_age_ms).await });
        let (answer, report) = tokio::join!(timeout(REPORT_TIMEOUT * 3 / 2, call), self.own_report());
        let Ok(Ok(Ok(Ok((age_ms, reports))))) = answer else { return None };
        let others = reports.into_iter().filter(|(id, _)| *id != own && survey.members.get(*id).is_some());
        survey.answers = others.map(|(id, FullReport(report))| (id, Some(report))).collect();
        survey.answers.extend(report.map(|report| (own, Some(report))));
        Some((asked.checked_sub(Duration::from_millis(age_ms))?, survey))
    }
}
