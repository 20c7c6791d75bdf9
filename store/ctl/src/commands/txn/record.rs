//! The lines of `quorate txn` that append records to a topic, and their results.

use std::ffi::OsString;

use bytes::Bytes;
use quorate_api::proto::quorate as pb;
use quorate_cli::pair;
use serde_json::{Value, json};

use crate::commands::bytes_of;

#[derive(Debug, clap::Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
enum Line {
    Write {
        #[arg(allow_negative_numbers = true)]
        value: Option<OsString>,
        #[arg(long)]
        tombstone: bool,
        #[arg(long)]
        record_key: Option<OsString>,
        #[arg(long, value_parser = pair)]
        header: Vec<(String, String)>,
        #[arg(long)]
        partition: Option<u32>,
    },
}

pub(super) fn parse(line: &str) -> Result<pb::TransactionRecord, String> {
    let Line::Write { value, tombstone, record_key, header, partition } = super::parse_line(line)?;
    if value.is_some() == tombstone {
        return Err("a record needs either a value or --tombstone".into());
    }
    let key = record_key.as_ref().map(bytes_of);
    let to_header =
        |(name, value): (String, String)| pb::TopicHeader { name: name.into(), value: value.into() };
    Ok(pb::TransactionRecord {
        has_empty_key: key.as_ref().is_some_and(Bytes::is_empty),
        key: key.unwrap_or_default(),
        value: value.as_ref().map(bytes_of).unwrap_or_default(),
        is_tombstone: tombstone,
        headers: header.into_iter().map(to_header).collect(),
        partition: partition.unwrap_or(0),
        has_partition: partition.is_some(),
    })
}

pub(super) fn text(position: &pb::TopicPosition) -> String {
    match position.offset {
        ..0 => format!("\npartition {}, offset unknown\n", position.partition),
        offset => format!("\npartition {}, offset {offset}\n", position.partition),
    }
}

pub(super) fn json(position: &pb::TopicPosition) -> Value {
    json!({ "partition": position.partition, "offset": position.offset })
}
