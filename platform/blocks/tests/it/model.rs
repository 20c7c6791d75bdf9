//! Checks seeded random sequences of operations against a model, and injects a fault at each disk operation
//! in turn.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_blocks::{Appended, BlockError, Blocks, MemoryDisk, Options};
use quorate_wal::{Injection, Operation};

use crate::{CLUSTER, data, key, open, open_indexed};

const KEYS: u8 = 12;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.0 >> 33) % bound
    }
}

fn content(number: u8) -> Vec<u8> {
    data(number, [1, 700, 4096, 9000][usize::from(number) % 4])
}

/// The keys that the store must have, and the keys that it may have.
#[derive(Default)]
struct Model {
    acknowledged: BTreeSet<u8>,
    possible: BTreeSet<u8>,
    pending: Vec<(u8, Appended)>,
    /// True once a fault has been injected. From then on, a removed block may reappear: if it was written
    /// twice, the block store may have failed to free the old copy.
    has_failed: bool,
}

impl Model {
    fn step(&mut self, blocks: &Blocks<MemoryDisk>, random: &mut Random) -> Result<(), BlockError> {
        let number = random.below(KEYS.into()) as u8;
        match random.below(5) {
            0..=2 => {
                self.possible.insert(number);
                self.pending.push((number, blocks.append(key(number), content(number).into())?));
            }
            3 => {
                while let Some((number, appended)) = self.pending.pop() {
                    blocks.sync(appended)?;
                    self.acknowledged.insert(number);
                }
            }
            _ => {
                let mut numbers = vec![number, (number + 1) % KEYS];
                numbers.retain(|number| blocks.contains(key(*number)));
                self.acknowledged.retain(|number| !numbers.contains(number));
                self.pending.retain(|(number, _)| !numbers.contains(number));
                blocks.remove(&numbers.iter().copied().map(key).collect::<Vec<_>>())?;
                self.possible.retain(|number| self.has_failed || !numbers.contains(number));
            }
        }
        Ok(())
    }

    /// Compares the store with the model. Every block that the store contains counts as acknowledged from
    /// then on. A torn block does not count: `keys` lists it, but `contains` returns false for it.
    fn check(&mut self, blocks: &Blocks<MemoryDisk>, case: &str) {
        let listed: BTreeSet<u8> = blocks.keys(key(0), 100).iter().map(|key| key[0]).collect();
        let held: BTreeSet<u8> =
            listed.iter().copied().filter(|number| blocks.contains(key(*number))).collect();
        assert!(
            held.is_superset(&self.acknowledged),
            "{case}: {held:?} lacks some of {:?}",
            self.acknowledged
        );
        assert!(listed.is_subset(&self.possible), "{case}: {listed:?} exceeds {:?}", self.possible);
        for number in &held {
            let read =
                blocks.read(key(*number), 0, u32::MAX).unwrap_or_else(|error| panic!("{case}: {error}"));
            assert_eq!(read.unwrap(), content(*number), "{case}");
        }
        assert_eq!(
            blocks.usage().bytes,
            listed.iter().map(|number| content(*number).len() as u64).sum::<u64>()
        );
        self.acknowledged = held;
    }
}

/// Injects a fault into `count` operations that change the disk, beginning with the `nth`. Returns a counter
/// of all such operations.
fn inject(disk: &MemoryDisk, nth: u64, count: u64, injection: Injection) -> Arc<AtomicU64> {
    let seen = Arc::new(AtomicU64::new(0));
    let counter = seen.clone();
    disk.set_hook(move |operation, _, _| match operation {
        Operation::Read | Operation::Open | Operation::List => Injection::Pass,
        _ if (nth..nth + count).contains(&counter.fetch_add(1, Ordering::Relaxed)) => injection,
        _ => Injection::Pass,
    });
    seen
}

/// Runs the random steps of one seed, and injects `count` faults, beginning with the `nth` operation that
/// changes the disk. Returns false if the steps ended before that operation.
fn run(seed: u64, nth: u64, count: u64, injection: Injection) -> bool {
    let case = format!("seed {seed}, {count} of {injection:?} at {nth}");
    let (disk, mut random, mut model) = (MemoryDisk::new(), Random(seed), Model::default());
    let seen = inject(&disk, nth, count, injection);
    let blocks = open(&disk);
    let mut steps = 0..40;
    while steps.next().is_some() {
        let failed = model.step(&blocks, &mut random).is_err();
        model.has_failed = seen.load(Ordering::Relaxed) > nth;
        if failed && injection == Injection::Halt {
            break;
        }
    }
    let mut random = Random(seed ^ nth << 20);
    disk.clear_hook();
    if injection != Injection::Halt {
        model.check(&blocks, &case);
        // The process restarts, and the page cache survives.
        model.check(&open(&disk), &case);
    }
    disk.crash(|bound| random.below(bound));
    inject(&disk, random.below(12), 1, Injection::Halt);
    let _ = Blocks::open(disk.clone(), CLUSTER, Options::default());
    disk.clear_hook();
    disk.crash(|bound| random.below(bound));
    let blocks = open(&disk);
    model.check(&blocks, &case);
    blocks.remove(&blocks.keys(key(0), 100)).unwrap();
    assert_eq!(disk.sizes(), [], "{case}");
    seen.load(Ordering::Relaxed) > nth
}

/// Like `run`, with a saved index. The fault hits the packs for even seeds, and the index for odd ones.
fn run_indexed(seed: u64, nth: u64, injection: Injection) -> bool {
    let case = format!("seed {seed}, {injection:?} at {nth}");
    let disks = [MemoryDisk::new(), MemoryDisk::new()];
    let seen = inject(&disks[seed as usize % 2], nth, 1, injection);
    let mut random = Random(seed);
    let mut model = Model::default();
    let mut blocks = open_indexed(&disks[0], &disks[1]);
    for _ in 0..3 {
        for _ in 0..25 {
            _ = model.step(&blocks, &mut random);
            model.has_failed = seen.load(Ordering::Relaxed) > nth;
            match random.below(6) {
                0 | 1 => _ = blocks.checkpoint_index(),
                2 => _ = blocks.save_index_manifest(),
                _ => {}
            }
        }
        model.pending.clear();
        disks.iter().for_each(|disk| disk.crash(|bound| random.below(bound)));
        let [packs, index] = disks.each_ref().map(MemoryDisk::duplicate);
        let from_tables = open(&packs.duplicate());
        let restored = open_indexed(&packs, &index);
        assert_eq!(restored.keys(key(0), 100), from_tables.keys(key(0), 100), "{case}");
        assert_eq!(restored.bytes_by_prefix(), from_tables.bytes_by_prefix(), "{case}");
        assert_eq!(restored.take_index_warnings(), [""; 0], "{case}");
        model.check(&restored, &case);
        blocks = open_indexed(&disks[0], &disks[1]);
    }
    seen.load(Ordering::Relaxed) > nth
}

#[test]
fn after_any_failure_and_crash_a_saved_index_lists_what_the_tables_do() {
    for (seed, injection) in (0..8).flat_map(|seed| [(seed, Injection::Halt), (seed, Injection::IoError)]) {
        let operations = (0..).take_while(|nth| run_indexed(seed, *nth, injection)).count();
        assert!(operations > 20, "seed {seed} has only {operations} operations");
    }
}

fn at_every_operation(count: u64, injection: Injection) {
    for seed in 0..12 {
        let operations = (0..).take_while(|nth| run(seed, *nth, count, injection)).count();
        assert!(operations > 30, "seed {seed} has only {operations} operations");
    }
}

#[test]
fn a_crash_loses_nothing_that_was_acknowledged_and_leaves_no_torn_block() {
    at_every_operation(1, Injection::Halt);
}

#[test]
fn a_failed_operation_leads_to_no_false_acknowledgement() {
    at_every_operation(1, Injection::IoError);
    at_every_operation(3, Injection::IoError);
}

#[test]
fn short_writes_and_lack_of_space_leave_everything_usable() {
    at_every_operation(2, Injection::Short(100));
    at_every_operation(4, Injection::NoSpace);
}

#[test]
fn a_block_is_invisible_until_one_sync_covers_all_that_were_appended() {
    let disk = MemoryDisk::new();
    let blocks = open(&disk);
    let appended = [1, 2, 3].map(|number| blocks.append(key(number), content(number).into()).unwrap());
    assert!(!blocks.contains(key(1)) && blocks.read(key(1), 0, 1).unwrap().is_none());
    let operations = inject(&disk, 0, 0, Injection::Pass);
    appended.into_iter().for_each(|appended| blocks.sync(appended).unwrap());
    blocks.write(key(2), &content(2)).unwrap();
    assert_eq!(operations.load(Ordering::Relaxed), 1);
    assert_eq!(blocks.keys(key(2), 1), [key(2)]);
}

#[test]
fn a_full_disk_takes_blocks_again_after_a_removal() {
    let disk = MemoryDisk::new();
    let blocks = open(&disk);
    (0..3).for_each(|number| blocks.write(key(number), &data(number, 8192)).unwrap());
    disk.set_capacity(disk.used_bytes());
    assert!(matches!(blocks.write(key(3), &data(3, 8192)), Err(BlockError::Full)));
    blocks.remove(&[key(1)]).unwrap();
    blocks.write(key(3), &data(3, 8192)).unwrap();
    assert_eq!(open(&disk).keys(key(0), 9), [0, 2, 3].map(key));
}

#[test]
fn opening_frees_the_space_of_an_interrupted_removal() {
    let disk = MemoryDisk::new();
    let blocks = open(&disk);
    (0..7).for_each(|number| blocks.write(key(number), &data(number, 4096)).unwrap());
    let before = disk.used_bytes();
    disk.strike(Operation::Punch, 0, Injection::Halt);
    blocks.remove(&[key(1)]).unwrap_err();
    disk.crash(|bound| bound - 1);
    assert!(!open(&disk).contains(key(1)));
    assert_eq!(disk.used_bytes(), before - 4096);
}

#[test]
fn opening_reads_no_block_of_a_closed_pack_and_few_of_the_last() {
    let disk = MemoryDisk::new();
    let options = Options { pack_blocks: 20, ..Options::default() };
    let blocks = Blocks::open(disk.clone(), CLUSTER, options).unwrap();
    (0..38).for_each(|number| blocks.write(key(number), &vec![number; 1 << 20]).unwrap());
    for expected in [2, 0] {
        let reads = Arc::new(AtomicU64::new(0));
        let counter = reads.clone();
        disk.set_hook(move |operation, _, offset| {
            counter.fetch_add(u64::from(operation == Operation::Read && offset >= 4096), Ordering::Relaxed);
            Injection::Pass
        });
        assert_eq!(open(&disk).usage().blocks, 38);
        assert_eq!(reads.load(Ordering::Relaxed), expected);
    }
}
