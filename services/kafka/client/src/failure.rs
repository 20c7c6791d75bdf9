//! Sorts errors by whether they pass without an operator.

use std::fmt::Display;

/// Why a request has failed, or a step that consists of requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failure {
    /// An operator must act.
    pub is_permanent: bool,
    pub message: String,
}

pub(crate) type Result<T> = std::result::Result<T, Failure>;

impl Failure {
    pub fn transient(message: impl Display) -> Self {
        Failure { is_permanent: false, message: message.to_string() }
    }

    pub fn permanent(message: impl Display) -> Self {
        Failure { is_permanent: true, message: message.to_string() }
    }

    pub fn about(self, subject: impl Display) -> Self {
        Failure { message: format!("{subject}: {}", self.message), ..self }
    }
}
