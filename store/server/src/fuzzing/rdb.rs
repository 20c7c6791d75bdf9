//! Fuzzes the decoders of Redis's RDB files and of the payloads of `RESTORE`. The input is a file or a
//! payload, without its trailing checksum.

use quorate_rdb::{Item, Reader, Writer};
use quorate_resp::Frame;

use super::commands::{KEYS, Leader};

const CHECKSUM_BYTES: usize = 8;
const POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;

/// Sample `DUMP` payloads in Redis's compact encodings: LZF, an intset, a listpack and a ziplist.
const COMPACT: [&[u8]; 4] = [
    b"\0\xc3\x04\x04\0a\x20\0\x0b\0",
    b"\x0b\x0c\x02\0\0\0\x02\0\0\0\x01\0\x02\0\x0b\0",
    b"\x10\x0c\x0c\0\0\0\x02\0\x81a\x02\x01\x01\xff\x0b\0",
    b"\x0d\x10\x10\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf2\xff\x09\0",
];

/// Hashes with an expiring field: Valkey's form, and Redis's table and listpack.
const EXPIRING: [&[u8]; 3] = [
    b"\x16\x01\x01a\x01b\0\0\0\0\0\x08\0\0\x50\0",
    b"\x18\0\0\0\0\0\x08\0\0\x01\x01\x01a\x01b\x0c\0",
    b"\x19\0\0\0\0\0\x08\0\0\x16\x16\0\0\0\x03\0\x81a\x02\x01\x01\xf4\0\0\0\0\0\x08\0\0\x09\xff\x0c\0",
];

fn seal(data: &[u8]) -> Vec<u8> {
    let shift = |crc: u64, _| (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
    let crc = data.iter().fold(0, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), shift));
    [data, &crc.to_le_bytes()].concat()
}

fn dump(leader: &mut Leader, key: &str) -> Option<Vec<u8>> {
    let Frame::Bulk(payload) = leader.call(&[b"DUMP", key.as_bytes()])?.pop()? else { return None };
    Some(payload)
}

/// Runs `RESTORE` with `payload`, and returns the payload that `DUMP` then gives for the restored value.
fn restore(payload: &[u8]) -> Option<Vec<u8>> {
    let mut leader = Leader::default();
    leader.call(&[b"RESTORE", b"k", b"0", payload])?;
    let dumped = dump(&mut leader, "k")?;
    quorate_rdb::decode(&dumped, 1 << 30).expect("what is dumped can be restored");
    leader.finish();
    Some(dumped)
}

pub fn run(data: &[u8]) {
    let sealed = seal(data);
    restore(&sealed);
    let mut reader = Reader::default();
    let mut file = &sealed[..];
    while let Ok(Some(item)) = reader.read(&mut file) {
        if let Item::Key { payload, .. } = item {
            restore(&payload);
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut leader = Leader::default();
    let mut file = Vec::new();
    let mut writer = Writer::new(&mut file);
    writer.aux(b"name", b"value", &mut file);
    let mut seeds = Vec::from(COMPACT.map(Vec::from));
    seeds.extend(EXPIRING.map(Vec::from));
    for (key, requests) in KEYS {
        leader.receive(requests.as_bytes());
        let payload = dump(&mut leader, key).expect("the key exists");
        writer.payload(0, key.as_bytes(), Some(1), &payload, &mut file).expect("the payload is valid");
        seeds.push(payload[..payload.len() - CHECKSUM_BYTES].into());
    }
    seeds.iter().for_each(|seed| assert!(restore(&seal(seed)).is_some(), "{seed:x?}"));
    writer.finish(&mut file);
    seeds.push(file[..file.len() - CHECKSUM_BYTES].into());
    seeds
}
