//! Operations on a group's whole log: emptying it ([`Wal::start_over`]), and writing it again at the end of
//! the WAL ([`Wal::rewrite`]).

use std::collections::BTreeSet;

use quorate_protocol::{Entry, LogId, Recovered, WriteOp};

use crate::GroupId;
use crate::disk::Disk;
use crate::error::WalError;
use crate::group_log::{Change, Form, GroupLog};
use crate::groups::encode_operations;
use crate::wal::Wal;

impl<D: Disk> Wal<D> {
    /// Empties a group's log, durably, so that it begins at index 0 again. [`Recovered::held`] still reports
    /// how far the log had reached before.
    ///
    /// This is for a replica that has lost its state machine after the start of its log was purged. The
    /// remaining entries cannot rebuild the state. Peers could send the earlier entries, but the log would
    /// refuse them unless it is emptied first.
    pub fn start_over(&mut self, group: GroupId) -> Result<Recovered, WalError> {
        self.append(group, &[WriteOp::Reset { id: LogId::default() }])?;
        self.commit()?;
        self.seal()?;
        let log = self.durable.get(&group).copied().unwrap_or_default();
        let GroupLog { promised, joined, .. } = log;
        Ok(Recovered { promised, joined, held: log.reported_held(), ..Recovered::default() })
    }

    /// Returns the groups whose entries prevent the reuse of segments other than the `recent` newest ones.
    pub fn groups_pinning(&self, recent: usize) -> BTreeSet<GroupId> {
        let old = self.segments.len().saturating_sub(recent);
        self.segments.iter().take(old).flat_map(|segment| segment.needed_by(&self.durable)).collect()
    }

    /// Writes a group's whole log again, durably, so that the group needs no older segment. `entries` are all
    /// entries of the group that have not been purged. This is meant for a group that is idle or has no
    /// quorum while other groups keep writing. Without a rewrite, every segment since that group's last purge
    /// would have to stay. Buffered operations are made durable first.
    ///
    /// If the call returns [`WalError::Refused`], the log is unchanged.
    pub fn rewrite(&mut self, group: GroupId, entries: Vec<Entry>) -> Result<(), WalError> {
        // Commit buffered operations in a frame of their own. They may include a truncation. To replay it,
        // recovery would need entries from the older segments, which the rewrite frees.
        self.commit()?;
        let (Some(log), Some(ballots)) = (self.pending.get(&group), self.ballots.get(&group)) else {
            return Ok(());
        };
        log.check_rewrite(&entries, ballots).map_err(|what| WalError::Refused { group, what })?;
        let op = match log.form {
            Form::Put => WriteOp::Put(entries),
            Form::Appended | Form::Unwritten => WriteOp::Append(entries),
        };
        encode_operations(group, &[], &mut self.buffer);
        self.changes.push((group, Change::Rewrite));
        self.append(group, &[op])?;
        self.commit()
    }
}
