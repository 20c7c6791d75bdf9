//! Helpers that the tests share, including a seeded generator of test data of many shapes.

use std::fmt::Debug;
use std::path::Path;
use std::sync::LazyLock;

use quorate_dataset::{Context, Settings, Text};
use tempfile::TempDir;

pub type Pair = (Text, u64);

/// The SplitMix64 pseudorandom number generator.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % limit
    }
}

/// Returns six lists of key-value pairs. They have, in this order: no pairs, a single pair, a single key, one
/// very frequent key, few distinct keys, and many distinct keys.
pub fn shapes(seed: u64) -> Vec<Vec<Pair>> {
    let mut random = Random(seed);
    let mut make = |count: usize, keys: u64, frequent: u64| -> Vec<Pair> {
        let mut pair = || {
            let key = if random.below(100) < frequent { 0 } else { random.below(keys) };
            // Some keys are too long for `Text` to store them without an allocation.
            let key =
                if key % 5 == 4 { format!("a key of more than 24 bytes, {key}") } else { format!("k{key}") };
            (Text::from(key), random.below(50))
        };
        (0..count).map(|_| pair()).collect()
    };
    vec![vec![], make(1, 9, 0), make(300, 1, 0), make(2000, 100, 90), make(500, 7, 0), make(10_000, 5000, 0)]
}

/// Contexts with 1, 3 and 8 partitions. The smallest test inputs have fewer records than that, which leaves
/// some partitions empty.
pub static CONTEXTS: LazyLock<[Context; 3]> = LazyLock::new(|| [1, 3, 8].map(with_partitions));

pub fn with_partitions(partitions: usize) -> Context {
    Context::with(&Settings { partitions, memory_bytes: 256 << 20, scratch: None })
}

/// Runs `check` in every context, on every shape of test data that `shapes` generates.
pub fn for_all(seed: u64, check: impl Fn(&Context, Vec<Pair>)) {
    for cx in &*CONTEXTS {
        for pairs in shapes(seed) {
            check(cx, pairs);
        }
    }
}

/// Asserts that the records are equal, ignoring their order.
#[track_caller]
pub fn assert_same<T: Ord + Debug>(mut found: Vec<T>, expected: impl IntoIterator<Item = T>) {
    let mut expected: Vec<T> = expected.into_iter().collect();
    found.sort();
    expected.sort();
    assert!(
        found == expected,
        "{} records, not {}: {found:.200?}\n{expected:.200?}",
        found.len(),
        expected.len()
    );
}

/// Creates a temporary folder that contains `files`, each given as a name and its content.
pub fn folder(files: &[(&str, &[u8])]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        std::fs::write(folder.path().join(name), content).unwrap();
    }
    folder
}

/// Returns the path of `name` in `folder` as a string, for use as an argument or a file pattern.
pub fn below(folder: &TempDir, name: &str) -> String {
    folder.path().join(name).to_str().unwrap().to_owned()
}

/// Returns the names in a folder, hidden ones included.
pub fn names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}
