//! `quorate topic groups`.

use std::collections::BTreeSet;

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::{numbered, unanswered};
use crate::commands::Context;
use crate::commands::output::with_commas;

/// List the consumer groups with their lag
///
/// The lag is the number of records from a group's committed offset to the end of the partition. Partitions
/// in which a group has never committed an offset do not count.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Groups {
    /// List only the groups that have committed offsets in this topic
    topic: Option<String>,
    /// Show the offset and the lag in each partition
    #[arg(long)]
    offsets: bool,
}

/// Returns the sum of the lags, or `None` if one is not known.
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

/// A client chooses the name of its group freely, so control characters are escaped.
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
        let client = context.client.without_end();
        let topic = self.topic.unwrap_or_default();
        let mut groups = Vec::new();
        let mut silent = BTreeSet::new();
        let mut position = Some(String::new());
        while let Some(after) = position {
            let page = client.read(&pb::ConsumerGroupListRequest { topic: topic.clone(), after }).await?;
            groups.extend(page.groups);
            silent.extend(page.silent_shards);
            position = Some(page.next).filter(|next| !next.is_empty());
        }
        let silent = Vec::from_iter(silent);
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
        match silent.is_empty() {
            true => Ok(()),
            false => Err(unanswered(&format!("the groups in {}", numbered("shard", &silent)))),
        }
    }
}
