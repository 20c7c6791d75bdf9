//! An operation together with checks that the state read while preparing it is unchanged. They run as one
//! command, so no other change can come between them.

use quorate_files::{Bucket, Changed, Command, Error, Operation, Outcome};
use s3s::{S3Result, s3_error};

use crate::error::{OrS3, from_files};

pub struct Checked {
    pub checks: Vec<Operation>,
    pub operation: Operation,
}

impl Checked {
    /// Executes the checks and the operation as one command. If a check fails, the client is told to try
    /// again. With `has_condition`, the client's own condition may have failed instead, so the error stays as
    /// it is.
    pub async fn execute(mut self, bucket: &mut Bucket, has_condition: bool) -> S3Result<Changed> {
        let may_repeat = !self.checks.is_empty() && !has_condition;
        // Deleting a missing object succeeds, so for a delete `NoSuchKey` must come from one of the checks.
        let is_delete = matches!(self.operation, Operation::Delete(_));
        self.checks.push(self.operation);
        let changed = || s3_error!(SlowDown, "the object or its bucket has changed: try again");
        match bucket.execute(Command::Change(self.checks)).await {
            Ok(Outcome::Changed(mut changes)) => changes.pop().ok_or(Error::Damaged).or_s3(),
            Ok(_) => Err(from_files(Error::Damaged)),
            Err(Error::PreconditionFailed) if may_repeat => Err(changed()),
            Err(Error::NoSuchKey) if may_repeat && is_delete => Err(changed()),
            Err(error) => Err(from_files(error)),
        }
    }
}
