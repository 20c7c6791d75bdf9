//! Measures a member's disks, applies the [plan](crate::plan) for them, and announces its allowance.
//!
//! Nothing happens until the shards exist, so a cluster that no Kafka client has used has no such limits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_group::Replicated;
use quorate_kv::{DirectoryEntry, GroupKind, Storage};
use quorate_node::Cluster;
use quorate_node::disk_limits::{Capacity, allocated_bytes, device};
use quorate_node::groups::{FIRST_GROUP, GroupId};
use quorate_node::next_period;
use quorate_node::replica::apply::KindHost;
use quorate_node::rpc::Interface;
use quorate_streams::{Answer, CATALOG, Error, Query, Streams};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::plan::{Disk, Measurement, StateFile, checkpoint_bytes, retained_bytes};
use crate::shard::ShardReplica;

const INTERVAL: Duration = Duration::from_millis(200);

/// How often disk space is measured while gigabytes are free, that is, while the allowance (the limit on each
/// shard's tails and recent log) is at least `AMPLE_ALLOWANCE`.
const LONG_INTERVAL: Duration = Duration::from_secs(1);
const AMPLE_ALLOWANCE: u64 = 64 << 20;

/// How many recent measurements are remembered. Space is kept free for the greatest allowance among them,
/// because other members use an old allowance until they learn the new value. An unchanged allowance is
/// announced again after this many measurements.
const REMEMBERED: usize = 10;

pub struct SpaceCalls;

impl Interface for SpaceCalls {
    const PREFIX: &'static [u8] = b"\0topic-space";

    /// The calling member's id, and its allowance: its limit in bytes on each shard's tails and recent log.
    type Request = (u64, u64);
    /// The allowance of the member that is called, or nothing if it has not measured its disks yet.
    type Response = Option<u64>;
    type Error = Error;
}

/// The allowance (the limit on each shard's tails and recent log) that each member has last announced, by
/// member id. The local member is included.
#[derive(Default)]
pub struct Allowances(Mutex<BTreeMap<u64, u64>>);

impl Allowances {
    pub fn get(&self, member: u64) -> Option<u64> {
        self.0.lock().get(&member).copied()
    }

    pub fn set(&self, member: u64, bytes: u64) {
        self.0.lock().insert(member, bytes);
    }
}

/// The latest announcement of this member's allowance to one other member.
struct Announcement {
    allowance: u64,
    round: usize,
    call: JoinHandle<()>,
}

struct Planner {
    cluster: Arc<Cluster>,
    streams: Streams,
    allowances: Arc<Allowances>,
    /// This member's allowances from its last `REMEMBERED` measurements of disk space, oldest first.
    recent: VecDeque<u64>,
    announcements: BTreeMap<u64, Announcement>,
    round: usize,
    /// The limit on the retained log of each non-shard group. `limited` lists the groups that have this
    /// limit.
    others_bytes: u64,
    limited: BTreeSet<GroupId>,
}

pub async fn run(cluster: Arc<Cluster>, streams: Streams, allowances: Arc<Allowances>) {
    let mut planner = Planner {
        cluster,
        streams,
        allowances,
        recent: VecDeque::new(),
        announcements: BTreeMap::new(),
        round: 0,
        others_bytes: u64::MAX,
        limited: BTreeSet::new(),
    };
    loop {
        let mut interval = INTERVAL;
        if planner.streams.has_shards() {
            let cluster = Arc::clone(&planner.cluster);
            let Ok(measurement) = spawn_blocking(move || measure(&cluster)).await else { return };
            let allowance = planner.apply(&measurement);
            planner.announce(allowance);
            let knows_all = planner.allowances.0.lock().len() >= planner.cluster.members().len();
            if allowance >= AMPLE_ALLOWANCE && knows_all {
                interval = LONG_INTERVAL;
            }
        }
        next_period(interval).await;
    }
}

impl Planner {
    /// Sets this member's limits on disk use, and returns its allowance.
    fn apply(&mut self, measurement: &Measurement) -> u64 {
        let allowance = measurement.allowance();
        let base = measurement.base_allowance();
        let before = self.recent.back().copied();
        let is_short = allowance < base && !measurement.states.is_empty();
        self.cluster.node.disk_watch.set_short_of_space(GroupKind::Shard, is_short);
        if allowance < base && before != Some(allowance) {
            let growth = |disk: Disk| measurement.growth_on(disk.device, base);
            let mib = growth(measurement.log_disk).max(growth(measurement.state_disk)).div_ceil(1 << 20);
            tracing::warn!(
                allowance,
                "this member has too little room for batches: the log and the shards need {mib} MiB beyond \
                 the disk's reserve. Free some space, or lower --wal-segment-bytes"
            );
        }
        if self.recent.len() == REMEMBERED {
            self.recent.pop_front();
        }
        self.recent.push_back(allowance);
        let limits = &self.cluster.node.disk_limits;
        limits.withhold(measurement.withheld_bytes(self.recent.iter().copied().fold(base, u64::max)));
        let own = if allowance == 0 { base } else { allowance };
        limits.set_pinned_segments(measurement.pinned_segments(own) as usize);
        self.limit_others(measurement, own);
        self.allowances.set(self.cluster.member(), allowance);
        for (entry, shard) in own_shards(&self.cluster) {
            let Some(shard) = shard else { continue };
            // Appends wait once the log since the last checkpoint reaches the smallest allowance among the
            // replicas. A checkpoint must be due before the log gets that long, even if the smallest
            // allowance is another member's.
            let least = self.streams.allowance(&entry).filter(|bytes| *bytes > 0).unwrap_or(own);
            shard.replica().unsaved_log.set_due_bytes(checkpoint_bytes(least));
            // An unchanged limit is set again periodically, for replicas that have started in the meantime.
            if (before != Some(allowance) || self.round.is_multiple_of(REMEMBERED))
                && let Some(group) = self.cluster.node.groups.get(entry.id)
            {
                group.limit_retention(retained_bytes(own) as usize);
            }
        }
        allowance
    }

    /// Limits the retained entries of non-shard groups, while lack of disk space restricts the log's size.
    fn limit_others(&mut self, measurement: &Measurement, allowance: u64) {
        if measurement.retained_by_others(allowance, 1) == u64::MAX && self.others_bytes == u64::MAX {
            return;
        }
        let directory = self.cluster.directory();
        let shards = BTreeSet::from_iter(own_shards(&self.cluster).into_iter().map(|(entry, _)| entry.id));
        let ids = directory
            .iter()
            .map(|(_, entry)| entry.id)
            .chain([FIRST_GROUP])
            .filter(|id| !shards.contains(id));
        let running = BTreeMap::from_iter(ids.filter_map(|id| Some((id, self.cluster.node.groups.get(id)?))));
        let bytes = measurement.retained_by_others(allowance, running.len());
        for (_, group) in
            running.iter().filter(|(id, _)| bytes != self.others_bytes || !self.limited.contains(id))
        {
            group.limit_retention(usize::try_from(bytes).unwrap_or(usize::MAX));
        }
        self.others_bytes = bytes;
        self.limited = running.into_keys().collect();
    }

    /// Sends the allowance to the other members. At most one call to each member is in flight, so that an old
    /// allowance cannot overtake a new one.
    fn announce(&mut self, allowance: u64) {
        let own = self.cluster.member();
        let members = self.cluster.members();
        let is_member = |id: &u64| members.get(*id).is_some();
        self.announcements.retain(|id, _| is_member(id));
        self.allowances.0.lock().retain(|id, _| *id == own || is_member(id));
        self.round += 1;
        for member in members.full_members().chain(members.learners()).filter(|id| *id != own) {
            if let Some(last) = self.announcements.get(&member) {
                let is_current = last.allowance == allowance && self.round < last.round + REMEMBERED;
                if !last.call.is_finished() || is_current && self.allowances.get(member).is_some() {
                    continue;
                }
            }
            if self.streams.volumes().is_up(member) {
                let call = tokio::spawn(self.exchange(member, allowance));
                self.announcements.insert(member, Announcement { allowance, round: self.round, call });
            }
        }
    }

    fn exchange(&self, member: u64, allowance: u64) -> impl Future<Output = ()> + use<> {
        let cluster = Arc::clone(&self.cluster);
        let allowances = Arc::clone(&self.allowances);
        async move {
            let answer = cluster.rpc.call::<SpaceCalls>(member, &(cluster.member(), allowance)).await;
            // Use the answer only if the member's allowance is unknown: its own announcement may be newer.
            if let Ok(Ok(Some(bytes))) = answer {
                allowances.0.lock().entry(member).or_insert(bytes);
            }
        }
    }
}

/// Returns the shards that the directory places on this member, each with its replica if that has started.
fn own_shards(cluster: &Cluster) -> Vec<(DirectoryEntry, Option<Arc<ShardReplica>>)> {
    let directory = cluster.directory();
    let shards = directory.of_kind(GroupKind::Shard);
    let own = shards.filter(|(name, entry)| *name != CATALOG && entry.replicas.contains(&cluster.member()));
    own.map(|(_, entry)| (entry.clone(), cluster.host(entry.id))).collect()
}

/// Measures this member's files and disks. The files are measured before the free space, so that bytes
/// written in between count as used.
fn measure(cluster: &Cluster) -> Measurement {
    let config = &cluster.node.config;
    let log = config.wal_dir.as_ref().unwrap_or(&config.data_dir);
    let states = own_shards(cluster).into_iter().map(|(_, shard)| shard.map(|shard| state_file(&shard)));
    // Of several disks for blocks, the one that matters is shared with the states or the log.
    let devices = config.files_directories().into_iter().map(|folder| device(&folder));
    let blocks_device = devices.max_by_key(|it| (*it == device(&config.data_dir), *it == device(log)));
    Measurement {
        states: states.map(Option::unwrap_or_default).collect(),
        log_bytes: allocated_bytes(&config.data_dir.join("wal")),
        segment_bytes: config.wal_segment_bytes,
        blocks_device: blocks_device.unwrap_or(0),
        log_disk: disk(log),
        state_disk: disk(&config.data_dir),
    }
}

fn state_file(shard: &ShardReplica) -> StateFile {
    let state = shard.state().read();
    let Answer::Summary { tail_bytes, .. } = state.query(&Query::Summary) else {
        return StateFile::default();
    };
    let in_use = state.store().storage().size().in_use;
    drop(state);
    // `in_use` includes the tails as of the last checkpoint. Their size is unknown, but rarely exceeds the
    // current tails plus the log since that checkpoint.
    let other_bytes = in_use.saturating_sub(tail_bytes + shard.replica().unsaved_log.bytes());
    let reusable_bytes = allocated_bytes(&shard.replica().files.directory).saturating_sub(other_bytes);
    StateFile { reusable_bytes, tail_bytes }
}

/// Measures the file system that holds `path`. One that does not report its size counts as unlimited.
fn disk(path: &Path) -> Disk {
    let unlimited = Capacity { usable_bytes: u64::MAX, spare_bytes: Some(u64::MAX) };
    let Capacity { usable_bytes, spare_bytes } = Capacity::of(path).unwrap_or(unlimited);
    Disk { device: device(path), usable_bytes, spare_bytes }
}
