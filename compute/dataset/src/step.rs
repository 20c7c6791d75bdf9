//! The steps of a dataset, such as `map` and `filter`. This module names them in errors and in a dataset's
//! lineage, and finds the step to report when a closure panics.
//!
//! Consecutive closures are fused into one loop, so only the stack shows which closure panicked. Each closure
//! is called under a drop guard, which costs nothing unless a panic unwinds the stack. The innermost guard
//! then saves its step for the error message. A second kind of guard (`with_record`) saves the record that
//! was being processed.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::mem;
use std::panic::{AssertUnwindSafe, Location, catch_unwind};

use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;

use crate::error::Error;

/// One operation on a dataset, such as `map`, with its location in the user's source code.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Step {
    pub name: &'static str,
    pub at: &'static Location<'static>,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} ({}:{}:{})", self.name, self.at.file(), self.at.line(), self.at.column())
    }
}

/// Why a stage stops before the end of its input.
pub enum Halt {
    /// The consumer needs no more records.
    Enough,
    Failed(DataFusionError),
}

/// The result of passing records on: `Ok` to continue, or the reason to stop.
pub type Flow<T = ()> = Result<T, Box<Halt>>;

impl From<DataFusionError> for Box<Halt> {
    fn from(error: DataFusionError) -> Self {
        Box::new(Halt::Failed(error))
    }
}

impl From<Error> for Box<Halt> {
    fn from(error: Error) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<ArrowError> for Box<Halt> {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

thread_local! {
    static BLAMED: Cell<Option<Step>> = const { Cell::new(None) };
    static RECORD: RefCell<Option<String>> = const { RefCell::new(None) };
}

struct Blame<'a>(&'a Step);

impl Drop for Blame<'_> {
    fn drop(&mut self) {
        if BLAMED.get().is_none() {
            BLAMED.set(Some(*self.0));
        }
    }
}

struct Witness<F: Fn() -> String>(F);

impl<F: Fn() -> String> Drop for Witness<F> {
    fn drop(&mut self) {
        let record = (self.0)();
        RECORD.with_borrow_mut(|known| {
            known.get_or_insert(record);
        });
    }
}

/// Calls `process`, which handles one record. `show` describes the record if `process` panics.
#[inline]
pub fn with_record<R>(show: impl Fn() -> String, process: impl FnOnce() -> R) -> R {
    let witness = Witness(show);
    let result = process();
    mem::forget(witness);
    result
}

impl Step {
    /// Returns a step whose source location is the caller's. Every function between the user's code and this
    /// one must have `#[track_caller]`.
    #[track_caller]
    pub fn here(name: &'static str) -> Self {
        Step { name, at: Location::caller() }
    }

    /// Calls one of the user's closures. If the closure panics, the error will name this step.
    #[inline]
    pub fn call<R>(&self, closure: impl FnOnce() -> R) -> R {
        let blame = Blame(self);
        let result = closure();
        mem::forget(blame);
        result
    }

    /// Calls `run`, and turns a panic into an error. The error names the step whose closure panicked, or
    /// `self` if the panic happened outside any step's closure.
    pub fn contain<R>(&self, run: impl FnOnce() -> Flow<R>) -> Flow<R> {
        BLAMED.take();
        RECORD.take();
        catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            let step = BLAMED.take().unwrap_or(*self);
            Err(Error::Step {
                step,
                cause: format!("panicked: {text}"),
                record: RECORD.take().filter(|record| !record.is_empty()),
            }
            .into())
        })
    }
}

/// Truncates the text of a record to 60 characters, for use in an error message.
pub fn beginning(record: &str) -> String {
    const CHARS: usize = 60;
    match record.char_indices().nth(CHARS) {
        Some((end, _)) => format!("{}…", &record[..end]),
        None => record.to_owned(),
    }
}
