//! The stored format: its recordings, and damaged batches.

use quorate_golden::encodings::{self, Form, variant};
use quorate_protocol::Random;
use quorate_table::{BatchReader, BatchWriter, Edit, Fields, Mutation, StreamId, Table, Type};

use crate::generator::mutate;
use crate::{SEED, commit};

fn edits(number: u64) -> Vec<Edit<'static>> {
    let [a, b]: [&[u8]; 2] = [b"a", b"bc"];
    let index = number as usize;
    let id = StreamId { ms: number, seq: 2 };
    let mut edits = vec![
        Edit::SetRange { offset: index, bytes: a },
        Edit::SetField { field: a, value: b },
        Edit::RemoveField(a),
        Edit::InsertElement { index, element: a },
        Edit::SetElement { index, element: a },
        Edit::RemoveElements { start: 1, count: index },
        Edit::AddMember(a),
        Edit::RemoveMember(a),
        Edit::SetScore { member: a, score: -1.5 },
        Edit::RemoveScore(a),
        Edit::RemoveRanks { start: index, count: 1 },
        Edit::SetStreamIds { last_id: StreamId::MAX, max_deleted_id: id, entries_added: number },
        Edit::AppendEntry { id, fields: Fields::pack([(a, b)], Box::leak(Box::default())) },
        Edit::DeleteEntry(id),
        Edit::TrimEntries(index),
        Edit::SetGroup { group: a, last_delivered: id, entries_read: Some(3) },
        Edit::SetConsumer { group: a, consumer: b, seen_ms: number, active_ms: None },
        Edit::SetPending { group: a, id, consumer: b, delivered_ms: number, count: 4 },
        Edit::RemovePending { group: a, id },
        Edit::RemoveConsumer { group: a, consumer: b },
        Edit::RemoveGroup(a),
        Edit::Expire(Some(number)),
        Edit::Duplicate { db: 2, key: a },
        Edit::Rename { db: 2, key: a },
        Edit::Put { value: a, expires_ms: Some(number) },
        Edit::Delete,
    ];
    edits.extend(Type::ALL.map(Edit::Create));
    edits
}

#[test]
fn mutations_are_encoded_as_recorded() {
    let form: Form<Vec<Mutation<'static>>> = Form {
        kind: |batch| match &batch[..] {
            [Mutation::Edit { edit, .. }] => variant(edit),
            _ => format!("{batch:?}"),
        },
        encode: |batch| {
            let mut writer = BatchWriter::default();
            batch.iter().for_each(|mutation| writer.push(*mutation));
            writer.take().into()
        },
        decode: |bytes| {
            let mut reader = BatchReader::new(bytes.to_vec().leak());
            std::iter::from_fn(|| reader.read().unwrap()).collect()
        },
    };
    let of_key = |edit| Mutation::Edit { db: 1, key: b"k", edit };
    let delete = of_key(Edit::Delete);
    let others = [
        vec![delete, delete, Mutation::Flush(3), delete],
        vec![Mutation::Swap(1, 2), Mutation::BeginRewrite],
        [true, false].map(|unfinished| Mutation::Copies { batch: &[4, 0, 0, 1], unfinished }).into(),
    ];
    let samples = edits(300).into_iter().map(|edit| vec![of_key(edit)]).chain(others);
    encodings::check("tests/encodings/mutations-level-6.txt", &form, samples);
    let expiry = of_key(Edit::ExpireField { field: b"a", expires_ms: Some(300) });
    encodings::check("tests/encodings/mutations-level-7.txt", &form, [vec![expiry]]);
}

#[test]
fn the_largest_numbers_do_not_overflow() {
    let mut leader = Table::new(SEED);
    for kind in Type::ALL {
        leader.write(0, b"k", Edit::Create(kind));
        edits(u64::MAX).into_iter().for_each(|edit| leader.write(0, b"k", edit));
    }
    assert_eq!(leader.scan(0, u64::MAX, usize::MAX, &mut |_| {}), 0);
    let mut follower = Table::new(SEED);
    follower.replay(&leader.take_log()).unwrap();
    assert_eq!(follower.digest(), leader.digest());
}

#[test]
fn damaged_batches_never_panic() {
    let random = &mut Random::new(1);
    let mut leader = Table::new(SEED);
    let mut tables = [Table::new(SEED), Table::loading(SEED)];
    let mut refused = 0;
    for _ in 0..3000 {
        if leader.rewrite(100) {
            leader.begin_rewrite();
        }
        mutate(&mut leader, random, 3, &mut |_| {});
        let mut batch = commit(&mut leader);
        for _ in 0..6 {
            refused += tables.iter_mut().filter_map(|table| table.replay(&batch).err()).count();
            let at = random.below(batch.len() as u64) as usize;
            match random.below(5) {
                0 => batch.truncate(at + 1),
                _ => batch[at] = random.next_u64() as u8,
            }
        }
    }
    assert!(refused > 3000);
}
