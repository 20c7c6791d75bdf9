//! The edits of hashes and sets, and the limits of their packed forms.

use alloc::boxed::Box;

use super::hash::{ExpiringMap, Hash};
use super::map::LargeMap;
use super::{PACKED_ENTRIES, PACKED_ENTRY_BYTES};
use crate::hashing::Seed;
use crate::items::{Item, clamp};
use crate::record::{Body, EXPIRING_FIELDS, MIXED, Record};
use crate::tree::Tree;

/// Each edit copies a packed value, so beyond `PACKED_ENTRIES` fields the size of a hash is limited as well.
const PACKED_BYTES: usize = 2 * PACKED_ENTRIES * PACKED_ENTRY_BYTES;

const PACKED_INTEGERS: usize = 512;

pub(super) fn set_field(record: &mut Record, name: &[u8], data: &[u8], seed: Seed) {
    if record.is_packed() {
        let run = record.run();
        let at = run.take_while(|item| item.name != name).count();
        let max_len = if run.bytes.len() < PACKED_BYTES { Hash::MAX_PACKED_LEN } else { PACKED_ENTRIES };
        if run.len.max(at + 1) <= max_len && name.len().max(data.len()) <= PACKED_ENTRY_BYTES {
            return record.splice_run(clamp(at, 1, run.len), Some(Item { order: 0, name, data }));
        }
        let mut fields = LargeMap::new(seed);
        run.for_each(|item| fields.set(item.name, item.data));
        let mut body = Body::Map(fields);
        run.filter(|item| item.order != 0)
            .for_each(|item| expire_large(&mut body, item.name, item.order, seed));
        record.unpack(body);
    }
    if let Some(fields) = persist_large(record, name) {
        fields.set(name, data);
    }
}

pub(super) fn remove_field(record: &mut Record, name: &[u8]) {
    match persist_large(record, name) {
        Some(fields) => fields.remove(name),
        None => remove(record, name),
    }
}

pub(super) fn expire_field(record: &mut Record, name: &[u8], expires_ms: Option<u64>, seed: Seed) {
    let order = expires_ms.map_or(0, |ms| ms.max(1));
    record.set(EXPIRING_FIELDS, true);
    if let Some((at, item)) = record.run().enumerate().find(|(_, item)| item.name == name) {
        let data = &item.data.to_vec();
        record.splice_run(at..at + 1, Some(Item { order, name, data }));
    } else if order == 0 {
        persist_large(record, name);
    } else if let Some(body) = record.body_mut() {
        expire_large(body, name, order, seed);
    }
}

fn expire_large(body: &mut Body, name: &[u8], ms: u64, seed: Seed) {
    if let Body::Map(fields) = body
        && fields.get(name).is_some()
    {
        let map = ExpiringMap { fields: fields.clone(), times: LargeMap::new(seed), queue: Tree::default() };
        *body = Body::ExpiringMap(Box::new(map));
    }
    if let Body::ExpiringMap(map) = body
        && map.fields.get(name).is_some()
    {
        map.set_time(name, Some(ms));
    }
}

/// Removes the time of expiry of a field, and returns all fields. Does nothing if the hash is packed.
fn persist_large<'a>(record: &'a mut Record, name: &[u8]) -> Option<&'a mut LargeMap> {
    let body = record.body_mut()?;
    if let Body::ExpiringMap(map) = body {
        map.set_time(name, None);
        if map.queue.len() == 0 {
            *body = Body::Map(map.fields.clone());
        }
    }
    match body {
        Body::Map(fields) => Some(fields),
        Body::ExpiringMap(map) => Some(&mut map.fields),
        _ => None,
    }
}

fn add_name(record: &mut Record, name: &[u8], seed: Seed) {
    if let Some(Body::Map(map)) = record.body_mut() {
        return map.set(name, &[]);
    }
    let run = record.run();
    let at = run.take_while(|item| item.name != name).count();
    if at < PACKED_ENTRIES && name.len() <= PACKED_ENTRY_BYTES {
        return record.splice_run(clamp(at, 1, run.len), Some(Item::named(name)));
    }
    let mut map = LargeMap::new(seed);
    run.for_each(|item| map.set(item.name, item.data));
    map.set(name, &[]);
    record.unpack(Body::Map(map));
}

pub(super) fn add_member(record: &mut Record, member: &[u8], seed: Seed) {
    if record.is_packed() && !record.has(MIXED) && is_integer(member) {
        let run = record.run();
        let next = run.enumerate().find(|(_, item)| !is_less(item.name, member));
        if next.is_some_and(|(_, item)| item.name == member) {
            return;
        }
        if run.len < PACKED_INTEGERS {
            let at = next.map_or(run.len, |(at, _)| at);
            return record.splice_run(at..at, Some(Item::named(member)));
        }
    }
    record.set(MIXED, true);
    add_name(record, member, seed);
}

pub(super) fn remove(record: &mut Record, name: &[u8]) {
    if let Some(Body::Map(map)) = record.body_mut() {
        map.remove(name);
    } else if let Some(at) = record.run().position(|item| item.name == name) {
        record.splice_run(at..at + 1, None);
    }
}

/// Returns whether these bytes are the shortest decimal form of an `i64`.
fn is_integer(bytes: &[u8]) -> bool {
    matches!(bytes, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..])
        && str::from_utf8(bytes).is_ok_and(|text| text.parse::<i64>().is_ok())
}

/// Returns whether `a < b`, without parsing them. Both must be decimal texts that pass `is_integer`.
fn is_less(a: &[u8], b: &[u8]) -> bool {
    match (a[0] == b'-', b[0] == b'-') {
        (false, false) => (a.len(), a) < (b.len(), b),
        (true, true) => (a.len(), a) > (b.len(), b),
        (a_is_negative, _) => a_is_negative,
    }
}
