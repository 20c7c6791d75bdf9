//! Fuzzes what a cache's follower replays. The input is a batch of mutations.

use quorate_table::{BatchReader, Edit, MAX_STRING, Mutation, Table};

use super::commands::{HASH_SEED, KEYS, Leader};

/// An input is skipped if it pads a string to at least this offset. Such long strings reach no new code, and
/// an instrumented build would spend minutes on one.
const MAX_OFFSET: usize = 128 << 10;

fn pads_a_huge_string(batch: &[u8]) -> bool {
    let mut reader = BatchReader::new(batch);
    std::iter::from_fn(|| reader.read().ok()?).any(|mutation| match mutation {
        Mutation::Edit { edit: Edit::SetRange { offset, .. }, .. } => {
            (MAX_OFFSET..=MAX_STRING).contains(&offset)
        }
        Mutation::Copies { batch, .. } => pads_a_huge_string(batch),
        _ => false,
    })
}

pub fn run(data: &[u8]) {
    if pads_a_huge_string(data) {
        return;
    }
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
