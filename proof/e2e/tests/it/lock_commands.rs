//! Tests that the command of `quorate lock` never runs without the lock.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_harness::cluster::bare;
use quorate_harness::{Cluster, TIMEOUT, process, wait_until};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::common::{Process, program, quorate, start};

/// Ignores SIGTERM, and prints the IDs of its parent, itself, a child, and an orphan in another session.
const STUBBORN: &str =
    "trap '' TERM; sleep 100 & echo $PPID $$ $! $(setsid sleep 100 >/dev/null & echo $!); wait";

/// Longer than a test may take, so the lease neither expires nor is renewed.
const LONG_TTL: u32 = 600;

fn lock(cluster: &Cluster, ttl: u32, script: &str) -> Command {
    let mut command = quorate();
    command.args(["--endpoints", &cluster.endpoint(0), "lock", &format!("--ttl={ttl}"), "job", "--"]);
    command.args(["sh", "-c", script]).process_group(0);
    command
}

/// A holder of the lock, whose script has printed the ID of its parent, and then those of its processes.
struct Holder {
    lock: Process,
    parent: Pid,
    job: Vec<Pid>,
}

impl Holder {
    fn start(cluster: &Cluster, ttl: u32, script: &str) -> Holder {
        let mut lock = Process::start(&mut lock(cluster, ttl, script));
        lock.prints("\n");
        let id = |word: &str| word.parse().ok().and_then(Pid::from_raw).expect("an ID");
        let mut job = Vec::from_iter(lock.output().split_whitespace().map(id));
        Holder { lock, parent: job.remove(0), job }
    }

    fn running(&self) -> Vec<Pid> {
        let stat = |id: &Pid| std::fs::read_to_string(format!("/proc/{}/stat", id.as_raw_pid()));
        self.job.iter().copied().filter(|id| stat(id).is_ok_and(|stat| !stat.contains(") Z "))).collect()
    }

    fn group(&self) -> Pid {
        Pid::from_raw(self.lock.id() as i32).expect("an ID")
    }

    /// Waits until another process has the lock. The job must have ended by then.
    #[track_caller]
    fn assert_ends_before_its_successor(&self, cluster: &Cluster) {
        let mut successor =
            Process::start(quorate().args(["--endpoints", &cluster.endpoint(0), "lock", "job"]));
        successor.prints("job/");
        assert_eq!(self.running(), [], "two jobs run together");
        successor.stop(Signal::INT);
    }

    #[track_caller]
    fn assert_fails(&mut self, why: &str) {
        self.lock.ends_with(1, &[why]);
        assert_eq!(self.running(), []);
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.running().into_iter().for_each(|id| _ = kill_process(id, Signal::KILL));
    }
}

#[test]
fn a_job_ends_before_the_next_begins_if_its_holder_is_killed_or_stopped() {
    let cluster = start(1);
    for signal in [Signal::KILL, Signal::STOP] {
        let mut holder = Holder::start(&cluster, 3, STUBBORN);
        holder.lock.signal(signal);
        holder.assert_ends_before_its_successor(&cluster);
        if signal == Signal::STOP {
            holder.lock.signal(Signal::CONT);
            holder.assert_fails("the lock is lost");
        }
    }
    let holder = Holder::start(&cluster, 3, STUBBORN);
    kill_process_group(holder.group(), Signal::KILL).expect("a group");
    holder.assert_ends_before_its_successor(&cluster);
}

#[test]
fn a_job_and_a_leader_end_if_the_cluster_does_not_answer() {
    let cluster = start(1);
    let words = ["--command-timeout=1h", "--dial-timeout=1h", "elect", "--ttl=3", "boss", "ann"];
    let mut leader = Process::start(quorate().args(["--endpoints", &cluster.endpoint(0)]).args(words));
    leader.prints("ann");
    // Exiting with 0 on SIGTERM does not make the run a success.
    let mut holder =
        Holder::start(&cluster, 3, "trap 'echo asked >&2; exit 0' TERM; sleep 100 & echo $PPID $$ $!; wait");
    cluster.hang(0, true);
    holder.assert_fails("the lock is lost");
    assert!(holder.lock.said().contains("asked"), "{}", holder.lock.said());
    leader.ends_with(1, &["the session has expired"]);
}

#[test]
fn a_job_and_a_leader_end_at_once_if_their_key_is_deleted() {
    let cluster = start(1);
    let mut holder = Holder::start(&cluster, LONG_TTL, STUBBORN);
    cluster.ok(0, &["del", "job/", "--prefix"]);
    holder.assert_fails("the lock is lost");

    let words = ["--endpoints", &cluster.endpoint(0), "elect", "--ttl=600", "boss", "ann"];
    let mut leader = Process::start(quorate().args(words));
    leader.prints("ann");
    let key = leader.output();
    cluster.ok(0, &["lease", "revoke", key.lines().next().expect("a key").trim_start_matches("boss/")]);
    leader.ends_with(1, &["the session has expired"]);
}

#[test]
fn a_waiting_command_that_has_lost_its_place_fails() {
    let cluster = start(1);
    let queue = || cluster.ok(0, &["get", "job/", "--prefix", "--keys-only"]);
    for is_put_again in [false, true] {
        for words in [&["lock", "--ttl=600", "job", "true"], &["elect", "--ttl=600", "job", "ann"]] {
            cluster.ok(0, &["put", "job/holder", "x"]);
            let mut waiter =
                Process::start(quorate().args(["--endpoints", &cluster.endpoint(0)]).args(words));
            wait_until!(queue().matches("job/").count() == 2, TIMEOUT, "nobody waits");
            let keys = queue();
            let key = keys.split_whitespace().find(|key| *key != "job/holder").expect("the waiter's key");
            cluster.ok(0, &["del", key]);
            if is_put_again {
                cluster.ok(0, &["put", key, "x"]);
            }
            cluster.ok(0, &["del", "job/holder"]);
            waiter.ends_with(1, &["the session has expired"]);
            assert_eq!(waiter.output(), "");
            cluster.ok(0, &["del", key]);
        }
    }
}

#[test]
fn a_job_ends_if_its_parent_is_killed() {
    let cluster = start(1);
    let mut holder = Holder::start(&cluster, LONG_TTL, STUBBORN);
    kill_process(holder.parent, Signal::KILL).expect("a parent");
    holder.assert_fails("killed");
    assert_eq!(cluster.ok(0, &["get", "job/", "--prefix"]), "");
}

#[test]
fn a_command_ends_if_its_holder_and_its_parent_are_both_killed() {
    let cluster = start(1);
    let holder = Holder::start(&cluster, 2, "trap '' TERM; echo $PPID $$; exec sleep 100");
    // A stopped holder cannot react to the end of the parent.
    holder.lock.signal(Signal::STOP);
    kill_process(holder.parent, Signal::KILL).expect("a parent");
    holder.lock.signal(Signal::KILL);
    holder.assert_ends_before_its_successor(&cluster);
}

#[test]
fn a_job_ends_if_the_processes_that_show_its_command_are_killed() {
    let cluster = start(1);
    let holder = Holder::start(&cluster, 3, STUBBORN);
    let shows_command = |id: &Pid| {
        std::fs::read_to_string(format!("/proc/{}/cmdline", id.as_raw_pid()))
            .is_ok_and(|it| it.contains(STUBBORN))
    };
    // A stopped holder cannot react before it is killed, too.
    holder.lock.signal(Signal::STOP);
    for id in [holder.parent, holder.job[0], holder.group()].into_iter().filter(shows_command) {
        _ = kill_process(id, Signal::KILL);
    }
    holder.assert_ends_before_its_successor(&cluster);
}

#[test]
fn signals_reach_the_whole_job() {
    let cluster = start(1);
    // A shell's background commands ignore SIGINT.
    let script = "sleep 100 & echo $PPID $$ $!; wait";
    let mut terminated = Holder::start(&cluster, LONG_TTL, script);
    terminated.lock.signal(Signal::TERM);
    terminated.lock.ends_with(143, &[]);
    let mut interrupted = Holder::start(&cluster, LONG_TTL, script);
    kill_process_group(interrupted.group(), Signal::INT).expect("a group");
    interrupted.lock.ends_with(130, &[]);
    assert_eq!([terminated.running(), interrupted.running()].concat(), []);
}

#[test]
fn the_lock_is_renewed_while_background_work_runs_but_not_for_a_daemon() {
    let cluster = start(1);
    let script = "sleep 4 & echo $PPID $! $(setsid sleep 100 >/dev/null 2>&1 & echo $!); exit 7";
    let mut holder = Holder::start(&cluster, 3, script);
    holder.lock.ends_with(7, &[]);
    assert_eq!(holder.running(), [holder.job[1]]);
}

#[test]
fn a_job_has_the_terminal() {
    let cluster = start(1);
    let directory = tempfile::tempdir().expect("a directory");
    let line = format!(
        "'{}' --endpoints {} lock job -- sh -c 'read word </dev/tty; echo got $word'",
        program(),
        cluster.endpoint(0)
    );
    let (input, mut typed) = std::io::pipe().expect("a pipe");
    typed.write_all(b"this\n").expect("room");
    let mut terminal = bare(Path::new("script"));
    terminal.args(["-qec", &line]).arg(directory.path().join("log")).stdin(Stdio::from(input));
    let output = process::output(&mut terminal);
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains("got this"),
        "{output:?}"
    );
}
