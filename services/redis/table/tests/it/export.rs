//! The receiver of an export has the keys of its slots as they are at its end.

use std::collections::BTreeMap;

use quorate_protocol::Random;
use quorate_table::{Edit, SlotSet, Table, Type, Usage};

use crate::generator::edit_value;
use crate::{SEED, commit, name, put};

const KEYS: u64 = 16;

fn work(table: &mut Table, random: &mut Random) {
    let savepoint = table.savepoint();
    let [key, target] = &[(); 2].map(|()| name(random.below(KEYS)));
    match random.below(16) {
        _ if table.get(0, key).is_none() => {
            table.write(0, key, Edit::Create(Type::ALL[random.below(6) as usize]))
        }
        0 => table.write(0, key, Edit::Rename { db: 0, key: target }),
        1 => table.write(0, key, Edit::Duplicate { db: 0, key: target }),
        2 => table.write(0, key, Edit::Expire(Some(random.below(100)))),
        _ => (0..random.below(20)).for_each(|_| edit_value(table, random, (0, key), 40, &mut |_| {})),
    }
    if random.percent(15) {
        table.roll_back(savepoint);
    }
    commit(table);
}

fn contents<'a>(table: &'a Table, slots: &SlotSet) -> BTreeMap<&'a [u8], (u64, Option<u64>)> {
    let entries = table.iter(0).filter(|entry| slots.has_key(entry.key));
    entries.map(|entry| (entry.key, (entry.value.digest(), entry.expires_ms))).collect()
}

#[test]
fn an_export_among_mutations_arrives_equal() {
    let slots = SlotSet::of(0..=12_000);
    for seed in 0..30 {
        let random = &mut Random::new(seed);
        let mut source = Table::new([seed, 1]);
        let mut target = Table::new(SEED);
        (KEYS..if seed % 10 == 0 { 5_000 } else { 0 }).for_each(|key| put(&mut source, 0, &name(key), None));
        source.advance_census();
        (0..150).for_each(|_| work(&mut source, random));
        source.begin_export(slots.clone(), 1_000);
        let mut batch = Vec::new();
        let has_ended = (0..10_000).any(|_| {
            work(&mut source, random);
            let piece = source.take_exported().unwrap();
            batch.extend(piece.bytes);
            if !piece.is_partial {
                target.replay(&std::mem::take(&mut batch)).unwrap();
            }
            piece.is_complete
        });
        assert!(has_ended && contents(&source, &slots) == contents(&target, &SlotSet::all()), "seed {seed}");
        assert!(source.advance_census());
        assert_eq!(source.usage(&slots).keys, target.len(0));
        assert_eq!(source.usage(&SlotSet::all()), Usage { keys: source.len(0), bytes: source.memory() });
    }
}
