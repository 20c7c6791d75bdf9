//! The state of a node that survives a crash, and its recovery.

use std::collections::{BTreeMap, BTreeSet};

use quorate_group::cluster::Stored;
use quorate_group::{FIRST_GROUP, GroupId, applied_id};
use quorate_kv::{MemoryStorage, Storage};
use quorate_protocol::{LogId, Recovered};
use quorate_wal::{Identity, MemoryDisk, Options, Wal, WalError};

use super::log_fuzz::LogCopy;
use crate::base::env::Env;
use crate::draw::one_of;
use crate::verdict::log_recovery::{DurableLog, last_entry, log_order};

/// The probability that a copy of the node's log is fuzzed before the node starts.
const FUZZ_PERCENT: u64 = 50;

#[derive(Debug, Default)]
pub struct Durable {
    pub disk: MemoryDisk,
    pub checkpoints: BTreeMap<GroupId, MemoryStorage>,
    /// For each group, the data that must still be in the log after a crash.
    pub logs: BTreeMap<GroupId, DurableLog>,
    /// The segment and offset of the last frame that was synced. The log can detect any damage before this
    /// position.
    pub last_frame: (u64, u64),
}

/// The result of opening a node's log: the log itself, and the data recovered for each group.
pub type Opened = (Wal<MemoryDisk>, BTreeMap<GroupId, (Stored, Recovered)>);

impl Durable {
    pub fn new(checkpoint: MemoryStorage) -> Self {
        Durable {
            checkpoints: [(FIRST_GROUP, checkpoint)].into(),
            logs: [(FIRST_GROUP, DurableLog::default())].into(),
            ..Durable::default()
        }
    }

    fn applied(&self, group: GroupId) -> LogId {
        self.checkpoints.get(&group).map_or(LogId::default(), |checkpoint| applied_id(&checkpoint.meta()))
    }

    pub fn open(
        &self,
        place: usize,
        protocol: &str,
        sparse: bool,
        env: &mut Env,
    ) -> Result<Opened, WalError> {
        let identity = Identity { cluster: 1, node: place as u64 + 1, protocol: protocol.into() };
        let options = Options { segment_bytes: env.swarm.segment_bytes, spares: 1 };
        // The fuzzer adds groups of its own to a copy of the log, so it is skipped in worlds whose logs
        // already have several groups.
        if !env.swarm.has_directory() && env.random.host.percent(FUZZ_PERCENT) {
            self.fuzz_copy(place, &identity, options, sparse, env);
        }
        let applied = self.checkpoints.keys().map(|&group| (group, self.applied(group))).collect();
        let (mut wal, mut logs) = Wal::open_at(self.disk.clone(), options, &identity, &applied)?;
        let ids: BTreeSet<GroupId> =
            logs.keys().chain(self.logs.keys()).chain(applied.keys()).copied().collect();
        let mut groups = BTreeMap::new();
        for group in ids {
            let mut found =
                Recovered { applied: self.applied(group), ..logs.remove(&group).unwrap_or_default() };
            let stored = Stored::of(&found, applied.contains_key(&group));
            // `held` is the last entry that the log is known to have held. For a dense log, raise `held` to
            // the last recovered entry. For a sparse log (one with holes), `held` only describes what was
            // lost to damage, so it stays unchanged.
            if !sparse && log_order(last_entry(&found)) >= log_order(found.held) {
                found.held = last_entry(&found);
            }
            if let Some(missing) = self.logs.get(&group).and_then(|log| log.missing_from(&found, sparse)) {
                env.checks.fail("LogRecovery", format!("node {} {missing}", place + 1));
            }
            // If the applied index lies before the start of the log, the checkpoint was lost. The node then
            // discards its entries, keeps its promises, and gets a snapshot.
            if stored != Stored::Deleted && found.applied.index < found.base.index {
                if !env.damaged.contains_key(&place) {
                    let Recovered { applied, base, .. } = found;
                    let detail =
                        format!("node {}: its state is at {applied}, its log begins after {base}", place + 1);
                    env.checks.fail("StateRecovery", detail);
                }
                found = wal.start_over(group)?;
            }
            groups.insert(group, (stored, found));
        }
        Ok((wal, groups))
    }

    fn fuzz_copy(&self, place: usize, identity: &Identity, options: Options, sparse: bool, env: &mut Env) {
        let copy = LogCopy {
            disk: &self.disk,
            identity,
            options: Options {
                segment_bytes: one_of(&mut env.random.host, &[options.segment_bytes, 2048]),
                ..options
            },
            applied: self.applied(FIRST_GROUP),
            durable: &self.logs[&FIRST_GROUP],
            last_frame: self.last_frame,
            sparse,
            damaged: env.damaged.contains_key(&place),
            known: Vec::new(),
        };
        match copy.fuzz(&mut env.random.host.fork()) {
            Ok(done) => env.trace.event(60, env.now, place as u64, quorate_checker::digest(done.as_bytes())),
            Err(problem) => env
                .checks
                .fail("LogRecovery", format!("on a copy of the log of node {}: {problem}", place + 1)),
        }
    }
}
