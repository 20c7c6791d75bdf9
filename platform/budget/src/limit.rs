//! A member's memory limit, and the shares into which it is divided. See `docs/operate/memory.md`.

use std::fs::read_to_string;
use std::path::Path;
use std::sync::LazyLock;

use crate::Memory;

/// The memory limit of a member, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimit(pub u64);

/// A purpose with a fixed share of the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    KeyspaceRequests,
    KeyspaceResponses,
    /// Watch streams, watchers, and waits for locks.
    KeyspaceStreams,
    WatchEvents,
    /// The changes of all groups that no checkpoint has saved yet.
    UnsavedChanges,
    CacheBuffers,
    AmqpBuffers,
}

impl MemoryLimit {
    /// The lowest limit that an operator may set.
    pub const MIN_BYTES: u64 = 64 << 20;

    /// Returns three quarters of the memory of the machine or control group. The rest is left for the
    /// kernel's socket buffers and page cache, and for what the allocator keeps.
    pub fn of_system() -> MemoryLimit {
        MemoryLimit(*SYSTEM_BYTES / 4 * 3)
    }

    pub fn bytes_for(self, share: Share) -> usize {
        self.percent(match share {
            Share::KeyspaceResponses => 12,
            Share::KeyspaceRequests | Share::UnsavedChanges => 8,
            Share::KeyspaceStreams => 6,
            Share::CacheBuffers | Share::AmqpBuffers => 5,
            Share::WatchEvents => 3,
        })
    }

    /// Returns the default of `--cache-memory`.
    pub fn cache_bytes(self) -> u64 {
        self.0 / 3
    }

    /// Returns the default of `--index-memory`. An index stays full once it has grown, so it must leave room
    /// for a time when all other services are busy.
    pub fn index_bytes(self) -> u64 {
        self.0 / 3
    }

    /// Returns the default of `--max-connections`: an eighth of the limit, at 32 KiB for an idle connection.
    pub fn connections(self) -> usize {
        (self.percent(100) / (256 << 10)).max(1_024)
    }

    /// Returns the default of `--request-memory-bytes`. A Kafka port takes half of it.
    pub fn request_bytes(self, has_kafka_port: bool) -> usize {
        self.percent(25).min(Memory::DEFAULT_BYTES * if has_kafka_port { 2 } else { 1 })
    }

    fn percent(self, percent: u64) -> usize {
        usize::try_from(self.0.saturating_mul(percent) / 100).unwrap_or(usize::MAX)
    }
}

/// The amount of memory to assume if the operating system does not report it.
const ASSUMED_BYTES: u64 = 4 << 30;

static SYSTEM_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let read = |path| read_to_string(path).unwrap_or_default();
    let machine = of_machine(&read("/proc/meminfo"));
    let groups = of_control_groups(Path::new("/sys/fs/cgroup"), &read("/proc/self/cgroup"));
    machine.into_iter().chain(groups).min().unwrap_or(ASSUMED_BYTES)
});

fn of_machine(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    total.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the lowest limit of the process's control groups and their parents (cgroups(7), versions 1 and 2).
fn of_control_groups(root: &Path, groups: &str) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controller, path) = line.split_once(':')?.1.split_once(':')?;
        let file = if controller.is_empty() { "memory.max" } else { "memory.limit_in_bytes" };
        let limit = |group| {
            read_to_string(root.join(controller).join(group).join(file)).ok()?.trim().parse::<u64>().ok()
        };
        Path::new(path.trim_start_matches('/')).ancestors().filter_map(limit).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_a_parent_counts() {
        let root = tempfile::tempdir().expect("a directory");
        for (file, limit) in [
            ("a/b/memory.max", "max\n"),
            ("a/memory.max", "700\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
        ] {
            let file = root.path().join(file);
            std::fs::create_dir_all(file.parent().expect("a folder")).expect("created");
            std::fs::write(file, limit).expect("written");
        }
        let limits =
            ["0::/a/b", "3:pids:/a\n4:memory:/x", "0::/"].map(|it| of_control_groups(root.path(), it));
        assert_eq!(limits, [Some(700), Some(500), None]);
        assert_eq!(of_machine("MemTotal:     2 kB\nMemFree: 1 kB\n"), Some(2048));
    }
}
