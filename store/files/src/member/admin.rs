//! What an operator asks of all members. These wait for as long as the work takes; [`Files::reports`] shows its progress.

use alloc::vec::Vec;

use super::files::Files;
use super::tasks::first;
use crate::command::Command;
use crate::error::Error;
use crate::message::{Report, Request, Response};

/// Between two questions whether a member is done.
const POLL_MS: u64 = 100;

impl Files {
    /// Of every voter, by id; `None` if it does not answer.
    pub async fn reports(&self) -> Vec<(u64, Option<Report>)> {
        self.ask_all(&Request::Report).await
    }

    /// The same, but a member that hangs is not waited for longer than this.
    pub async fn reports_within(&self, ms: u64) -> Vec<(u64, Option<Report>)> {
        let ask = |member| (member, self.host.call(member, Request::Report), self.host.sleep(ms));
        let calls: Vec<_> = self.host.members().voters().map(ask).collect();
        let mut reports = Vec::new();
        for (member, call, timeout) in calls {
            let mut report = None;
            if self.is_up(member) {
                first(async { report = report_in(call.await) }, timeout).await;
            }
            reports.push((member, report));
        }
        reports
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
        let unless_deleted = |result| if result == Err(Error::NoSuchBucket) { Ok(()) } else { result };
        self.host.confirm_directory().await?;
        for (_, mut bucket) in self.known_buckets() {
            unless_deleted(bucket.expire().await)?;
        }
        self.repair_all().await;
        for (_, mut bucket) in self.known_buckets() {
            unless_deleted(bucket.execute(Command::Sweep).await.map(drop))?;
        }
        self.repair_all().await;
        Ok(())
    }

    async fn ask_all(&self, request: &Request) -> Vec<(u64, Option<Report>)> {
        let ask = |member| (member, self.is_up(member).then(|| self.host.call(member, request.clone())));
        let calls: Vec<_> = self.host.members().voters().map(ask).collect();
        let mut reports = Vec::new();
        for (member, call) in calls {
            let report = match call {
                Some(call) => report_in(call.await),
                None => None,
            };
            reports.push((member, report));
        }
        reports
    }

    /// `is_done` gets a member's report from when it was asked, and its latest.
    async fn run_everywhere(&self, request: &Request, is_done: fn(&Report, &Report) -> bool) {
        for (member, asked) in self.ask_all(request).await {
            let Some(asked) = asked else { continue };
            while let Some(now) = report_in(self.call(member, Request::Report).await) {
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
