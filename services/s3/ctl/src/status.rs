//! `quorate files status`: the members, the work in progress, and the buckets.
//!
//! The members are shown even if the buckets cannot be listed, since an operator needs to see the members
//! most urgently when the cluster has no majority.

use std::collections::BTreeSet;

use quorate_api::proto::quorate as pb;
use quorate_cli::Context;
use quorate_cli::names::Names;
use quorate_cli::output::with_commas;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::{buckets, bytes, counted, erasure, master_keys};

const COLUMNS: [&str; 8] = ["ID", "NAME", "VOLUMES", "BLOCKS", "SIZE", "MISSING", "DAMAGED", "STATE"];

/// Reads one number from each member's report with `figure`, and returns the sum. Members that do not answer
/// are left out.
pub fn total(status: &pb::FilesStatusResponse, figure: fn(&pb::FilesReport) -> u64) -> u64 {
    let reports = status.members.iter().filter_map(|member| member.report.as_ref());
    reports.map(figure).fold(0, u64::saturating_add)
}

/// `quorate files status` warns about a member whose clock is off by more than this. A synchronised clock is
/// far more accurate.
const MAX_CLOCK_OFFSET_MS: u64 = 60_000;

/// Reads one number from each member's health report with `figure`, and returns the sum.
pub(super) fn health_total(status: &pb::FilesStatusResponse, figure: fn(&pb::FilesHealth) -> u64) -> u64 {
    let healths = status.members.iter().filter_map(|member| member.health.as_ref());
    healths.map(figure).fold(0, u64::saturating_add)
}

/// Returns the buckets that at least one member reports as not answering.
pub(super) fn silent_buckets(status: &pb::FilesStatusResponse) -> Vec<&str> {
    let healths = status.members.iter().filter_map(|member| member.health.as_ref());
    let names = healths.flat_map(|health| &health.silent_buckets).map(String::as_str);
    BTreeSet::from_iter(names).into_iter().collect()
}

/// Returns true if a member answers, but has not finished counting its missing blocks. Such a member may lack
/// more blocks than it reports.
fn is_uncounted(member: &pb::FilesMember) -> bool {
    member.report.is_some() && !member.health.as_ref().is_some_and(|health| health.counted)
}

pub(super) async fn show(context: &Context) -> Result<(), ClientError> {
    let context = &context.without_end();
    let request = pb::FilesStatusRequest {};
    let (status, listed) = tokio::join!(context.client.read(&request), buckets::list(context));
    let mut status = status?;
    status.members.sort_by(|a, b| a.name.cmp(&b.name));
    let lacking = Vec::from_iter(listed.iter().flat_map(|listed| master_keys::lacking(&status, listed)));
    let listed = listed.map(|listed| listed.buckets);
    let json = json!({
        "members": status.members.iter().map(in_json).collect::<Vec<_>>(),
        "volumes": status.volumes,
        "moving": status.moving,
        "erasure": status.erasure.as_ref().map(erasure::in_json),
        "missing_master_keys": master_keys::in_json(&lacking),
        "buckets": listed.as_ref().ok().map(|listed| listed.iter().map(buckets::in_json).collect::<Vec<_>>()),
    });
    let rows: Vec<Vec<String>> = status.members.iter().map(row).collect();
    let mut text = format!("{}\n{}\n", context.output.rows(&COLUMNS, &rows, with_commas), summary(&status));
    text.extend(status.erasure.as_ref().map(erasure::in_words));
    text += &master_keys::in_words(&lacking);
    let named = status.members.iter().filter(|_| context.output.is_table());
    let names: Names = named.map(|member| (member.id, member.name.clone())).collect();
    let rows: Vec<Vec<String>> = listed.iter().flatten().map(|bucket| buckets::row(bucket, &names)).collect();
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
    let without_report = || status.members.iter().filter(|member| member.report.is_none());
    let older = without_report().filter(|member| member.older_release).count() as u64;
    let silent = without_report().count() as u64 - older;
    let uncounted = status.members.iter().filter(|member| is_uncounted(member)).count() as u64;
    let of_buckets = status.members.iter().filter_map(|member| member.buckets.as_ref());
    let differing = BTreeSet::from_iter(of_buckets.flat_map(|it| it.diverged.iter().chain(&it.disputed)));
    let troubles = [
        (differing.len() as u64, "bucket", "whose replicas differ"),
        (silent, "member", "not answering"),
        (older, "member", "of an older release"),
        (total(status, |report| report.full.into()), "member", "full"),
        (health_total(status, |health| (!health.disk_failure.is_empty()).into()), "disk", "unusable"),
        (total(status, |report| report.missing), "block", "missing"),
        (uncounted, "member", "with an unknown number of missing blocks"),
        (status.moving.into(), "volume", "moving"),
    ];
    let troubles = troubles.into_iter().filter(|(count, ..)| *count > 0);
    let troubles: Vec<String> =
        troubles.map(|(count, noun, what)| format!("{} {what}", counted(count, noun))).collect();
    let state =
        if troubles.is_empty() { "nothing is known to be missing".into() } else { troubles.join(", ") };
    let mut text = format!("{}: {state}.", counted(status.volumes.into(), "volume"));
    let silent = silent_buckets(status);
    if !silent.is_empty() {
        let names = silent.join(", ");
        text += &format!("\nThe blocks of groups without a majority cannot be counted or swept: {names}.");
    }
    text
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
        figure(|report| report.missing.to_string()) + if is_uncounted(member) { "?" } else { "" },
        figure(|report| report.damaged.to_string()),
        state(member),
    ]
}

fn state(member: &pb::FilesMember) -> String {
    let Some(report) = &member.report else {
        return if member.older_release { "older release" } else { "no answer" }.into();
    };
    let (volumes, blocks) = (|count: u32| counted(count.into(), "volume"), u128::from(report.blocks));
    let percent = || blocks * 100 / (blocks + u128::from(report.missing));
    let health = member.health.clone().unwrap_or_default();
    // Some overhead is normal, because pack files have tables and their blocks are aligned.
    let is_wasteful = health.used_bytes / 2 > report.bytes + (32 << 20);
    let pb::BucketsReport { diverged, disputed, .. } = member.buckets.clone().unwrap_or_default();
    let states = [
        (!diverged.is_empty()).then(|| format!("diverged ({})", diverged.join(" "))),
        (!disputed.is_empty()).then(|| format!("disputed ({})", disputed.join(" "))),
        (!health.disk_failure.is_empty()).then(|| format!("disk unusable ({})", health.disk_failure)),
        health.stalled.then(|| "disk stalls".into()),
        (health.unreadable > 0).then(|| counted(health.unreadable, "failed read")),
        report.full.then(|| "full".into()),
        is_wasteful.then(|| format!("takes {} on the disk", bytes(health.used_bytes))),
        (health.clock_offset_ms.unsigned_abs() > MAX_CLOCK_OFFSET_MS)
            .then(|| format!("clock off by {:+} s", health.clock_offset_ms / 1000)),
        is_uncounted(member).then(|| match &member.health {
            None => "unknown (needs level 6)".into(),
            Some(health) if health.silent_buckets.is_empty() => "unknown (counting)".into(),
            Some(_) => "unknown (groups do not answer)".into(),
        }),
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
    let (report, health) = (member.report.as_ref(), member.health.as_ref());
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
        "counted": health.is_some_and(|health| health.counted),
        "silent_buckets": health.map(|health| &health.silent_buckets),
        "disk_failure": health.map(|health| &health.disk_failure).filter(|failure| !failure.is_empty()),
        "failed_reads": health.map(|health| health.unreadable),
        "used_bytes": health.map(|health| health.used_bytes),
        "clock_offset_ms": health.map(|health| health.clock_offset_ms),
        "diverged": member.buckets.as_ref().map(|buckets| &buckets.diverged),
        "disputed": member.buckets.as_ref().map(|buckets| &buckets.disputed),
        "state": state(member),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_under_way_is_shown_with_its_progress() {
        let idle = pb::FilesReport { blocks: 30, ..Default::default() };
        let busy = pb::FilesReport { missing: 10, full: true, scrubbing: true, scrubbed: 7, ..idle };
        let health = || Some(pb::FilesHealth { counted: true, ..Default::default() });
        let member = |report, joining, leaving| pb::FilesMember {
            report,
            joining,
            leaving,
            health: health(),
            ..Default::default()
        };
        let members = vec![member(Some(idle), 0, 0), member(Some(busy), 1, 2), member(None, 0, 0)];
        let busy = "full; joining 1 volume; fetching (has 75 %); handing over 2 volumes; scrubbing (7 of 30)";
        assert_eq!(members.iter().map(state).collect::<Vec<_>>(), ["ok", busy, "no answer"]);
        assert_eq!(
            summary(&pb::FilesStatusResponse { members, volumes: 64, moving: 3, erasure: None }),
            "64 volumes: 1 member not answering, 1 member full, 10 blocks missing, 3 volumes moving."
        );
        let members = vec![pb::FilesMember { older_release: true, ..Default::default() }];
        assert_eq!(
            summary(&pb::FilesStatusResponse { members, volumes: 64, moving: 0, erasure: None }),
            "64 volumes: 1 member of an older release."
        );
    }

    #[test]
    fn what_is_not_known_is_never_ok() {
        let member =
            |health| pb::FilesMember { report: Some(Default::default()), health, ..Default::default() };
        let sound = || pb::FilesHealth { counted: true, ..Default::default() };
        let healths = [
            (None, "unknown (needs level 6)"),
            (Some(Default::default()), "unknown (counting)"),
            (
                Some(pb::FilesHealth { silent_buckets: vec!["b".into()], ..Default::default() }),
                "unknown (groups do not answer)",
            ),
            (
                Some(pb::FilesHealth { disk_failure: "read-only".into(), unreadable: 2, ..sound() }),
                "disk unusable (read-only); 2 failed reads",
            ),
            (Some(pb::FilesHealth { clock_offset_ms: -90_000, ..sound() }), "clock off by -90 s"),
            (Some(pb::FilesHealth { used_bytes: 1_000_000_000, ..sound() }), "takes 1.0 GB on the disk"),
        ];
        let (members, states): (Vec<_>, Vec<_>) =
            healths.into_iter().map(|(health, state)| (member(health), state)).unzip();
        assert_eq!(members.iter().map(state).collect::<Vec<_>>(), states);
        assert_eq!(row(&members[1])[5], "0?");
        assert_eq!(
            summary(&pb::FilesStatusResponse { members, volumes: 64, moving: 0, erasure: None }),
            "64 volumes: 1 disk unusable, 3 members with an unknown number of missing blocks.\n\
             The blocks of groups without a majority cannot be counted or swept: b."
        );
    }
}
