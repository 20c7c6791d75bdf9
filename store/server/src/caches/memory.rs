//! How much memory a member gives to caches.

use std::fs::read_to_string;
use std::path::Path;
use std::sync::LazyLock;

use quorate_config::Config;

/// The amount of memory to assume if the operating system does not report it.
const ASSUMED_BYTES: u64 = 4 << 30;

static SYSTEM_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let read = |path| read_to_string(path).unwrap_or_default();
    let machine = of_machine(&read("/proc/meminfo"));
    let groups = of_control_groups(Path::new("/sys/fs/cgroup"), &read("/proc/self/cgroup"));
    machine.into_iter().chain(groups).min().unwrap_or(ASSUMED_BYTES)
});

pub fn given(config: &Config) -> u64 {
    config.cache_memory.unwrap_or_else(|| *SYSTEM_BYTES / 4)
}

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
