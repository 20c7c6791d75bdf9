//! Acts on the cluster with the member's own rights, and reports failures as the API does.

use std::any::Any;
use std::sync::Arc;

use quorate_api::ApiError;
use quorate_kv::application::Refusal;
use quorate_kv::{Auth, Command, Error};
use quorate_node::Cluster;
use quorate_node::replica::RequestError;
use tonic::{Code, Status};

pub fn api_error(error: RequestError) -> ApiError {
    match error {
        RequestError::Stopped => ApiError::Stopped,
        RequestError::Overloaded => ApiError::TooManyRequests,
        RequestError::DeadlineExceeded => ApiError::DeadlineExceeded,
        RequestError::Timeout => ApiError::Timeout,
        RequestError::TimeoutConnectionLost => ApiError::TimeoutConnectionLost,
        RequestError::TimeoutLeaderFailure => ApiError::TimeoutLeaderFailure,
    }
}

/// Returns the time from which a keyspace takes a new revision. One wrong clock does not change it.
pub async fn agreed_time_us(cluster: &Cluster) -> Result<u64, ApiError> {
    let volumes = cluster.volumes().ok_or(ApiError::Stopped)?.volumes;
    volumes.agreed_ms().await.map(|ms| ms.saturating_mul(1000)).map_err(|_| ApiError::ClocksDisagree)
}

/// Returns the running service of type `S`. Fails once the member is stopping.
pub fn service<S: Any + Send + Sync>(cluster: &Cluster) -> Result<Arc<S>, ApiError> {
    let mut all = cluster.services().into_iter().map(|service| service as Arc<dyn Any + Send + Sync>);
    all.find_map(|service| service.downcast().ok()).ok_or(ApiError::Stopped)
}

/// Returns the cluster's users and applications, as applied on this member.
pub fn users(cluster: &Cluster) -> Result<Arc<Auth>, ApiError> {
    cluster.users().ok_or(ApiError::Stopped)
}

/// Waits until a read of the directory and the users is linearizable.
pub async fn confirm_read(cluster: &Cluster) -> Result<(), ApiError> {
    cluster.first.confirm_read().await.map_err(api_error)
}

/// Replicates a command in the first group, and waits until it is applied here.
///
/// # Errors
/// Fails if the command is refused, or with `Unavailable` if its outcome is unknown.
pub async fn propose(cluster: &Cluster, command: Command) -> Result<(), Status> {
    cluster.wait_for_level(&command).await;
    let applied = cluster.propose(&command).await.map_err(|error| {
        let known = ApiError::ALL.iter().find(|known| known.text() == error.0);
        known.copied().unwrap_or(ApiError::Stopped)
    })?;
    applied.outcome.map(drop).map_err(refusal)
}

/// Converts the error of a command of the first group.
pub fn refusal(error: Error) -> Status {
    let Error::Application(refusal) = error else { return ApiError::from(error).into() };
    let code = match refusal {
        Refusal::BadName | Refusal::BadGrant | Refusal::BadCredential => Code::InvalidArgument,
        Refusal::Exists => Code::AlreadyExists,
        Refusal::NotFound | Refusal::NotGranted => Code::NotFound,
        Refusal::Overlaps | Refusal::InProgress | Refusal::TooMany | Refusal::Unprotected => {
            Code::FailedPrecondition
        }
    };
    Status::new(code, format!("quorate: {}", refusal.text()))
}
