//! An operation with the checks of what was read while it was prepared. They are one command, so nothing
//! comes between.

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
        // A delete needs no object, so only a check can miss one.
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
