//! `quorate topic groups` and `quorate topic rewind`.

use std::collections::BTreeSet;

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, counted};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::{choose, numbered, outline, unanswered};

/// List the consumer groups with their lag, delete one, or set its offsets
///
/// The lag is the number of records from a group's committed offset to the end of the partition. Partitions
/// in which a group has never committed an offset do not count. An offset past the end of its partition is
/// reported, and the exit code is then 1: see `quorate topic rewind`.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Groups {
    /// List only the groups that have committed offsets in this topic
    topic: Option<String>,
    /// Show the offset and the lag in each partition
    #[arg(long)]
    offsets: bool,
    /// Delete this group with its offsets. It must have no members
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["topic", "offsets", "reset", "to", "partition"])]
    delete: Option<String>,
    /// Set the offsets of this group in the topic. It must have no members, and is created if need be
    #[arg(long, value_name = "GROUP", requires_all = ["topic", "to"], conflicts_with = "offsets")]
    reset: Option<String>,
    /// Where the group continues: `start`, `end`, or an offset. An offset needs a single partition
    #[arg(long, value_name = "POSITION", requires = "reset", value_parser = position)]
    to: Option<i64>,
    /// Set the offset only in this partition
    #[arg(long, value_name = "NUMBER", requires = "reset")]
    partition: Option<u32>,
}

/// Parses the value of `--to` into an offset for `ConsumerGroupReset`: `start` is -2, and `end` is -1.
fn position(text: &str) -> Result<i64, &'static str> {
    match text {
        "start" => Ok(-2),
        "end" => Ok(-1),
        _ => text.parse().ok().filter(|offset| *offset >= 0).ok_or("write `start`, `end` or an offset"),
    }
}

/// Lower the committed offsets that are past the end of their partitions
///
/// A consumer that commits an offset which it has not reached makes its group skip the records up to there.
/// A recovery can leave such offsets too, but from level 8 on new records follow them. Without --apply, this
/// only prints the plan.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Rewind {
    /// Lower each of these offsets to the end of its partition
    #[arg(long)]
    apply: bool,
}

/// Returns the committed offsets that are past the end of their partitions, each with its consumer group.
fn past_end(groups: &[pb::ConsumerGroup]) -> Vec<(&pb::ConsumerGroup, &pb::CommittedOffset)> {
    let all = groups.iter().flat_map(|group| group.offsets.iter().map(move |offset| (group, offset)));
    all.filter(|(_, it)| it.answers && it.offset > it.end_offset).collect()
}

/// Reads all pages of a listing of consumer groups. Returns the groups, and the numbers of the shards that
/// did not answer.
async fn all_pages<F>(page: impl Fn(String) -> F) -> Result<(Vec<pb::ConsumerGroup>, Vec<u32>), ClientError>
where
    F: Future<Output = Result<pb::ConsumerGroupListResponse, ClientError>>,
{
    let mut groups = Vec::new();
    let mut silent = BTreeSet::new();
    let mut position = Some(String::new());
    while let Some(after) = position {
        let page = page(after).await?;
        groups.extend(page.groups);
        silent.extend(page.silent_shards);
        position = Some(page.next).filter(|next| !next.is_empty());
    }
    Ok((groups, Vec::from_iter(silent)))
}

fn check_answered(silent: &[u32]) -> Result<(), ClientError> {
    match silent {
        [] => Ok(()),
        _ => Err(unanswered(&format!("the groups in {}", numbered("shard", silent)))),
    }
}

/// Returns the total lag, or `None` if the lag of any partition is unknown.
fn lag(offsets: &[pb::CommittedOffset]) -> Option<u64> {
    offsets.iter().map(|offset| offset.answers.then_some(offset.lag)).sum()
}

fn lag_cell(offsets: &[pb::CommittedOffset]) -> String {
    lag(offsets).map_or("no answer".into(), |lag| lag.to_string())
}

fn in_json(group: &pb::ConsumerGroup) -> Value {
    let one = |it: &pb::CommittedOffset| {
        json!({
            "topic": it.topic,
            "partition": it.partition,
            "offset": it.offset,
            "end_offset": it.answers.then_some(it.end_offset),
            "lag": it.answers.then_some(it.lag),
        })
    };
    json!({
        "name": group.name,
        "state": group.state,
        "members": group.members,
        "lag": lag(&group.offsets),
        "offsets": Vec::from_iter(group.offsets.iter().map(one)),
    })
}

/// Returns a consumer group's name for printing. Clients can choose any name, so control characters are
/// escaped.
fn name_of(group: &pb::ConsumerGroup) -> String {
    group.name.escape_debug().to_string()
}

fn summary_row(group: &pb::ConsumerGroup) -> Vec<String> {
    let topics = BTreeSet::from_iter(group.offsets.iter().map(|offset| &*offset.topic));
    let topics = Vec::from_iter(topics).join(",");
    vec![name_of(group), group.state.clone(), group.members.to_string(), lag_cell(&group.offsets), topics]
}

fn offset_rows(group: &pb::ConsumerGroup) -> impl Iterator<Item = Vec<String>> {
    group.offsets.iter().map(|it| {
        let end = if it.answers { it.end_offset.to_string() } else { "-".into() };
        let lag = lag_cell(std::slice::from_ref(it));
        vec![name_of(group), it.topic.clone(), it.partition.to_string(), it.offset.to_string(), end, lag]
    })
}

impl Groups {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self {
            Groups { delete: Some(name), .. } => {
                context.client.write(&pb::ConsumerGroupDeleteRequest { name: name.clone() }).await?;
                let text = format!("Consumer group {} deleted\n", name.escape_debug());
                context.output.show(&json!({ "name": name }), text)
            }
            Groups { reset: Some(name), topic: Some(topic), to: Some(offset), partition, .. } => {
                let partitions = choose(&outline(context, &topic).await?, partition)?;
                if offset >= 0 && partitions.len() > 1 {
                    return Err(ClientError::Input(
                        "each partition has its own offsets: add --partition".into(),
                    ));
                }
                let to =
                    partitions.into_iter().map(|partition| pb::TopicPosition { partition, offset }).collect();
                let answer = context.client.write(&pb::ConsumerGroupResetRequest { name, topic, to }).await?;
                let one = |it: &pb::TopicPosition| json!({ "partition": it.partition, "offset": it.offset });
                let json = json!({ "offsets": Vec::from_iter(answer.offsets.iter().map(one)) });
                let row = |it: &pb::TopicPosition| vec![it.partition.to_string(), it.offset.to_string()];
                let rows = Vec::from_iter(answer.offsets.iter().map(row));
                context.output.show_rows(&json, &["PARTITION", "OFFSET"], &rows, with_commas)
            }
            _ => self.list(context).await,
        }
    }

    async fn list(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client.without_end();
        let topic = &self.topic.unwrap_or_default();
        let page = |after| async move {
            client.read(&pb::ConsumerGroupListRequest { topic: topic.clone(), after }).await
        };
        let (groups, silent) = all_pages(page).await?;
        let json = json!({ "groups": Vec::from_iter(groups.iter().map(in_json)), "silent_shards": silent });
        let (columns, rows): (&[&str], Vec<_>) = match self.offsets {
            true => (
                &["GROUP", "TOPIC", "PARTITION", "OFFSET", "END", "LAG"],
                groups.iter().flat_map(offset_rows).collect(),
            ),
            false => {
                (&["GROUP", "STATE", "MEMBERS", "LAG", "TOPICS"], groups.iter().map(summary_row).collect())
            }
        };
        context.output.show_rows(&json, columns, &rows, with_commas)?;
        let wrong = past_end(&groups);
        for (group, pb::CommittedOffset { topic, partition, offset, end_offset, .. }) in &wrong {
            eprintln!(
                "warning: group {} has committed offset {offset} in partition {partition} of topic {topic}, which \
                 ends at {end_offset}",
                name_of(group)
            );
        }
        check_answered(&silent)?;
        match wrong.len() as u64 {
            0 => Ok(()),
            count => Err(ClientError::Input(format!(
                "new records may be skipped because of {} past the end: see `quorate topic rewind`",
                counted(count, "offset")
            ))),
        }
    }
}

impl Rewind {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client.without_end();
        let apply = self.apply;
        let page = |after| async move {
            let answer = client.write(&pb::OffsetsRewindRequest { apply, after }).await;
            answer.map(|answer| answer.page.unwrap_or_default())
        };
        let (groups, silent) = all_pages(page).await?;
        let wrong = past_end(&groups);
        let mut offsets = Vec::new();
        let mut rows = Vec::new();
        for (group, pb::CommittedOffset { topic, partition, offset, end_offset, .. }) in &wrong {
            offsets.push(json!({
                "group": group.name,
                "topic": topic,
                "partition": partition,
                "offset": offset,
                "end_offset": end_offset,
            }));
            rows.push(vec![
                name_of(group),
                topic.clone(),
                partition.to_string(),
                offset.to_string(),
                end_offset.to_string(),
            ]);
        }
        let json = json!({ "applied": apply, "offsets": offsets, "silent_shards": silent });
        context.output.show_rows(
            &json,
            &["GROUP", "TOPIC", "PARTITION", "OFFSET", "END"],
            &rows,
            with_commas,
        )?;
        match (wrong.len() as u64, apply) {
            (0, _) => {}
            (_, false) => {
                eprintln!("Nothing has changed. To carry this out, repeat the command with --apply.")
            }
            (count, true) => eprintln!("Lowered {} to the end.", counted(count, "offset")),
        }
        for group in groups.iter().filter(|it| it.members > 0 && it.offsets.iter().any(|it| it.answers)) {
            eprintln!(
                "warning: group {} has members, which may commit their old offsets again",
                name_of(group)
            );
        }
        check_answered(&silent)?;
        match groups.iter().flat_map(|group| &group.offsets).find(|it| !it.answers) {
            Some(it) => Err(unanswered(&format!("partition {} of topic {}", it.partition, it.topic))),
            None => Ok(()),
        }
    }
}
