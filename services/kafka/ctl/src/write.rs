//! `quorate topic write`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Read, Stdin};

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_api::topics::partition_for;
use quorate_cli::{Context, bytes_of, counted};
use quorate_client::ClientError;
use serde_json::json;

use super::{choose, outline, pair};

/// The size limit for combining records into one batch. It is also the buffer size for standard input.
const BATCH_BYTES: usize = 256 << 10;

/// An upper bound on the encoding overhead of one batch, one record, or one record header.
const OVERHEAD_BYTES: usize = 64;

/// The limit on the length of an input line. No topic accepts a longer record.
const MAX_LINE_BYTES: u64 = 8 << 20;

/// Append records to a topic: the arguments, or else the lines of standard input
///
/// A record with a key goes to the partition that Kafka's Java client would choose. The records without a key
/// all go to one partition, so they keep their order.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Write {
    name: String,
    /// The value of each record
    values: Vec<OsString>,
    /// Write all records to this partition
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
    /// The key of all records
    #[arg(long, value_name = "KEY")]
    record_key: Option<OsString>,
    /// Take what comes before the first occurrence of this text as a record's key
    #[arg(long, value_name = "TEXT", conflicts_with = "record_key", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// A header of all records; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    header: Vec<(String, String)>,
}

/// Waits for one line, and returns it together with any further complete lines that are already buffered.
/// Returns an empty list at the end of the input.
fn read_lines(input: &mut BufReader<Stdin>) -> io::Result<Vec<Bytes>> {
    let mut lines = Vec::new();
    while lines.is_empty() || input.buffer().contains(&b'\n') {
        let mut line = Vec::new();
        match input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? as u64 {
            0 => break,
            MAX_LINE_BYTES => return Err(io::Error::other("a line has 8 MiB or more")),
            _ => _ = line.pop_if(|last| *last == b'\n'),
        }
        lines.push(line.into());
    }
    Ok(lines)
}

fn weight(record: &pb::TopicRecord) -> usize {
    let headers: usize =
        record.headers.iter().map(|it| OVERHEAD_BYTES + it.name.len() + it.value.len()).sum();
    OVERHEAD_BYTES + record.key.len() + record.value.len() + headers
}

struct Writer<'a> {
    command: &'a Write,
    context: Context,
    /// The partitions that records may go to.
    partitions: Vec<u32>,
    batch_bytes: usize,
    /// The number of records that have been acknowledged.
    written: u64,
}

impl Write {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let topic = outline(context, &self.name).await?;
        let limit = topic.settings.iter().find(|setting| setting.name == "max.message.bytes");
        let limit = limit.and_then(|setting| setting.value.parse().ok()).unwrap_or(BATCH_BYTES);
        let mut writer = Writer {
            command: &self,
            context: context.without_end(),
            partitions: choose(&topic, self.partition)?,
            batch_bytes: limit.min(BATCH_BYTES),
            written: 0,
        };
        let result = match self.values.is_empty() {
            true => writer.write_input().await,
            false => writer.write(self.values.iter().map(bytes_of).collect()).await,
        };
        let text = format!("{} written\n", counted(writer.written, "record"));
        if result.is_ok() || writer.written > 0 {
            context.output.show(&json!({ "written": writer.written }), text)?;
        }
        result
    }

    /// Splits an input line into the record's key and value.
    fn split(&self, line: Bytes) -> Result<(Option<Bytes>, Bytes), ClientError> {
        let Some(separator) = &self.key_separator else {
            return Ok((self.record_key.as_ref().map(bytes_of), line));
        };
        match line.windows(separator.len()).position(|window| window == separator.as_bytes()) {
            Some(at) => Ok((Some(line.slice(..at)), line.slice(at + separator.len()..))),
            None => Err(ClientError::Input(format!(
                "this record lacks the key separator {separator:?}: {:.100}",
                String::from_utf8_lossy(&line)
            ))),
        }
    }
}

impl Writer<'_> {
    async fn write_input(&mut self) -> Result<(), ClientError> {
        let failed = |error| ClientError::Io { what: "reading standard input".into(), error };
        let mut input = BufReader::with_capacity(BATCH_BYTES, io::stdin());
        loop {
            // Read the input on another thread, so that the runtime can keep the connection alive meanwhile.
            let read = tokio::task::spawn_blocking(move || (read_lines(&mut input), input));
            let lines;
            (lines, input) = read.await.map_err(|error| failed(error.into()))?;
            match lines.map_err(failed)? {
                lines if lines.is_empty() => return Ok(()),
                lines => self.write(lines).await?,
            }
        }
    }

    async fn write(&mut self, lines: Vec<Bytes>) -> Result<(), ClientError> {
        let header =
            |(name, value): (String, String)| pb::TopicHeader { name: name.into(), value: value.into() };
        let headers = Vec::from_iter(self.command.header.iter().cloned().map(header));
        let mut by_partition: BTreeMap<u32, Vec<pb::TopicRecord>> = BTreeMap::new();
        for line in lines {
            let (key, value) = self.command.split(line)?;
            let chosen = partition_for(key.as_deref(), std::process::id(), self.partitions.len() as u32);
            let partition = self.partitions[chosen as usize];
            by_partition.entry(partition).or_default().push(pb::TopicRecord {
                has_empty_key: key.as_ref().is_some_and(Bytes::is_empty),
                key: key.unwrap_or_default(),
                value,
                headers: headers.clone(),
                ..Default::default()
            });
        }
        for (partition, records) in by_partition {
            let mut records = records.into_iter().peekable();
            while let Some(first) = records.next() {
                let mut bytes = OVERHEAD_BYTES + weight(&first);
                let mut batch = vec![first];
                while let Some(next) = records.next_if(|next| bytes + weight(next) <= self.batch_bytes) {
                    bytes += weight(&next);
                    batch.push(next);
                }
                let request =
                    pb::TopicWriteRequest { name: self.command.name.clone(), partition, records: batch };
                self.context.client.write(&request).await?;
                self.written += request.records.len() as u64;
            }
        }
        Ok(())
    }
}
