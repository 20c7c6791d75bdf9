//! What the [failure detector](quorate_detector) learns about the disks of the log and the states.
//!
//! A thread cannot report a write that never returns. So it registers each write before it begins.

use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_blocks::{has_room, is_nearly_exhausted};
use quorate_config::Config;
use quorate_detector::{DiskSample, Space};
use quorate_kv::GroupKind;

#[derive(Debug, Default)]
pub struct DiskWatch {
    last_write: AtomicU64,
    /// The numbers of the writes in progress; 0 for none.
    log_write: AtomicU64,
    probe_write: AtomicU64,
    space: Mutex<Space>,
    /// For each kind of group, whether its service lacks space.
    short_services: [AtomicBool; GroupKind::ALL.len()],
}

impl DiskWatch {
    /// Runs an operation of the log thread that waits for the disk.
    pub(crate) fn of_log<T>(&self, operation: impl FnOnce() -> T) -> T {
        self.watch(&self.log_write, operation)
    }

    /// Makes the disk count as low on space even above its reserve, because a service needs more than that.
    pub fn set_short_of_space(&self, kind: GroupKind, is_short: bool) {
        self.short_services[kind as usize].store(is_short, Ordering::Relaxed);
    }

    pub(crate) fn sample(&self) -> DiskSample {
        let writes = [&self.log_write, &self.probe_write].map(|write| write.load(Ordering::Relaxed));
        let is_short = self.short_services.iter().any(|is_short| is_short.load(Ordering::Relaxed));
        let of_service = if is_short { Space::Low } else { Space::Ample };
        DiskSample {
            pending_write: writes.into_iter().filter(|number| *number != 0).min(),
            space: of_service.max(*self.space.lock()),
        }
    }

    /// Measures the free space, and writes to each disk of which the log's own writes tell nothing: that of
    /// the states if the log has its own, and a slow one, since the member may have stopped using it.
    pub(crate) fn probe(&self, config: &Config, is_slow: bool) {
        let mut least = Space::Ample;
        let of_log = config.wal_dir.iter().map(|folder| (folder, is_slow));
        for (folder, writes) in of_log.chain([(&config.data_dir, is_slow || config.wal_dir.is_some())]) {
            least = least.max(self.watch(&self.probe_write, || space_of(folder)));
            if writes {
                // Only the duration counts. An error may just mean that there is no free file descriptor.
                _ = self.watch(&self.probe_write, || write_temporary_file(folder));
            }
        }
        *self.space.lock() = least;
    }

    fn watch<T>(&self, slot: &AtomicU64, operation: impl FnOnce() -> T) -> T {
        slot.store(self.last_write.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
        let result = operation();
        slot.store(0, Ordering::Relaxed);
        result
    }
}

fn space_of(folder: &Path) -> Space {
    match has_room(folder) {
        true => Space::Ample,
        false if is_nearly_exhausted(folder) => Space::Full,
        false => Space::Low,
    }
}

fn write_temporary_file(folder: &Path) -> io::Result<()> {
    let mut file = tempfile::tempfile_in(folder)?;
    file.write_all(&[0; 4096])?;
    file.sync_data()
}
