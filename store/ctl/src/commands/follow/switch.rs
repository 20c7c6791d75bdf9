//! The last step of `quorate follow --switch`: closes the source cluster to writes, and copies its last
//! acknowledged writes to the target cluster. The source's clients can then switch to the target.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};

use super::copy::Copier;
use super::{Changes, Following, Move, alarm, arguments, endpoints, fence, revision, same_cluster, say};

/// The longest time that the source cluster may be closed to writes while its clients are moved to the
/// target. After that, the attempt is abandoned, and the source accepts writes again.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Undoes a switch that has begun. Returns a message for the operator, which says whether the source takes
/// writes, and what to do if it does not.
pub(super) async fn roll_back(following: &Following) -> String {
    // A signal can cancel this call. The stage changes last, so that the rollback is then repeated.
    let message = reopen_source(following).await;
    following.moving.set(Move::NotBegun);
    message
}

async fn reopen_source(following: &Following) -> String {
    let stage = following.moving.get();
    let remedy = format!(
        "`quorate alarm disarm --reopen --endpoints {}` opens it",
        arguments(&following.source, "--keyspace")
    );
    if following.was_source_closed {
        return format!("the source stays closed, as an earlier move has left it: {remedy}");
    }
    let open = "the clients are still at the source, which takes writes again; nothing was lost";
    match alarm::restore(&following.source, false).await {
        Ok(()) if stage == Move::Closing => {
            format!("{open}. If the unconfirmed request to close it takes effect later, {remedy}")
        }
        Ok(()) => open.to_owned(),
        Err(_) => format!("the source may be closed: {remedy}"),
    }
}

/// Checks that the source and target clusters agree on users and roles. Users and roles are copied only with
/// the initial snapshot, because the API does not return passwords.
pub(super) async fn check_users(source: &Client, target: &Client) -> Result<(), ClientError> {
    let mut found = Vec::new();
    for client in [source, target] {
        match client.read(&pb::AuthStatusRequest {}).await {
            Ok(status) => found.push((status.enabled && !status.cluster_users, status.auth_revision)),
            Err(error) if error.is_unimplemented() => return check_no_users([source, target]).await,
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

/// etcd 3.4 has no auth status, so a password that was changed meanwhile could not be noticed.
async fn check_no_users(clients: [&Client; 2]) -> Result<(), ClientError> {
    for client in clients {
        if !client.read(&pb::AuthUserListRequest {}).await?.users.is_empty() {
            return Err(ClientError::Input(
                "etcd 3.4 does not tell whether its users have changed since the target was filled: upgrade \
                 it to 3.5, and repeat this; the clients are still at the source"
                    .into(),
            ));
        }
    }
    Ok(())
}

/// Closes the source to writes, and copies its remaining changes. Returns once clients can write to the
/// target.
pub(super) async fn switch(
    following: &Following,
    copier: &mut Copier,
    changes: &mut Changes,
) -> Result<(), ClientError> {
    let Following { source, target, leases, .. } = following;
    // Log in again, so that the token does not expire while the source is closed.
    source.start_over();
    leases.check_ttls().await?;
    check_users(source, target).await?;
    following.moving.set(Move::Closing);
    let moved = async {
        alarm::set_closed(source, true).await?;
        following.moving.set(Move::Begun);
        if alarm::is_closed(target).await? {
            return Err(same_cluster());
        }
        loop {
            let last = fence::last_revision(source).await?;
            copier.copy_until(last, changes).await?;
            leases.align(last).await?;
            leases.correct_ttls().await?;
            check_users(source, target).await?;
            if revision(source).await? == last {
                return leases.renew_all().await.map(|()| last);
            }
        }
    };
    let moved = tokio::time::timeout(MOVE_TIMEOUT, moved).await;
    let moved =
        moved.unwrap_or_else(|_| Err(ClientError::Input(format!("this took longer than {MOVE_TIMEOUT:?}"))));
    let last = match moved {
        Ok(last) => last,
        Err(error) => return Err(ClientError::Explained(Box::new(error), roll_back(following).await)),
    };
    following.moving.set(Move::Done);
    report_move(source, target, last);
    Ok(())
}

fn report_move(source: &Client, target: &Client, last: i64) {
    let [from, to] = [source, target].map(|client| arguments(client, "--keyspace"));
    say(&format!("moved at revision {last}: everything is at {to}, and {from} refuses writes"));
    eprintln!(
        "  To go back with all that is written from now on: restart the members of {}, and then\n    quorate follow --from {} \
         --to {} --switch\n  To go back without it: quorate alarm disarm --reopen --endpoints {from}",
        endpoints(source),
        arguments(target, "--from-keyspace"),
        arguments(source, "--to-keyspace"),
    );
}
