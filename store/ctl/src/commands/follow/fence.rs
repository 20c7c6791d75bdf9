//! Finds the final revision of a source cluster that the [`alarm`](super::alarm) has closed.
//!
//! etcd (`applierV3Corrupt`), and Quorate from level 7 on, refuse every write that follows the alarm in the
//! log. So it does not matter what a silent member does when it returns.
//!
//! Below that level, a member checks the alarm only when it admits a write, and may propose that at any later
//! time. No revision of such a source is final, so it is refused.

use quorate_api::levels::READ_ONLY_ALARM;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::quorate::KeyspaceListRequest;
use quorate_client::{Client, ClientError};

use super::{ZERO, may_pass, revision_of};

pub(super) async fn is_etcd(client: &Client) -> Result<bool, ClientError> {
    // Release 0.1 does not name itself either, but it has keyspaces.
    if !client.read(&pb::StatusRequest {}).await?.release.is_empty() {
        return Ok(false);
    }
    match client.read(&KeyspaceListRequest::default()).await {
        Err(error) if may_pass(&error) => Err(error),
        answer => Ok(answer.is_err_and(|error| error.is_unimplemented())),
    }
}

/// Fails if the source could take writes after it is closed.
pub(super) async fn check(source: &Client) -> Result<(), ClientError> {
    if source.read(&pb::StatusRequest {}).await?.level >= READ_ONLY_ALARM || is_etcd(source).await? {
        return Ok(());
    }
    Err(ClientError::Input(format!(
        "the source is below level {READ_ONLY_ALARM}, so it could take writes after the move, and they would \
         be lost: upgrade it first (see `quorate upgrade`); the source is unchanged"
    )))
}

/// Fails if closing the source would end its protection: under an alarm, etcd 3.5 lets anybody change users.
pub(super) async fn check_protection(source: &Client) -> Result<(), ClientError> {
    let status = source.read(&pb::StatusRequest {}).await?;
    let is_affected = status.release.is_empty() && status.version.starts_with("3.5.");
    if !is_affected || !source.read(&pb::AuthStatusRequest {}).await?.enabled {
        return Ok(());
    }
    Err(ClientError::Input(
        "once etcd 3.5 is closed to writes, anybody who reaches it can change its users, and so read its \
         data: block strangers from it, and add --accept-open-source; the source is unchanged"
            .into(),
    ))
}

/// Returns the final revision. Call it after the source is closed.
pub(super) async fn last_revision(source: &Client) -> Result<i64, ClientError> {
    // A transaction across keyspaces that was prepared before the alarm can still commit. A read of all keys
    // waits for it.
    let all = pb::RangeRequest { key: ZERO, range_end: ZERO, count_only: true, ..Default::default() };
    Ok(revision_of(source.read(&all).await?.header.as_ref()))
}
