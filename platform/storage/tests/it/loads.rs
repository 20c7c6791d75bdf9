//! Tests that new records can reuse the revisions of discarded records, as happens when a snapshot is loaded
//! again.

use quorate_kv::{Meta, Revision, Storage};
use quorate_storage::Store;

use crate::common::{contents, options, put, rev};

#[test]
fn discarded_records_are_replaced_in_one_checkpoint() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = Store::open(directory.path(), &options()).unwrap();
    let insert = |store: &mut Store, from: i64, to: i64, byte: u8| {
        (from..to).for_each(|main| store.insert(rev(main, 0), put(main, vec![byte; 50])));
    };
    insert(&mut store, 2, 300, 1);
    store.checkpoint(true).unwrap();
    store.remove(&(2..300).map(|main| rev(main, 0)).collect::<Vec<Revision>>());
    insert(&mut store, 100, 350, 2);
    store.set_meta(&Meta { applied_index: 9, ..Meta::default() });
    let view = |store: &Store| store.view().unwrap().records().unwrap().count();
    store.checkpoint(true).unwrap();
    assert_eq!(view(&store), 0, "a load that has not finished is in no snapshot");
    let before = contents(&store);
    assert_eq!(before.records.len(), 250);
    drop(store);
    // With `verify`, opening checks the stored counts and checksum total against all records.
    let store =
        Store::open(directory.path(), &quorate_storage::Options { verify: true, ..options() }).unwrap();
    assert_eq!(contents(&store), before);
}
