//! Operator commands that run on all members. Each command waits until the work is done, however long that
//! takes; [`Volumes::reports`] shows the progress.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_directory::levels;

use super::volumes::Volumes;
use crate::coding::CodingReport;
use crate::error::Error;
use crate::message::{Health, Report, Request, Response};
use crate::tasks::within;

/// The interval at which a member is asked whether it has finished an operator's command.
const POLL_MS: u64 = 100;

impl Volumes {
    /// Returns the id of each voting member of the cluster with its report, or with `None` if the member does
    /// not answer.
    pub async fn reports(&self) -> Vec<(u64, Option<Report>)> {
        self.ask_all(&Request::Report).await
    }

    /// Like `reports`, but waits at most `ms` for a member that hangs.
    pub async fn reports_within(&self, ms: u64) -> Vec<(u64, Option<Report>)> {
        let answers = self.answers(&Request::Report, Some(ms)).await;
        answers.into_iter().map(|(member, answer)| (member, report_in(answer))).collect()
    }

    /// Returns the id of each voting member of the cluster, with its `Report` and its `Health`. Below cluster
    /// level 6, other members send no `Health`. If `limit_ms` is given, it limits the wait for each member.
    ///
    /// If a member has missed blocks of an upload and has not received a hint about them yet, it reports too
    /// few missing blocks. The uploading member reports this, and the method then sets the affected member's
    /// [`Health::is_counted`] to false.
    pub async fn survey_members(&self, limit_ms: Option<u64>) -> Vec<(u64, Option<Report>, Option<Health>)> {
        let request = if self.host.level() < levels::VOLUME_HEARTBEATS {
            Request::Report
        } else if self.host.level() < levels::INCREMENTAL_REPAIR {
            Request::Heartbeat { missed: Vec::new() }
        } else {
            Request::Status
        };
        let mut members = Vec::new();
        for (member, answer) in self.answers(&request, limit_ms).await {
            members.push(match answer {
                Ok(Response::Health(health)) => (member, Some(health.report.clone()), Some(health)),
                Ok(_) if member == self.host.member() => (member, Some(self.report()), Some(self.health())),
                answer => (member, report_in(answer), None),
            });
        }
        let healths = members.iter().filter_map(|(.., health)| health.as_ref());
        let left_out: Vec<u64> = healths.flat_map(|health| health.left_out.clone()).collect();
        for (member, _, health) in &mut members {
            health.iter_mut().for_each(|health| health.is_counted &= !left_out.contains(member));
        }
        members
    }

    /// Runs a round of repair on every member that answers.
    pub async fn repair_all(&self) {
        self.run_everywhere(&Request::Repair, |asked, now| now.repairs_ended > asked.repairs_begun).await;
    }

    /// Makes every member that answers verify all its blocks and repair the damaged ones.
    pub async fn scrub_all(&self) {
        self.run_everywhere(&Request::Scrub, |_, now| !now.is_scrubbing).await;
        self.repair_all().await;
    }

    /// Like `scrub_all`, and replaces the fragments that differ from their stripes. Needs cluster level 7.
    pub async fn scrub_all_deeply(&self) {
        self.run_everywhere(&Request::DeepScrub, |_, now| !now.is_scrubbing).await;
        self.repair_all().await;
    }

    /// Returns the reports on erasure coding of the members that answer within `limit_ms`.
    pub async fn coding_reports(&self, limit_ms: Option<u64>) -> BTreeMap<u64, CodingReport> {
        self.ask_coding(&Request::Coding, limit_ms).await
    }

    /// Makes every member that answers convert its blocks, whatever their age. That is repeated while it
    /// gets anywhere, since one member's conversion can free the space that another's needs.
    pub async fn convert_everywhere(&self) {
        let mut left_bytes = u64::MAX;
        loop {
            for (member, asked) in self.ask_coding(&Request::Convert, None).await {
                while let Ok(Response::Coding(now)) = self.ask(member, Request::Coding).await {
                    let has_restarted = now.passes_begun < asked.passes_begun;
                    if has_restarted || now.passes_ended > asked.passes_begun {
                        break;
                    }
                    self.host.sleep(POLL_MS).await;
                }
            }
            let reports = self.coding_reports(None).await;
            let directory = self.host.directory();
            let now_bytes =
                reports.values().map(|it| it.unconverted_bytes(&directory)).fold(0, u64::saturating_add);
            if now_bytes >= left_bytes || reports.values().all(|report| report.obstacle.is_none()) {
                return;
            }
            left_bytes = now_bytes;
        }
    }

    async fn ask_coding(&self, request: &Request, limit_ms: Option<u64>) -> BTreeMap<u64, CodingReport> {
        if self.host.level() < levels::ERASURE_CODING {
            return BTreeMap::new();
        }
        let report = |(member, answer)| match answer {
            Ok(Response::Coding(report)) => Some((member, report)),
            _ => None,
        };
        self.answers(request, limit_ms).await.into_iter().filter_map(report).collect()
    }

    async fn ask_all(&self, request: &Request) -> Vec<(u64, Option<Report>)> {
        let answers = self.answers(request, None).await;
        answers.into_iter().map(|(member, answer)| (member, report_in(answer))).collect()
    }

    /// Sends a request to all voting members of the cluster at once, and returns each member's id with its
    /// answer.
    async fn answers(&self, request: &Request, limit_ms: Option<u64>) -> Vec<(u64, Result<Response, Error>)> {
        let call = |member| (self.host.call(member, request.clone()), limit_ms.map(|ms| self.host.sleep(ms)));
        let ask = |member| (member, self.is_alive(member).then(|| call(member)));
        let calls: Vec<_> = self.host.members().full_members().map(ask).collect();
        let mut answers = Vec::new();
        for (member, call) in calls {
            let answer = match call {
                Some((call, Some(limit))) => within(call, limit).await,
                Some((call, None)) => Some(call.await),
                None => None,
            };
            answers.push((member, answer.unwrap_or(Err(Error::Unavailable))));
        }
        answers
    }

    /// Sends a request to all members, and waits until each is done, has restarted or no longer answers.
    /// `is_done` gets two reports of a member: the one from the time of the request, and the latest one.
    async fn run_everywhere(&self, request: &Request, is_done: fn(&Report, &Report) -> bool) {
        for (member, asked) in self.ask_all(request).await {
            let Some(asked) = asked else { continue };
            while let Some(now) = report_in(self.ask(member, Request::Report).await) {
                let has_restarted = now.repairs_begun < asked.repairs_begun;
                if has_restarted || is_done(&asked, &now) {
                    break;
                }
                self.host.sleep(POLL_MS).await;
            }
        }
    }
}

fn report_in(response: Result<Response, Error>) -> Option<Report> {
    if let Ok(Response::Report(report)) = response { Some(report) } else { None }
}
