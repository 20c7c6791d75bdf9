//! The last step of `quorate follow --switch`: closes the source cluster to writes, and copies its last
//! acknowledged writes to the target cluster. The source's clients can then switch to the target.

use std::time::Duration;

use quorate_api::{FOLLOWING, MOVED};
use quorate_client::{Client, ClientError};

use super::compaction::is_compacted;
use super::copy::Copier;
use super::{
    Changes, Following, Move, RETRY_INTERVAL, alarm, arguments, fence, interrupted, members, opening,
    revision, same_cluster, say, users,
};

/// The longest time that the source cluster may be closed to writes while its clients are moved to the
/// target. After that, the attempt is abandoned, and the source accepts writes again.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// What is left to do once the source is closed, and the target has everything.
pub(super) struct Handover {
    last: i64,
    /// The members of an etcd source.
    members: Vec<members::Member>,
}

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
    let remedy = opening(&following.source);
    if following.was_source_closed {
        return "the source stays closed, as an earlier move has left it".to_owned();
    }
    let open = "the clients are still at the source, which takes writes again; nothing was lost";
    match alarm::restore(&following.source, MOVED, false).await {
        Ok(()) if stage == Move::Closing => {
            format!("{open}. If the unconfirmed request to close it takes effect later, {remedy}")
        }
        Ok(()) => open.to_owned(),
        Err(_) => format!("the source may be closed: {remedy}"),
    }
}

/// Closes the source to writes, and copies its remaining changes. [`hand_over`] does the rest.
pub(super) async fn switch(
    following: &Following,
    copier: &mut Copier,
    changes: &mut Changes,
) -> Result<(), ClientError> {
    let Following { source, target, leases, .. } = following;
    // Log in again, so that the token does not expire while the source is closed.
    source.start_over();
    leases.check_ttls().await?;
    let members = members::find(source).await?;
    if !following.is_target_closed && !is_observable(&members) {
        return Err(ClientError::Input(
            "the members of the source cannot be reached at their own URLs, so their end could not be seen: run this \
             where they can; the clients are still at the source"
                .into(),
        ));
    }
    users::check(source, target).await?;
    following.moving.set(Move::Closing);
    let moved = async {
        alarm::set(source, MOVED, true).await?;
        following.moving.set(Move::Begun);
        if alarm::is_raised(target, MOVED).await? {
            return Err(same_cluster());
        }
        loop {
            let last = fence::last_revision(source).await?;
            copier.copy_until(last, changes).await?;
            leases.align(last).await?;
            leases.correct_ttls().await?;
            users::check_revisions(source, target).await?;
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
    following.handover.set(Some(Handover { last, members }));
    Ok(())
}

/// Opens the target to clients, after an etcd source has stopped. Nothing is rolled back from here on: the
/// target may have been opened although the answer is lost.
pub(super) async fn hand_over(following: &Following, handover: &Handover) -> Result<(), ClientError> {
    let Following { source, target, .. } = following;
    let opened = async {
        await_end_of_etcd(following, handover).await?;
        if following.is_target_closed { alarm::restore(target, FOLLOWING, false).await } else { Ok(()) }
    };
    let opened = tokio::select! {
        opened = opened => opened,
        difference = users::until_different(source, target), if !handover.members.is_empty() => {
            let rest = format!(
                "do not open the target. The source stays closed until: quorate alarm disarm --reopen --keep-history \
                 --endpoints {}",
                arguments(source, "--keyspace")
            );
            return Err(ClientError::Explained(Box::new(difference), rest));
        }
    };
    if let Err(error) = opened {
        let mut rest = "the source stays closed, and the same command completes the move".to_owned();
        if following.is_target_closed {
            rest += &format!(". If the source has stopped, the target has everything: {}", opening(target));
        }
        return Err(ClientError::Explained(Box::new(error), rest));
    }
    report_move(source, target, handover);
    Ok(())
}

async fn await_end_of_etcd(following: &Following, handover: &Handover) -> Result<(), ClientError> {
    let Following { source, target, leases, is_target_closed, .. } = following;
    if handover.members.is_empty() {
        return Ok(());
    }
    let request = request_to_stop(following, handover);
    let stopped = async {
        if is_observable(&handover.members) {
            return members::until_stopped(source, &handover.members, &request).await;
        }
        say(&request);
        std::future::pending().await
    };
    let opened_by_hand = async {
        while !matches!(alarm::is_raised(target, FOLLOWING).await, Ok(false)) {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::select! {
        () = stopped => {}
        () = opened_by_hand, if *is_target_closed => {
            // Without --keep-history, the target has skipped revisions.
            if is_compacted(target, handover.last).await? {
                return Err(ClientError::Input("the move was given up at the target".into()));
            }
        }
        () = interrupted() => return Err(ClientError::Input("the clients have not moved".into())),
    }
    // Opening a closed target renews its leases.
    if *is_target_closed { Ok(()) } else { alarm::retry(target, || leases.renew_all()).await }
}

fn is_observable(members: &[members::Member]) -> bool {
    members.iter().all(|member| member.is_direct)
}

fn request_to_stop(following: &Following, handover: &Handover) -> String {
    let members = Vec::from_iter(handover.members.iter().map(|it| it.endpoint.to_string())).join(", ");
    let opening = opening(&following.target);
    let next = match (is_observable(&handover.members), following.is_target_closed) {
        (true, false) => format!("Waiting until these members refuse connections: {members}"),
        (true, true) => format!(
            "Waiting until these members refuse connections: {members}\n  If their machines are off, so that they \
             cannot: {opening}"
        ),
        (false, _) => {
            format!("Their own URLs cannot be reached from here, so confirm their end: {opening}")
        }
    };
    format!(
        "everything is copied, and etcd refuses writes. Stop etcd now, on all members, and keep its data: it still \
         answers reads, renews leases, and takes changes of users. {next}"
    )
}

fn report_move(source: &Client, target: &Client, Handover { last, members }: &Handover) {
    let [from, to] = [source, target].map(|client| arguments(client, "--keyspace"));
    let state = if members.is_empty() { "refuses clients" } else { "must stay stopped" };
    say(&format!("moved at revision {last}: everything is at {to}, and {from} {state}"));
    eprintln!(
        "  To go back with all that is written from now on:\n    quorate follow --from {} --to {} --switch",
        arguments(target, "--from-keyspace"),
        arguments(source, "--to-keyspace"),
    );
    if members.is_empty() {
        eprintln!("  To go back without it: quorate alarm disarm --reopen --endpoints {from}");
    }
}
