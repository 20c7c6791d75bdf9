//! Jobs: programs whose stages can run in other processes.
//!
//! A job is a function from parameters to a dataset. Every process that calls the function with the same
//! parameters builds the same stages, in the same order. So a stage is identified by its job and its number,
//! and no closure has to be serialized.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::datatypes::SchemaRef;

use crate::stage::{Run, Stage};
use crate::step::Step;

/// Numbers the stages that a program makes, and can keep them for lookup.
#[derive(Default)]
pub struct Job {
    /// The job's description, from which other processes build the stages again. Empty for a program that
    /// runs in one process.
    name: Arc<str>,
    next: AtomicUsize,
    /// The stages, by number. They are kept only on an executor, which looks them up to decode plans.
    kept: Option<Mutex<Vec<Arc<Stage>>>>,
}

impl Job {
    pub fn new(name: &str, keeps_stages: bool) -> Self {
        Job { name: name.into(), next: AtomicUsize::new(0), kept: keeps_stages.then(Mutex::default) }
    }

    pub fn stage(&self, steps: Vec<Step>, schema: SchemaRef, run: Run) -> Arc<Stage> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let stage = Arc::new(Stage { job: self.name.clone(), number, steps, schema, run });
        if let Some(kept) = &self.kept {
            kept.lock().unwrap_or_else(PoisonError::into_inner).push(stage.clone());
        }
        stage
    }

    /// Returns true if the stages are being rebuilt on an executor, to run the plans of another process.
    pub fn is_replay(&self) -> bool {
        self.kept.is_some()
    }

    pub fn get(&self, number: usize) -> Option<Arc<Stage>> {
        self.kept.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner).get(number).cloned()
    }
}
