//! What an operator asks of all members. These wait for as long as the work takes; [`Files::reports`] shows its progress.

use alloc::vec::Vec;

use super::files::Files;
use super::tasks::within;
use crate::command::Command;
use crate::error::Error;
use crate::host::Severity;
use crate::message::{Health, Report, Request, Response};

/// Between two questions whether a member is done.
const POLL_MS: u64 = 100;

impl Files {
    /// Of every voter, by id; `None` if it does not answer.
    pub async fn reports(&self) -> Vec<(u64, Option<Report>)> {
        self.ask_all(&Request::Report).await
    }

    /// The same, but a member that hangs is not waited for longer than this.
    pub async fn reports_within(&self, ms: u64) -> Vec<(u64, Option<Report>)> {
        let answers = self.answers(&Request::Report, Some(ms)).await;
        answers.into_iter().map(|(member, answer)| (member, report_in(answer))).collect()
    }

    /// What every voter says of itself, by id: below level 6 the others can only report. A member is not waited for longer than the
    /// limit, if there is one. One that uploads have left out does not count as [counted](Health::is_counted) until it knows.
    pub async fn survey_members(&self, limit_ms: Option<u64>) -> Vec<(u64, Option<Report>, Option<Health>)> {
        let request =
            if self.host.level() < 6 { Request::Report } else { Request::Heartbeat { missed: Vec::new() } };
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

    /// A round of repair at every member that answers.
    pub async fn repair_all(&self) {
        self.run_everywhere(&Request::Repair, |asked, now| now.repairs_ended > asked.repairs_begun).await;
    }

    /// Every member that answers verifies all its blocks, and repairs those that are damaged.
    pub async fn scrub_all(&self) {
        self.run_everywhere(&Request::Scrub, |_, now| !now.is_scrubbing).await;
        self.repair_all().await;
    }

    /// Apply the lifecycle rules, and sweep every bucket now. After the second call, what was garbage before the first is gone, and
    /// uploads and downloads that began before the first may fail.
    ///
    /// # Errors
    /// A bucket does not answer.
    pub async fn sweep_all(&self) -> Result<(), Error> {
        self.host.log(Severity::Info, format_args!("the sweep of all buckets begins"));
        self.host.confirm_directory().await?;
        // A bucket that fails does not keep the others from being swept.
        let mut result = Ok(());
        let mut note = |name: &str, outcome: Result<(), Error>| match outcome {
            Ok(()) | Err(Error::NoSuchBucket) => {}
            Err(error) => {
                self.host.log(Severity::Warning, format_args!("the sweep of {name} fails: {error}"));
                result = Err(error);
            }
        };
        for (name, mut bucket) in self.known_buckets() {
            note(&name, bucket.expire().await);
        }
        self.repair_all().await;
        for (name, mut bucket) in self.known_buckets() {
            note(&name, bucket.execute(Command::Sweep).await.map(drop));
        }
        self.repair_all().await;
        self.host.log(Severity::Info, format_args!("the sweep of all buckets ends"));
        result
    }

    async fn ask_all(&self, request: &Request) -> Vec<(u64, Option<Report>)> {
        let answers = self.answers(request, None).await;
        answers.into_iter().map(|(member, answer)| (member, report_in(answer))).collect()
    }

    /// Of every voter, by id. All are asked at once.
    async fn answers(&self, request: &Request, limit_ms: Option<u64>) -> Vec<(u64, Result<Response, Error>)> {
        let call = |member| (self.host.call(member, request.clone()), limit_ms.map(|ms| self.host.sleep(ms)));
        let ask = |member| (member, self.is_alive(member).then(|| call(member)));
        let calls: Vec<_> = self.host.members().voters().map(ask).collect();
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

    /// `is_done` gets a member's report from when it was asked, and its latest.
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
