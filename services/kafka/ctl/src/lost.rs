//! `quorate topic reset-lost`, and the part of `quorate files lost` that concerns topics.

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, Force, LossReport, counted};
use quorate_client::progress::Progress;
use quorate_client::{Client, ClientError};
use serde_json::{Value, json};

use super::numbered;

/// Give up the shards that have no replica left, and replace them by empty ones
///
/// Partitions and consumer groups are spread over the shards. A shard has no replica
/// left when all its members have been removed by `quorate recover` or --force-new-cluster. Until it is
/// reset, its partitions are unavailable, and no move of volumes can finish. The offsets that groups have
/// committed in these partitions are set to 0, and new records get higher offsets than the lost ones. If the
/// catalog is lost too, the command needs --force, and deletes all topics and consumer groups. Without
/// --apply, this only prints the plan.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct ResetLost {
    /// Carry out the plan. This cannot be undone
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    force: Force,
}

impl ResetLost {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let plan = self.force.client(context).write(&pb::ShardsResetRequest { apply: self.apply }).await?;
        let topic = |topic: &pb::ResetTopic| json!({ "name": topic.name, "partitions": topic.partitions });
        let topics = Vec::from_iter(plan.topics.iter().map(topic));
        let json = json!({ "applied": self.apply, "shards": plan.shards, "catalog": plan.catalog, "topics": topics });
        context.output.show(&(&plan, json), sentences(&plan).join("\n") + "\n")?;
        match (plan.catalog || !plan.shards.is_empty(), self.apply) {
            (false, _) => {}
            (true, false) => {
                eprintln!("Nothing has changed. To carry this out, repeat the command with --apply.")
            }
            (true, true) => {
                eprintln!("Reset. The offsets that groups had committed in these partitions are now 0.")
            }
        }
        Ok(())
    }
}

fn sentences(plan: &pb::ShardsResetResponse) -> Vec<String> {
    if plan.catalog {
        return vec!["The catalog has no replica left: all topics and consumer groups are deleted".into()];
    }
    if plan.shards.is_empty() {
        return vec!["Every shard has a replica. For members that are lost, see `quorate recover`".into()];
    }
    let topic = |topic: &pb::ResetTopic| {
        let partitions = numbered("partition", &topic.partitions);
        format!("Loses its records, and continues at a higher offset: topic {}, {partitions}", topic.name)
    };
    let mut lines = vec![format!("No replica is left of {}", numbered("shard", &plan.shards))];
    lines.extend(plan.topics.iter().map(topic));
    lines.push("The consumer groups of these shards lose their committed offsets".into());
    lines
}

/// Searches all topics for records whose blocks no member has.
pub async fn lost_records(context: &Context) -> LossReport {
    let found = LostRecords::find(&context.client).await;
    LossReport {
        json: found.json(),
        text: found.text(context),
        summary: found.summary(),
        failures: found.failures,
    }
}

/// The result of searching topics for lost records.
#[derive(Default)]
struct LostRecords {
    /// The ranges of records that cannot be read, each with the name of its topic.
    ranges: Vec<(String, pb::LostRecords)>,
    /// Error messages for the topics and partitions that could not be searched.
    failures: Vec<String>,
}

impl LostRecords {
    /// Searches all topics for lost records. The result is empty if the member's release does not support
    /// topics.
    async fn find(client: &Client) -> LostRecords {
        let mut found = LostRecords::default();
        let topics = match client.read(&pb::TopicListRequest { without_offsets: true }).await {
            Ok(answer) => answer.topics,
            Err(error) if error.is_unimplemented() => Vec::new(),
            Err(error) => {
                return LostRecords { failures: vec![format!("topics were not examined: {error}")], ..found };
            }
        };
        let mut progress = Progress::default();
        for (pb::TopicSummary { name, .. }, number) in topics.iter().zip(1..) {
            progress.show(format!("examining topic {name} ({number} of {})", topics.len()));
            if let Err(error) = found.examine(client, name).await {
                found.failures.push(format!("topic {name} was not examined: {error}"));
            }
        }
        progress.clear();
        found
    }

    async fn examine(&mut self, client: &Client, topic: &str) -> Result<(), ClientError> {
        let mut silent = Vec::new();
        let mut from = Some(pb::TopicPosition::default());
        while from.is_some() {
            let page = client.read(&pb::TopicLossesRequest { name: topic.into(), from }).await?;
            page.lost.into_iter().for_each(|lost| self.add(topic, lost));
            silent.extend(page.silent_partitions);
            from = page.next;
        }
        let failure = format!("topic {topic} has no answer for {}", numbered("partition", &silent));
        self.failures.extend((!silent.is_empty()).then_some(failure));
        Ok(())
    }

    /// Adds a range of lost records. If it directly follows the previous range, the two are merged.
    fn add(&mut self, topic: &str, lost: pb::LostRecords) {
        match self.ranges.last_mut() {
            Some((name, last))
                if name == topic
                    && last.partition == lost.partition
                    && last.end_offset == lost.start_offset =>
            {
                last.end_offset = lost.end_offset;
            }
            _ => self.ranges.push((topic.into(), lost)),
        }
    }

    fn json(&self) -> Vec<Value> {
        let one = |(topic, it): &(String, pb::LostRecords)| {
            json!({
                "topic": topic,
                "partition": it.partition,
                "start_offset": it.start_offset,
                "end_offset": it.end_offset,
            })
        };
        self.ranges.iter().map(one).collect()
    }

    /// Formats the ranges of lost records as rows, preceded by a blank line. Returns an empty string if there
    /// are none.
    fn text(&self, context: &Context) -> String {
        let row = |(topic, it): &(String, pb::LostRecords)| {
            vec![
                topic.clone(),
                it.partition.to_string(),
                it.start_offset.to_string(),
                it.end_offset.to_string(),
            ]
        };
        match &Vec::from_iter(self.ranges.iter().map(row))[..] {
            [] => String::new(),
            rows => format!(
                "\n{}",
                context.output.rows(&["TOPIC", "PARTITION", "START", "END"], rows, with_commas)
            ),
        }
    }

    /// Returns a sentence that counts the lost ranges, if there are any. Their offsets do not tell the number
    /// of records.
    fn summary(&self) -> Option<String> {
        (!self.ranges.is_empty()).then(|| {
            format!(
                "no member has the blocks of {} of records, and consumers stop there: move their \
                 offsets to END, or see `quorate topic trim`",
                counted(self.ranges.len() as u64, "range")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_in_the_offsets_is_not_counted_as_lost_records() {
        let mut found = LostRecords::default();
        found.add("t", pb::LostRecords { partition: 0, start_offset: 0, end_offset: 1 << 52 });
        assert!(found.summary().is_some_and(|text| text.contains("of 1 range of records")));
    }
}
