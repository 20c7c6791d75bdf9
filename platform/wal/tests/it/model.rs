//! Compares the log with a simple model, under every kind of crash.
//!
//! After a crash, recovery must return everything that `Wal::commit` had made durable. A frame that was in
//! flight must be recovered completely or not at all. A second crash right after the recovery must lose none
//! of the recovered operations.

use crate::common::*;
use proptest::prelude::*;
use quorate_protocol::{LogId, WriteOp};
use quorate_wal::{Injection, MemoryDisk, MemoryFile, Operation, Wal, WalError};

/// A log under test, with two models of it: `durable` has the synced operations, and `ahead` also has the
/// buffered ones.
struct World {
    disk: MemoryDisk,
    wal: Option<Wal<MemoryDisk>>,
    durable: Model,
    ahead: Model,
    choices: Choices,
    round: u64,
    crashes: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let disk = MemoryDisk::new();
        let (durable, ahead) = (Model::new(), Model::new());
        let mut world = World {
            disk,
            wal: None,
            durable,
            ahead,
            choices: Choices(Random::new(seed)),
            round: 1,
            crashes: 0,
        };
        world.reopen();
        world
    }

    /// Returns a random operation that a consensus core could request.
    fn operation(&mut self, group: u32) -> WriteOp {
        let state = self.ahead.entry(group).or_default();
        let base = state.base.index.0;
        let last = state.entries.last().map_or(base, |entry| entry.id.index.0);
        self.round += 1;
        let round = self.round;
        match self.choices.below(10) {
            0 => promise(round),
            1 => joins(round, self.choices.below(round)),
            2 => purge(round, base + self.choices.below(last + 3 - base)),
            3 if self.choices.below(4) == 0 => reset(round, last + self.choices.below(5)),
            _ if is_put(group) => self.puts(base, last),
            4 => {
                let from = base + 1 + self.choices.below(last + 1 - base);
                append(round, from..=from + self.choices.below(3), 30)
            }
            5 => truncate(base + self.choices.below(last + 2 - base)),
            _ => {
                let bytes = [10, 60, 500, 1200, 6000][self.choices.below(5) as usize];
                append(round, last + 1..=last + 1 + self.choices.below(3), bytes)
            }
        }
    }

    /// Returns a `WriteOp::Put` that writes a few log positions, old and new, with holes between them.
    fn puts(&mut self, base: u64, last: u64) -> WriteOp {
        let first = base + 1 + self.choices.below(last + 4 - base);
        let (step, count) = (1 + self.choices.below(3), 1 + self.choices.below(4));
        let bytes = [10, 60, 500, 2000][self.choices.below(4) as usize];
        put(self.round, (0..count).map(|nth| first + nth * step), bytes)
    }

    fn append(&mut self) {
        let group = [0, 1, PUT, PUT + 1][self.choices.below(4) as usize];
        let mut ops = Vec::new();
        for _ in 0..1 + self.choices.below(3) {
            let op = self.operation(group);
            apply(&mut self.ahead, group, &op);
            ops.push(op);
        }
        self.wal.as_mut().unwrap().append(group, &ops).unwrap();
    }

    fn step(&mut self) {
        let choice = self.choices.below(21);
        match choice {
            0..=7 => self.append(),
            8..=14 => {
                self.wal.as_mut().unwrap().commit().unwrap();
                self.durable = self.ahead.clone();
            }
            15 => self.wal.as_mut().unwrap().seal().unwrap(),
            16 => self.wal.as_mut().unwrap().prepare_next().unwrap(),
            17 => {
                // The power fails between write and sync.
                self.wal.as_mut().unwrap().write().unwrap();
                self.power_cut();
            }
            18 => {
                // The power fails at a random point of a commit, possibly during the switch to a new segment.
                self.append();
                let after = self.choices.below(12);
                self.halt_after(after);
                match self.wal.as_mut().unwrap().commit() {
                    Ok(()) => self.durable = self.ahead.clone(),
                    Err(error) => assert!(error.to_string().contains("power"), "{error}"),
                }
                self.disk.clear_hook();
                self.power_cut();
            }
            19 => self.rewrite(),
            _ => self.kill(),
        }
    }

    fn rewrite(&mut self) {
        let group = [0, 1, PUT, PUT + 1][self.choices.below(4) as usize];
        let entries = self.ahead.get(&group).map_or(Vec::new(), |state| state.entries.clone());
        self.wal.as_mut().unwrap().rewrite(group, entries).unwrap();
        self.durable = self.ahead.clone();
    }

    /// Simulates a killed process. Unsynced writes survive in the page cache. But the power may fail during
    /// the next recovery.
    fn kill(&mut self) {
        if self.choices.below(2) == 0 {
            self.wal.as_mut().unwrap().write().unwrap();
        }
        self.wal = None;
        if self.choices.below(2) == 0 {
            self.reopen();
            return;
        }
        self.open_until_halted();
        self.power_cut();
    }

    fn open_until_halted(&mut self) {
        let after = 1 + self.choices.below(25);
        self.halt_after(after);
        let opened = open(&self.disk);
        self.disk.clear_hook();
        if let Ok((_, found)) = opened {
            self.judge(found);
        }
    }

    fn halt_after(&mut self, operations: u64) {
        let mut left = operations;
        self.disk.set_hook(move |_, _, _| {
            left = left.saturating_sub(1);
            if left == 0 { Injection::Halt } else { Injection::Pass }
        });
    }

    fn power_cut(&mut self) {
        self.crashes += 1;
        self.wal = None;
        let choices = &mut self.choices;
        self.disk.crash(|n| choices.below(n));
        // Sometimes the power fails again while the log is being recovered.
        while self.choices.below(3) == 0 {
            self.open_until_halted();
            let choices = &mut self.choices;
            self.disk.crash(|n| choices.below(n));
        }
        self.reopen();
    }

    fn reopen(&mut self) {
        let (wal, found) = open(&self.disk).unwrap_or_else(|error| panic!("{error}\n{:?}", self.disk));
        self.wal = Some(wal);
        self.judge(found);
    }

    /// Checks that the recovered state equals the durable model, either without the frame that was in flight
    /// or with all of that frame. From now on, the recovered state counts as durable.
    fn judge(&mut self, mut found: Model) {
        for model in [&mut found, &mut self.durable, &mut self.ahead] {
            model.retain(|_, state| *state != Default::default());
        }
        if known(&found) != known(&self.durable) {
            let (seen, durable, ahead) = (brief(&found), brief(&self.durable), brief(&self.ahead));
            assert!(known(&found) == known(&self.ahead), "found {seen}\nneither {durable}\nnor {ahead}");
        }
        self.durable = found.clone();
        self.ahead = found;
    }
}

/// Returns a copy of the model for comparisons. If a group's `held` (the greatest entry that it has had) is
/// not beyond its `base`, the copy sets `held` to zero. Such a value has no effect, and must not be compared,
/// because recovery may report it too high. That happens after a truncation: to lower `held`, recovery needs
/// the truncated entries, whose segment may be gone.
fn known(model: &Model) -> Model {
    let mut known = model.clone();
    for state in known.values_mut() {
        if rank(state.held) <= rank(state.base) {
            state.held = LogId::default();
        }
    }
    known
}

/// Regression: a log was truncated and reset to index 0 in one frame, and its earlier entries were
/// in another segment.
#[test]
fn a_base_covers_what_was_held() {
    let mut world = World::new(10_476_321_710_341_310_262);
    (0..150).for_each(|_| world.step());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn committed_operations_are_recovered(seed in any::<u64>()) {
        let mut world = World::new(seed);
        for _ in 0..150 {
            world.step();
        }
    }
}

#[test]
fn the_random_runs_cover_all_cases() {
    let (mut crashes, mut recycled, mut removed, mut entries, mut holes) = (0, 0, 0, 0, 0);
    for seed in 0..40 {
        let mut world = World::new(seed);
        for _ in 0..150 {
            world.step();
            let metrics = world.wal.as_ref().unwrap().metrics();
            recycled = recycled.max(metrics.segments_recycled);
            removed = removed.max(metrics.segments_removed);
        }
        crashes += world.crashes;
        entries = entries.max(world.durable.values().map(|state| state.entries.len()).sum());
        let has_hole = |slots: &quorate_protocol::Recovered| {
            slots.entries.windows(2).any(|pair| pair[1].id.index > pair[0].id.index.next())
        };
        holes += usize::from(world.durable.get(&PUT).is_some_and(has_hole));
    }
    assert!(
        crashes > 200 && recycled > 0 && removed > 0 && entries > 10 && holes > 10,
        "{crashes} {recycled} {removed} {entries} {holes}"
    );
}

#[test]
fn the_same_choices_give_the_same_disk() {
    let run = |seed| {
        let mut world = World::new(seed);
        (0..200).for_each(|_| world.step());
        contents(&world.disk)
    };
    assert_eq!(run(7), run(7));
    assert_ne!(run(7), run(8));
}

/// Writes a frame of six sectors, and simulates a power failure. Bit n of `kept` is set if sector n reaches
/// the disk.
fn tear(disk: &MemoryDisk, mut wal: Wal<MemoryDisk>, frame: &WriteOp, kept: u64) {
    wal.append(1, std::slice::from_ref(frame)).unwrap();
    wal.write().unwrap();
    drop(wal);
    let mut sector = 0;
    disk.crash(|n| {
        // `crash` calls this closure to choose among `n` options. The first call (`n == 4`) chooses the kind
        // of crash. After the answer 2, `crash` calls it once per sector, to ask whether that sector is kept.
        let answer = if n == 4 { 2 } else { (kept >> sector & 1) * (n - 1) };
        sector += u64::from(n != 4);
        answer
    });
    assert_eq!(sector, 6, "one question for each sector");
}

#[test]
fn a_frame_torn_in_any_way_is_dropped_whole() {
    // Each of the frame's six sectors is lost or kept. Of the 64 cases, only one leaves a complete frame.
    let frame = append(1, 4..=4, 2700);
    for kept in 0..64u64 {
        let (disk, models) = small_log(3, true);
        let (wal, _) = open(&disk).unwrap();
        tear(&disk, wal, &frame, kept);
        let mut model = models[3].clone();
        if kept == 63 {
            apply(&mut model, 1, &frame);
        }
        assert_eq!(found(&disk).unwrap(), model, "kept {kept:06b}");
    }
}

#[test]
fn two_torn_frames_do_not_make_a_whole_one() {
    // The same large frame is written twice, and torn both times. Of the first attempt only the first sector
    // reaches the disk, and of the second attempt only the remaining sectors.
    let frame = append(1, 4..=4, 2700);
    let (disk, models) = small_log(3, true);
    for kept in [0b000001u64, 0b111110] {
        let (wal, before) = open(&disk).unwrap();
        assert_eq!(before, models[3]);
        tear(&disk, wal, &frame, kept);
    }
    assert_eq!(found(&disk).unwrap(), models[3]);
}

#[test]
fn recovered_operations_are_durable() {
    let (disk, models) = small_log(3, true);
    let (mut wal, _) = open(&disk).unwrap();
    wal.append(1, &[append(1, 4..=4, 40)]).unwrap();
    wal.write().unwrap();
    drop(wal); // killed before the sync: the frame is in the page cache only
    let (wal, seen) = open(&disk).unwrap();
    assert_ne!(seen, models[3], "the frame is seen");
    drop(wal);
    disk.crash(|_| 0);
    assert_eq!(found(&disk).unwrap(), seen, "and what was seen stays");
}

#[test]
fn a_failed_sync_may_lose_data_despite_a_later_one() {
    use quorate_wal::{Disk, DiskFile};
    let disk = MemoryDisk::new();
    let file: MemoryFile = disk.create("f").unwrap();
    disk.sync_dir().unwrap();
    file.write_at(&[bytes::Bytes::from_static(b"abc")], 0).unwrap();
    disk.strike(Operation::Sync, 0, Injection::IoError);
    assert!(file.sync().is_err());
    file.sync().unwrap();
    disk.crash(|_| 0);
    assert_eq!(disk.content("f").unwrap(), b"\0\0\0", "the kernel had marked the page clean");
    assert!(file.sync().is_err(), "a file that was open at the crash is dead");
}

#[test]
fn uncommitted_operations_are_not_recovered() {
    let (disk, models) = small_log(2, false);
    let (mut wal, _) = open(&disk).unwrap();
    wal.append(1, &[append(1, 3..=3, 40)]).unwrap();
    assert!(!wal.is_idle() && wal.buffered_bytes() > 40);
    drop(wal);
    assert_eq!(found(&disk).unwrap(), models[2]);
}

#[test]
fn unrecoverable_operations_are_refused() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    wal.append(1, &[append(1, 1..=2, 10)]).unwrap();
    let refused = wal.append(1, &[promise(9), append(1, 4..=4, 10)]).unwrap_err();
    assert!(matches!(refused, WalError::Refused { group: 1, .. }));
    assert_eq!(
        refused.to_string(),
        "group 1 asked to append from index 4, with its log from 1 to 2: refused, since the log could not \
         be read back"
    );
    commit(&mut wal, 1, &[append(1, 3..=3, 10)]);
    assert!(
        wal.append(1, &[put(2, [2, 3], 10)]).unwrap_err().to_string().contains("entries that were appended")
    );
    drop(wal);
    let found = found(&disk).unwrap();
    assert_eq!((found[&1].entries.len(), found[&1].promised.round), (3, 0), "the refused call left nothing");
}
