//! The system's limits on threads, thread priorities, and functions that start threads without panicking when
//! the system is out of threads.

use std::path::Path;
use std::{fs, io};

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

use super::process;

/// The maximum number of threads that do blocking disk I/O on the volumes' blocks.
const MAX_FOR_DISK: usize = 64;

/// The number of calls that [`map_concurrently`] makes at a time.
const CONCURRENT_CALLS: usize = 8;

/// Memory mappings per thread: a stack and a signal stack, each with a guard page.
const MAPPINGS_PER_THREAD: usize = 4;
const OTHER_MAPPINGS: usize = 4096;

/// How much is added to the nice value of a thread with a lower priority. Such a thread gets about a tenth
/// of a processor that it shares with one normal thread.
const NICENESS: i32 = 10;

/// Returns how many threads of a member may wait for the block storage's disk, if the process runs
/// `nodes` members.
pub fn for_disk(nodes: usize) -> usize {
    (system_limit() / nodes.max(1) / 8).clamp(4, MAX_FOR_DISK)
}

/// Starts a detached thread. Unlike the standard library's function, this does not panic if the system is out
/// of threads.
///
/// # Errors
/// Fails if the system is out of threads. `work` is then dropped.
pub fn spawn(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let explain = |error: io::Error| {
        io::Error::new(error.kind(), format!("cannot start a thread: {error}: raise the limit of threads"))
    };
    std::thread::Builder::new().spawn(work).map(drop).map_err(explain)
}

/// Gives the calling thread the priority of background work.
pub fn lower_priority() {
    lower_priority_by(NICENESS);
}

/// Lowers the calling thread's priority. Only Linux has per-thread priorities. The new priority is computed
/// from the process's, because the thread may have inherited an already lowered priority.
pub fn lower_priority_by(niceness: i32) {
    use rustix::process::{getpid, getpriority_process, setpriority_process};
    if cfg!(target_os = "linux") {
        // Errors are ignored: the priority then stays unchanged.
        _ = getpriority_process(Some(getpid())).and_then(|nice| setpriority_process(None, nice + niceness));
    }
}

/// Calls `work` for each item, on several threads at once. It is meant for work that waits for the disk.
/// Returns the results in no particular order.
pub fn map_concurrently<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let remaining = Mutex::new(items.iter());
    let results = Mutex::new(Vec::with_capacity(items.len()));
    let run = || {
        std::iter::from_fn(|| remaining.lock().next()).map(&work).for_each(|it| results.lock().push(it));
    };
    std::thread::scope(|scope| {
        for _ in 1..items.len().min(CONCURRENT_CALLS) {
            // If a thread cannot start, the others do its share.
            _ = std::thread::Builder::new().spawn_scoped(scope, run);
        }
        run();
    });
    results.into_inner()
}

fn number(path: impl AsRef<Path>) -> Option<usize> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// Returns how many threads this process may have. That is the lowest of three limits: the user's, that of
/// the control groups, and the limit that follows from the maximum number of memory mappings. The user's
/// limit is applied to root too, although Linux exempts root.
fn system_limit() -> usize {
    let of_user = getrlimit(Resource::Nproc).current.and_then(|limit| usize::try_from(limit).ok());
    let mappings = number("/proc/sys/vm/max_map_count");
    let of_mappings = mappings.map(|limit| limit.saturating_sub(OTHER_MAPPINGS) / MAPPINGS_PER_THREAD);
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_groups = control_group_limit(Path::new("/sys/fs/cgroup"), &groups, process::thread_count());
    [of_user, of_mappings, of_groups].into_iter().flatten().min().unwrap_or(usize::MAX)
}

/// Returns how many threads this process may have under the limits of its control groups (cgroups(7),
/// versions 1 and 2). The threads of other processes are subtracted from each limit. `own` is the number of
/// threads that this process has now.
fn control_group_limit(root: &Path, groups: &str, own: usize) -> Option<usize> {
    let limits = groups.lines().filter_map(|line| {
        let (controller, path) = line.split_once(':')?.1.split_once(':')?;
        let left = |group: &Path| {
            let folder = root.join(controller).join(group);
            let (max, current) = (number(folder.join("pids.max"))?, number(folder.join("pids.current"))?);
            Some(max.saturating_sub(current.saturating_sub(own)))
        };
        Path::new(path.trim_start_matches('/')).ancestors().filter_map(left).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_control_group_counts_less_what_others_have() {
        let root = tempfile::tempdir().expect("a directory");
        for (folder, max, current) in [("a", "500", "320"), ("a/b", "max", "20"), ("pids", "100", "20")] {
            let folder = root.path().join(folder);
            fs::create_dir_all(&folder).expect("a directory");
            fs::write(folder.join("pids.max"), format!("{max}\n")).expect("written");
            fs::write(folder.join("pids.current"), current).expect("written");
        }
        let limit = |groups| control_group_limit(root.path(), groups, 20);
        assert_eq!(limit("0::/a/b\n"), Some(200));
        assert_eq!(limit("4:memory:/x\n3:pids:/not/mounted\n"), Some(100));
        assert_eq!(limit("0::/\n"), None);
    }
}
