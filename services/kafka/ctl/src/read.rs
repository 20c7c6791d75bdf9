//! `quorate topic read`.

use std::ops::Range;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_api::proto::quorate as pb;
use quorate_cli::{Context, interrupted};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::{choose, numbered, unanswered};

/// How long the member waits for new records before it sends an empty response.
const WAIT_MS: u32 = 500;

/// The maximum number of retries of a read that returns nothing before the partition's end. Such a read can
/// happen if a replica lags.
const MAX_RETRIES: u32 = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The factor by which the search for the last records widens its steps.
const GROWTH: u64 = 16;

/// Print the records of a topic, one value on each line
///
/// The partitions are read one after the other. No consumer group is used, and no offset is committed. With
/// `-w json`, each line is an object with the partition, offset, timestamp, key, value and headers of one
/// record. Keys, values and the values of headers are then in base64.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Read {
    name: String,
    /// Read only this partition
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    /// Begin at this offset in each partition, or at the partition's start if that is later
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    from: Option<i64>,
    /// Begin this many records before the end of each partition
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    last: Option<u64>,
    /// Stop after this many records
    #[arg(long, value_name = "NUMBER")]
    limit: Option<u64>,
    /// Do not stop at the end, but wait for new records
    #[arg(long, short)]
    follow: bool,
    /// Print each record's key and this text before its value
    #[arg(long, value_name = "TEXT")]
    key_separator: Option<String>,
}

fn in_json(record: &pb::TopicRecord) -> Value {
    let header = |it: &pb::TopicHeader| json!({ "name": String::from_utf8_lossy(&it.name), "value": STANDARD.encode(&it.value) });
    json!({
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": record.timestamp_ms,
        "key": (record.has_empty_key || !record.key.is_empty()).then(|| STANDARD.encode(&record.key)),
        "value": (!record.is_tombstone).then(|| STANDARD.encode(&record.value)),
        "headers": Vec::from_iter(record.headers.iter().map(header)),
    })
}

impl Read {
    pub(super) async fn run(mut self, context: &Context) -> Result<(), ClientError> {
        let context = &context.without_end();
        tokio::select! {
            result = self.read(context) => result,
            () = interrupted() => Ok(()),
        }
    }

    async fn read(&mut self, context: &Context) -> Result<(), ClientError> {
        let request = pb::TopicGetRequest { name: self.name.clone(), without_offsets: false };
        let topic = context.client.read(&request).await?;
        let mut positions = Vec::new();
        let mut silent = Vec::new();
        for number in choose(&topic, self.partition)? {
            let partition = &topic.partitions[number as usize];
            if !partition.answers {
                silent.push(number);
                continue;
            }
            let pb::TopicPartition { start_offset, stable_offset, end_offset, .. } = *partition;
            let offset = match self.last {
                Some(count) => self.find_last(context, number, start_offset..stable_offset, count).await?,
                None => self.from.unwrap_or(0).max(start_offset).min(end_offset),
            };
            let first = pb::TopicPosition { partition: number, offset };
            positions.push(self.print_until(context, first, partition.stable_offset).await?);
        }
        if !silent.is_empty() {
            return Err(unanswered(&numbered("partition", &silent)));
        }
        while self.follow && self.limit != Some(0) && !positions.is_empty() {
            self.print_next(context, &mut positions).await?;
            // The member fills its response in the order of the request's partitions. Rotate them, so that no
            // partition is starved.
            positions.rotate_left(1);
        }
        Ok(())
    }

    /// Prints the records of one partition up to `end` or the limit, and returns the position after them.
    async fn print_until(
        &mut self,
        context: &Context,
        mut position: pb::TopicPosition,
        end: i64,
    ) -> Result<pb::TopicPosition, ClientError> {
        while position.offset < end && self.limit != Some(0) {
            let (mut records, next) = self.page(context, position).await?;
            records.retain(|record| record.offset < end);
            self.print(context, &records)?;
            position.offset = next.min(end);
        }
        Ok(position)
    }

    /// Returns the first records from a position before the partition's end, and the offset of the next page.
    async fn page(
        &self,
        context: &Context,
        from: pb::TopicPosition,
    ) -> Result<(Vec<pb::TopicRecord>, i64), ClientError> {
        let request = pb::TopicReadRequest { name: self.name.clone(), from: vec![from], wait_ms: WAIT_MS };
        for _ in 0..=MAX_RETRIES {
            let pb::TopicReadResponse { records, gap_ends } = context.client.read(&request).await?;
            let next = records.last().map(|last| last.offset + 1).or(gap_ends.first().map(|end| end.offset));
            if let Some(next) = next.filter(|next| *next > from.offset) {
                return Ok((records, next));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let pb::TopicPosition { partition, offset } = from;
        Err(ClientError::Input(format!("partition {partition} returns no records from offset {offset} on")))
    }

    /// Returns the offset from which `offsets` has `count` committed records, or else its start.
    ///
    /// Offsets have gaps of any size, and pages can only be read forwards. So this steps back ever further,
    /// and bisects what lies between a page and the offsets that it has counted.
    async fn find_last(
        &self,
        context: &Context,
        partition: u32,
        offsets: Range<i64>,
        mut count: u64,
    ) -> Result<i64, ClientError> {
        let Range { start, mut end } = offsets;
        let mut step = count;
        // The pages that do not reach `end` yet, in order, each with the offsets of its records.
        let mut pages: Vec<(Range<i64>, Vec<i64>)> = Vec::new();
        while count > 0 && start < end {
            let offset = match pages.last() {
                Some((covered, _)) => covered.end.midpoint(end),
                None => end.saturating_sub_unsigned(step).max(start),
            };
            step = step.saturating_mul(GROWTH);
            let (records, next) = self.page(context, pb::TopicPosition { partition, offset }).await?;
            pages.push((offset..next, records.iter().map(|it| it.offset).filter(|it| *it < end).collect()));
            while let Some((covered, found)) = pages.pop_if(|(covered, _)| covered.end >= end) {
                if let Some(surplus) = (found.len() as u64).checked_sub(count) {
                    return Ok(found[surplus as usize]);
                }
                count -= found.len() as u64;
                end = covered.start;
            }
        }
        Ok(end)
    }

    /// Prints the records of one response, and advances the read offsets of their partitions.
    async fn print_next(
        &mut self,
        context: &Context,
        positions: &mut [pb::TopicPosition],
    ) -> Result<(), ClientError> {
        let request =
            pb::TopicReadRequest { name: self.name.clone(), from: positions.into(), wait_ms: WAIT_MS };
        let pb::TopicReadResponse { records, gap_ends } = context.client.read(&request).await?;
        let after_gaps = gap_ends.iter().map(|end| (end.partition, end.offset));
        for (partition, offset) in after_gaps.chain(records.iter().map(|it| (it.partition, it.offset + 1))) {
            if let Some(position) = positions.iter_mut().find(|it| it.partition == partition) {
                position.offset = offset;
            }
        }
        self.print(context, &records)
    }

    fn print(&mut self, context: &Context, records: &[pb::TopicRecord]) -> Result<(), ClientError> {
        for record in records.iter().take(self.limit.map_or(usize::MAX, |limit| limit as usize)) {
            let key = self.key_separator.as_ref().map(|text| [&record.key[..], text.as_bytes()].concat());
            let line = [&key.unwrap_or_default()[..], &record.value[..], b"\n"].concat();
            context.output.show(&(record, in_json(record)), line)?;
        }
        self.limit = self.limit.map(|limit| limit.saturating_sub(records.len() as u64));
        Ok(())
    }
}
