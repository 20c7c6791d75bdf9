//! Budgets threads, so that replicas cannot use up the threads that peer connections and disk I/O need.
//!
//! The system has several limits on threads, and some are shared with other processes. So the budget is based
//! on the lowest limit that can be read, and a few threads are actually started to check that there is room.
//! The limits are read at every measurement, so raising one needs no restart.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fs, io};

use parking_lot::RwLock;
use rustix::process::{Resource, getrlimit};

use super::process;

/// The maximum number of threads of one replica.
const PER_REPLICA: usize = 4;

/// The number of threads reserved for the log, peers, snapshots and the runtimes. On top of this, the budget
/// reserves one thread per processor, and the threads that wait for the disk.
const RESERVED: usize = 64;

/// The maximum number of threads that wait for the block storage's disk.
const MAX_FOR_DISK: usize = 64;

/// The maximum number of threads that one measurement of the system's thread limits grants to replicas. A
/// measurement also keeps this many threads free as a margin.
const BATCH: usize = 4 * PER_REPLICA;

/// Memory mappings per thread: a stack and a signal stack, each with a guard page.
const MAPPINGS_PER_THREAD: usize = 4;
const OTHER_MAPPINGS: usize = 4096;

/// How much is added to the nice value of a thread with a lower priority. Such a thread gets about a tenth
/// of a processor that it shares with one normal thread.
const NICENESS: i32 = 10;

#[derive(Debug)]
pub struct ThreadBudget {
    /// The number of members that run in this process.
    nodes: usize,
    of_replicas: AtomicUsize,
    /// The number of threads that further replicas may take, as last measured.
    spare: AtomicUsize,
    is_near_limit: AtomicBool,
}

impl ThreadBudget {
    /// Creates the budget of one member, in a process that runs `nodes` members. It grants no threads before
    /// it is [measured](Self::measure).
    pub fn new(nodes: usize) -> Self {
        ThreadBudget {
            nodes: nodes.max(1),
            of_replicas: 0.into(),
            spare: 0.into(),
            is_near_limit: false.into(),
        }
    }

    /// Returns the number of threads that all replicas together may have.
    pub fn limit(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let limit = system_limit() / self.nodes;
        limit.saturating_sub(RESERVED + cores + disk_share(limit))
    }

    pub fn used(&self) -> usize {
        self.of_replicas.load(Ordering::Relaxed)
    }

    /// Measures how many more threads are available for replicas. This takes a millisecond or two.
    pub fn measure(&self) {
        let allowed = self.limit().saturating_sub(self.used()).min(BATCH);
        let spare = if allowed == 0 { 0 } else { probe(allowed + BATCH).saturating_sub(BATCH) };
        self.spare.store(spare, Ordering::Relaxed);
        self.is_near_limit.store(spare < BATCH, Ordering::Relaxed);
    }

    /// Returns true if, at the last measurement of the system's thread limits, the spare threads were enough
    /// for only a few more replicas. New groups are then refused, so that these threads remain for the groups
    /// that are already being created.
    pub fn is_near_limit(&self) -> bool {
        self.is_near_limit.load(Ordering::Relaxed)
    }

    pub fn has_room_for_replica(&self) -> bool {
        self.spare.load(Ordering::Relaxed) >= PER_REPLICA
    }

    /// Records that a replica has taken this many threads. This method, [`give_back`](Self::give_back) and
    /// [`measure`](Self::measure) are all called by one thread: the one that starts and stops replicas.
    pub fn take(&self, threads: usize) {
        self.of_replicas.fetch_add(threads, Ordering::Relaxed);
        self.spare.store(self.spare.load(Ordering::Relaxed).saturating_sub(threads), Ordering::Relaxed);
    }

    pub fn give_back(&self, threads: usize) {
        self.of_replicas.fetch_sub(threads, Ordering::Relaxed);
    }
}

/// Returns how many threads of a member may wait for the block storage's disk, if the process runs
/// `nodes` members.
pub fn for_disk(nodes: usize) -> usize {
    disk_share(system_limit() / nodes.max(1))
}

fn disk_share(limit: usize) -> usize {
    (limit / 8).clamp(4, MAX_FOR_DISK)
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

/// Starts up to `wanted` threads at the same time, and returns how many could be started.
fn probe(wanted: usize) -> usize {
    let gate = RwLock::new(());
    std::thread::scope(|scope| {
        let _closed = gate.write();
        let start = |_| std::thread::Builder::new().spawn_scoped(scope, || drop(gate.read())).ok();
        (0..wanted).map_while(start).count()
    })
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
