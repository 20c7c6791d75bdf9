//! Runs an operation on a bucket together with checks. The caller has read some of the bucket's state to
//! prepare the operation, and the checks verify that this state is unchanged. The checks and the operation
//! run as one command, so no other change can come between them.

use quorate_files::{Bucket, Changed, Command, Error, Operation, Outcome};
use s3s::{S3Result, s3_error};

use crate::error::{OrS3, from_files};

pub struct Checked {
    pub checks: Vec<Operation>,
    pub operation: Operation,
}

impl Checked {
    /// Executes the checks and the operation as one command. If a check fails, the client is told to try
    /// again. `has_condition` says that the client has set a condition of its own. A failure of that
    /// condition looks the same as a failed check, so the error is then returned unchanged.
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
