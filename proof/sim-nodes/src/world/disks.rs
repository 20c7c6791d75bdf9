//! Injects disk faults. Only faults that the log can detect are injected; see [`crate::node::disk_faults`].

use quorate_protocol::Random;
use quorate_wal::Injection;

use super::cluster::{Cluster, max_damaged};
use crate::base::SimNode;
use crate::base::event::{Event, FaultAction};
use crate::faults::Fault;
use crate::node::disk_faults::{DiskFault, Operations};
use crate::node::ids::place_of;
use crate::story::trace::log;

const SECTOR_BYTES: u64 = 512;

/// Faults that make a single disk operation fail.
impl Cluster {
    /// Makes one of the next disk operations fail.
    fn arm(&mut self, node: usize, after: u64, operations: Operations, verdict: Injection, fault: Fault) {
        self.base.nodes[node].disk_faults.arm(DiskFault { operations, after, verdict, fault });
        log!(self.base.env, "node {}: {} after {after} operations", node + 1, fault.name());
    }

    pub(super) fn write_error(&mut self, node: usize, random: &mut Random) {
        let short = random.percent(50).then(|| random.below(2_000) as usize);
        if !self.base.nodes[node].is_lost() {
            let verdict = short.map_or(Injection::IoError, Injection::Short);
            self.arm(node, random.below(4), Operations::Writes, verdict, Fault::WriteError);
        }
    }

    pub(super) fn fsync_error(&mut self, node: usize, random: &mut Random) {
        if !self.base.nodes[node].is_lost() {
            self.arm(node, random.below(4), Operations::Syncs, Injection::IoError, Fault::FsyncError);
        }
    }

    /// Restarts the node and makes one of its first reads fail.
    pub(super) fn read_error(&mut self, node: usize, random: &mut Random) {
        if !self.base.nodes[node].is_lost() {
            self.base.crash(node, random);
            self.arm(node, random.below(60), Operations::Reads, Injection::IoError, Fault::ReadError);
        }
    }

    pub(super) fn crash_in_disk_operation(&mut self, node: usize, random: &mut Random) {
        if !self.base.nodes[node].is_lost() {
            if random.percent(50) {
                self.base.crash(node, random);
            }
            self.arm(node, random.below(60), Operations::All, Injection::Halt, Fault::DiskCrash);
        }
    }

    pub(super) fn lost_write(&mut self, node: usize, random: &mut Random) {
        self.silent_fault(node, random, Injection::Lose, Fault::LostWrite);
    }

    pub(super) fn misdirected_write(&mut self, node: usize, random: &mut Random) {
        let sectors = self.base.env.swarm.segment_bytes / SECTOR_BYTES - 8;
        let elsewhere = random.below(sectors) * SECTOR_BYTES;
        self.silent_fault(node, random, Injection::Misdirect(elsewhere), Fault::Misdirected);
    }

    /// Makes the disk acknowledge one of its next writes although that write is lost or misdirected.
    fn silent_fault(&mut self, node: usize, random: &mut Random, verdict: Injection, fault: Fault) {
        if self.may_damage(node) && self.base.nodes[node].host().is_some() {
            self.arm(node, random.below(4), Operations::Writes, verdict, fault);
            // The node counts as damaged from now on, although the faulty write has yet to happen.
            self.mark_damaged(node);
        }
    }
}

/// Faults that make a disk full or slow for a while.
impl Cluster {
    fn draw_duration_us(&self, random: &mut Random) -> u64 {
        let election_us = self.base.env.swarm.election_us();
        random.between(election_us / 4, 5 * election_us)
    }

    pub(super) fn slow_disk(&mut self, node: usize, random: &mut Random) {
        if !self.base.nodes[node].is_lost() {
            let for_us = self.draw_duration_us(random);
            self.base.env.stats.count(Fault::SlowDisk);
            self.base.env.slow_disks.insert(node, self.base.env.now + for_us);
        }
    }

    pub(super) fn disk_full(&mut self, node: usize, random: &mut Random) {
        if !self.base.nodes[node].is_lost() {
            let for_us = self.draw_duration_us(random);
            self.base.env.stats.count(Fault::DiskFull);
            log!(self.base.env, "the disk of node {} is full for {for_us} us", node + 1);
            self.base.nodes[node].disk_faults.set_full(true);
            self.base.env.schedule(for_us, Event::Nemesis(FaultAction::FreeDisk { node }));
        }
    }

    pub(super) fn free_disk(&mut self, node: usize) {
        log!(self.base.env, "the disk of node {} has free space again", node + 1);
        self.base.nodes[node].disk_faults.set_full(false);
    }
}

/// Faults that damage the data on a disk.
impl Cluster {
    /// Returns true if the disk of this node may be damaged now. No more voters may be damaged at a time than
    /// the others can compensate for; with majority quorums, that is a minority.
    fn may_damage(&self, node: usize) -> bool {
        let group = self.base.env.group_of(node);
        // Damage no disk while a membership change is pending, since it is not known which voters will
        // remain.
        let settled = self.settled_membership(group).filter(|_| self.operators[group].is_done());
        let Some(settled) = settled else { return false };
        let voters = settled.voters().nodes();
        // Voters that are about to be removed cannot compensate for damage, so they are left out.
        let max = max_damaged(&settled, self.pending_removals(group));
        voters.contains(&self.base.nodes[node].id())
            && !self.base.nodes[node].is_lost()
            && !self.base.env.damaged.contains_key(&node)
            && self.base.env.damaged_in(group) < max
            && self.have_keyspaces_redundancy()
    }

    fn mark_damaged(&mut self, node: usize) {
        self.base.env.damaged.insert(node, self.base.nodes[node].life);
    }

    /// Clears the damage mark of nodes that have restarted since their damage and have recovered all entries.
    pub(super) fn note_repaired(&mut self) {
        let is_repaired = |node: &usize, life: &u64| {
            let node = &self.base.nodes[*node];
            !node.is_lost() && node.life > *life && node.host().is_some_and(|host| host.has_all_entries())
        };
        let damaged = self.base.env.damaged.iter();
        let repaired: Vec<usize> =
            damaged.filter(|(node, life)| is_repaired(node, life)).map(|(node, _)| *node).collect();
        for node in repaired {
            log!(self.base.env, "node {} has recovered all entries", node + 1);
            self.base.env.damaged.remove(&node);
        }
    }

    pub(super) fn bit_flip(&mut self, node: usize, random: &mut Random) {
        if random.percent(60) {
            return self.prepare_damage(node, random);
        }
        let recent = random.percent(30);
        if self.flip_bit(node, recent, random) && random.percent(80) {
            let life = self.base.nodes[node].life;
            let delay = random.below(4 * self.base.env.swarm.election_us());
            let random = random.fork();
            self.base.env.schedule(delay, Event::Nemesis(FaultAction::Crash { node, life, random }));
        }
    }

    fn flip_bit(&mut self, node: usize, recent: bool, random: &mut Random) -> bool {
        let flipped =
            self.may_damage(node) && self.base.nodes[node].flip_bit(recent, random, &mut self.base.env);
        if flipped {
            self.base.env.stats.count(Fault::BitFlip);
            self.mark_damaged(node);
        }
        flipped
    }

    /// Sets up the worst case for damage: a partition lets a bare majority commit entries that the other
    /// nodes miss. In a second step `victim`, which belongs to that majority, loses these entries and can
    /// reach only the nodes that never had them.
    fn prepare_damage(&mut self, victim: usize, random: &mut Random) {
        let group = self.base.env.group_of(victim);
        let leader = self.any_leader_of(group, random).filter(|leader| *leader != victim);
        let Some(leader) = leader else { return };
        let settled = self.settled_membership(group).filter(|_| self.may_damage(victim));
        let Some(settled) = settled else { return };
        let voters = settled.voters().nodes().iter().map(|id| place_of(*id));
        let others = voters.filter(|at| *at != leader && *at != victim);
        let majority = settled.voters().nodes().len() / 2 + 1;
        let holders: Vec<usize> = [leader].into_iter().chain(others).take(majority - 1).collect();
        self.base.env.stats.count(Fault::Partition);
        let in_majority = |at: usize| at == victim || holders.contains(&at);
        self.base.cut("a bare majority", random, |from, to| in_majority(from) != in_majority(to));
        let wait = random.between(20_000, 20_000 + self.base.env.swarm.election_us());
        let random = random.fork();
        self.base.env.schedule(wait, Event::Nemesis(FaultAction::DamageLog { victim, holders, random }));
    }

    /// Performs the second step of [`Self::prepare_damage`]: damages the recent entries of `victim`, cuts off
    /// the other nodes that hold these entries (`holders`), and restarts `victim`.
    pub(super) fn damage_log(&mut self, victim: usize, holders: &[usize], mut random: Random) {
        if self.flip_bit(victim, true, &mut random) {
            self.base.env.stats.count(Fault::Partition);
            self.base.cut("the holders of committed entries", &mut random, |from, to| {
                holders.contains(&from) != holders.contains(&to)
            });
            self.base.nodes[victim].crash(false, 1_000, &mut self.base.env);
        }
    }

    pub(super) fn wipe_disk(&mut self, node: usize, _random: &mut Random) {
        if self.may_damage(node) && self.base.nodes[node].crash(true, 1_000, &mut self.base.env) {
            self.base.env.stats.count(Fault::Wipe);
            self.mark_damaged(node);
            self.base.nodes[node].lose("its disk is gone", &mut self.base.env);
        }
    }

    pub(super) fn lose_checkpoint(&mut self, node: usize, random: &mut Random) {
        if self.may_damage(node) && random.percent(100) {
            let down_us = random.between(1_000, self.base.env.swarm.faults.down_us.max(2_000));
            if self.base.nodes[node].crash(random.percent(50), down_us, &mut self.base.env) {
                self.base.env.stats.count(Fault::StateLoss);
                self.base.env.damaged.insert(node, self.base.nodes[node].life - 1);
                self.base.nodes[node].lose_checkpoint(&mut self.base.env);
            }
        }
    }
}
