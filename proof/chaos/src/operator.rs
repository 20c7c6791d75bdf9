//! An operator who gives administrative commands while the faults last.
//!
//! Each episode has one [task](TASKS), with a keyspace of its own. The task is prepared while the cluster is
//! healthy, gives its command once during the fault, and is completed after the recovery. The [`model`]
//! judges what the commands, and the reads and writes between them, have returned.

mod desk;
mod model;
mod tasks;

use std::time::Duration;

use quorate_checker::Violation;
use quorate_protocol::Random;

use self::desk::Desk;
use self::tasks::Job;
pub use self::tasks::{TASKS, Task};
use crate::faults::Target;
use crate::testbed::{RECOVERY_TIMEOUT, Testbed};

/// A command that takes longer during a fault is killed, so that the fault ends before applications give up.
const ACT_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Operator {
    desk: Desk,
    tasks: Vec<&'static Task>,
    /// The tasks that are left of this round.
    left: Vec<&'static Task>,
    begun: usize,
    job: Option<Box<dyn Job>>,
}

impl Operator {
    /// Without tasks, the operator does nothing.
    pub fn new(seed: u64, tasks: &[&'static Task]) -> Operator {
        Operator {
            desk: Desk::new(Random::new(seed).fork()),
            tasks: tasks.into(),
            left: Vec::new(),
            begun: 0,
            job: None,
        }
    }

    /// Draws a task, and prepares it. The keyspace has replicas on the members that the fault will hit.
    pub fn prepare(&mut self, testbed: &Testbed, target: Target) {
        if self.left.is_empty() {
            self.left.clone_from(&self.tasks);
        }
        let Some(at) = (self.desk.random.next_u64() as usize).checked_rem(self.left.len()) else { return };
        let task = self.left.remove(at);
        self.begun += 1;
        self.desk.first = self.desk.choose(&Vec::from_iter(target.others().filter(|it| *it != target.peer)));
        let prepared =
            (task.prepare)(&mut self.desk, testbed, format!("{}-{}", task.name, self.begun), target);
        self.job = self.check(prepared);
    }

    pub fn act(&mut self, testbed: &Testbed) {
        if let Some(job) = &mut self.job {
            self.desk.log += "  during the fault:\n";
            self.desk.timeout = ACT_TIMEOUT;
            job.act(&mut self.desk, testbed);
            self.desk.timeout = RECOVERY_TIMEOUT;
            self.desk.log += "  after it:\n";
        }
    }

    /// Completes the task. Returns the commands that were given for it, and the violations.
    pub fn complete(&mut self, testbed: &Testbed) -> (String, Vec<Violation>) {
        if let Some(job) = self.job.take() {
            let completed = job.complete(&mut self.desk, testbed);
            self.check(completed);
        }
        (std::mem::take(&mut self.desk.log), std::mem::take(&mut self.desk.violations))
    }

    /// A healthy cluster must carry out every step.
    fn check<T>(&mut self, result: crate::Result<T>) -> Option<T> {
        result
            .inspect_err(|error| self.desk.violations.push(Violation::new("Recovery", error.to_string())))
            .ok()
    }
}
