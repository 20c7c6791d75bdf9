//! Damages a log repeatedly. Each time, recovery skips the damaged places, and the replica fetches the lost
//! entries again. In between there are crashes, purges, resets and replaced entries.
//!
//! [`World::mine`] models the replica's log. Until the replica has fetched the lost entries, that log is a
//! prefix of what it was before the damage. At every start, recovery must return exactly the ballot that the
//! replica has promised, and the exact `held`: the id of the last entry that the replica has had. The
//! recovered entries must be a prefix of the replica's log, and must be complete if nothing was damaged.
//!
//! A Paxos log, which is written slot by slot, has other rules. It may contain only entries that were really
//! written, and its `held` must cover the slots that are lost or outdated. Its `held` increases only as a
//! result of damage, either at the start that finds the damage or at a later start.

use crate::common::*;
use proptest::prelude::*;
use quorate_protocol::{LogId, Recovered, WriteOp};
use quorate_wal::{GroupId, MemoryDisk, Wal, WalError};

const GROUPS: [u32; 3] = [0, 1, PUT];

struct World {
    disk: MemoryDisk,
    wal: Option<Wal<MemoryDisk>>,
    /// The replicas' logs. `mine` excludes buffered operations, and `ahead` includes them.
    mine: Model,
    ahead: Model,
    /// The logs as the peers have them. The replicas fetch lost entries from here.
    peers: Model,
    /// Each flipped bit, as (file, byte offset, bit number, content of the sector after the flip).
    scars: Vec<(String, u64, u8, Vec<u8>)>,
    choices: Choices,
    round: u64,
    healed: u64,
    strikes: u64,
    losses: u64,
    stale: u64,
    refusals: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let disk = MemoryDisk::new();
        let (wal, _) = open(&disk).unwrap();
        let empty = Model::new;
        World {
            disk,
            wal: Some(wal),
            mine: empty(),
            ahead: empty(),
            peers: empty(),
            scars: Vec::new(),
            choices: Choices(Random::new(seed)),
            round: 1,
            healed: 0,
            strikes: 0,
            losses: 0,
            stale: 0,
            refusals: 0,
        }
    }

    fn wal(&mut self) -> &mut Wal<MemoryDisk> {
        self.wal.as_mut().unwrap()
    }

    /// Returns a random operation that a replica could request. If the peers have the entry that follows the
    /// replica's last one, the operation usually appends entries from the peers.
    fn operation(&mut self, group: u32) -> WriteOp {
        self.round += 1;
        let (choices, round) = (&mut self.choices, self.round);
        let state = self.ahead.entry(group).or_default();
        let base = state.base.index.0;
        let last = state.entries.last().map_or(base, |entry| entry.id.index.0);
        let lost: Vec<_> = self.peers.get(&group).map_or(&[][..], |peer| &peer.entries[..]).to_vec();
        let refill = lost.iter().position(|entry| entry.id.index.0 == last + 1);
        if let Some(at) = refill
            && choices.below(3) > 0
        {
            let count = 1 + choices.below(3) as usize;
            return WriteOp::Append(lost[at..].iter().take(count).cloned().collect());
        }
        match choices.below(12) {
            0 => promise(round),
            1 => joins(round, choices.below(round)),
            2 if last > base => {
                let at = choices.below(state.entries.len() as u64) as usize;
                WriteOp::Purge { id: state.entries[at].id }
            }
            _ if is_put(group) => {
                let first = base + 1 + choices.below(last + 3 - base);
                let (step, count) = (1 + choices.below(3), 1 + choices.below(4));
                let bytes = [10, 60, 500, 1200][choices.below(4) as usize];
                put(round, (0..count).map(|nth| first + nth * step), bytes)
            }
            3 if choices.below(4) == 0 => reset(round, last + choices.below(5)),
            // Truncate a log only if its ballots ascend, as they do in a real protocol. In this test they may
            // not: an entry fetched from a peer can have a lower ballot than the entry before it.
            6 if choices.below(3) == 0 && state.entries.is_sorted_by_key(|entry| entry.id.ballot) => {
                truncate(base + choices.below(last + 2 - base))
            }
            4..=5 => {
                let from = base + 1 + choices.below(last + 1 - base);
                append(round, from..=from + choices.below(3), 30)
            }
            _ => {
                let bytes = [10, 60, 500, 1200][choices.below(4) as usize];
                append(round, last + 1..=last + 1 + choices.below(3), bytes)
            }
        }
    }

    fn append(&mut self) {
        let group = GROUPS[self.choices.below(GROUPS.len() as u64) as usize];
        for _ in 0..1 + self.choices.below(3) {
            let op = self.operation(group);
            apply(&mut self.ahead, group, &op);
            self.wal().append(group, &[op]).unwrap();
        }
    }

    fn commit(&mut self) {
        self.wal().commit().unwrap();
        self.mine = self.ahead.clone();
    }

    fn step(&mut self) {
        match self.choices.below(17) {
            0..=6 => self.append(),
            7..=11 => self.commit(),
            12 => self.wal().prepare_next().unwrap(),
            13 => self.crash(),
            14 if self.choices.below(2) == 0 => self.heal(),
            15 => self.rewrite(),
            _ => self.strike(),
        }
    }

    fn rewrite(&mut self) {
        let group = GROUPS[self.choices.below(GROUPS.len() as u64) as usize];
        // Do not rewrite a Paxos log (one written with `Put`) while the disk has flipped bits. The damage may
        // hide the newest entry of a slot, and the rewrite would store the older entry instead. Later steps
        // can repair the hidden entry's frame and damage the rewritten frame. Recovery would then return an
        // entry that is newer than the model's, which `judge_slots` rejects.
        if is_put(group) && !self.scars.is_empty() {
            return;
        }
        let entries = self.ahead.get(&group).map_or(Vec::new(), |state| state.entries.clone());
        self.wal().rewrite(group, entries).unwrap();
        self.mine = self.ahead.clone();
    }

    /// Cuts the power. At random, a frame or a seal is still being written at that moment.
    fn crash(&mut self) {
        match self.choices.below(3) {
            0 => self.wal().write().unwrap(),
            1 => self.wal().seal().unwrap(),
            _ => {}
        }
        self.wal = None;
        let choices = &mut self.choices;
        self.disk.crash(|n| choices.below(n));
        self.reopen(false);
    }

    /// Stops cleanly, then damages the log. It never damages the last frame together with its seal, because
    /// that is undetectable.
    fn strike(&mut self) {
        self.commit();
        let op = promise(self.round);
        apply(&mut self.ahead, 0, &op);
        self.wal().append(0, &[op]).unwrap();
        self.commit();
        self.wal().seal().unwrap();
        let end = self.wal().position();
        let newest = format!("wal-{:016x}.log", end.segment);
        self.wal = None;
        self.strikes += 1;
        let sizes = self.disk.sizes();
        let places = 1 + self.choices.below(2);
        for nth in 0..places {
            let (file, size) = &sizes[self.choices.below(sizes.len() as u64) as usize];
            // Only the first damage may hit the last frame or its seal, since damage to both is undetectable.
            let size = if nth > 0 && *file == newest { end.offset - 512 } else { *size };
            let place = self.choices.below(size);
            match self.choices.below(4) {
                0 => {
                    let sectors = self.choices.below(4) * 512;
                    self.disk.spoil(file, place..place + sectors + 1);
                }
                1 => {
                    // Damage several consecutive sectors.
                    for sector in 0..=self.choices.below(5) {
                        let offset = (place - place % 512) + sector * 512;
                        if *file != newest || offset + 512 < end.offset {
                            let byte = offset + self.choices.below(40);
                            self.flip(file, byte, 3);
                        }
                    }
                }
                _ => {
                    let bit = self.choices.below(8) as u8;
                    self.flip(file, place, bit);
                }
            }
        }
        let before = self.disk.duplicate();
        if let Err(error) = open(&self.disk) {
            assert!(matches!(error, WalError::Damaged { .. } | WalError::Superblock { .. }), "{error}");
            assert_eq!(contents(&self.disk), contents(&before), "a refused log is left as it is");
            self.replace();
            return;
        }
        self.disk = before;
        self.reopen(true);
    }

    fn flip(&mut self, file: &str, byte: u64, bit: u8) {
        // Flipping the same bit again would repair it.
        if self.scars.iter().any(|scar| (scar.0.as_str(), scar.1, scar.2) == (file, byte, bit)) {
            return;
        }
        if self.disk.flip(file, byte, bit) {
            let sector = self.sector(file, byte).unwrap();
            self.scars.push((file.to_owned(), byte, bit, sector));
        }
    }

    fn sector(&self, file: &str, byte: u64) -> Option<Vec<u8>> {
        let content = self.disk.content(file)?;
        Some(content.chunks(512).nth(byte as usize / 512)?.to_vec())
    }

    /// Repairs the flipped bits. Any records of the damage that earlier recoveries wrote to the log remain.
    fn heal(&mut self) {
        self.commit();
        self.wal().seal().unwrap();
        self.wal = None;
        for (file, byte, bit, sector) in std::mem::take(&mut self.scars).into_iter().rev() {
            let unchanged = self.sector(&file, byte).is_some_and(|now| now == sector);
            self.healed += u64::from(unchanged && self.disk.flip(&file, byte, bit));
        }
        // The repaired frames may reveal newer entries for some slots. `held`, the upper bound of all entries
        // that the log has had, must cover them.
        let (wal, found) = open(&self.disk.duplicate()).unwrap();
        drop(wal);
        for (group, seen) in found.iter().filter(|(group, _)| is_put(**group)) {
            let had = self.mine.insert(*group, seen.clone()).unwrap_or_default();
            assert!(same_held(seen, &had), "held is {} and was {}", seen.held, had.held);
            judge_slots(&Recovered { held: seen.held, ..had }, seen, "healed");
        }
        self.ahead = self.mine.clone();
        self.reopen(false);
    }

    /// Replaces the disk after damage so severe that the log refuses to open.
    fn replace(&mut self) {
        self.refusals += 1;
        *self = World {
            strikes: self.strikes,
            healed: self.healed,
            losses: self.losses,
            stale: self.stale,
            refusals: self.refusals,
            round: self.round,
            ..World::new(self.choices.below(u64::MAX))
        };
    }

    fn reopen(&mut self, struck: bool) {
        let (wal, mut found) = match open(&self.disk) {
            Ok(opened) => opened,
            Err(WalError::Damaged { why, .. }) if why == "the device cannot read what the log ends with" => {
                return self.replace();
            }
            Err(error) => panic!("{error}"),
        };
        for model in [&mut found, &mut self.mine, &mut self.ahead] {
            for group in GROUPS {
                model.entry(group).or_default();
            }
        }
        if !struck {
            // The frame in flight is recovered completely or not at all.
            if !same(&found, &self.mine) {
                let (seen, mine, ahead) = (brief(&found), brief(&self.mine), brief(&self.ahead));
                assert!(same(&found, &self.ahead), "found {seen}\nneither {mine}\nnor {ahead}");
            }
        } else {
            self.judge(&found);
        }
        self.mine = found.clone();
        self.ahead = found;
        self.wal = Some(wal);
    }

    fn judge(&mut self, found: &Model) {
        for (group, had) in self.mine.clone() {
            let seen = &found[&group];
            let exact = |state: &Recovered| (state.promised, state.joined, state.base);
            assert_eq!(exact(seen), exact(&had));
            if is_put(group) {
                self.stale += u64::from(judge_slots(seen, &had, "") == Completeness::Less);
                continue;
            }
            assert_eq!(seen.held, had.held);
            assert_eq!(had.entries.get(..seen.entries.len()), Some(&seen.entries[..]), "not a prefix");
            if seen.entries.len() < had.entries.len() {
                self.losses += 1;
                self.peers.insert(group, had);
            }
        }
    }
}

/// Returns true if `held`, the log's high-water mark, has a valid value after a restart without new damage.
/// Normally it must be unchanged. It may grow only in a Paxos log that has lost entries before: once an old
/// segment is retired, recovery must assume that entries were lost in that segment too.
fn same_held(seen: &Recovered, had: &Recovered) -> bool {
    let (now, before) = (seen.held, had.held);
    let grew = now.ballot >= before.ballot && now.index >= before.index;
    now == before || before != LogId::default() && grew
}

fn same(found: &Model, model: &Model) -> bool {
    let alike = |(group, seen): (&GroupId, &Recovered)| {
        let Some(had) = model.get(group) else { return false };
        let held = if is_put(*group) && same_held(seen, had) { had.held } else { seen.held };
        Recovered { held, ..seen.clone() } == *had
    };
    found.len() == model.len() && found.iter().all(alike)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 192, ..ProptestConfig::default() })]

    #[test]
    fn recovery_around_damage_is_correct(seed in any::<u64>()) {
        let mut world = World::new(seed);
        for _ in 0..200 {
            world.step();
            for (_, state) in world.mine.iter().filter(|(group, _)| !is_put(**group)) {
                let last = state.entries.last();
                prop_assert!(last.is_none_or(|last| rank(state.held) >= rank(last.id)));
            }
        }
    }
}

/// Regression: recovery could get past some damage only with the help of an older segment, and lost entries
/// once that segment was retired.
#[test]
fn a_segment_stays_while_the_next_one_cannot_be_read_without_it() {
    let mut world = World::new(9_374_038_932_031_079_266);
    for _ in 0..200 {
        world.step();
    }
}

#[test]
fn the_random_runs_cover_all_cases() {
    let (mut strikes, mut losses, mut refusals, mut kept, mut healed, mut stale) = (0, 0, 0, 0, 0, 0);
    for seed in 0..40 {
        let mut world = World::new(seed);
        for _ in 0..200 {
            world.step();
            kept += u64::from(world.wal.as_ref().unwrap().damage().len() > 1);
        }
        strikes += world.strikes;
        losses += world.losses;
        stale += world.stale;
        refusals += world.refusals;
        healed += world.healed;
    }
    assert!(strikes > 500 && losses > 100 && kept > 500, "{strikes} {losses} {refusals} {kept}");
    assert!(healed > 100 && stale > 100, "{healed} {stale}");
    assert!(refusals < strikes / 5, "{refusals} of {strikes}");
}
