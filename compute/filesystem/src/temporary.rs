//! The folder for an engine's temporary files: spill files, and copies of pipes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use parking_lot::Mutex;

use crate::Scratch;

/// A folder that exists only while it has entries. If its process is killed meanwhile, it is removed by the
/// next process of this host that creates such a folder beside it.
pub struct TemporaryFolder {
    parent: PathBuf,
    prefix: String,
    /// Runs the removal of abandoned folders.
    clean_up: Once,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    scratch: Option<Scratch>,
    entries: usize,
    is_closed: bool,
}

/// A file or a folder in a [`TemporaryFolder`].
pub struct Temporary<T> {
    /// Dropping this removes the entry. It is declared first, so that the entry is removed before its folder.
    entry: T,
    _count: EntryCount,
}

/// Counts as one entry of its folder until it is dropped.
struct EntryCount(Arc<TemporaryFolder>);

impl TemporaryFolder {
    /// Prepares a folder in `parent`, which must exist. Nothing is created on disk yet.
    pub fn new(parent: PathBuf) -> Arc<Self> {
        let prefix = Scratch::prefix_of_host("quorate-temporary");
        Arc::new(TemporaryFolder { parent, prefix, clean_up: Once::new(), state: Mutex::default() })
    }

    /// Calls `create` with the folder's path. Other threads wait meanwhile, so `create` must be quick.
    pub fn create<T>(
        self: &Arc<Self>,
        create: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<Temporary<T>> {
        self.clean_up.call_once(|| drop(Scratch::remove_abandoned(&self.parent, &self.prefix)));
        // The count is declared before the guard, because dropping it takes the lock.
        let count = EntryCount::new(self);
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(io::Error::other("the context has been closed"));
        }
        let scratch = match &mut state.scratch {
            Some(scratch) => scratch,
            none => none.insert(self.new_scratch()?),
        };
        let entry = create(scratch.path())?;
        Ok(Temporary { entry, _count: count })
    }

    fn new_scratch(&self) -> io::Result<Scratch> {
        Scratch::new(&self.parent, &self.prefix).map_err(|error| {
            let cause = format!("cannot write to the scratch folder {}: {error}", self.parent.display());
            io::Error::new(error.kind(), cause)
        })
    }

    /// Removes all entries, even those in use, and refuses new ones.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.scratch = None;
    }
}

impl<T: AsRef<Path>> AsRef<Path> for Temporary<T> {
    fn as_ref(&self) -> &Path {
        self.entry.as_ref()
    }
}

impl EntryCount {
    fn new(folder: &Arc<TemporaryFolder>) -> Self {
        folder.state.lock().entries += 1;
        EntryCount(folder.clone())
    }
}

impl Drop for EntryCount {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.entries -= 1;
        if state.entries == 0 {
            state.scratch = None;
        }
    }
}
