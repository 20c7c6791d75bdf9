//! Old encodings and damaged input. The tests of `quorate-commands` exchange data with genuine servers.

use quorate_protocol::Random;
use quorate_rdb::{Dialect, Error, Item, Reader, Writer, decode, dump};
use quorate_table::{Edit, Table};

const ZIPLIST: &[u8] = b"\x18\x18\0\0\0\x12\0\0\0\x04\0\0\x01a\x03\xf3\x02\xfe\xff\x03\xf0\0\0\x80\xff";
const LISTPACK: &[u8] = b"\x0d\x0d\0\0\0\x02\0\x81a\x02\xdf\xff\x02\xff";
const COMPRESSED: &[u8] = b"\0\xc3\x06\x0c\x01ab\xe0\x01\x01";

/// Returns a stream in Redis 5's RDB encoding, with one node for each of `ids`. Its first entry is pending.
fn stream(ids: [u8; 2]) -> Vec<u8> {
    let node =
        b"\x1d\x1d\0\0\0\x0a\0\x01\x01\0\x01\x01\x01\x81f\x02\0\x01\x02\x01\0\x01\0\x01\x81v\x02\x04\x01\xff";
    let [first, second] = ids.map(|id| u128::from(id).to_be_bytes());
    let entries = [&b"\x0f\x02\x10"[..], &first, node, b"\x10", &second, node, b"\x02\0\x09"];
    let groups = [&b"\x01\x01g\0\x01\x01"[..], &first, &[0; 8], b"\x01\x01\x01c", &[0; 8], b"\x01", &first];
    [entries.concat(), groups.concat()].concat()
}

fn samples() -> Vec<(Vec<u8>, &'static str)> {
    vec![
        (COMPRESSED.into(), "abababababab"),
        (b"\x03\x02\x01a\x031.5\x01b\xff".into(), "a:1.5 b:-inf"),
        (b"\x09\x09\x01\x01a\x01\x02b..\xff".into(), "a=b"),
        (b"\x0b\x0c\x02\0\0\0\x02\0\0\0\xff\xff\x07\0".into(), "-1 7"),
        ([b"\x0a", ZIPLIST].concat(), "a 2 -1 -8388608"),
        ([b"\x0c", ZIPLIST].concat(), "a:2 -1:-8388608"),
        ([b"\x0d", ZIPLIST].concat(), "a=2 -1=-8388608"),
        ([b"\x0e\x01", ZIPLIST].concat(), "a 2 -1 -8388608"),
        ([b"\x12\x02\x01\x01p\x02", LISTPACK].concat(), "p a -1"),
        (stream([1, 2]), "0-1 0-2 0-1"),
    ]
}

fn sealed(value: &[u8]) -> Vec<u8> {
    let covered = [value, &[11, 0]].concat();
    let shift = |crc: u64, _| (crc >> 1) ^ ((crc & 1) * 0xad93_d235_94c9_35a9_u64.reverse_bits());
    let crc = covered.iter().fold(0, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), shift));
    [covered, crc.to_le_bytes().into()].concat()
}

fn describe(edit: Edit) -> Option<String> {
    Some(match edit {
        Edit::Put { value, .. } | Edit::AddMember(value) | Edit::InsertElement { element: value, .. } => {
            value.escape_ascii().to_string()
        }
        Edit::SetField { field, value } => format!("{}={}", field.escape_ascii(), value.escape_ascii()),
        Edit::SetScore { member, score } => format!("{}:{score}", member.escape_ascii()),
        Edit::AppendEntry { id, .. } | Edit::SetPending { id, .. } => id.to_string(),
        _ => return None,
    })
}

fn read(mut file: &[u8]) -> Result<Vec<Item>, Error> {
    let mut reader = Reader::default();
    std::iter::from_fn(|| reader.read(&mut file).transpose()).collect()
}

fn file_with(value: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    let mut writer = Writer::new(&mut file);
    writer.payload(2, b"k", Some(9), &sealed(value), &mut file).unwrap();
    writer.finish(&mut file);
    file
}

/// Restores a payload, and dumps it again.
fn rewritten(payload: &[u8]) -> Result<Vec<u8>, Error> {
    let mut table = Table::new([1, 2]);
    decode(payload, 9999)?.edits().for_each(|edit| table.write(0, b"k", edit));
    Ok(dump(table.get(0, b"k").unwrap().value))
}

#[test]
fn old_encodings_are_read() {
    for (value, expected) in samples() {
        let payload = sealed(&value);
        assert_eq!(
            Vec::from_iter(decode(&payload, 999).unwrap().edits().filter_map(describe)).join(" "),
            expected
        );
        assert_eq!(
            read(&file_with(&value)).unwrap(),
            [Item::Key { db: 2, key: b"k".into(), expires_ms: Some(9), payload }]
        );
    }
}

#[test]
fn invalid_values_are_refused() {
    for (value, part) in [
        (&b"\x02\x02\x017\xc0\x07"[..], "duplicate"),
        (b"\x04\x02\x01a\0\x01a\0", "duplicate"),
        (b"\x03\x02\x01a\xfe\x01a\xff", "duplicate"),
        (b"\x03\x01\x01a\xfd", "score"),
        (b"\x01\0", "number of elements"),
        (b"\0\0\0", "end of a value"),
        (b"\0\xc3\x02\x03\x20\0", "compressed string"),
        (&stream([2, 2]), "order of ids"),
        (&stream([1, 10]), "order of ids"),
    ] {
        assert_eq!(rewritten(&sealed(value)), Err(Error::Malformed(part)));
    }
}

#[test]
fn expansion_ends_at_the_limit() {
    assert_eq!(rewritten(&sealed(b"\0\xc3\0\x80\x01\0\0\0")), Err(Error::TooLarge));
    for (value, _) in samples() {
        let bytes = decode(&sealed(&value), 999).unwrap().bytes;
        assert_eq!(decode(&sealed(&value), bytes - 1).err(), Some(Error::TooLarge));
    }
}

#[test]
fn unsupported_keys_are_named_until_one_has_an_unknown_type() {
    let mut file =
        &b"REDIS0012\xf7\x01\x02\x02\0\x07\x01a\x01\x05\x01x\x03....\0\xfe\x10\0\x01b\0\xfe\0\x63\x01c"[..];
    let mut reader = Reader::default();
    assert!(matches!(reader.read(&mut file), Ok(Some(Item::ModuleData(_)))));
    for name in [b"a", b"b", b"c"] {
        assert!(matches!(reader.read(&mut file), Ok(Some(Item::Unsupported { key, .. })) if key == name));
    }
    assert!(matches!(reader.read(&mut file), Err(Error::Unsupported(_))));
}

#[test]
fn truncation_and_wrong_checksums_are_noticed() {
    for (value, _) in samples() {
        let mut file = file_with(&value);
        assert!((0..value.len()).all(|len| rewritten(&sealed(&value[..len])).is_err()));
        assert!((0..file.len()).all(|len| read(&file[..len]) == Err(Error::Truncated)));
        *file.last_mut().unwrap() ^= 1;
        assert_eq!(read(&file), Err(Error::Checksum));
    }
}

#[test]
fn a_mutated_value_is_refused_or_survives_a_round_trip() {
    let mut random = Random::new(1);
    let mut values = Vec::from_iter(samples().into_iter().map(|(value, _)| value));
    for value in values.clone() {
        let payload = rewritten(&sealed(&value)).unwrap();
        values.push(payload[..payload.len() - 10].into());
    }
    for mut value in values.into_iter().cycle().take(100_000) {
        for _ in 0..=random.below(3) {
            let at = random.below(value.len() as u64) as usize;
            value[at] = random.next_u64() as u8 >> random.below(4);
        }
        let items = read(&file_with(&value));
        if let Ok(payload) = rewritten(&sealed(&value)) {
            assert!(matches!(items.as_deref(), Ok([Item::Key { .. }])), "{value:?}");
            assert_eq!(rewritten(&payload), Ok(payload), "{value:?}");
        }
    }
}

#[test]
fn the_data_of_a_module_outside_keys_is_named() {
    let mut file = &b"REDIS0011\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x02\x02\x05\x01x\0"[..];
    assert_eq!(Reader::default().read(&mut file), Ok(Some(Item::ModuleData(*b"ReJSON-RL"))));
    assert!(file.is_empty());
}

#[test]
fn the_expiring_fields_of_redis_are_converted_to_those_of_valkey_and_back() {
    let listpack = b"\x15\x15\0\0\0\x06\0\x81a\x02\x01\x01\x09\x01\x81b\x02\x02\x01\0\x01\xff";
    let expected = [&b"\x16\x02\x01a\x011\x09\0\0\0\0\0\0\0\x01b\x012"[..], &[0xff; 8], &[80, 0]].concat();
    for value in [
        b"\x16\x02\x09\x01a\x011\0\x01b\x012".to_vec(),
        b"\x18\x07\0\0\0\0\0\0\0\x02\x03\x01a\x011\0\x01b\x012".to_vec(),
        [&b"\x17"[..], listpack].concat(),
        [&b"\x19\x09\0\0\0\0\0\0\0"[..], listpack].concat(),
    ] {
        assert!((0..value.len()).all(|len| rewritten(&sealed(&value[..len])).is_err()));
        let payload = rewritten(&sealed(&value)).unwrap();
        assert!(payload.starts_with(&expected), "{value:?}");
        let mut file = Vec::new();
        let mut writer = Writer::with_expiring_fields(Dialect::Redis, &mut file);
        writer.payload(0, b"k", None, &payload, &mut file).unwrap();
        writer.finish(&mut file);
        let Some(Item::Key { payload: converted, .. }) = read(&file).unwrap().pop() else { panic!("no key") };
        assert_eq!((converted[0], rewritten(&converted)), (0x18, Ok(payload)));
    }
}

#[test]
fn the_wrong_length_of_a_stream_is_corrected() {
    let mut value = stream([1, 2]);
    let expected = rewritten(&sealed(&value)).unwrap();
    let at = value.windows(3).position(|bytes| bytes == b"\x02\0\x09").unwrap();
    for len in [0, 3] {
        value[at] = len;
        assert_eq!(rewritten(&sealed(&value)).unwrap(), expected);
    }
}
