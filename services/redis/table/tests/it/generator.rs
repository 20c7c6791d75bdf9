//! Random mutations, most of which apply.

use quorate_protocol::Random;
use quorate_table::{Db, Edit, Fields, Mutation, StreamId, Table, Type, Value};

use crate::name;

pub const DBS: Db = 2;

/// Performs one mutation of any of `keys` keys, or a run of edits of one value.
pub fn mutate(table: &mut Table, random: &mut Random, keys: u64, observe: &mut dyn FnMut(Mutation)) {
    let [db, other] = [(); 2].map(|()| random.below(DBS.into()) as Db);
    let [key, target] = &[(); 2].map(|()| name(random.below(keys)));
    let value = &bytes(random, 1000);
    let expires_ms = random.percent(50).then(|| random.below(100));
    let edit = match random.below(50) {
        0 if random.percent(10) => {
            table.flush(db);
            return observe(Mutation::Flush(db));
        }
        1 => {
            table.swap(db, other);
            return observe(Mutation::Swap(db, other));
        }
        2 => Edit::Put { value, expires_ms },
        3 => Edit::Delete,
        4..6 => Edit::Expire(expires_ms),
        6..12 => Edit::Rename { db: other, key: target },
        12..14 => Edit::Duplicate { db: other, key: target },
        choice if choice == 14 || choice > 16 && table.get(db, key).is_none() => {
            Edit::Create(Type::ALL[random.below(6) as usize])
        }
        _ => return (0..random.below(30)).for_each(|_| edit_value(table, random, (db, key), 40, observe)),
    };
    table.write(db, key, edit);
    observe(Mutation::Edit { db, key, edit });
}

fn bytes(random: &mut Random, names: u64) -> Vec<u8> {
    let times = match random.below(200) {
        0 => 0,
        1 => 40,
        2 => 3000,
        _ => 1,
    };
    (random.below(names) as i64 - 12).to_string().repeat(times).into_bytes()
}

pub fn edit_value(
    table: &mut Table,
    random: &mut Random,
    (db, key): (Db, &[u8]),
    names: u64,
    observe: &mut dyn FnMut(Mutation),
) {
    let value = table.get(db, key).map(|entry| entry.value);
    let (len, last_id) = match value {
        Some(Value::List(list)) => (list.len() as u64, StreamId::MIN),
        Some(Value::SortedSet(set)) => (set.len() as u64, StreamId::MIN),
        Some(Value::Stream(stream)) => {
            (stream.len() as u64, stream.iter().next_back().map_or(StreamId::MIN, |last| last.0))
        }
        _ => (0, StreamId::MIN),
    };
    let kind = value.filter(|_| random.percent(98)).map_or(Type::ALL[random.below(6) as usize], Value::kind);
    let [a, b] = &[(); 2].map(|()| bytes(random, names));
    let index = [0, len, random.below(len + 2)][random.below(4).min(2) as usize] as usize;
    let count = if random.below(300) == 0 { random.below(len + 2) } else { random.below(3) } as usize;
    let score =
        [f64::NEG_INFINITY, -0.0, random.below(200) as f64 / 4.0 - 9.0][random.below(9).min(2) as usize];
    let buffer = &mut Vec::new();
    let edit = match (kind, random.below(10)) {
        (Type::String, 0) if random.percent(20) => {
            Edit::SetRange { offset: random.below(100_000) as usize, bytes: a }
        }
        (Type::String, _) => Edit::SetRange { offset: random.below(20 * names) as usize, bytes: a },
        (Type::List, 0) => Edit::RemoveElements { start: index, count },
        (Type::List, 1) => Edit::SetElement { index, element: a },
        (Type::List, _) => Edit::InsertElement { index, element: a },
        (Type::Hash, 0..3) => Edit::RemoveField(a),
        (Type::Hash, 3..6) => {
            Edit::ExpireField { field: a, expires_ms: random.percent(80).then(|| random.below(100)) }
        }
        (Type::Hash, _) => Edit::SetField { field: a, value: b },
        (Type::Set, 0..3) => Edit::RemoveMember(a),
        (Type::Set, _) => Edit::AddMember(a),
        (Type::SortedSet, 0) => Edit::RemoveRanks { start: index, count },
        (Type::SortedSet, 1) => Edit::RemoveScore(a),
        (Type::SortedSet, _) => Edit::SetScore { member: a, score },
        (Type::Stream, 0) => Edit::TrimEntries(count),
        (Type::Stream, 1..5) => Edit::AppendEntry {
            id: StreamId { ms: last_id.ms + random.below(2), seq: random.below(3) },
            fields: Fields::pack([(&a[..], &b[..])], buffer),
        },
        (Type::Stream, _) => stream_edit(random, last_id),
    };
    table.write(db, key, edit);
    observe(Mutation::Edit { db, key, edit });
}

fn stream_edit(random: &mut Random, last: StreamId) -> Edit<'static> {
    let [group, consumer] = [(); 2].map(|()| &b"g"[..random.below(2) as usize]);
    let id = StreamId { ms: last.ms.saturating_sub(random.below(4)), seq: random.below(3) };
    let number = random.next_u64();
    let optional = random.percent(50).then_some(number / 3);
    match random.below(40) {
        0 => Edit::RemoveGroup(group),
        1 => Edit::RemoveConsumer { group, consumer },
        2 => Edit::SetStreamIds { last_id: id, max_deleted_id: last, entries_added: number / 2 },
        3..6 => Edit::DeleteEntry(id),
        6..12 => Edit::SetGroup { group, last_delivered: id, entries_read: optional },
        12..20 => Edit::SetConsumer { group, consumer, seen_ms: number, active_ms: optional },
        20..25 => Edit::RemovePending { group, id },
        _ => Edit::SetPending { group, id, consumer, delivered_ms: number, count: number % 7 },
    }
}
