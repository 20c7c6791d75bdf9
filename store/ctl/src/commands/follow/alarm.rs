//! Closes a cluster to writes, and opens it again.
//!
//! The alarm `CORRUPT` does that, in etcd and in Quorate alike. Puts, deletions, transactions, compactions
//! and changes of leases are refused, and expired leases are not revoked. (The alarm `NOSPACE` would not do,
//! because it lets deletions through.) This command raises the alarm with the id of a member that does not
//! exist. By that id it recognises its own alarm, and so does Quorate, which then refuses reads, too.
//! The id is `MOVED` at a source, and `FOLLOWING` at a [target](super::gate).

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_client::{Client, ClientError};

use super::{RETRY_INTERVAL, may_pass, revision};

/// How often [`retry`] tries again after a transient error, such as a change of the leader.
const MAX_RETRIES: u32 = 3;

fn request(action: AlarmAction, member_id: u64) -> pb::AlarmRequest {
    pb::AlarmRequest { action: action as i32, member_id, alarm: pb::AlarmType::Corrupt as i32 }
}

pub(super) async fn is_raised(client: &Client, id: u64) -> Result<bool, ClientError> {
    let alarms = client.read(&request(AlarmAction::Get, id)).await?.alarms;
    Ok(alarms.iter().any(|alarm| alarm.member_id == id))
}

pub(super) async fn set(client: &Client, id: u64, is_closed: bool) -> Result<(), ClientError> {
    // The read finds a member that reaches a majority. Another one could carry out the change much later.
    revision(client).await?;
    let action = if is_closed { AlarmAction::Activate } else { AlarmAction::Deactivate };
    client.write(&request(action, id)).await.map(drop)
}

/// Like [`set`], for use after a failure: it connects and logs in anew, and retries.
pub(super) async fn restore(client: &Client, id: u64, is_closed: bool) -> Result<(), ClientError> {
    retry(client, || set(client, id, is_closed)).await
}

pub(super) async fn retry<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    attempt: impl Fn() -> F,
) -> Result<T, ClientError> {
    let mut retries = 0;
    loop {
        client.start_over();
        match attempt().await {
            Err(error) if may_pass(&error) && retries < MAX_RETRIES => retries += 1,
            result => return result,
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
