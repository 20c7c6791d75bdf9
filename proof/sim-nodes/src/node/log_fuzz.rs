//! Fuzzing of the log's recovery: damages copies of a log far more than a simulated cluster could tolerate.
//!
//! In a simulation run, a disk may be damaged only as far as the cluster can compensate, so most of the
//! recovery code would hardly ever be executed. But the log of a node that is about to start is realistic
//! test data: it has torn ends, recycled segments and earlier damage. A copy of that log can be damaged at
//! will. The copy never affects the run, except that violations of these rules are reported:
//!
//! * Whatever the damage, a log that opens must either have everything that was durable before its last
//!   frame, or report the loss (**LogRecovery**). A log that is refused (fails to open) must stay unchanged.
//! * Flipped bits before the last frame never lead to a refusal.
//! * These must be refused: the log of another node, a mixture of two logs, a log without a readable
//!   superblock.
//!
//! The logs of all protocols are fuzzed, including logs with small segments, many groups and large frames.
//!
//! The fuzzer does not exercise these cases:
//!
//! * Data that only another version of the program can have written: another format, frames of an unknown
//!   kind, or a segment without a start frame.
//! * A single write to the log of more than 1 GiB.
//! * Two logs that diverge exactly at a change of segment, or after a damaged frame with an intact header.
//! * A device that fails on more than 256 sectors of one segment, or that returns a different error while
//!   recovery is skipping a bad sector.
//! * A truncation of all entries after a group's base (its last purged entry).

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_group::FIRST_GROUP;
use quorate_protocol::{LogId, Random, Recovered};
use quorate_wal::{Damage, Disk, DiskFile, GroupId, Identity, MemoryDisk, Options, Wal, WalError};

use crate::verdict::log_recovery::DurableLog;

mod writes;

use writes::{commit, meta};

const SECTOR: u64 = 512;

/// The first id of the groups that the fuzzer adds to a copy of a node's log.
const EXTRA_GROUPS: GroupId = 100;

pub struct LogCopy<'a> {
    pub disk: &'a MemoryDisk,
    pub identity: &'a Identity,
    pub options: Options,
    /// The last entry that the state machine has applied.
    pub applied: LogId,
    pub durable: &'a DurableLog,
    /// The segment and offset of the last frame that was synced.
    pub last_frame: (u64, u64),
    pub sparse: bool,
    /// Whether the original log may be damaged already. More damage may then make it unrecoverable, so a
    /// refusal to open it is not a violation.
    pub damaged: bool,
    /// The damage that the log reports when an unchanged copy is opened; set by [`Self::fuzz`].
    pub known: Vec<Damage>,
}

type Problem = String;

/// Damages a copy of a node's log and checks the result. Returns a name for what was done, which goes into
/// the trace hash.
type Attack<'a> = fn(&LogCopy<'a>, &MemoryDisk, &mut Random) -> Result<&'static str, Problem>;

/// The result of opening a log: the log itself, and what was recovered for each group.
type Opened = (Wal<MemoryDisk>, BTreeMap<GroupId, Recovered>);

fn segment(number: u64) -> String {
    format!("wal-{number:016x}.log")
}

fn contents(disk: &MemoryDisk) -> Vec<Option<Vec<u8>>> {
    disk.sizes().iter().map(|(file, _)| disk.content(file)).collect()
}

fn overwrite(disk: &MemoryDisk, file: &str, bytes: Vec<u8>, offset: u64) {
    let written = disk.open(file).and_then(|handle| handle.write_at(&[Bytes::from(bytes)], offset));
    written.expect("a copy has no disk faults");
}

impl<'a> LogCopy<'a> {
    /// Runs one randomly chosen test, such as flipping bits, on a copy of the node's log. Returns a word for
    /// what was tested, or the problem that was found.
    pub fn fuzz(mut self, random: &mut Random) -> Result<&'static str, Problem> {
        let copy = self.disk.duplicate();
        if self.last_frame.0 == 0 {
            return Ok("nothing");
        }
        // The simulator regards a node as repaired once it has recovered its entries, but the damage stays in
        // its log. So open an unchanged copy to find any such earlier damage.
        match self.open(&copy.duplicate()) {
            Ok((wal, _)) => self.known = wal.damage().to_vec(),
            Err(_) => self.damaged = true,
        }
        self.damaged |= !self.known.is_empty();
        let (name, attack): (&str, Attack<'a>) = match random.below(13) {
            0..=1 => ("flipped bits", Self::flip_bits),
            2 => ("unreadable sectors", Self::spoil_sectors),
            3 => ("a file lost", Self::lose_file),
            4 => ("a file truncated", Self::truncate_file),
            5 => ("both superblocks damaged", Self::damage_superblocks),
            6 => ("a frame damaged, and the summary of the next one", Self::damage_summary),
            7 => ("the directory of another node", Self::open_as_another),
            8 => ("two logs mixed", Self::mix_logs),
            9 => ("many groups", Self::write_many_groups),
            10 => ("a full disk", Self::fill_disk),
            11 => ("a dense and a sparse log", Self::write_both_kinds),
            _ => ("scrubbing", Self::scrub),
        };
        attack(&self, &copy, random).map_err(|problem| format!("{name}: {problem}"))
    }

    fn open(&self, copy: &MemoryDisk) -> Result<Opened, WalError> {
        let applied = BTreeMap::from([(FIRST_GROUP, self.applied)]);
        Wal::open_at(copy.clone(), self.options, self.identity, &applied)
    }

    /// Opens the copy of the log and checks the result. If the log opens, it must have all durable data or
    /// report the loss. If it fails to open, it must stay unchanged.
    fn check(&self, copy: &MemoryDisk) -> Result<Result<Opened, WalError>, Problem> {
        let before = contents(copy);
        match self.open(copy) {
            Ok((wal, groups)) => {
                let found = groups.get(&FIRST_GROUP).cloned().unwrap_or_default();
                let found = Recovered { applied: self.applied, ..found };
                let damage = wal.damage().iter().map(ToString::to_string);
                let reported: Vec<String> =
                    damage.chain(wal.missing().iter().map(ToString::to_string)).collect();
                match self.durable.missing_from(&found, self.sparse) {
                    Some(missing) => Err(format!("{missing}; the log reports {reported:?}")),
                    None => Ok(Ok((wal, groups))),
                }
            }
            Err(error) if contents(copy) == before => Ok(Err(error)),
            Err(error) => Err(format!("the log was changed and then refused: {error}")),
        }
    }

    /// Draws a file of the log, and an offset in it that lies before the log's last frame.
    fn draw_offset(&self, copy: &MemoryDisk, random: &mut Random) -> Option<(String, u64)> {
        let (newest, bytes) = self.last_frame;
        let before_last_frame = |(file, size): (String, u64)| match file == segment(newest) {
            true => (file, bytes.min(size)),
            false => (file, size),
        };
        let mut files: Vec<_> = copy.sizes().into_iter().map(before_last_frame).collect();
        files.retain(|(file, size)| *file <= segment(newest) && file.ends_with(".log") && *size > 0);
        if files.is_empty() {
            return None;
        }
        let (file, size) = files.swap_remove(random.below(files.len() as u64) as usize);
        Some((file, random.below(size)))
    }

    /// Flips bits before the last frame and in one copy of the superblock. The log must open.
    fn flip_bits(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let mut flipped = Vec::new();
        for _ in 0..random.between(1, 7) {
            if let Some((file, byte)) = self.draw_offset(copy, random) {
                let bit = random.below(8) as u8;
                copy.flip(&file, byte, bit);
                flipped.push(format!("bit {bit} of byte {byte} of {file}"));
            }
        }
        let file = if random.percent(50) { "superblock-a" } else { "superblock-b" };
        if random.percent(20) {
            let byte = random.below(SECTOR);
            copy.flip(file, byte, 0);
            flipped.push(format!("bit 0 of byte {byte} of {file}"));
        }
        match self.check(copy)? {
            Err(error) if !self.damaged => {
                let (at, last_frame) = (flipped.join(" and "), self.last_frame);
                Err(format!("{at} flipped, before the last frame at {last_frame:?}: {error}"))
            }
            _ => Ok("bits"),
        }
    }

    fn spoil_sectors(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let sizes = copy.sizes();
        for _ in 0..random.between(1, 4) {
            let (file, size) = &sizes[random.below(sizes.len() as u64) as usize];
            let from = random.below((*size).max(1));
            copy.spoil(file, from..from + random.between(1, 6 * SECTOR));
        }
        if random.percent(50) {
            let (newest, bytes) = self.last_frame;
            copy.spoil(&segment(newest), bytes + SECTOR..u64::MAX);
        }
        self.check(copy).map(|_| "sectors")
    }

    fn lose_file(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let (newest, _) = self.last_frame;
        let sizes = copy.sizes();
        let file = match random.percent(30) {
            true => segment(newest),
            false => sizes[random.below(sizes.len() as u64) as usize].0.clone(),
        };
        // Do not remove the newest segment if a superblock is damaged. That superblock may have been the only
        // one that names the segment, and then the log could not notice that the segment is missing.
        if file == segment(newest) && self.known.iter().any(|damage| damage.file.contains("superblock")) {
            return Ok("nothing");
        }
        match file.ends_with(".log") && copy.remove(&file).is_ok() {
            true => self.check(copy).map(|_| "file"),
            false => Ok("nothing"),
        }
    }

    fn truncate_file(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let (newest, bytes) = self.last_frame;
        // Skip the truncation if the newest segment already has a damaged frame, because the log could not
        // notice that the file ends after that frame. The exception is damage to only the segment's first
        // frame: then the log still notices a truncation.
        let is_start_frame = |damage: &Damage| damage.offset == 0 && damage.frames == 1;
        if self.known.iter().any(|damage| damage.file.ends_with(&segment(newest)) && !is_start_frame(damage))
        {
            return Ok("nothing");
        }
        let place =
            if random.percent(50) { Some((segment(newest), bytes)) } else { self.draw_offset(copy, random) };
        let Some((file, size)) = place else { return Ok("nothing") };
        let Some(mut content) = copy.content(&file) else { return Ok("nothing") };
        // Truncate the file to zero length, or to between zero and three sectors past the chosen offset.
        content.truncate(if random.percent(20) { 0 } else { (size + random.below(4) * SECTOR) as usize });
        copy.create(&file).expect("a copy has no disk faults");
        overwrite(copy, &file, content, 0);
        self.check(copy).map(|_| "short")
    }

    /// Damages the superblocks. Without a readable superblock the log must be refused.
    fn damage_superblocks(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let gone = random.percent(50);
        for file in ["superblock-a", "superblock-b"] {
            let _ = if gone { copy.remove(file).is_ok() } else { copy.flip(file, random.below(SECTOR), 1) };
        }
        if !gone && random.percent(30) {
            let _ = copy.create("superblock-a");
        }
        let empty = !copy.sizes().iter().any(|(file, _)| file.ends_with(".log"));
        match self.check(copy)? {
            Err(WalError::Superblock { .. }) => Ok("superblocks"),
            _ if gone && empty => Ok("superblocks"),
            other => Err(format!("without a superblock: {:?}", other.err())),
        }
    }

    /// Damages the second-to-last frame. Also damages the summary in the last frame, which records the state
    /// of the groups after the second-to-last frame. The last frame's header stays intact.
    fn damage_summary(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let (newest, bytes) = self.last_frame;
        if bytes >= 2 * SECTOR {
            copy.flip(&segment(newest), bytes - SECTOR + random.below(40), 2);
            copy.flip(&segment(newest), bytes + 40 + random.below(100), 2);
            if random.percent(30) {
                // Also damage all earlier frames of the newest segment, including its start frame.
                (0..bytes / SECTOR).for_each(|sector| {
                    copy.flip(&segment(newest), sector * SECTOR + 3, 2);
                });
            }
        }
        self.check(copy).map(|_| "witness")
    }

    /// Opens the log with the identity of another node: it must be refused.
    fn open_as_another(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let right = self.identity.clone();
        let other = match random.below(4) {
            0 => Identity { cluster: right.cluster + 1, ..right },
            1 => Identity { node: right.node + 1, ..right },
            2 => Identity { protocol: format!("{}-like", right.protocol), ..right },
            _ => Identity { protocol: right.protocol.repeat(40), ..right },
        };
        let has_no_identity = Wal::identity(copy).ok().flatten().is_none();
        let before = contents(copy);
        let opened = Wal::open(copy.clone(), self.options, &other).map(|_| ());
        match opened {
            Err(_) if contents(copy) != before => Err("the log of another node was changed".into()),
            Err(WalError::Foreign { .. } | WalError::ProtocolName { .. }) => Ok("mistake"),
            _ if has_no_identity || self.damaged => Ok("mistake"),
            result => Err(format!("opened as {other:?}: {result:?}")),
        }
    }

    /// Writes different frames to two copies of a log, and then copies a sector from one into the other. The
    /// mixed log must be refused.
    fn mix_logs(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        if self.open(copy).is_err() {
            return Ok("nothing");
        }
        let second = copy.duplicate();
        let (Ok((mut one, _)), Ok((mut two, _))) = (self.open(copy), self.open(&second)) else {
            return Ok("nothing");
        };
        let short = |round| vec![meta(EXTRA_GROUPS, round)];
        let long = |round| (0..12).map(|group| meta(EXTRA_GROUPS + group, round)).collect::<Vec<_>>();
        let skew = random.percent(30);
        let frames = [short(1), short(2), short(3)];
        let others = if skew { vec![long(4), short(5)] } else { vec![short(4), short(5), short(6)] };
        let (mut mine, mut theirs) = (Vec::new(), Vec::new());
        for (wal, frames, places) in [(&mut one, frames.into(), &mut mine), (&mut two, others, &mut theirs)] {
            for frame in frames {
                places.push((wal.position().segment, wal.position().offset));
                commit(wal, &frame)?;
                if wal.position().segment != places[0].0 {
                    return Ok("nothing");
                }
            }
        }
        // Find an offset at which both logs begin a frame. Ignore the first frame that each log wrote after
        // the two diverged.
        let shared = theirs[1..].iter().find(|place| mine[1..].contains(place)).copied();
        let Some((number, offset)) = shared else { return Ok("nothing") };
        let (end, first_frame) = (one.position(), mine[0].1);
        drop((one, two));
        let content = second.content(&segment(number)).unwrap_or_default();
        let sector = content[offset as usize..(offset + SECTOR) as usize].to_vec();
        overwrite(copy, &segment(number), sector, offset);
        if !skew && random.percent(50) {
            // Also damage the first new frame, but not its header.
            copy.flip(&segment(number), first_frame + 60, 1);
        }
        match self.check(copy)? {
            Err(WalError::Damaged { .. }) => Ok("mixed"),
            other => Err(format!("two logs mixed up to {end:?}: {:?}", other.err())),
        }
    }

    /// Opens the log, usually flips a bit or makes a sector unreadable, and then scrubs the whole log.
    fn scrub(&self, copy: &MemoryDisk, random: &mut Random) -> Result<&'static str, Problem> {
        let Ok((mut wal, _)) = self.open(copy) else { return Ok("nothing") };
        let known = wal.damage().len();
        let damaged = self.draw_offset(copy, random).filter(|_| random.percent(80));
        if let Some((file, byte)) = &damaged {
            let _ = match random.percent(70) {
                true => copy.flip(file, *byte, 0),
                false => copy.spoil(file, *byte..*byte + random.between(1, 2 * SECTOR)),
            };
        }
        let rounds = wal.metrics().scrub_rounds + 2;
        while wal.metrics().scrub_rounds < rounds {
            let bytes = random.between(SECTOR, self.options.segment_bytes);
            let found = wal.scrub(bytes).map_err(|error| format!("scrubbing: {error}"))?;
            if damaged.is_none() && !self.damaged && !found.is_empty() {
                return Err(format!("scrubbing finds {found:?} in an intact log"));
            }
        }
        let found: Vec<_> = wal.damage()[known..].to_vec();
        drop(wal);
        match self.check(copy)? {
            Ok((wal, _)) if !self.damaged && !found.is_empty() && wal.damage().is_empty() => {
                Err(format!("scrubbing has found {found:?}, but the next start does not"))
            }
            Err(error) if !self.damaged && damaged.is_none() => Err(format!("after scrubbing: {error}")),
            _ => Ok("scrub"),
        }
    }
}
