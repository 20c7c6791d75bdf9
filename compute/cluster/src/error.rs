//! The errors of a cluster.

use std::fmt;
use std::path::Path;

/// An error message for the user who runs the command.
#[derive(Clone, Debug)]
pub struct Error(pub String);

impl Error {
    pub fn new(cause: impl Into<String>) -> Self {
        Error(cause.into())
    }

    pub(crate) fn output(path: &Path, cause: std::io::Error) -> Self {
        Error(format!("cannot write {}: {cause}", path.display()))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

impl From<etcd_client::Error> for Error {
    fn from(error: etcd_client::Error) -> Self {
        match error {
            etcd_client::Error::GRpcStatus(status) => Error(format!("the store: {}", status.message())),
            error => Error(format!("the store: {error}")),
        }
    }
}

impl From<quorate_dataset::Error> for Error {
    fn from(error: quorate_dataset::Error) -> Self {
        Error(error.to_string())
    }
}

impl From<ballista_core::error::BallistaError> for Error {
    fn from(error: ballista_core::error::BallistaError) -> Self {
        Error(error.to_string())
    }
}

impl From<quorate_dataset::datafusion::error::DataFusionError> for Error {
    fn from(error: quorate_dataset::datafusion::error::DataFusionError) -> Self {
        Error(error.strip_backtrace())
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Error(error.to_string())
    }
}

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Self {
        Error(error.to_string())
    }
}
