//! Fuzzes what a cache's follower replays. The input is a batch of mutations.

use quorate_table::Table;

use super::commands::{HASH_SEED, KEYS, Leader};

pub fn run(data: &[u8]) {
    for mut table in [Table::new(HASH_SEED), Table::loading(HASH_SEED)] {
        _ = table.replay(data);
        _ = table.digest();
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |(key, requests)| {
        let mut leader = Leader::default();
        leader.receive(format!("{requests}COPY {key} c\nRENAME c d\nSWAPDB 0 1\nFLUSHDB\n").as_bytes());
        leader.finish()
    };
    KEYS.map(seed).into()
}
