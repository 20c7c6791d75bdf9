//! Runs an operation on a bucket together with checks. The caller has read some of the bucket's state to
//! prepare the operation, and the checks verify that this state is unchanged. The checks and the operation
//! run as one command, so no other change can come between them.

use quorate_files::{Bucket, Changed, Command, Error, Operation, Outcome, Token, levels};
use s3s::{S3Error, S3Result, s3_error};

use crate::error::from_files;

pub struct Checked {
    pub checks: Vec<Operation>,
    pub operation: Operation,
}

impl Checked {
    /// Runs the command, and [explains](Self::explain) a failure.
    pub async fn execute(self, bucket: &mut Bucket, has_condition: bool) -> S3Result<Changed> {
        self.run(bucket, None).await.map_err(|error| self.explain(error, has_condition))
    }

    /// Runs the checks and the operation as one command. With a token, a repetition changes nothing.
    pub async fn run(&self, bucket: &mut Bucket, token: Option<Token>) -> Result<Changed, Error> {
        let operations = self.checks.iter().chain([&self.operation]).cloned().collect();
        let command = match token {
            Some(token) if bucket.level() >= levels::TIMED_RECEIPTS => {
                Command::ChangeOnceTimed { token, operations }
            }
            Some(token) => Command::ChangeOnce { token, operations },
            None => Command::Change(operations),
        };
        match bucket.execute(command).await? {
            Outcome::Changed(mut changes) => changes.pop().ok_or(Error::UnexpectedResponse),
            _ => Err(Error::UnexpectedResponse),
        }
    }

    /// If a check has failed, tells the client to try again. `has_condition` says that the client has set a
    /// condition of its own. A failure of that condition looks the same as a failed check, so the error is
    /// then returned unchanged.
    pub fn explain(&self, error: Error, has_condition: bool) -> S3Error {
        // Deleting a missing object succeeds, so for a delete `NoSuchKey` must come from one of the checks.
        let is_delete = matches!(self.operation, Operation::Delete(_) | Operation::DeleteRetained { .. });
        let is_of_check = error == Error::PreconditionFailed || (error == Error::NoSuchKey && is_delete);
        if is_of_check && !self.checks.is_empty() && !has_condition {
            return s3_error!(SlowDown, "the object or its bucket has changed: try again");
        }
        from_files(error)
    }
}
