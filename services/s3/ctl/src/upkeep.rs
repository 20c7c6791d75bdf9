//! `quorate files scrub` and `quorate files sweep`. Both run on all members, and take longer the more data
//! there is.
//!
//! No overall deadline applies; the server only has to keep reporting its progress. The command fails if:
//! * a member stopped answering or restarted, since it may have skipped its part of the work;
//! * a member lacks a block at the end;
//! * a disk is unusable or has failed a read;
//! * a member could not compare its blocks with a bucket's records;
//! * a conversion was asked for, and is held up.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_api::rpc::{Rpc, ServerStreaming};
use quorate_cli::{Context, incomplete};
use quorate_client::ClientError;
use quorate_client::progress::Progress;
use serde_json::{Value, json};

use super::status::{health_total, silent_buckets};
use super::{bytes, counted, erasure, total};

/// Longest wait for the next progress report of a scrub or sweep.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// What the progress reports of one scrub or sweep have shown.
struct Run {
    first: pb::FilesStatusResponse,
    last: pb::FilesStatusResponse,
    /// The members that failed to answer at least once during the scrub or sweep, or have restarted.
    absent: BTreeSet<String>,
    /// Why a conversion that was asked for has not ended.
    obstacles: Vec<String>,
}

pub(super) async fn scrub(context: &Context, is_deep: bool) -> Result<(), ClientError> {
    let progress = |run: &Run| {
        let left = total(&run.last, |report| match report.scrubbing {
            true => report.blocks.saturating_sub(report.scrubbed),
            false => 0,
        });
        let damaged = run.increase(|report| report.damaged);
        format!(
            "scrubbing: {} to verify, {damaged} damaged, {} to fetch",
            counted(left, "block"),
            run.missing()
        )
    };
    let run = match is_deep {
        true => follow(context, &pb::ErasureScrubRequest {}, progress).await?,
        false => follow(context, &pb::FilesScrubRequest {}, progress).await?,
    };
    let verified = total(&run.last, |report| report.scrubbed);
    let (damaged, fetched) = (run.increase(|report| report.damaged), run.increase(|report| report.fetched));
    let failed_reads = run.failed_reads();
    let failed =
        if failed_reads > 0 { format!(", {}", counted(failed_reads, "failed read")) } else { String::new() };
    let mut text =
        format!("{} verified, {damaged} damaged{failed}, {fetched} fetched", counted(verified, "block"));
    let mut json =
        json!({ "verified": verified, "damaged": damaged, "failed_reads": failed_reads, "fetched": fetched });
    if is_deep {
        let replaced = run.erasure_increase(|member| member.replaced);
        text += &format!(", {} replaced", counted(replaced, "wrong fragment"));
        json["replaced"] = replaced.into();
    }
    run.finish(context, json, &text)
}

pub(super) async fn sweep(context: &Context, converts: bool) -> Result<(), ClientError> {
    let removed = |run: &Run| run.increase(|report| report.swept);
    let progress = |run: &Run| format!("sweeping: {} removed", counted(removed(run), "block"));
    let mut run = follow(context, &pb::FilesSweepRequest {}, progress).await?;
    if converts {
        let waiting = |run: &Run| bytes(run.last.erasure.as_ref().map_or(0, |it| it.waiting_bytes));
        let progress = |run: &Run| format!("converting: {} waiting", waiting(run));
        let converted = follow(context, &pb::ErasureConvertRequest {}, progress).await?;
        run.absent.extend(converted.absent);
        run.observe(converted.last);
        run.obstacles.extend(run.last.erasure.iter().flat_map(erasure::obstacles));
    }
    let (blocks, size) = (total(&run.last, |report| report.blocks), total(&run.last, |report| report.bytes));
    let mut text = format!("{} removed, {blocks} kept ({})", counted(removed(&run), "block"), bytes(size));
    let used = health_total(&run.last, |health| health.used_bytes);
    let mut json = json!({ "removed": removed(&run), "blocks": blocks, "bytes": size, "used_bytes": used });
    if converts {
        let converted = run.erasure_increase(|member| member.converted);
        text += &format!(", {converted} converted");
        json["converted"] = converted.into();
    }
    run.finish(context, json, &text)
}

/// Begins the scrub or sweep, and shows its progress until it is done.
async fn follow<Q: Rpc<ServerStreaming, Response = pb::FilesProgress>>(
    context: &Context,
    request: &Q,
    describe: impl Fn(&Run) -> String,
) -> Result<Run, ClientError> {
    let connection = context.client.connect().await?;
    let refused = |status| connection.refused(&status);
    let mut reports = in_time(connection.receive(request)).await?.map_err(refused)?;
    let mut next = async || {
        let report = in_time(reports.next()).await?.map_err(refused)?.unwrap_or_default();
        Ok::<_, ClientError>((report.status.ok_or_else(|| incomplete("status"))?, report.done))
    };
    let (first, mut is_done) = next().await?;
    let (mut run, mut progress) = (Run::new(first), Progress::default());
    while !is_done {
        let status;
        (status, is_done) = next().await?;
        run.observe(status);
        if !is_done {
            progress.show(describe(&run));
        }
    }
    Ok(run)
}

async fn in_time<T>(report: impl Future<Output = T>) -> Result<T, ClientError> {
    tokio::time::timeout(REPORT_TIMEOUT, report).await.map_err(|_| {
        ClientError::Input(format!(
            "the server has reported nothing for {REPORT_TIMEOUT:?}; see `quorate files status`"
        ))
    })
}

fn report_of(status: &pb::FilesStatusResponse, id: u64) -> Option<&pb::FilesReport> {
    status.members.iter().find(|member| member.id == id)?.report.as_ref()
}

impl Run {
    fn new(first: pb::FilesStatusResponse) -> Run {
        let mut run =
            Run { first: first.clone(), last: first.clone(), absent: BTreeSet::new(), obstacles: Vec::new() };
        run.observe(first);
        run
    }

    fn observe(&mut self, status: pb::FilesStatusResponse) {
        for member in &status.members {
            let reports = report_of(&self.last, member.id).zip(member.report.as_ref());
            if reports.is_none_or(|(before, now)| now.repairs < before.repairs) {
                let name =
                    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() };
                self.absent.insert(name);
            }
        }
        self.last = status;
    }

    /// Returns how much `counter` has grown between the first and the latest progress report, summed over all
    /// members.
    fn increase(&self, counter: fn(&pb::FilesReport) -> u64) -> u64 {
        let increases = self.last.members.iter().filter_map(|member| {
            let (before, now) = report_of(&self.first, member.id).zip(member.report.as_ref())?;
            counter(now).checked_sub(counter(before))
        });
        increases.fold(0, u64::saturating_add)
    }

    /// Like `increase`, for a counter of erasure coding.
    fn erasure_increase(&self, counter: fn(&pb::ErasureMember) -> u64) -> u64 {
        let [first, last] = [&self.first, &self.last]
            .map(|it| it.erasure.as_ref().map_or(0, |it| erasure::total(it, counter)));
        last.saturating_sub(first)
    }

    fn failed_reads(&self) -> u64 {
        let total = |status| health_total(status, |health| health.unreadable);
        total(&self.last).saturating_sub(total(&self.first))
    }

    fn missing(&self) -> u64 {
        total(&self.last, |report| report.missing)
    }

    fn failures(&self) -> Vec<String> {
        let mut failures =
            Vec::from_iter(self.obstacles.iter().map(|why| format!("the conversion is held up: {why}")));
        if !self.absent.is_empty() {
            let names = self.absent.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            failures
                .push(format!("not all members answered throughout ({names}): repeat this when they run"));
        }
        for member in &self.last.members {
            if let Some(health) = member.health.as_ref().filter(|health| !health.disk_failure.is_empty()) {
                failures.push(format!("the disk of {} cannot be used: {}", member.name, health.disk_failure));
            }
        }
        if self.failed_reads() > 0 {
            failures.push(format!(
                "disks have failed {}: see `quorate files status`",
                counted(self.failed_reads(), "read")
            ));
        }
        let silent = silent_buckets(&self.last);
        if !silent.is_empty() {
            failures.push(format!("groups without a majority were left out ({})", silent.join(", ")));
        }
        if self.missing() > 0 {
            let missing = counted(self.missing(), "block");
            failures.push(format!("{missing} could not be fetched: see `quorate files status`"));
        }
        failures
    }

    /// Prints the summary, and then returns an error if the scrub or sweep has failed.
    fn finish(&self, context: &Context, mut json: Value, text: &str) -> Result<(), ClientError> {
        json["missing"] = self.missing().into();
        json["absent"] = json!(self.absent);
        context.output.show(&json, format!("{text}, {} missing\n", self.missing()))?;
        let failures = self.failures();
        if failures.is_empty() { Ok(()) } else { Err(ClientError::Input(failures.join("; "))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a status from two counters of each member: its rounds of repair, and the blocks that it has
    /// swept. `None` stands for a member that does not answer.
    fn status(members: [Option<(u64, u64)>; 3]) -> pb::FilesStatusResponse {
        let member = |(id, counts): (u64, Option<(u64, u64)>)| {
            let report =
                counts.map(|(repairs, swept)| pb::FilesReport { repairs, swept, ..Default::default() });
            pb::FilesMember { id, name: format!("m{id}"), report, ..Default::default() }
        };
        pb::FilesStatusResponse {
            members: (1..).zip(members).map(member).collect(),
            volumes: 1,
            moving: 0,
            erasure: None,
        }
    }

    #[test]
    fn a_member_that_was_away_or_has_restarted_fails_the_run() {
        let mut run = Run::new(status([Some((5, 10)); 3]));
        run.observe(status([Some((6, 12)); 3]));
        assert_eq!((run.increase(|report| report.swept), run.failures().len()), (6, 0));
        run.observe(status([Some((6, 12)), None, Some((1, 0))]));
        run.observe(status([Some((7, 12)); 3]));
        assert!(run.failures()[0].contains("(m2, m3)"), "{:?}", run.failures());
    }

    #[test]
    fn a_failed_read_an_unusable_disk_or_a_silent_bucket_fails_the_run() {
        for (health, said) in [
            (pb::FilesHealth { unreadable: 2, ..Default::default() }, "failed 2 reads"),
            (
                pb::FilesHealth { disk_failure: "read-only".into(), ..Default::default() },
                "m1 cannot be used: read-only",
            ),
            (pb::FilesHealth { silent_buckets: vec!["b".into()], ..Default::default() }, "left out (b)"),
        ] {
            let mut last = status([Some((5, 10)); 3]);
            let mut run = Run::new(last.clone());
            last.members[0].health = Some(health);
            run.observe(last);
            assert!(run.failures().join("").contains(said), "{:?}", run.failures());
        }
    }
}
