//! Resource usage of this process, from the operating system. A value that is not available is 0.

use std::fs;

use rustix::process::{Resource, getrlimit};

#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub resident_bytes: i64,
    pub virtual_bytes: i64,
    pub max_virtual_bytes: i64,
    pub cpu_seconds: f64,
    /// When the process was started, in unix time.
    pub start_seconds: f64,
    pub open_files: i64,
    /// The limit on open files.
    pub max_files: i64,
}

/// Reads the usage from Linux's `/proc`.
pub fn usage() -> Usage {
    let field = stat();
    let seconds = |ticks: i64| ticks as f64 / rustix::param::clock_ticks_per_second().max(1) as f64;
    let limit = |of| getrlimit(of).current.map_or(i64::MAX, |limit| limit.min(i64::MAX as u64) as i64);
    Usage {
        resident_bytes: field(24) * rustix::param::page_size() as i64,
        virtual_bytes: field(23),
        max_virtual_bytes: limit(Resource::As),
        cpu_seconds: seconds(field(14) + field(15)),
        start_seconds: boot_seconds() + seconds(field(22)),
        open_files: fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as i64),
        max_files: limit(Resource::Nofile),
    }
}

/// Like [`usage`], but reads only the resident memory and the CPU time. That avoids the cost of counting the
/// open files.
pub fn resident_bytes_and_cpu_ms() -> (u64, u64) {
    let field = stat();
    let cpu_ms = (field(14) + field(15)) as u64 * 1000 / rustix::param::clock_ticks_per_second().max(1);
    (field(24) as u64 * rustix::param::page_size() as u64, cpu_ms)
}

/// Returns the processor time in user mode and in the kernel. Only Linux reports them.
pub fn user_and_system_ms() -> Option<[u64; 2]> {
    let to_ms = |ticks: i64| ticks as u64 * 1000 / rustix::param::clock_ticks_per_second().max(1);
    cfg!(target_os = "linux").then(|| [14, 15].map(stat()).map(to_ms))
}

pub fn thread_count() -> usize {
    usize::try_from(stat()(20)).unwrap_or(0)
}

/// Reads `/proc/self/stat`, and returns a function that looks up a field by its number in proc(5). The number
/// must be at least 3.
fn stat() -> impl Fn(usize) -> i64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The second field is the command in parentheses. It may contain spaces, so skip past it first.
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let fields: Vec<i64> = fields.map(|text| text.parse().unwrap_or(0)).collect();
    move |n| fields.get(n - 3).copied().unwrap_or(0)
}

/// Returns when the system was started, in unix time.
fn boot_seconds() -> f64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    stat.lines().find_map(|line| line.strip_prefix("btime ")?.parse().ok()).unwrap_or(0.0)
}
