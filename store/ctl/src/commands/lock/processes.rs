//! Finds and signals the processes below this one.
//!
//! A process group would not do: `timeout`, `sudo` and shells with job control leave theirs, and a command in
//! a group of its own cannot read the terminal. As a *subreaper*, this process adopts the orphans below it,
//! so all that a command starts stays its descendant.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, getpid, kill_process};

/// How long killed processes may take to disappear.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const KILL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) parent: i32,
    pub(super) session: i32,
    /// A zombie with one thread. A process whose first thread has exited is a zombie too, but still runs.
    has_ended: bool,
}

impl Process {
    pub(super) fn own() -> io::Result<Process> {
        let own = Process::parse(&std::fs::read("/proc/self/stat")?);
        own.filter(|own| own.id == getpid().as_raw_pid())
            .ok_or_else(|| io::Error::other("/proc belongs to another namespace of process IDs"))
    }

    /// Parses `/proc/ID/stat`. The name in its parentheses may have any bytes.
    fn parse(stat: &[u8]) -> Option<Process> {
        let stat = String::from_utf8_lossy(stat);
        let fields = Vec::from_iter(stat.rsplit_once(") ")?.1.split(' '));
        Some(Process {
            id: stat.split_once(' ')?.0.parse().ok()?,
            parent: fields.get(1)?.parse().ok()?,
            session: fields.get(3)?.parse().ok()?,
            has_ended: matches!((fields[0], *fields.get(17)?), ("Z" | "X", "0" | "1")),
        })
    }

    /// A process that has ended meanwhile, or belongs to another user, does not get the signal.
    pub(super) fn signal(&self, signal: Signal) {
        if let Some(id) = Pid::from_raw(self.id) {
            let _ = kill_process(id, signal);
        }
    }
}

pub(super) fn adopt_orphans() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(getpid()))?;
    Ok(())
}

/// Returns the running descendants, without the processes `spared` and theirs. Parents come before their
/// children, so a shell gets a signal before it can see its command end and start the next.
pub(super) fn descendants(spared: &BTreeSet<i32>) -> io::Result<Vec<Process>> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit) {
            all.extend(std::fs::read(entry.path().join("stat")).ok().and_then(|stat| Process::parse(&stat)));
        }
    }
    all.retain(|process| !spared.contains(&process.id));
    let mut found = Vec::new();
    let mut parents = vec![getpid().as_raw_pid()];
    while let Some(parent) = parents.pop() {
        for child in all.extract_if(.., |process| process.parent == parent) {
            parents.push(child.id);
            found.push(child);
        }
    }
    found.retain(|process| !process.has_ended);
    Ok(found)
}

/// Kills the [`descendants`], and waits until they are gone.
pub(super) fn kill_descendants(spared: &BTreeSet<i32>) -> io::Result<()> {
    let begun = Instant::now();
    // A listing misses a child that is forked during it, by a parent that then exits. So it takes two.
    let mut empty_listings = 0;
    while empty_listings < 2 {
        let running = descendants(spared)?;
        running.iter().for_each(|process| process.signal(Signal::KILL));
        match running.first() {
            Some(Process { id, .. }) if begun.elapsed() > KILL_TIMEOUT => {
                return Err(io::Error::other(format!("process {id} cannot be killed, and lacks the lock")));
            }
            Some(_) => empty_listings = 0,
            None => empty_listings += 1,
        }
        std::thread::sleep(KILL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_pass_for_the_fields_after_it() {
        let stat = |state: &str, threads: u32| {
            let rest = format!(") Z 1 1 1) {state} 40 41 39 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 7");
            Process::parse(&[b"42 (\xff", rest.as_bytes()].concat())
        };
        assert_eq!(stat("S", 1), Some(Process { id: 42, parent: 40, session: 39, has_ended: false }));
        assert_eq!([1, 2].map(|threads| stat("Z", threads).expect("a process").has_ended), [true, false]);
        assert_eq!(Process::parse(b"42 (sh) S 40"), None);
    }
}
