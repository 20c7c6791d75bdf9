//! Injects faults into the disk that holds a log, and records which faults have happened.
//!
//! Each disk operation of a node's log asks the node's [`DiskFaults`] whether to fail. One fault at a time
//! can be armed, and it hits the n-th operation of a given type. That operation either fails, or reports
//! success although the write was lost or misdirected (a *silent* fault). In addition a disk can be full for
//! a while.
//!
//! Faults are limited to those that a log can detect. The log detects a lost write, a misdirected write or a
//! flipped bit only with the help of a later frame. If the very last frame is damaged and the power then
//! fails, no log can tell the damage from a torn write. So bits are never flipped in the last frame. And
//! after a silent fault, the node neither crashes nor gets another disk fault until the next frame is durable
//! (see `unconfirmed_frames` in [`Process`](super::process::Process)).
//!
//! Only a minority of the voters is damaged at a time. With flexible quorums, the undamaged voters must still
//! be able to elect a leader and accept its proposals, and must still hold every accepted value. A node
//! counts as repaired once it has been replaced, or has restarted and regained all entries that it is known
//! to have held.

use std::sync::{Arc, Mutex, MutexGuard};

use quorate_wal::{Injection, MemoryDisk, Operation};

use crate::faults::Fault;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operations {
    All,
    /// Writes to segments of the log.
    Writes,
    Syncs,
    Reads,
}

impl Operations {
    fn include(self, operation: Operation, file: &str) -> bool {
        match self {
            Operations::All => true,
            Operations::Writes => operation == Operation::Write && file.ends_with(".log"),
            Operations::Syncs => operation == Operation::Sync,
            Operations::Reads => operation == Operation::Read,
        }
    }
}

/// A fault that will hit one disk operation.
#[derive(Clone, Copy, Debug)]
pub struct DiskFault {
    pub operations: Operations,
    /// How many operations of this type succeed before the fault.
    pub after: u64,
    pub verdict: Injection,
    pub fault: Fault,
}

#[derive(Debug, Default)]
struct State {
    armed: Option<DiskFault>,
    full: bool,
    happened: Vec<Fault>,
    failed: bool,
    halted: bool,
    /// The silent fault that has happened: a write was acknowledged, but lost or misdirected.
    silent: Option<Injection>,
    /// True after a silent fault, until a later frame is durable. The log needs that frame to detect the
    /// fault.
    unconfirmed: bool,
}

impl State {
    fn judge(&mut self, operation: Operation, file: &str) -> Injection {
        if self.unconfirmed {
            return Injection::Pass;
        }
        let needs_space = matches!(operation, Operation::Create | Operation::Allocate)
            || operation == Operation::Write && file.ends_with(".tmp");
        if self.full && needs_space {
            self.failed = true;
            return Injection::NoSpace;
        }
        let Some(armed) = self.armed.as_mut().filter(|armed| armed.operations.include(operation, file))
        else {
            return Injection::Pass;
        };
        if armed.after > 0 {
            armed.after -= 1;
            return Injection::Pass;
        }
        let DiskFault { verdict, fault, .. } = *armed;
        self.armed = None;
        self.happened.push(fault);
        match verdict {
            Injection::Lose | Injection::Misdirect(_) => {
                (self.silent, self.unconfirmed) = (Some(verdict), true)
            }
            Injection::Halt => (self.failed, self.halted) = (true, true),
            _ => self.failed = true,
        }
        verdict
    }
}

/// The faults of one disk. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct DiskFaults(Arc<Mutex<State>>);

impl DiskFaults {
    pub fn attach(&self, disk: &MemoryDisk) {
        let faults = self.clone();
        disk.set_hook(move |operation, file, _| faults.lock().judge(operation, file));
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Arms a fault. It replaces one that has not happened yet.
    pub fn arm(&self, fault: DiskFault) {
        self.lock().armed = Some(fault);
    }

    pub fn disarm(&self) {
        self.lock().armed = None;
    }

    pub fn set_full(&self, full: bool) {
        self.lock().full = full;
    }

    /// Disarms the pending fault, if any. A disk that was full has free space again.
    pub fn end(&self) {
        let mut state = self.lock();
        (state.armed, state.full) = (None, false);
    }

    /// Forgets the disk failures from before the node's restart.
    pub fn begin_life(&self) {
        let mut state = self.lock();
        (state.failed, state.halted, state.silent, state.unconfirmed) = (false, false, None, false);
    }

    /// Returns true if a disk operation has failed since the node's last start.
    pub fn has_failed(&self) -> bool {
        self.lock().failed
    }

    /// Returns true if the power has failed during a disk operation.
    pub fn has_halted(&self) -> bool {
        self.lock().halted
    }

    /// Returns the silent fault (a lost or misdirected write) that has happened since the last call, if any.
    pub fn take_silent(&self) -> Option<Injection> {
        self.lock().silent.take()
    }

    /// Records that a frame written after a lost or misdirected write is durable. The log can now detect that
    /// fault.
    pub fn confirm(&self) {
        self.lock().unconfirmed = false;
    }

    /// Returns the faults that have happened since the last call.
    pub fn take_happened(&self) -> Vec<Fault> {
        std::mem::take(&mut self.lock().happened)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_wal::{Identity, Options, Wal, WriteOp};

    #[test]
    fn an_armed_fault_happens_once_to_the_right_operation() {
        let (faults, disk) = (DiskFaults::default(), MemoryDisk::new());
        faults.attach(&disk);
        let identity = Identity { cluster: 1, node: 1, protocol: "raft".into() };
        let (mut wal, _) = Wal::open(disk, Options::default(), &identity).expect("no fault yet");
        let (verdict, fault) = (Injection::IoError, Fault::FsyncError);
        faults.arm(DiskFault { operations: Operations::Syncs, after: 1, verdict, fault });
        let mut commit = |round| {
            let promised = quorate_protocol::Ballot { round, ..Default::default() };
            wal.append(0, &[WriteOp::Meta { promised, joined: Default::default() }])
                .and_then(|()| wal.commit())
        };
        assert!(commit(1).is_ok() && !faults.has_failed());
        assert!(commit(2).is_err() && faults.has_failed());
        assert_eq!(faults.take_happened(), [Fault::FsyncError]);
        assert!(faults.take_happened().is_empty());
    }
}
