//! `quorate recover`: prints the plan for recovering from the permanent loss of members. With `--apply`, it
//! also carries out the plan.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_api::proto::quorate::affected_group::Fate;
use quorate_cli::counted;
use quorate_client::{Client, ClientError};
use quorate_s3_ctl::lost::{Losses, bucket_names};
use serde_json::json;

use super::findings::{Findings, group_name, is_unavailable};
use super::view::View;
use crate::commands::Context;
use crate::commands::names::{MemberArgument, Names};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Recover keyspaces, buckets, caches, virtual hosts and shards of topics that have lost most of their
/// replicas for good
///
/// Without --apply, this only prints the plan. Each of them that has no majority continues from its most
/// up-to-date remaining replica. Writes that only the lost members had are gone.
#[derive(Debug, Clone, clap::Args)]
pub struct Recover {
    /// Names or ids of the lost members. You can leave out members that are already removed
    members: Vec<MemberArgument>,
    /// Carry out the plan. The lost members are removed, and cannot rejoin the cluster
    #[arg(long)]
    apply: bool,
}

impl Recover {
    pub(in crate::commands) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let names = Names::read(context).await?;
        let request = pb::RecoverRequest { lost: names.resolve_all(&self.members)?, apply: self.apply };
        let calls =
            Context { client: majority(&context.client.without_end(), &request.lost).await?, ..*context };
        // The search for the majority must not use up the time for the plan.
        let context = &Context { client: calls.client.for_one_command(), ..*context };
        let plan = calls.client.write(&request).await?;
        let group = |group: &pb::AffectedGroup| {
            let fate = group.fate().as_str_name().to_lowercase();
            json!({ "kind": group.kind, "name": group.name, "fate": fate, "member": group.member })
        };
        let groups = Vec::from_iter(plan.groups.iter().map(group));
        let mut json = json!({ "applied": self.apply, "lost": plan.lost, "groups": groups });
        let mut lines = sentences(&plan, &names);
        if plan.groups.iter().any(|group| group.kind == "cache") {
            let warnings = of_cache_shards(context, &plan).await;
            json["cache_warnings"] = json!(warnings);
            lines.extend(warnings);
        }
        if !(self.apply || plan.groups.is_empty() && plan.lost.is_empty()) {
            let losses = lost_objects(context, &plan).await?;
            json["losses"] = losses.json();
            lines.extend(losses.sentences());
        }
        context.output.show(&(&plan, json), lines.join("\n") + "\n")?;
        let has_work = !plan.lost.is_empty() || with_fate(&plan, Fate::Rebuilt).next().is_some();
        match (has_work, self.apply) {
            (false, _) => {}
            (true, false) => {
                eprintln!(
                    "Switch the lost members off: if they are only cut off, they may still take writes."
                );
                eprintln!("Nothing has changed. To carry this out, repeat the command with --apply.");
            }
            (true, true) => {
                context.until_moved(await_rebuilds(&calls, &plan)).await?;
                eprintln!(
                    "Recovered. Add members in the place of the lost ones, and see `quorate status` and \
                     `quorate files lost`. Where a group may lack its last writes, withdraw again the users, keys \
                     and passwords that you withdrew just before the loss."
                );
            }
        }
        Ok(())
    }
}

/// Returns a client of a member of the majority, if one answers. Fails if one of `lost` is only cut off.
async fn majority(client: &Client, lost: &[u64]) -> Result<Client, ClientError> {
    let request = pb::ClusterStatusRequest::default();
    let mut view = View::ask(client, &request).await?;
    // Unlike a read, the recovery would not go on to the next endpoint.
    if view.client.endpoints().len() > 1 && !view.status.minority {
        view.choose_among(client.endpoints(), &request).await;
    }
    view.probe_missing().await;
    let findings = Findings::new(&view);
    findings.of_faults().iter().for_each(|sentence| eprintln!("{sentence}"));
    match view.cut_off().into_iter().find(|member| lost.contains(member)) {
        Some(member) => Err(ClientError::Input(format!(
            "member {} runs, so it is not lost: fix its network, or stop it first",
            findings.names.of(member)
        ))),
        None => Ok(view.client),
    }
}

fn with_fate(plan: &pb::RecoverResponse, fate: Fate) -> impl Iterator<Item = &pb::AffectedGroup> {
    plan.groups.iter().filter(move |group| group.fate() == fate)
}

/// Finds the lost objects of all buckets that have a replica left. If a bucket has no majority, this reads
/// the replica from which the plan would rebuild the bucket.
async fn lost_objects(context: &Context, plan: &pb::RecoverResponse) -> Result<Losses, ClientError> {
    let with_replica =
        |name: String| match plan.groups.iter().find(|group| group.kind == "bucket" && group.name == name) {
            Some(group) => (group.fate() == Fate::Rebuilt).then_some((name, group.member)),
            None => Some((name, 0)),
        };
    let buckets = bucket_names(context).await?.into_iter().filter_map(with_replica);
    Ok(Losses::find(context, buckets.collect(), &plan.lost).await)
}

fn sentences(plan: &pb::RecoverResponse, names: &Names) -> Vec<String> {
    let mut lines = Vec::new();
    if !plan.lost.is_empty() {
        lines.push(format!("Lost members: {}", names.list(&plan.lost)));
    }
    for group in with_fate(plan, Fate::Rebuilt) {
        let what = group_name(&group.kind, &group.name);
        let member = names.of(group.member);
        lines.push(format!("Continues from {member}, perhaps without its last writes: {what}"));
    }
    let (volumes, groups): (Vec<_>, Vec<_>) = with_fate(plan, Fate::Lost).partition(|it| it.kind == "volume");
    for group in groups {
        lines.push(format!(
            "Has no replica left, and needs a backup: {}",
            group_name(&group.kind, &group.name)
        ));
    }
    if !volumes.is_empty() {
        let volumes = counted(volumes.len() as u64, "volume");
        lines.push(format!("No copy is left of {volumes}"));
    }
    // The name of a coded volume ends in its code.
    for (is_coded, what) in [(false, "A minority of the copies is"), (true, "Too few fragments are")] {
        let incomplete = with_fate(plan, Fate::Incomplete).filter(|it| it.name.contains('+') == is_coded);
        if let count @ 1.. = incomplete.count() {
            lines.push(format!("{what} left of {}", counted(count as u64, "volume")));
        }
    }
    if plan.groups.is_empty() {
        lines.push("Every keyspace, bucket, cache, virtual host, shard and volume has a majority".into());
    }
    lines.extend(of_topics(plan).into_iter().map(String::from));
    lines
}

/// A failure is only reported, since the plan may have been applied.
async fn of_cache_shards(context: &Context, plan: &pb::RecoverResponse) -> Vec<String> {
    let is_lost = |name: &str| {
        let group = plan.groups.iter().find(|group| group.kind == "cache" && group.name == name);
        group.map(|group| group.fate() == Fate::Lost)
    };
    match context.client.read(&pb::CacheListRequest::default()).await {
        Ok(listed) => quorate_redis_ctl::lost_slots(&listed.caches, &is_lost),
        Err(error) => vec![format!("The slots of caches are unknown (see `quorate cache shards`): {error}")],
    }
}

/// Returns sentences that explain how the recovery plan affects topics.
fn of_topics(plan: &pb::RecoverResponse) -> Vec<&'static str> {
    let has = |kind: &str, fate| with_fate(plan, fate).any(|group| group.kind == kind);
    let mut lines = Vec::new();
    if has("shard", Fate::Rebuilt) {
        lines.push(
            "The partitions of these shards continue at much higher offsets, so that no new record gets the \
             offset of a lost one. Their transactional producers are fenced, and must start again",
        );
    }
    if has("shard", Fate::Lost) {
        lines.push(
            "After the recovery, `quorate topic reset-lost` gives up the shards that have no replica left",
        );
    }
    if !lines.is_empty() && (has("volume", Fate::Lost) || has("volume", Fate::Incomplete)) {
        lines.push(
            "After the recovery, `quorate files lost` lists the records of topics that have lost blocks",
        );
    }
    lines
}

/// Waits until all groups that the plan rebuilds are available again.
async fn await_rebuilds(context: &Context, plan: &pb::RecoverResponse) -> Result<(), ClientError> {
    let rebuilt: BTreeSet<_> = with_fate(plan, Fate::Rebuilt).map(|it| (&it.kind, &it.name)).collect();
    let mut told = rebuilt.len();
    loop {
        let status = super::status(context).await?;
        let is_pending =
            |it: &&pb::GroupHealth| is_unavailable(it) && rebuilt.contains(&(&it.kind, &it.name));
        match status.groups.iter().filter(is_pending).count() {
            0 => return Ok(()),
            pending if pending < told => {
                eprintln!("{} of {} serve again", rebuilt.len() - pending, rebuilt.len());
                told = pending;
            }
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
