//! Decides whether a listing can go on after the revision of its earlier pages has been compacted.
//!
//! S3's tokens do not expire, and S3 promises only the objects that exist throughout a listing. So the
//! listing goes on in the present, unless there has been a *compound* change since: a rename or a transaction
//! that changes several keys. The pages could show a part of it, such as neither name of a folder.
//!
//! A bucket's state has no level, so the proposer asks for the record of such a change, from level 8 on.

use quorate_kv::{State, Storage, levels};

use super::change::View;
use super::keys;
use crate::command::{Command, Operation};
use crate::error::Error;

/// From this level on, buckets record compound changes, and continuation tokens have a time.
pub const LISTING_EXPIRY: u32 = levels::TIMED_RECEIPTS;

impl Command {
    /// Appends [`Operation::MarkCompound`] if the command changes several keys in one step.
    pub(crate) fn mark_if_compound(&mut self) {
        let (Command::Change(operations)
        | Command::ChangeOnce { operations, .. }
        | Command::ChangeOnceTimed { operations, .. }) = self
        else {
            return;
        };
        let changed_keys = operations.iter().map(|operation| match operation {
            Operation::Put { .. } | Operation::Delete(_) | Operation::DeleteRetained { .. } => 1,
            Operation::Rename { .. } | Operation::RenameFolder { .. } => 2,
            _ => 0,
        });
        if changed_keys.sum::<usize>() > 1 {
            operations.push(Operation::MarkCompound);
        }
    }
}

impl<'a> View<'a> {
    /// Returns the view for a page of a listing that has read `revision` so far, or 0 for its first page.
    pub fn of_listing<S: Storage>(state: &'a State<S>, revision: i64) -> Result<Self, Error> {
        let view = View::new(state, revision);
        let is_gone = revision != 0 && view.revision != revision;
        if is_gone && view.get::<i64>(keys::BEFORE_COMPOUND)?.is_some_and(|before| revision <= before) {
            return Err(Error::ListingExpired);
        }
        Ok(view)
    }
}
