//! The errors of datasets, and where they occurred.
//!
//! While a query plan runs, errors are passed on as DataFusion's error type, so that a cluster can still tell
//! a lost machine from a broken job. An action (a call that runs the plan) turns them into an [`Error`].

use std::fmt;
use std::path::PathBuf;

use datafusion::common::SchemaError;
use datafusion::error::DataFusionError;

use crate::step::Step;

/// Why an action (a call that runs a dataset's plan) failed. A failed action leaves no partial output.
#[derive(Clone, Debug)]
pub enum Error {
    /// A step failed: its closure panicked, its command failed, or its input is missing or damaged.
    Step { step: Step, cause: String, record: Option<String> },
    /// The output cannot be written.
    Output { path: PathBuf, cause: String },
    /// The memory limit is too low, even with spilling.
    Memory(String),
    /// [`Context::cancel`](crate::Context::cancel) was called.
    Cancelled,
    /// The context could not run the job. For example, its runtime failed to start, or the job is unknown.
    Context(String),
    /// DataFusion refused a query or failed.
    Engine(String),
}

impl Error {
    pub(crate) fn step(step: Step, cause: impl fmt::Display) -> Self {
        Error::Step { step, cause: cause.to_string(), record: None }
    }
}

/// The error for a value that does not fit its file's schema, which was inferred from only a sample of the
/// file. The plan can run again after the types have been inferred from the whole file.
#[derive(Clone, Debug)]
pub struct SchemaMismatch {
    pub path: PathBuf,
    pub cause: String,
}

impl std::fmt::Display for SchemaMismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        f.write_str(&self.cause)
    }
}

impl std::error::Error for SchemaMismatch {}

impl SchemaMismatch {
    pub fn of(error: &DataFusionError) -> Option<&Self> {
        match error.find_root() {
            DataFusionError::External(cause) => cause.downcast_ref(),
            _ => None,
        }
    }

    /// Encodes this error as text, so that it can be sent to another process.
    pub fn encode(&self) -> String {
        format!("{}\0{}", self.path.display(), self.cause)
    }

    /// Decodes the output of `encode`. Returns `None` if `text` is the message of some other error.
    pub fn decode(text: &str) -> Option<Self> {
        let (path, cause) = text.split_once('\0')?;
        Some(SchemaMismatch { path: path.into(), cause: cause.to_owned() })
    }
}

/// Converts an error that occurred while reading an input into DataFusion's error type.
pub fn unreadable(cause: impl fmt::Display) -> DataFusionError {
    Error::Engine(cause.to_string()).into()
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Error::Step { step, cause, record: None } => write!(f, "{step}: {cause}"),
            Error::Step { step, cause, record: Some(record) } => {
                write!(f, "{step}: {cause}, at the record {record:?}")
            }
            Error::Output { path, cause } => write!(f, "cannot write {}: {cause}", path.display()),
            Error::Memory(cause) => {
                write!(f, "the memory limit is too low, raise it in the settings: {cause}")
            }
            Error::Cancelled => f.write_str("cancelled"),
            Error::Context(cause) => write!(f, "cannot run datasets: {cause}"),
            Error::Engine(cause) => f.write_str(cause),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        DataFusionError::External(Box::new(error))
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        Error::from(&error)
    }
}

const MISPLACED_SUBQUERY: &str = "this subquery cannot run at this place of the query: move it into WHERE, \
    HAVING or the condition of an inner join, and let it refer to the outer query only by `inner = outer`";

/// The beginnings of DataFusion's refusals of subqueries, each with a message that names a remedy.
const SUBQUERY_REMEDIES: [(&str, &str); 7] = [
    ("Physical plan does not support logical expression InSubquery", MISPLACED_SUBQUERY),
    ("Physical plan does not support logical expression Exists", MISPLACED_SUBQUERY),
    ("Physical plan does not support logical expression ScalarSubquery", MISPLACED_SUBQUERY),
    ("Physical plan does not support logical expression OuterReferenceColumn", MISPLACED_SUBQUERY),
    ("In/Exist/SetComparison subquery can only be used", MISPLACED_SUBQUERY),
    (
        "Correlated scalar subquery can only be used",
        "a subquery that refers to the outer query cannot give a value at this place: give it a name in the \
         select list, and use that name",
    ),
    (
        "Correlated scalar subquery must be aggregated",
        "a subquery that refers to the outer query and gives one value needs an aggregate: select max(…) of \
         the value, or use a LEFT JOIN",
    ),
];

/// Returns a message with a remedy, if DataFusion has refused a subquery.
fn subquery_remedy(error: &DataFusionError) -> Option<String> {
    match error {
        DataFusionError::NotImplemented(cause) | DataFusionError::Plan(cause) => {
            let known = SUBQUERY_REMEDIES.iter().find(|(beginning, _)| cause.starts_with(beginning));
            known.map(|(_, remedy)| remedy.to_string())
        }
        // Names with this prefix exist only once a subquery has become a join.
        DataFusionError::SchemaError(cause, _)
            if let SchemaError::FieldNotFound { field, .. } = &**cause
                && cause.to_string().contains("__correlated_sq_") =>
        {
            Some(format!("a subquery refers to {field} past the query directly around it: use a join"))
        }
        _ => None,
    }
}

impl From<&DataFusionError> for Error {
    fn from(error: &DataFusionError) -> Self {
        match error.find_root() {
            DataFusionError::External(cause) if let Some(ours) = cause.downcast_ref::<Error>() => {
                ours.clone()
            }
            DataFusionError::External(cause)
                if let Some(mismatch) = cause.downcast_ref::<SchemaMismatch>() =>
            {
                Error::Engine(mismatch.cause.clone())
            }
            DataFusionError::ResourcesExhausted(cause) => Error::Memory(cause.clone()),
            root => Error::Engine(subquery_remedy(root).unwrap_or_else(|| error.strip_backtrace())),
        }
    }
}
