//! Tests of the table, through its public interface.

mod encodings;
mod eviction;
mod export;
mod generator;
mod keys;
mod model;
mod replication;
mod values;

use quorate_table::{Db, Edit, Table};

const SEED: [u64; 2] = [1, 2];

fn name(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

fn put(table: &mut Table, db: Db, key: &[u8], expires_ms: Option<u64>) {
    table.write(db, key, Edit::Put { value: &[b'v'; 100], expires_ms });
}

fn commit(table: &mut Table) -> Vec<u8> {
    table.commit(table.position());
    table.take_log()
}
