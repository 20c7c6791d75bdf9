//! Wraps those methods of a keyspace's [`Replica`](quorate_node::replica::Replica) that wait for a result,
//! and converts their errors to etcd's. For documentation, see the `Replica` method of the same name.

use std::time::Duration;

use quorate_admin::api_error;
use quorate_api::ApiError;
use quorate_node::replica::conditions::{Deadline, Waited};

use super::KeyspaceReplica;

impl KeyspaceReplica {
    pub async fn confirm_read(&self) -> Result<(), ApiError> {
        self.replica.confirm_read().await.map_err(api_error)
    }

    pub async fn confirm_read_by(&self, deadline: Deadline) -> Result<(), ApiError> {
        self.replica.confirm_read_by(deadline).await.map_err(api_error)
    }

    pub async fn catch_up(&self) -> Result<(), ApiError> {
        self.replica.catch_up().await.map_err(api_error)
    }

    pub async fn wait_until(&self, deadline: Deadline, is_met: impl FnMut() -> bool) -> Result<(), ApiError> {
        self.replica.wait_until(deadline, is_met).await.map_err(api_error)
    }

    pub async fn pause(&self, interval: Duration, deadline: Deadline) -> Result<(), ApiError> {
        self.replica.pause(interval, deadline).await.map_err(api_error)
    }

    pub fn read_result(&self, waited: Waited<bool>, deadline: Deadline) -> Result<(), ApiError> {
        self.replica.read_result(waited, deadline).map_err(api_error)
    }

    pub fn timeout_error(&self) -> ApiError {
        api_error(self.replica.timeout_error())
    }
}
