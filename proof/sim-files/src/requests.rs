//! Tracks the commands and blocks that were sent for a client's request, and decides whether the request may
//! end with an unknown outcome.
//!
//! A request may end that way only if the outcome of its own command is unknown. Commands of other clients or
//! of background tasks do not count, so each command must be traced to its request. Each request runs in one
//! task. So a command or block belongs to the request whose task is being polled when it is sent.

use std::collections::{BTreeMap, BTreeSet};

use quorate_files::{BlockId, Error};
use quorate_kv::{Directory, DirectoryChange};

use super::world::World;
use crate::base::notice::View;

#[derive(Default)]
pub struct Progress {
    /// The request's last command, if its outcome is unknown.
    pub undecided: Option<Sent>,
    /// For each block, the generation of its volume at each time that the block was sent.
    generations: BTreeMap<BlockId, BTreeSet<u64>>,
    /// For each block, the volumes in which a read has missed it, in order. Only a planted bug records them.
    pub missed: BTreeMap<BlockId, Vec<u32>>,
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

    /// Records the committed commands of a member's replica that a snapshot makes it skip.
    pub fn observe_snapshot(&mut self, group: u32, member: u64) {
        self.snapshot_at.insert((group, member), self.next_stamp());
        let committed = self.committed.range((group, member, 0)..=(group, member, u64::MAX));
        let unanswered =
            committed.map(|(.., request)| *request).filter(|it| self.waiting.commands.contains_key(it));
        self.skipped.extend(unanswered.max().map(|request| ((group, member), request)));
    }

    /// Records that a change of the directory has had no answer. It counts as skipped if it has been
    /// committed, so that repeating it would do nothing, and its replica has installed a snapshot meanwhile.
    pub fn end_unanswered_change(&mut self, sent: Sent, change: &DirectoryChange) {
        let View { members, directory, .. } = self.view();
        let mut changed = Directory::clone(directory);
        let voters = Vec::from_iter(members.full_members());
        let is_committed = changed.change(change, &voters).is_err() || changed == **directory;
        if is_committed && self.snapshot_at.get(&(sent.group, sent.origin)).is_some_and(|at| *at > sent.stamp)
        {
            self.skipped.insert((sent.group, sent.origin), sent.stamp);
        }
        self.end_command(sent, &Err::<(), _>(Error::OutcomeUnknown));
    }

    pub fn is_skipped(&self, Sent { origin, group, stamp }: Sent) -> bool {
        self.skipped.get(&(group, origin)).is_some_and(|request| *request >= stamp)
    }

    /// Returns true if the replica that accepted a command may never learn the command's outcome. That is so
    /// if a snapshot has covered the command, if the replica has stopped or left its group, or if the bucket
    /// is closed.
    pub fn may_stay_undecided(&self, sent @ Sent { origin, group, stamp }: Sent) -> bool {
        let has_left = self.absent_until.get(&(group, origin)).is_some_and(|until| *until > stamp);
        let has_ended = self.ended_at.get(&(group, origin)).is_some_and(|at| *at > stamp);
        self.is_skipped(sent)
            || self.buckets.get(&group).is_some_and(|it| has_left || has_ended || it.open_since.is_none())
    }
}
