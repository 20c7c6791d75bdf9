//! Builds record batches for requests, and describes the record batches in answers.

use bytes::{BufMut, BytesMut};
use quorate_kafka::records::{self, Record};
use quorate_streams::batch::{HEADER_BYTES, Header};
use yaml_rust2::Yaml;

use super::layout::{escape, unescape};

const ZSTD: i64 = 4;
const APPEND_TIME: i16 = 1 << 3;

/// The fields of a batch's header that a request can overwrite, with their positions and sizes.
const FIELDS: [(&str, usize, usize); 9] = [
    ("BaseOffset", 0, 8),
    ("Magic", 16, 1),
    ("Attributes", 21, 2),
    ("LastOffsetDelta", 23, 4),
    ("MaxTimestamp", 35, 8),
    ("ProducerId", 43, 8),
    ("ProducerEpoch", 51, 2),
    ("Sequence", 53, 4),
    ("Count", 57, 4),
];

/// Builds a batch from its YAML description. Each item of `Values` becomes a record with the key `Key`. The
/// timestamps begin at `Time`, and are 10 ms apart. Entries named in [`FIELDS`] overwrite fields of the
/// header, and `Crc` overwrites the checksum. `Cut` is a number of bytes to remove from the end.
pub fn build(batch: &Yaml) -> Vec<u8> {
    let values = batch["Values"].as_vec().expect("values");
    let values = Vec::from_iter(values.iter().map(|value| value.as_str().map(unescape)));
    let times = (batch["Time"].as_i64().unwrap_or(1000)..).step_by(10);
    let records = values.iter().zip(times).map(|(value, timestamp)| Record {
        timestamp,
        key: batch["Key"].as_str().map(str::as_bytes),
        value: value.as_deref(),
        ..Record::default()
    });
    let mut bytes = BytesMut::from(&records::build(&Vec::from_iter(records), None)[..]);
    for (name, at, size) in FIELDS {
        if let Some(value) = batch[name].as_i64() {
            (&mut bytes[at..]).put_int(value, size);
        }
    }
    if batch["Attributes"].as_i64() == Some(ZSTD) {
        // Wrap the records in a Zstandard frame with one uncompressed block (RFC 8878, section 3.1.1).
        let content = bytes.split_off(HEADER_BYTES);
        bytes.put_slice(b"\x28\xb5\x2f\xfd\x20");
        bytes.put_u8(content.len().try_into().expect("a short batch"));
        bytes.put_uint_le((content.len() as u64) << 3 | 1, 3);
        bytes.put_slice(&content);
    }
    let mut bytes = records::seal(bytes).to_vec();
    if let Some(checksum) = batch["Crc"].as_i64() {
        (&mut bytes[17..]).put_int(checksum, 4);
    }
    bytes.truncate(bytes.len() - batch["Cut"].as_i64().unwrap_or(0) as usize);
    bytes
}

/// Describes each batch by its leader epoch, attributes, sequence number, greatest timestamp and records.
pub fn describe(mut bytes: &[u8]) -> Yaml {
    let mut batches = Vec::new();
    while let Some(header) = Header::parse(bytes) {
        let Some(batch) = bytes.split_off(..header.bytes) else { break };
        assert_eq!(records::seal(batch.into()), batch, "the checksum is wrong");
        let has_brokers_time = header.attributes & APPEND_TIME != 0 || header.is_control();
        let time = |time: i64| if has_brokers_time { "now".into() } else { time.to_string() };
        let epoch = i32::from_be_bytes(*batch[12..].first_chunk().expect("a header"));
        let Header { attributes, first_sequence, max_timestamp, .. } = header;
        let mut text = format!("e{epoch} a{attributes} s{first_sequence} t{}", time(max_timestamp));
        let visit = |Record { offset, timestamp, key, value, .. }: Record<'_>| {
            let [key, value] = [key, value].map(|bytes| bytes.map_or("-".into(), escape));
            text += &format!(" {offset}:{key}={value}@{}", time(timestamp));
        };
        records::for_each(batch, visit).expect("records");
        batches.push(Yaml::String(text));
    }
    batches.extend((!bytes.is_empty()).then(|| Yaml::String("part of a batch".into())));
    Yaml::Array(batches)
}
