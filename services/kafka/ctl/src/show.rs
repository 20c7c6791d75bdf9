//! `quorate topic list` and `quorate topic show`.

use quorate_api::proto::quorate as pb;
use quorate_cli::names::Names;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, bytes, counted};
use quorate_client::ClientError;
use serde_json::{Map, json};

use super::{numbered, unanswered};

pub(super) async fn list(context: &Context) -> Result<(), ClientError> {
    let answer = context.client.read(&pb::TopicListRequest::default()).await?;
    let one = |topic: &pb::TopicSummary| {
        let is_counted = topic.silent_partitions == 0;
        json!({
            "name": topic.name,
            "partitions": topic.partitions,
            "silent_partitions": topic.silent_partitions,
            "records": is_counted.then_some(topic.records),
            "bytes": is_counted.then_some(topic.bytes),
            "is_followed": topic.is_followed,
        })
    };
    let row = |topic: &pb::TopicSummary| {
        let [records, size] = match topic.silent_partitions {
            0 => [topic.records.to_string(), bytes(topic.bytes)],
            count => [format!("no answer for {}", counted(count.into(), "partition")), "-".into()],
        };
        vec![topic.name.clone(), topic.partitions.to_string(), records, size]
    };
    let json = json!({ "topics": Vec::from_iter(answer.topics.iter().map(one)) });
    let rows = Vec::from_iter(answer.topics.iter().map(row));
    context.output.show_rows(
        &(&answer, json),
        &["TOPIC", "PARTITIONS", "RECORDS", "SIZE"],
        &rows,
        with_commas,
    )
}

pub(super) async fn topic(context: &Context, name: String, shows_defaults: bool) -> Result<(), ClientError> {
    let answer =
        context.client.read(&pb::TopicGetRequest { name: name.clone(), without_offsets: false }).await?;
    let names = Names::for_table(context).await?;
    let partitions = || answer.partitions.iter().zip(0..);
    let settings = || answer.settings.iter().filter(|setting| shows_defaults || !setting.is_default);
    let one = |(partition, number): (&pb::TopicPartition, u32)| {
        json!({
            "partition": number,
            "shard": partition.shard,
            "replicas": partition.replicas,
            "answers": partition.answers,
            "start_offset": partition.answers.then_some(partition.start_offset),
            "end_offset": partition.answers.then_some(partition.end_offset),
            "bytes": partition.answers.then_some(partition.bytes),
        })
    };
    let row = |(it, number): (&pb::TopicPartition, u32)| {
        let [start, end, size] = match it.answers {
            true => [it.start_offset.to_string(), it.end_offset.to_string(), bytes(it.bytes)],
            false => ["no answer", "-", "-"].map(String::from),
        };
        vec![number.to_string(), start, end, size, it.shard.to_string(), names.list(&it.replicas)]
    };
    let json = json!({
        "name": name,
        "is_followed": answer.is_followed,
        "partitions": Vec::from_iter(partitions().map(one)),
        "settings": Map::from_iter(settings().map(|it| (it.name.clone(), json!(it.value)))),
    });
    let columns = ["PARTITION", "START", "END", "SIZE", "SHARD", "REPLICAS"];
    let mut text = context.output.rows(&columns, &Vec::from_iter(partitions().map(row)), with_commas);
    let rows = Vec::from_iter(settings().map(|it| vec![it.name.clone(), it.value.clone()]));
    if !rows.is_empty() {
        text += &format!("\n{}", context.output.rows(&["SETTING", "VALUE"], &rows, |row| row.join("=")));
    }
    if answer.is_followed {
        text += "\nIt follows another cluster, and refuses producers until `quorate topic follow --switch`\n";
    }
    context.output.show(&(&answer, json), text)?;
    let silent = Vec::from_iter(partitions().filter(|(it, _)| !it.answers).map(|(_, number)| number));
    if silent.is_empty() { Ok(()) } else { Err(unanswered(&numbered("partition", &silent))) }
}
