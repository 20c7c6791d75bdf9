//! Tests flipped bits on the disk of a stopped member.
//!
//! One member of three is stopped, one bit of one file in its data directory is flipped, and the member is
//! started again. Two outcomes are acceptable, and everything else is a failure ([`FlipResult::good`]):
//!
//! * Within [`RECOVERY_TIMEOUT`] the member has the same state as the others. States are compared by HashKV,
//!   which covers every revision. In the meantime, each of its answers to a serializable read must be correct
//!   for the revision given in that answer.
//! * The member exits with a message that says what it cannot repair and mentions `--replace-lost-disk`.
//!
//! Then the bit is flipped back, unless that place was overwritten. If the member has not repaired itself, it
//! must now recover with its intact disk, before the next flip.
//!
//! The directory is not restored from a copy, because a member appends to its log whenever it starts. With an
//! older copy of its disk, it would have lost the promises made since then, which is a different fault.
//!
//! After every [`PHASE`] flips, the cluster writes more keys and compacts. Sometimes the member is stopped
//! right after that, while its log has many entries that its state file (the checkpoint) lacks. At other
//! times it is stopped once the state file has caught up.

mod bits;
mod tally;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_checker::events::Event;
use quorate_checker::history::Record;
use quorate_checker::{Violation, replay};
use quorate_protocol::Random;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

pub use bits::Flip;
use bits::{files, forget_what_was_set_aside, invert, sector};
pub use tally::{FlipResult, Rot};
use tally::{ended, plain, spoke_of_damage, tail};

use crate::follow::{self, Watcher};
use crate::raw::{self, Raw};
use crate::{Cluster, Setup};

/// The longest time a member may take to recover.
pub const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of bit flips after which the cluster writes more keys and compacts.
const PHASE: usize = 25;

/// The number of concurrent writes.
const AT_ONCE: u64 = 64;

/// Interval between checks of a starting member.
const LOOK: Duration = Duration::from_millis(5);

/// Timeout of one request.
const ANSWER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct Options {
    pub binary: PathBuf,
    pub flips: usize,
    /// The number of keys written before the first phase of `PHASE` bit flips. Each later phase adds a
    /// seventh of that number.
    pub keys: u64,
    /// The seed for choosing the bits to flip. Runs with the same seed flip the same bits, unless their files
    /// differ.
    pub seed: u64,
    /// Additional flags for the members.
    pub flags: Vec<String>,
}

pub fn run(options: &Options, progress: &dyn Fn(&Flip, &FlipResult)) -> Rot {
    let mut rot = Rot::default();
    let mut field = Field::prepare(options, options.seed);
    for number in 0..options.flips {
        if number % PHASE == 0 {
            field.next_phase(number / PHASE);
        }
        let flip = field.choose();
        let (verdict, text) = field.flip(&flip);
        progress(&flip, &verdict);
        let whole = verdict.whole() || field.nurse();
        rot.count(flip, verdict, text);
        if !whole {
            // The member has not recovered even with the bit flipped back. Count that, and start
            // a new cluster.
            rot.abandoned += 1;
            // End the old cluster first, so that two never compete for the machine.
            drop(field);
            field = Field::prepare(options, options.seed + 1 + number as u64);
            field.next_phase(number / PHASE);
        }
    }
    rot
}

/// A cluster, and the member whose disk is damaged (`victim`).
struct Field {
    runtime: Runtime,
    cluster: Cluster,
    random: Random,
    victim: usize,
    leader: usize,
    /// The hash and revision that all members must reach.
    expected: (u32, i64),
    compacted: i64,
    /// All events of the store so far. `state` has the record of each key after these events.
    events: Vec<Event>,
    state: BTreeMap<Bytes, Record>,
    keys: u64,
    written: u64,
}

impl Field {
    fn prepare(options: &Options, seed: u64) -> Field {
        let mut setup = Setup::new(&options.binary, 3);
        setup.flags.retain(|flag| !flag.starts_with("--wal-segment-bytes"));
        let small = ["--wal-segment-bytes=262144", "--max-request-bytes=65536", "--snapshot-count=2000"];
        setup.flags.extend(small.map(String::from));
        setup.flags.extend(options.flags.iter().cloned());
        let cluster = Cluster::start(setup);
        Field {
            runtime: Runtime::new().expect("a runtime"),
            cluster,
            random: Random::new(seed),
            victim: 0,
            leader: 0,
            expected: (0, 0),
            compacted: 0,
            events: Vec::new(),
            state: BTreeMap::new(),
            keys: options.keys,
            written: 0,
        }
    }

    /// Writes keys and compacts while all members run. Then picks a follower as the next `victim`, and kills
    /// it.
    fn next_phase(&mut self, phase: usize) {
        self.cluster.start_all();
        self.leader = self.runtime.block_on(self.cluster.leader());
        self.victim = (self.leader + 1 + phase % 2) % 3;
        self.write(if self.written == 0 { self.keys } else { self.keys.div_ceil(7) });
        self.expected = self.runtime.block_on(self.cluster.agree());
        let hash = self.runtime.block_on(raw::hash_kv(&self.cluster.endpoint(self.leader), 0));
        self.compacted = hash.map_or(0, |(.., compacted)| compacted);
        if phase % 2 == 1 {
            // Wait for a checkpoint, so that the state file catches up with the log before the kill.
            std::thread::sleep(Duration::from_secs(6));
        }
        self.cluster.kill(self.victim);
    }

    /// Writes keys, overwrites and deletes some, and compacts.
    fn write(&mut self, count: u64) {
        let first = self.events.last().map_or(1, |event| event.revision);
        let (from, upto) = (self.written, self.written + count);
        self.written = upto;
        let endpoint = self.cluster.endpoint(self.leader);
        let mut watcher = Watcher::start(self.runtime.handle(), vec![endpoint.clone()], 0, first);
        let revision = self.runtime.block_on(async {
            let mut lanes = JoinSet::new();
            for lane in 0..AT_ONCE {
                let member = raw::at(&endpoint);
                lanes.spawn(async move {
                    for number in (from + lane..upto).step_by(AT_ONCE as usize) {
                        change(member.clone(), number).await;
                    }
                });
            }
            while lanes.join_next().await.is_some() {}
            self.cluster.agree().await.1
        });
        let stream = self.runtime.block_on(watcher.finish(revision as u64));
        let stream = stream.unwrap_or_else(|violation| panic!("{violation}: {}", self.cluster.post_mortem()));
        self.events.extend(follow::events(&stream));
        let compact = pb::CompactionRequest { revision: first as i64 + count as i64 / 2, physical: true };
        let done = self.runtime.block_on(async { raw::at(&endpoint).call(compact).await });
        done.expect("a compaction");
        self.state.clear();
        for event in &self.events {
            match event.record() {
                Some(record) => self.state.insert(event.key.clone(), record),
                None => self.state.remove(&event.key),
            };
        }
    }

    /// Selects a bit in one of three equally likely ways: in a random byte of the whole data directory, in a
    /// random byte of a random file, or in a random sector of a random file, provided that the sector is not
    /// all zeros.
    fn choose(&mut self) -> Flip {
        let directory = self.cluster.data_dir(self.victim);
        let files = files(&directory);
        let size = |file: &PathBuf| fs::metadata(directory.join(file)).map_or(0, |file| file.len());
        let sizes: Vec<u64> = files.iter().map(size).collect();
        loop {
            let way = self.random.below(3);
            let at = if way == 0 {
                let mut left = self.random.below(sizes.iter().sum());
                sizes.iter().position(|size| {
                    let hit = left < *size;
                    left = left.saturating_sub(*size);
                    hit
                })
            } else {
                Some(self.random.below(files.len() as u64) as usize)
            };
            let Some(at) = at.filter(|at| sizes[*at] > 0) else { continue };
            let offset = self.random.below(sizes[at]);
            let flip = Flip { file: files[at].clone(), offset, bit: self.random.below(8) as u8 };
            let in_use = || sector(&directory.join(&flip.file), offset).iter().any(|byte| *byte != 0);
            if way < 2 || in_use() {
                return flip;
            }
        }
    }

    /// Flips the bit, starts the member, judges its behaviour, and flips the bit back. Returns the verdict,
    /// and the member's last message if it refused to run.
    fn flip(&mut self, flip: &Flip) -> (FlipResult, Option<String>) {
        let directory = self.cluster.data_dir(self.victim);
        invert(&directory, flip);
        let spoilt = sector(&directory.join(&flip.file), flip.offset);
        self.cluster.launch(self.victim);
        let verdict = self.await_verdict();
        let said = self.cluster.member(self.victim).everything();
        self.cluster.kill(self.victim);
        if sector(&directory.join(&flip.file), flip.offset) == spoilt {
            invert(&directory, flip);
        }
        forget_what_was_set_aside(&directory);
        let last = said.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
        match verdict {
            // Remove paths and numbers from the message, so that messages of the same kind are
            // counted together.
            FlipResult::Refused => (FlipResult::Refused, Some(plain(last))),
            FlipResult::Unharmed if spoke_of_damage(&said) => (FlipResult::Repaired, None),
            other => (other, None),
        }
    }

    /// Starts the member with its intact disk and stops it again. Returns true if it recovered.
    fn nurse(&mut self) -> bool {
        self.cluster.launch(self.victim);
        let whole = self.await_verdict().whole();
        self.cluster.kill(self.victim);
        whole
    }

    fn await_verdict(&mut self) -> FlipResult {
        let begun = Instant::now();
        let within = self.runtime.enter();
        let member = self.cluster.raw(self.victim);
        drop(within);
        let mut last = String::new();
        while begun.elapsed() < RECOVERY_TIMEOUT {
            if let Some(status) = self.cluster.member_mut(self.victim).ended() {
                self.cluster.member(self.victim).await_output();
                return ended(status, &self.cluster.member(self.victim).everything());
            }
            match self.runtime.block_on(self.look(&member)) {
                Ok(true) => return FlipResult::Unharmed,
                Ok(false) => {}
                Err(Looked::Wrong(violation)) => return FlipResult::Wrong(violation.to_string()),
                Err(Looked::NoAnswer(error)) => last = error,
            }
            std::thread::sleep(LOOK);
        }
        FlipResult::Stuck(format!("{last}: {}", tail(&self.cluster.member(self.victim).said())))
    }

    /// Reads all keys from the member, then its hash. Returns true if the member has recovered.
    async fn look(&self, member: &Raw) -> Result<bool, Looked> {
        self.read_all(member).await?;
        let hash = member.call(pb::HashKvRequest { revision: 0 });
        let answer = answered(hash).await?;
        let revision = answer.header.map_or(0, |header| header.revision);
        // Compare hashes only once the member has both the last revision and the last compaction. A
        // compaction changes the hash without adding a revision.
        if (revision, answer.compact_revision) != (self.expected.1, self.compacted) {
            return Ok(false);
        }
        if answer.hash != self.expected.0 {
            let detail = format!(
                "at revision {revision} its hash is {:08x}, that of all others {:08x}",
                answer.hash, self.expected.0
            );
            return Err(Looked::Wrong(Violation::new("StateHash", detail)));
        }
        // The first read may have seen an earlier revision, so check the keys again at the last one.
        Ok(self.read_all(member).await? == self.expected.1)
    }

    /// Reads all keys serializably. Returns the revision of the answer.
    async fn read_all(&self, member: &Raw) -> Result<i64, Looked> {
        let all = pb::RangeRequest { serializable: true, ..raw::range("\0", "\0") };
        let answer = answered(member.call(all)).await?;
        let revision = answer.header.map_or(0, |header| header.revision);
        let found: BTreeMap<Bytes, Record> =
            answer.kvs.iter().map(|kv| (kv.key.clone(), raw::record(kv))).collect();
        if revision == self.expected.1 && found == self.state {
            return Ok(revision);
        }
        replay::check_map(revision as u64, &found, &self.events).map_err(Looked::Wrong)?;
        Ok(revision)
    }
}

enum Looked {
    NoAnswer(String),
    Wrong(Violation),
}

async fn answered<T>(request: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, Looked> {
    match tokio::time::timeout(ANSWER, request).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(status)) => Err(Looked::NoAnswer(status.to_string())),
        Err(_) => Err(Looked::NoAnswer("no answer in time".into())),
    }
}

/// Makes the `number`th change: usually a new key, sometimes an overwrite or a deletion.
async fn change(member: Raw, number: u64) {
    let key = |number: u64| Bytes::from(format!("key/{:08x}", number.wrapping_mul(0x9e37_79b9) as u32));
    let value = Bytes::from(format!("{number} {}", "value ".repeat(number as usize % 16)));
    let done = match number % 16 {
        7 => {
            let request = pb::DeleteRangeRequest { key: key(number / 2), ..Default::default() };
            member.call(request).await.map(drop)
        }
        other => {
            let number = if other == 3 { number / 2 } else { number };
            let request = pb::PutRequest { key: key(number), value, ..pb::PutRequest::default() };
            member.call(request).await.map(drop)
        }
    };
    done.expect("the cluster is whole");
}
