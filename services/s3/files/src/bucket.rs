//! A bucket as a [`Kind`] of group: its commands change records in the multi-version store, and its queries
//! read those records.
//!
//! A command creates one revision of the store, or none if it fails. So a condition and its write are atomic,
//! and a listing that is read at a revision shows each command whole or not at all.
//!
//! A record is removed or replaced only by a command whose conditions hold when it is applied. Old revisions
//! are compacted only after two further sweeps, and only if no backup is still reading them. Here a *sweep*
//! is the periodic command that begins the bucket's next epoch.

mod blob_changes;
mod change;
mod documents;
mod expiry;
mod export;
mod import;
mod keys;
mod listing;
mod locks;
mod moments;
mod multipart;
mod nulls;
mod read;
mod receipts;
mod usage;
mod versions;

use core::marker::PhantomData;

use bytes::Bytes;
use quorate_group::{Context, Kind};
use quorate_kv::{State, Storage};
use quorate_protocol::codec::{Malformed, Reader};
use quorate_volumes::FENCE_EPOCHS;

use crate::command::{Command, Outcome, Proposal};
use crate::error::Error;
pub use blob_changes::BlobChanges;
use change::Change;
pub(crate) use change::decode;
pub(crate) use documents::LOCK;
pub use documents::QUOTA;
pub use export::HOLD_EPOCHS;
pub use moments::LISTING_EXPIRY;
pub use read::{prefetch, query};

/// The number of sweeps for which history is kept. During that time, a listing can fetch further pages at the
/// revision of its first page.
const KEPT_SWEEPS: usize = 2;

/// The number of ranges for the ids of versions and uploads. A bucket's group id selects its range. Each
/// range spans 2^32 revisions, and a bucket that uses up its range continues into the next. All ranges
/// together cover less than half of the sequence numbers.
const ID_RANGES: u32 = 1 << 21;

/// The group kind of buckets. It has no volatile state.
#[derive(Debug)]
pub struct BucketKind<S>(PhantomData<fn() -> S>);

#[deprecated(since = "0.4.0", note = "renamed to `BucketKind`")]
pub type Buckets<S> = BucketKind<S>;

impl<S> Default for BucketKind<S> {
    fn default() -> Self {
        BucketKind(PhantomData)
    }
}

/// The outcome of a [`Proposal`].
#[derive(Debug)]
pub struct Applied {
    pub origin: u64,
    pub request: u64,
    pub outcome: Result<Outcome, Error>,
}

impl<S: Storage> Kind for BucketKind<S> {
    type State = State<S>;
    type Command = Proposal;
    type Input = ();
    type Output = Applied;

    fn decode(entry: Bytes, _: u32) -> Result<Proposal, Malformed> {
        Reader::whole(entry)
    }

    fn apply(
        &mut self,
        state: &mut State<S>,
        index: u64,
        proposal: Proposal,
        context: &mut Context<Applied>,
    ) {
        let Proposal { origin, request, time_ms, command } = proposal;
        context.outputs.push(Applied { origin, request, outcome: apply(state, index, time_ms, command) });
    }
}

/// Executes the command of a log entry.
///
/// # Errors
/// Fails if the bucket refuses the command, for example because a condition does not hold. Nothing has
/// changed in that case.
pub fn apply<S: Storage>(
    state: &mut State<S>,
    index: u64,
    time_ms: u64,
    command: Command,
) -> Result<Outcome, Error> {
    let mut change = Change::new(state, time_ms)?;
    let outcome = change.execute(command)?;
    for command in change.finish()? {
        // The result is ignored. Only a compaction can fail, and only because there is nothing to compact.
        state.execute_by(&quorate_kv::Principal::Node, index, &command);
    }
    Ok(outcome)
}

impl Change<'_> {
    fn execute(&mut self, command: Command) -> Result<Outcome, Error> {
        if self.before.is_restoring() && !command.is_allowed_in_restore() {
            return Err(Error::Restoring);
        }
        match command {
            Command::Change(operations) => return self.operate(operations).map(Outcome::Changed),
            Command::ChangeOnce { token, operations } => {
                return self.operate_once(token, operations, false).map(Outcome::Changed);
            }
            Command::ChangeOnceTimed { token, operations } => {
                return self.operate_once(token, operations, true).map(Outcome::Changed);
            }
            Command::DeleteEach(deletes) => return self.delete_each(deletes).map(Outcome::Deleted),
            Command::BeginUpload { key, attributes } => {
                return self.begin_upload(&key, attributes).map(Outcome::Upload);
            }
            Command::Complete(completion) => {
                return self.complete(completion).map(|changed| Outcome::Changed([changed].into()));
            }
            Command::SetTags { key, version, tags } => {
                return self.set_tags(&key, version, tags).map(|changed| Outcome::Changed([changed].into()));
            }
            Command::BuildIndexes => return self.build_indexes(),
            Command::Hold => return self.hold().map(Outcome::Held),
            Command::Import { origin, step } => return self.import(origin, step).map(Outcome::Imported),
            Command::RenewHold(revision) => self.renew_hold(revision)?,
            Command::ReleaseHold(revision) => self.remove(keys::hold(revision)),
            Command::PutPart { key, upload, part } => self.put_part(&key, upload, part, false)?,
            Command::PutEncryptedPart { key, upload, part } => self.put_part(&key, upload, part, true)?,
            Command::EncryptUpload { key, upload, encryption } => {
                self.encrypt_upload(&key, upload, encryption)?
            }
            Command::Abort { key, upload } => _ = self.end_upload(&key, upload)?,
            Command::SetVersioning(versioning) => self.set_versioning(versioning)?,
            Command::SetLock(lock) => self.set_lock(lock)?,
            Command::SetQuota(bytes) => self.set_system_document(QUOTA, bytes),
            Command::SetLifecycle(rules) => self.put(keys::LIFECYCLE.into(), &rules),
            Command::SetDocument { name, text } => self.set_document(&name, text)?,
            Command::ReplaceDocument { name, expected, text } => {
                self.replace_document(&name, expected.as_ref(), text)?
            }
            Command::Open => self.open(),
            Command::OpenAs { group } => self.open_as(group)?,
            Command::Close => self.close()?,
            Command::Reserve(blob) => {
                self.check_fence(blob)?;
                self.put(keys::reservation(blob), &self.settings.epoch.clone());
            }
            Command::Sweep => self.sweep()?,
            Command::ExpireVersions { candidates, now_ms } => self.expire_versions(candidates, now_ms)?,
            Command::ExpireUpload { key, upload, now_ms } => self.expire_upload(&key, upload, now_ms)?,
        }
        Ok(Outcome::Done)
    }

    fn open(&mut self) {
        if self.settings.created_ms == 0 {
            self.settings.created_ms = self.time_ms;
        }
    }

    fn open_as(&mut self, group: u32) -> Result<(), Error> {
        self.open();
        let base = u64::from(group % ID_RANGES) << 32;
        // Only ever raise the base revision: versions' sequence numbers derive from it, and must not
        // decrease.
        if base > self.before.base_revision()? {
            self.put(keys::BASE_REVISION.into(), &base);
        }
        Ok(())
    }

    fn close(&mut self) -> Result<(), Error> {
        // A bucket that is being restored may be closed even if it is not empty: the backup still has all its
        // content.
        if !self.before.is_restoring() && (self.has_any(&[keys::LATEST]) || self.has_any(&[keys::NONCURRENT]))
        {
            return Err(Error::BucketNotEmpty);
        }
        self.settings.is_closed = true;
        Ok(())
    }

    fn build_indexes(&mut self) -> Result<Outcome, Error> {
        let outcomes = [self.index_null_versions()?, self.count_section()?];
        Ok(if outcomes.contains(&Outcome::Unfinished) { Outcome::Unfinished } else { Outcome::Done })
    }

    fn sweep(&mut self) -> Result<(), Error> {
        self.settings.epoch = self.settings.epoch.saturating_add(1);
        for key in self.keys(&[keys::RESERVATION], usize::MAX) {
            let reserved: Option<u32> = self.get(&key)?;
            if reserved.is_some_and(|reserved| self.settings.epoch - reserved >= FENCE_EPOCHS) {
                self.remove(key);
            }
        }
        let revision = self.revision();
        self.settings.swept_at.push(revision);
        let oldest_held = self.expire_holds()?.unwrap_or(i64::MAX);
        if self.settings.swept_at.len() > KEPT_SWEEPS {
            self.compaction = Some(self.settings.swept_at.remove(0).min(oldest_held));
        }
        Ok(())
    }
}
