//! Tracks the commands and blocks that were sent for a client's request, and decides whether the request may
//! end with an unknown outcome.
//!
//! A request may end that way only if the outcome of its own command is unknown. Commands of other clients or
//! of background tasks do not count, so each command must be traced to its request. Each request runs in one
//! task. So a command or block belongs to the request whose task is being polled when it is sent.

use std::collections::{BTreeMap, BTreeSet};

use quorate_files::{BlockId, Error};

use super::world::World;

#[derive(Default)]
pub struct Progress {
    /// The request's last command, if its outcome is unknown.
    pub undecided: Option<Sent>,
    /// For each block, the generation of its volume at each time that the block was sent.
    generations: BTreeMap<BlockId, BTreeSet<u64>>,
}

/// A command that was given to the replica of `group` at the member `origin`.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    pub origin: u64,
    pub group: u32,
    pub stamp: u64,
}

impl World {
    /// Returns the progress of the request whose task is being polled, or `None` if that task runs no
    /// request.
    fn progress(&mut self) -> Option<&mut Progress> {
        self.requests.get_mut(&self.runtime.current_task())
    }

    /// Records, for the request that sent a command, whether the command has ended with an unknown outcome.
    pub fn end_command<T>(&mut self, sent: Sent, result: &Result<T, Error>) {
        if let Some(progress) = self.progress() {
            progress.undecided = matches!(result, Err(Error::OutcomeUnknown)).then_some(sent);
        }
    }

    /// Records, for the current request, the generation of the volume under which `member` sends `block`.
    pub fn send_block(&mut self, member: u64, block: BlockId) {
        let generation = self.view_of(member).group(block.volume).map(|volume| volume.generation);
        let Some((progress, generation)) = self.progress().zip(generation) else { return };
        let generations = progress.generations.entry(block).or_default();
        if generations.insert(generation) && generations.len() == 3 {
            self.count("blocks sent across moves");
        }
    }

    pub fn observe_snapshot(&mut self, group: u32, member: u64) {
        self.snapshot_at.insert((group, member), self.next_stamp());
    }

    /// Returns true if the replica that accepted a command may never learn the command's outcome. That is so
    /// if the replica has since installed a snapshot, stopped or left its group, or if the bucket is closed.
    pub fn may_stay_undecided(&self, Sent { origin, group, stamp }: Sent) -> bool {
        let has_left = self.absent_until.get(&(group, origin)).is_some_and(|until| *until > stamp);
        let has_ended = self.ended_at.get(&(group, origin)).is_some_and(|at| *at > stamp);
        let has_skipped = self.snapshot_at.get(&(group, origin)).is_some_and(|at| *at > stamp);
        has_skipped
            || self.buckets.get(&group).is_some_and(|it| has_left || has_ended || it.open_since.is_none())
    }
}
