//! Finds the final revision of a source cluster that the [`alarm`] has closed.
//!
//! etcd (`applierV3Corrupt`), and Quorate from level 7 on, refuse every write that follows the alarm in the
//! log. So it does not matter what a silent member does when it returns.
//!
//! Below that level, a member checks the alarm only when it admits a write. One that lags admits writes long
//! after the switch, and they are carried out. So every voter must confirm the alarm.

use std::time::Duration;

use futures_util::future::{select_ok, try_join_all};
use quorate_api::levels;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::quorate::KeyspaceListRequest;
use quorate_client::{Client, ClientError, Endpoint};

use super::{ZERO, alarm, revision, revision_of};

/// The level from which Quorate refuses writes when they are applied.
const READ_ONLY_LEVEL: u32 = levels::READ_ONLY_ALARM;

/// A member that does not answer within this time counts as silent.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

/// The time for writes that were admitted just before the alarm to be proposed.
const ADMISSION_TIME: Duration = Duration::from_millis(50);

pub(super) struct Fence {
    /// A client of each member that must confirm the alarm.
    members: Vec<Client>,
}

impl Fence {
    /// Changes nothing. Fails if a member is silent that would have to confirm the alarm.
    pub(super) async fn of(source: &Client) -> Result<Fence, ClientError> {
        let status = source.read(&pb::StatusRequest {}).await?;
        // Release 0.1 does not name itself either, but it has keyspaces.
        let is_etcd = status.release.is_empty()
            && source
                .read(&KeyspaceListRequest::default())
                .await
                .is_err_and(|error| error.is_unimplemented());
        if is_etcd || status.level >= READ_ONLY_LEVEL {
            return Ok(Fence { members: Vec::new() });
        }
        let list = source.read(&pb::MemberListRequest { linearizable: true }).await?;
        let voters = list.members.iter().filter(|member| !member.is_learner);
        Ok(Fence { members: try_join_all(voters.map(|member| reach(source, member, &list))).await? })
    }

    /// Returns the final revision. Call it after the source is closed.
    pub(super) async fn last_revision(&self, source: &Client) -> Result<i64, ClientError> {
        try_join_all(self.members.iter().map(confirm)).await?;
        // A transaction across keyspaces that was prepared before the alarm can still commit. A read of all
        // keys waits for it.
        let all = pb::RangeRequest { key: ZERO, range_end: ZERO, count_only: true, ..Default::default() };
        Ok(revision_of(source.read(&all).await?.header.as_ref()))
    }
}

/// Waits until a member has applied the alarm, and then the writes that it had admitted before.
async fn confirm(member: &Client) -> Result<(), ClientError> {
    revision(member).await?;
    tokio::time::sleep(ADMISSION_TIME).await;
    alarm::write_barrier(member).await
}

/// Returns a client of this member alone: at a URL that it advertises, or at an endpoint of `source`.
async fn reach(
    source: &Client,
    member: &pb::Member,
    list: &pb::MemberListResponse,
) -> Result<Client, ClientError> {
    let cluster = list.header.as_ref().map(|header| header.cluster_id);
    let ask = |(endpoint, is_own): (Endpoint, bool)| {
        Box::pin(async move {
            let client = source.with_endpoints(vec![endpoint]).with_timeout(MEMBER_TIMEOUT);
            let request = pb::RangeRequest { key: ZERO, count_only: true, ..Default::default() };
            let header = client.read(&request).await.ok().and_then(|answer| answer.header).ok_or(())?;
            // A member without a replica of the keyspace relays the call, so the answer has another's id.
            let is_member = Some(header.cluster_id) == cluster
                && (is_own || header.member_id == member.id || member_at(&client).await == Some(member.id));
            is_member.then_some(client).ok_or(())
        })
    };
    let is_own = |url: &String| list.members.iter().filter(|it| it.client_ur_ls.contains(url)).count() == 1;
    let advertised = member.client_ur_ls.iter().filter_map(|url| Some((url.parse().ok()?, is_own(url))));
    let given = source.endpoints().iter().map(|endpoint| (endpoint.clone(), false));
    match tokio::time::timeout(MEMBER_TIMEOUT, select_ok(advertised.chain(given).map(ask))).await {
        Ok(Ok((client, _))) => Ok(client),
        _ => Err(ClientError::Input(format!(
            "member {} ({:x}) of the source does not answer. Below level {READ_ONLY_LEVEL}, it could take writes after the \
             move, and they would be lost. Start it, remove it, or add its address to --from, and repeat this; the source is \
             unchanged",
            member.name, member.id
        ))),
    }
}

/// Returns the id of the member at a client's endpoint. Calls to the default keyspace are never relayed.
async fn member_at(client: &Client) -> Option<u64> {
    let status = client.with_keyspace("default").ok()?.read(&pb::StatusRequest {}).await.ok()?;
    Some(status.header?.member_id)
}
