//! `quorate files status`: the members, what is under way, and the buckets.
//!
//! The members are shown also if the buckets cannot be listed, since an operator needs them most when there is no majority.

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::{buckets, bytes, counted};
use crate::verbs::Context;
use crate::verbs::output::with_commas;

const COLUMNS: [&str; 8] = ["ID", "NAME", "VOLUMES", "BLOCKS", "SIZE", "MISSING", "DAMAGED", "STATE"];

/// The sum of a figure over the members that answer.
pub(in crate::verbs) fn total(status: &pb::FilesStatusResponse, figure: fn(&pb::FilesReport) -> u64) -> u64 {
    let reports = status.members.iter().filter_map(|member| member.report.as_ref());
    reports.map(figure).fold(0, u64::saturating_add)
}

pub(super) async fn show(context: &Context) -> Result<(), ClientError> {
    let context = &context.without_end();
    let request = pb::FilesStatusRequest {};
    let (status, listed) = tokio::join!(context.client.read(&request), buckets::list(context));
    let mut status = status?;
    status.members.sort_by(|a, b| a.name.cmp(&b.name));
    let json = json!({
        "members": status.members.iter().map(in_json).collect::<Vec<_>>(),
        "volumes": status.volumes,
        "moving": status.moving,
        "buckets": listed.as_ref().ok().map(|listed| listed.iter().map(buckets::in_json).collect::<Vec<_>>()),
    });
    let rows: Vec<Vec<String>> = status.members.iter().map(row).collect();
    let mut text = format!("{}\n{}\n", context.output.rows(&COLUMNS, &rows, with_commas), summary(&status));
    let rows: Vec<Vec<String>> = listed.iter().flatten().map(buckets::row).collect();
    if !rows.is_empty() {
        text += &format!("\n{}", context.output.rows(&buckets::COLUMNS, &rows, with_commas));
    }
    context.output.show(&json, text)?;
    let why = "the buckets cannot be listed, and the volumes may have moved";
    listed.map(drop).map_err(|error| ClientError::Explained(Box::new(error), why.into()))
}

fn summary(status: &pb::FilesStatusResponse) -> String {
    if status.volumes == 0 {
        return "The object store has not been used yet.".into();
    }
    let silent = status.members.iter().filter(|member| member.report.is_none()).count() as u64;
    let troubles = [
        (silent, "member", "not answering"),
        (total(status, |report| report.full.into()), "member", "full"),
        (total(status, |report| report.missing), "block", "missing"),
        (status.moving.into(), "volume", "moving"),
    ];
    let troubles = troubles.into_iter().filter(|(count, ..)| *count > 0);
    let troubles: Vec<String> =
        troubles.map(|(count, noun, what)| format!("{} {what}", counted(count, noun))).collect();
    let state =
        if troubles.is_empty() { "nothing is known to be missing".into() } else { troubles.join(", ") };
    format!("{}: {state}.", counted(status.volumes.into(), "volume"))
}

fn row(member: &pb::FilesMember) -> Vec<String> {
    let figure =
        |text: fn(&pb::FilesReport) -> String| member.report.as_ref().map_or_else(|| "-".into(), text);
    vec![
        format!("{:x}", member.id),
        member.name.clone(),
        member.volumes.to_string(),
        figure(|report| report.blocks.to_string()),
        figure(|report| bytes(report.bytes)),
        figure(|report| report.missing.to_string()),
        figure(|report| report.damaged.to_string()),
        state(member),
    ]
}

fn state(member: &pb::FilesMember) -> String {
    let Some(report) = &member.report else { return "no answer".into() };
    let (volumes, blocks) = (|count: u32| counted(count.into(), "volume"), u128::from(report.blocks));
    let percent = || blocks * 100 / (blocks + u128::from(report.missing));
    let states = [
        report.full.then(|| "full".into()),
        (member.joining > 0).then(|| format!("joining {}", volumes(member.joining))),
        (report.missing > 0).then(|| format!("fetching (has {} %)", percent())),
        (member.leaving > 0).then(|| format!("handing over {}", volumes(member.leaving))),
        report
            .scrubbing
            .then(|| format!("scrubbing ({} of {})", report.scrubbed, report.blocks.max(report.scrubbed))),
    ];
    let states: Vec<String> = states.into_iter().flatten().collect();
    if states.is_empty() { "ok".into() } else { states.join("; ") }
}

fn in_json(member: &pb::FilesMember) -> Value {
    let report = member.report.as_ref();
    json!({
        "id": member.id,
        "name": member.name,
        "volumes": member.volumes,
        "joining": member.joining,
        "leaving": member.leaving,
        "answers": report.is_some(),
        "blocks": report.map(|report| report.blocks),
        "bytes": report.map(|report| report.bytes),
        "full": report.map(|report| report.full),
        "missing": report.map(|report| report.missing),
        "fetched": report.map(|report| report.fetched),
        "handed_over": report.map(|report| report.handed_over),
        "swept": report.map(|report| report.swept),
        "damaged": report.map(|report| report.damaged),
        "scrubbing": report.map(|report| report.scrubbing),
        "scrubbed": report.map(|report| report.scrubbed),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_under_way_is_shown_with_its_progress() {
        let idle = pb::FilesReport { blocks: 30, ..Default::default() };
        let busy = pb::FilesReport { missing: 10, full: true, scrubbing: true, scrubbed: 7, ..idle };
        let member =
            |report, joining, leaving| pb::FilesMember { report, joining, leaving, ..Default::default() };
        let members = vec![member(Some(idle), 0, 0), member(Some(busy), 1, 2), member(None, 0, 0)];
        let busy = "full; joining 1 volume; fetching (has 75 %); handing over 2 volumes; scrubbing (7 of 30)";
        assert_eq!(members.iter().map(state).collect::<Vec<_>>(), ["ok", busy, "no answer"]);
        assert_eq!(
            summary(&pb::FilesStatusResponse { members, volumes: 64, moving: 3 }),
            "64 volumes: 1 member not answering, 1 member full, 10 blocks missing, 3 volumes moving."
        );
    }
}
