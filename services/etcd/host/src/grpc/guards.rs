//! Applies the [guards](quorate_admin::guards) to the calls of etcd's API.

pub use quorate_admin::guards::{Guard, is_forced};
use quorate_group::cluster::assessment::{Health, Survey};
use tonic::Status;

use super::admission::Caller;

impl Caller<'_> {
    /// Runs [`Guard::check_command`] within the call's deadline, unless the command is forced.
    pub async fn guard(
        &self,
        guard: Guard,
        is_forced: bool,
        against: impl FnOnce(&Survey) -> Vec<Health>,
    ) -> Result<(), Status> {
        if is_forced {
            Ok(())
        } else {
            guard.check_command(&self.as_node().cluster, self.deadline(), against).await
        }
    }
}
