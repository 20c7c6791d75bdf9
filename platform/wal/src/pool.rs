//! Prepares the next segment in advance, and reuses or removes old ones.
//!
//! Creating a segment takes a fraction of a second, and a write to the log must not wait that long. So the
//! host lets a background thread call [`Preparer::prepare_next`] after each change of segment. If that call
//! is missing or late, `Wal::commit` creates the segment when it needs it. But `Wal::commit` leaves surplus
//! segments in place: only `prepare_next` limits the number of spare segments.
//!
//! A segment whose entries have all been purged is *retired*: it stays on the disk as a spare. When a new
//! segment is needed, the oldest spare is renamed, which saves zero-filling a new file. No more than
//! [`Options::spares`](crate::Options) are kept. Since segments are removed from the oldest on, with the
//! directory synced after each step, a crash at any point leaves a log without gaps. Only purging retires a
//! segment; errors and damage never do.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::disk::{Disk, DiskFile};
use crate::error::WalError;
use crate::segment::{NEXT, file_name};

/// Gets the log's next segment file ready in advance, on any thread. The log's directory stays locked as long
/// as a `Preparer` exists.
#[derive(Clone)]
pub struct Preparer<D: Disk> {
    disk: D,
    segment_bytes: u64,
    spares: usize,
    /// Held during slow file operations, such as creating a segment, so that `state` is only locked briefly.
    work: Arc<Mutex<()>>,
    state: Arc<Mutex<State<D>>>,
}

pub struct Prepared<D: Disk> {
    pub number: u64,
    pub file: D::File,
    pub size: u64,
}

struct State<D: Disk> {
    /// The number the next segment will have.
    next: u64,
    prepared: Option<Prepared<D>>,
    /// The number and the length in bytes of each segment that is no longer needed, oldest first.
    retired: VecDeque<(u64, u64)>,
    /// An error after which the files may no longer match this `State`. Every later call returns it.
    failed: Option<WalError>,
    counts: Counts,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub created: u64,
    pub recycled: u64,
    pub removed: u64,
}

enum Job {
    Create(u64),
    Recycle { from: u64, to: u64, size: u64 },
    Remove(u64),
}

impl<D: Disk> Preparer<D> {
    /// Creates a preparer for the segments from number `next` on.
    pub(crate) fn new(disk: D, segment_bytes: u64, spares: usize, next: u64) -> Self {
        let (retired, counts) = (VecDeque::new(), Counts::default());
        let state = State { next, prepared: None, retired, failed: None, counts };
        let (work, state) = (Arc::new(Mutex::new(())), Arc::new(Mutex::new(state)));
        Preparer { disk, segment_bytes, spares, work, state }
    }

    /// Returns true if [`prepare_next`](Self::prepare_next) has something to do. Cheap.
    pub fn is_due(&self) -> bool {
        let state = self.state();
        state.prepared.is_none() || state.retired.len() > self.spares
    }

    /// Prepares the next segment, if it is not ready, and removes unneeded ones. This is slow.
    ///
    /// After [`WalError::NoSpace`] the rest of the current segment can still be used, and the next call tries
    /// again. The exception is a disk too full to sync the directory after a rename or removal: that failure
    /// is final. After any other error the host must end the process, as after a failed commit.
    pub fn prepare_next(&self) -> Result<(), WalError> {
        let _work = lock(&self.work);
        while let Some(job) = self.pick(true) {
            self.carry_out(job)?;
        }
        Ok(())
    }

    /// Returns the next segment, and whether the caller had to wait for it.
    pub(crate) fn take(&self) -> Result<(Prepared<D>, bool), WalError> {
        let _work = lock(&self.work);
        let ready = self.state().prepared.is_some();
        loop {
            if let Some(prepared) = self.take_ready() {
                return Ok((prepared, !ready));
            }
            if let Some(job) = self.pick(false) {
                self.carry_out(job)?;
            }
        }
    }

    fn take_ready(&self) -> Option<Prepared<D>> {
        let mut state = self.state();
        let prepared = state.prepared.take()?;
        state.next = prepared.number + 1;
        Some(prepared)
    }

    /// Retires a segment that is no longer needed; older ones must have been retired before.
    pub(crate) fn retire(&self, number: u64, size: u64) {
        self.state().retired.push_back((number, size));
    }

    pub(crate) fn counts(&self) -> Counts {
        self.state().counts
    }

    /// Returns the size of all spare and prepared segments.
    pub(crate) fn held_bytes(&self) -> u64 {
        let state = self.state();
        let prepared = state.prepared.as_ref().map_or(0, |prepared| prepared.size);
        prepared + state.retired.iter().map(|(_, size)| size).sum::<u64>()
    }

    fn pick(&self, tidy: bool) -> Option<Job> {
        let state = self.state();
        let oldest = state.retired.front().copied();
        match oldest {
            _ if state.prepared.is_some() && !tidy => None,
            // A segment of a non-standard length is not worth keeping. It was made for one huge frame, or
            // before the setting changed.
            Some((number, size)) if size != self.segment_bytes => Some(Job::Remove(number)),
            Some((from, size)) if state.prepared.is_none() => {
                Some(Job::Recycle { from, to: state.next, size })
            }
            Some((number, _)) if state.retired.len() > self.spares => Some(Job::Remove(number)),
            None if state.prepared.is_none() => Some(Job::Create(state.next)),
            _ => None,
        }
    }

    fn carry_out(&self, job: Job) -> Result<(), WalError> {
        if let Some(error) = self.state().failed.clone() {
            return Err(error);
        }
        let done = self.attempt(job);
        if let Err(error) = &done
            && !matches!(error, WalError::NoSpace { .. })
        {
            self.state().failed = Some(error.clone());
        }
        done
    }

    fn attempt(&self, job: Job) -> Result<(), WalError> {
        match job {
            Job::Create(number) => {
                let file = self.create(number)?;
                let mut state = self.state();
                state.counts.created += 1;
                state.prepared = Some(Prepared { number, file, size: self.segment_bytes });
            }
            Job::Recycle { from, to, size } => {
                let file = self.rename(&file_name(from), &file_name(to))?;
                let mut state = self.state();
                state.retired.pop_front();
                state.counts.recycled += 1;
                state.prepared = Some(Prepared { number: to, file, size });
            }
            Job::Remove(number) => {
                self.remove(number)?;
                let mut state = self.state();
                state.retired.pop_front();
                state.counts.removed += 1;
            }
        }
        Ok(())
    }

    /// Creates a segment file under a temporary name, and renames it once it is zero-filled and durable. So a
    /// file with a segment's name is never incomplete.
    fn create(&self, number: u64) -> Result<D::File, WalError> {
        let path = self.disk.path(NEXT);
        let made = (|| {
            let file = self.disk.create(NEXT).map_err(|error| WalError::io("create", path.clone(), error))?;
            file.allocate(self.segment_bytes).map_err(|error| WalError::io("grow", path.clone(), error))?;
            file.sync().map_err(|error| WalError::sync(path.clone(), error))
        })();
        if let Err(error) = made {
            // Remove the partial file, since the disk may be full. If that fails too, report the first error.
            let _ = self.disk.remove(NEXT);
            return Err(error);
        }
        self.rename(NEXT, &file_name(number))
    }

    fn rename(&self, from: &str, to: &str) -> Result<D::File, WalError> {
        let disk = &self.disk;
        disk.rename(from, to).map_err(|error| WalError::io("rename", disk.path(from), error))?;
        self.half_done((|| {
            disk.sync_dir().map_err(|error| WalError::sync(disk.path(""), error))?;
            disk.open(to).map_err(|error| WalError::io("open", disk.path(to), error))
        })())
    }

    fn remove(&self, number: u64) -> Result<(), WalError> {
        let (disk, file) = (&self.disk, file_name(number));
        disk.remove(&file).map_err(|error| WalError::io("remove", disk.path(&file), error))?;
        self.half_done(disk.sync_dir().map_err(|error| WalError::sync(disk.path(""), error)))
    }

    /// Records a failure of the steps that follow a rename or removal, such as the directory sync. Any error,
    /// even a full disk, is final, because the files have changed and `State` has not.
    fn half_done<T>(&self, outcome: Result<T, WalError>) -> Result<T, WalError> {
        if let Err(error) = &outcome {
            self.state().failed = Some(error.clone());
        }
        outcome
    }

    fn state(&self) -> MutexGuard<'_, State<D>> {
        lock(&self.state)
    }
}

/// Locks a mutex, ignoring poisoning. A panic elsewhere leaves these values consistent: each is changed in
/// one step.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}
