//! Scans, expiry, memory, and the positions at which keys have changed.

use std::collections::BTreeSet;

use quorate_table::{Edit, Table, Type, Value};

use crate::{SEED, commit, name, put};

type Scan = fn(&Table, u64, &mut dyn FnMut(&[u8])) -> u64;

fn check_scan(mut table: Table, set: fn(&mut Table, &[u8], bool), scan: Scan) {
    (0..300).for_each(|number| set(&mut table, &name(number), true));
    let mut seen = BTreeSet::new();
    let mut cursor = 0;
    for step in 0.. {
        let before = seen.len();
        cursor = scan(&table, cursor, &mut |name| assert!(seen.insert(name.to_vec())));
        if cursor == 0 {
            break;
        }
        assert!(cursor < 1 << 53 && seen.len() == before + 10);
        (1000..6000).for_each(|number| set(&mut table, &name(number), step % 2 == 0));
        commit(&mut table);
    }
    assert!((0..300).all(|number| seen.contains(&name(number))));
}

#[test]
fn a_scan_of_keys_survives_growing_and_shrinking() {
    check_scan(
        Table::new(SEED),
        |table, key, add| table.write(0, key, if add { Edit::Create(Type::String) } else { Edit::Delete }),
        |table, cursor, visit| table.scan(0, cursor, 10, &mut |entry| visit(entry.key)),
    );
}

#[test]
fn a_scan_of_members_survives_growing_and_shrinking() {
    let mut table = Table::new(SEED);
    table.write(0, b"k", Edit::Create(Type::Set));
    table.write(0, b"k", Edit::AddMember(b"no integer"));
    check_scan(
        table,
        |table, member, add| {
            table.write(0, b"k", if add { Edit::AddMember(member) } else { Edit::RemoveMember(member) })
        },
        |table, cursor, visit| {
            let Value::Set(set) = table.get(0, b"k").unwrap().value else { panic!() };
            set.scan(cursor, 10, visit)
        },
    );
}

#[test]
fn keys_expire_in_order_and_each_frees_memory() {
    let mut table = Table::new(SEED);
    for number in 0..5000 {
        put(&mut table, 3, &name(number), Some(1));
        table.write(3, &name(number), Edit::Expire(Some(number)));
    }
    for number in 0..5000 {
        assert_eq!(table.next_expiry_ms(), Some(number));
        assert_eq!(table.expired(number, 10), []);
        assert_eq!(table.expired(u64::MAX, 1), [(3, name(number))]);
        let before = table.memory();
        table.write(3, &name(number), Edit::Delete);
        assert!(table.memory() < before);
    }
    assert_eq!((table.next_expiry_ms(), table.memory(), table.data_bytes()), (None, 0, 0));
}

#[test]
fn every_uncommitted_change_of_a_key_is_reported() {
    let changes: [fn(&mut Table); 6] = [
        |table| table.write(0, b"k", Edit::Delete),
        |table| (0..2).for_each(|ms| table.write(0, b"k", Edit::Expire(Some(ms)))),
        |table| table.write(0, b"k", Edit::Rename { db: 1, key: b"other" }),
        |table| table.write(1, b"other", Edit::Duplicate { db: 0, key: b"k" }),
        |table| table.flush(0),
        |table| table.swap(1, 0),
    ];
    for change in changes {
        let mut table = Table::new(SEED);
        put(&mut table, 0, b"k", None);
        put(&mut table, 1, b"other", None);
        assert_eq!(table.access(0, b"k", false).changed_at, 1);
        change(&mut table);
        assert_eq!(table.access(0, b"k", false).changed_at, table.position());
        let savepoint = table.savepoint();
        put(&mut table, 0, b"k", None);
        table.roll_back(savepoint);
        assert_eq!(table.access(0, b"k", false).changed_at, table.position());
    }
}
