//! The last step of `quorate follow --switch`: closes the source cluster to writes, and copies its last
//! acknowledged writes to the target cluster. The source's clients can then switch to the target.
//!
//! The alarm `CORRUPT` closes a cluster to writes, in etcd and in Quorate alike. Puts, deletions,
//! transactions, compactions and changes of leases are refused, and expired leases are not revoked.
//! Everything can still be read. (The alarm `NOSPACE` would not do, because it lets deletions through.) The
//! alarm is an entry of the log, and etcd refuses every write that comes after it in the log. This command
//! raises the alarm with the id of a member that does not exist, and recognises its own alarm by that id.
//!
//! A member of Quorate refuses writes once it has applied the alarm, but a write that it accepted just before
//! can follow the alarm in the log. So the source's revision counts as final only once all members have
//! applied the alarm and the revision has stopped changing.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_client::{Client, ClientError};

use super::copy::Copier;
use super::endpoints::Source;
use super::{Changes, Following, Move, endpoints, revision, say};

/// The member id in the alarm that closes the source cluster to writes. No member has this id: it is the word
/// "moved" in ASCII.
const MOVED: u64 = 0x6d_6f76_6564;

/// The longest time that the source cluster may be closed to writes while its clients are moved to the
/// target. After that, the attempt is abandoned, and the source accepts writes again.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest wait for the source cluster's members to confirm the alarm that blocks writes. The limit is
/// needed because a hung member never confirms it.
const MEMBERS_TIMEOUT: Duration = Duration::from_millis(300);

/// After the source cluster is closed to writes, its revision counts as final once it has not changed for
/// this long.
const QUIET_TIME: Duration = Duration::from_millis(50);

async fn alarm(client: &Client, action: AlarmAction) -> Result<pb::AlarmResponse, ClientError> {
    let alarm = pb::AlarmType::Corrupt as i32;
    client.write(&pb::AlarmRequest { action: action as i32, member_id: MOVED, alarm }).await
}

/// Returns true if the cluster has the alarm that closes it to writes while its clients are moved.
pub(super) async fn is_closed(client: &Client) -> Result<bool, ClientError> {
    let alarms = alarm(client, AlarmAction::Get).await?.alarms;
    Ok(alarms.iter().any(|alarm| alarm.member_id == MOVED))
}

/// Disarms the alarm that closed the cluster to writes while its clients were being moved. The cluster then
/// accepts writes again. Returns false if it had no such alarm.
pub(super) async fn open(client: &Client) -> Result<bool, ClientError> {
    let is_closed = is_closed(client).await?;
    if is_closed {
        alarm(client, AlarmAction::Deactivate).await?;
    }
    Ok(is_closed)
}

/// Lets the source accept writes again after a failed attempt to move its clients to the target. Returns a
/// message for the operator, which says whether the source is open again, and what to do if it is not.
pub(super) async fn reopen(source: &Source) -> String {
    let source = &source.responsive().await;
    match open(source).await {
        Ok(_) => "the clients are still at the source, which takes writes again; nothing was lost".to_owned(),
        Err(_) => {
            let from = endpoints(source);
            format!("the source may be closed: `quorate alarm disarm --endpoints {from}` opens it")
        }
    }
}

/// Waits briefly until every reachable member has applied the alarm that blocks writes. Returns the source
/// cluster's final revision.
async fn last_revision(source: &Client) -> Result<i64, ClientError> {
    let request = pb::MemberListRequest { linearizable: false };
    let members = source.read(&request).await?.members;
    let urls = members.iter().flat_map(|member| &member.client_ur_ls).filter_map(|url| url.parse().ok());
    let members = source.with_endpoints(urls.collect()).with_timeout(MEMBERS_TIMEOUT);
    let has_alarm = |status: &pb::StatusResponse| status.errors.iter().any(|error| error.contains("CORRUPT"));
    let told = async {
        while !members
            .each(&pb::StatusRequest {})
            .await
            .iter()
            .all(|reply| reply.answer.as_ref().map_or(true, has_alarm))
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    // Ignore a timeout: a member that has not confirmed the alarm that blocks writes by then is not waited
    // for.
    let _ = tokio::time::timeout(MEMBERS_TIMEOUT, told).await;
    let mut last = revision(source).await?;
    loop {
        tokio::time::sleep(QUIET_TIME).await;
        match revision(source).await? {
            same if same == last => return Ok(last),
            newer => last = newer,
        }
    }
}

/// Checks that the source and target clusters agree on users and roles. Users and roles are copied only with
/// the initial snapshot, because the API does not return passwords.
async fn check_users(following: &Following) -> Result<(), ClientError> {
    let mut found = Vec::new();
    for client in [&following.source.client(), &following.target] {
        match client.read(&pb::AuthStatusRequest {}).await {
            Ok(status) => found.push((status.enabled && !status.cluster_users, status.auth_revision)),
            // etcd 3.4 does not report the auth status.
            Err(ClientError::Refused { code: tonic::Code::Unimplemented, .. }) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
    let [(enabled, revision), (is_enabled, has)] = found[..] else { return Ok(()) };
    if (enabled, revision) == (is_enabled, has) {
        return Ok(());
    }
    Err(ClientError::Input(format!(
        "users or roles have changed at the source since the target was filled: `quorate auth status` tells {revision} there and \
         {has} at the target. Make the same changes at the target, or fill it again, and repeat this; the clients are still at the \
         source"
    )))
}

/// Closes the source to writes, and copies its remaining changes. Returns once clients can write to the
/// target.
pub(super) async fn switch(
    following: &Following,
    copier: &mut Copier,
    changes: &mut Changes,
) -> Result<(), ClientError> {
    let Following { target, leases, .. } = following;
    // Drop the connections to the source, because the endpoint used so far may be gone. The next call
    // then finds a live one.
    following.source.client().start_over();
    leases.check_ttls().await?;
    check_users(following).await?;
    let source = &following.source.responsive().await;
    following.moving.set(Move::Begun);
    let moved = async {
        alarm(source, AlarmAction::Activate).await?;
        if is_closed(target).await? {
            return Err(ClientError::Input("--from and --to lead to the same cluster, or keyspace".into()));
        }
        loop {
            let last = last_revision(source).await?;
            copier.copy_until(last, changes).await?;
            leases.align(last).await?;
            leases.correct_ttls().await?;
            check_users(following).await?;
            if revision(source).await? == last {
                return Ok(last);
            }
        }
    };
    let moved = tokio::time::timeout(MOVE_TIMEOUT, moved).await;
    let moved =
        moved.unwrap_or_else(|_| Err(ClientError::Input(format!("this took longer than {MOVE_TIMEOUT:?}"))));
    let (from, to) = (endpoints(source), endpoints(target));
    let last = match moved {
        Ok(last) => last,
        Err(error) => {
            let why = reopen(&following.source).await;
            following.moving.set(Move::NotBegun);
            return Err(ClientError::Explained(Box::new(error), why));
        }
    };
    following.moving.set(Move::Done);
    say(&format!("moved at revision {last}: everything is at {to}, and {from} refuses writes"));
    eprintln!(
        "  To go back with all that is written from now on: restart the members of {from}, and then\n    quorate follow --from {to} \
         --to {from} --switch\n  To go back without it: quorate alarm disarm --endpoints {from}"
    );
    Ok(())
}
