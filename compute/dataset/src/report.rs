//! Reports of what each stage of a job has done within one task on a cluster. The driver (the process that
//! runs the job) uses these reports to check that no record was lost.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// The record counts and counters from running one stage on one partition.
pub struct Report {
    /// The stage's number in the plan.
    pub node: usize,
    pub partition: usize,
    /// The number of records read from each input, or `None` for an input that was not read to its end.
    pub read: Vec<Option<u64>>,
    pub written: u64,
    pub counters: BTreeMap<String, u64>,
}

/// Collects a report from each stage that succeeds within a task. The stages find this collector as an
/// extension in the task's session configuration.
#[derive(Default)]
pub struct Reports(Mutex<Vec<Report>>);

impl Reports {
    pub fn add(&self, report: Report) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(report);
    }

    pub fn take(&self) -> Vec<Report> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
