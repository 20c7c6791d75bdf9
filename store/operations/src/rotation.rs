//! Replaces the cluster's authority, in the [stages](quorate_kv::trust) that the directory records.
//!
//! Each member brings its own files to the current stage and confirms that, and the leader ends the stage. So
//! the command may end, and any member may restart, at any time.
//!
//! The new key is in no log. Members that have it offer it to those that have not confirmed. No member can
//! ask for it, since a holder of the old key could pose as one. Such a holder can still join, but that shows
//! in the table of members, and in the count of removed ones.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_admin::confirm_read;
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_kv::trust::{Fingerprint, Rotation, Stage, TrustChange};
use quorate_node::Cluster;
use quorate_node::rpc::Interface;
use quorate_node::workers::report_failure;
use quorate_protocol::{NodeId, layout};
use quorate_tls::TlsError;
use quorate_tls::authority::ClusterAuthority;
use quorate_tls::watchlist::Binding;
use tokio::task::spawn_blocking;
use tonic::{Code, Status};

use crate::enrollment::{change, check_level, hex, issuer, operations, refuse};
use crate::{exposure, revocation};

const INTERVAL: Duration = Duration::from_millis(500);

struct Empty {}

layout!(
    struct Empty {}
);

/// Hands a member the new authority, with its key, in PEM.
struct Offers;

impl Interface for Offers {
    const PREFIX: &'static [u8] = b"\0trust-offer";

    type Request = String;
    type Response = Empty;
    type Error = Empty;
}

/// Asks a member for the bindings of its connections with the member that has this id.
struct Bindings;

impl Interface for Bindings {
    const PREFIX: &'static [u8] = b"\0trust-bindings";

    type Request = u64;
    type Response = Vec<Binding>;
    type Error = Empty;
}

pub fn serve(cluster: &Arc<Cluster>) {
    let own = Arc::clone(cluster);
    cluster.rpc.serve::<Bindings, _>(&cluster.node.runtime, move |member| {
        let cluster = Arc::clone(&own);
        let bindings = move || cluster.node.peers.watchlist.bindings(member);
        async move { spawn_blocking(bindings).await.map_err(|_| Empty {}) }
    });
    let own = Arc::clone(cluster);
    cluster.rpc.serve::<Offers, _>(&cluster.node.runtime, move |pem| {
        let cluster = Arc::clone(&own);
        async move {
            let offered = ClusterAuthority::from_pem(&pem, Path::new("a member's offer"));
            let followed = match offered {
                Ok(offered) => follow(&cluster, Some(offered)).await,
                Err(error) => Err(refuse(error)),
            };
            followed.map(|()| Empty {}).map_err(|status| {
                tracing::warn!("the new authority cannot be taken: {}", status.message());
                Empty {}
            })
        }
    });
}

/// Returns the connections with this member that each other one claims. One that does not answer has to
/// connect again.
async fn claimed_connections(cluster: &Arc<Cluster>) -> HashMap<u64, Vec<Binding>> {
    let members = cluster.members();
    let others = members.iter().filter(|it| it.is_started() && it.id != cluster.member()).map(|it| it.id);
    let calls = Vec::from_iter(others.map(|id| {
        let caller = Arc::clone(cluster);
        // `Rpc::call` must not be cancelled, so it runs in a task of its own.
        let call =
            async move { Some((id, caller.rpc.call::<Bindings>(id, &caller.member()).await.ok()?.ok()?)) };
        cluster.node.runtime.spawn(call)
    }));
    join_all(calls).await.into_iter().flatten().flatten().collect()
}

/// Brings this member to the current stage, and confirms that. `offered` may be the new authority.
///
/// # Errors
/// Fails with `Unavailable` if the member lacks the new authority.
pub async fn follow(cluster: &Cluster, offered: Option<ClusterAuthority>) -> Result<(), Status> {
    let operations = operations(cluster)?;
    let issuer = issuer(cluster)?;
    let member = cluster.member();
    let turn = Arc::clone(&operations.rotating).lock_owned().await;
    // A member that replays its log passes through stages that are long over.
    confirm_read(cluster).await?;
    let directory = cluster.directory();
    let rotation = directory.trust().rotation.as_ref().filter(|it| !it.confirmed.contains(&member));
    let Some(&Rotation { ref authority, stage, .. }) = rotation else { return Ok(()) };
    let mut authorities = issuer.authorities();
    if authorities.newest().fingerprint() != *authority {
        let lacking = || Status::unavailable("quorate: the member has not received the new authority yet");
        let next = offered.filter(|it| it.fingerprint() == *authority).ok_or_else(lacking)?;
        authorities = authorities.trusting(next);
    }
    let authorities = match stage {
        Stage::Trusting => authorities,
        Stage::Signing => authorities.switched(),
        Stage::Retiring => authorities.retired(),
    };
    let claimed = match stage {
        Stage::Retiring => Some(claimed_connections(&operations.cluster).await),
        _ => None,
    };
    // The files are written even if the caller has gone, so the lock goes with them.
    let written = spawn_blocking(move || {
        claimed.iter().for_each(|claimed| operations.cluster.node.peers.watchlist.vouch(claimed));
        issuer.adopt(authorities)?;
        issuer.try_renew(member, operations.cluster.directory().trust())?;
        revocation::review_now(&operations);
        Ok::<_, TlsError>(turn)
    });
    let _turn = written.await.map_err(|_| ApiError::Stopped)?.map_err(refuse)?;
    if stage == Stage::Retiring {
        for service in cluster.services() {
            service.end_logins().await;
        }
    }
    change(cluster, TrustChange::Confirm { authority: authority.clone(), stage, member }).await
}

/// Offers the new authority to the members that may lack it.
async fn offer(cluster: &Cluster, rotation: &Rotation) -> Result<(), Status> {
    let authorities = issuer(cluster)?.authorities();
    if rotation.stage == Stage::Trusting && authorities.newest().fingerprint() == rotation.authority {
        let pem = authorities.newest().to_pem();
        let members = cluster.members();
        let others = members.iter().map(|member| member.id).filter(|id| *id != cluster.member());
        let lacking = others
            .filter(|id| !rotation.confirmed.contains(id) && cluster.node.peers.is_responsive(NodeId(*id)));
        join_all(Vec::from_iter(lacking.map(|id| cluster.rpc.call::<Offers>(id, &pem)))).await;
    }
    Ok(())
}

/// Ends the stage if it is over.
async fn advance(cluster: &Cluster) -> Result<(), Status> {
    let step = cluster.read_meta(|meta| {
        let rotation = meta.directory.as_ref()?.trust().rotation.as_ref()?;
        Some((rotation.next_step(meta.members.iter().map(|member| member.id))?, rotation.clone()))
    });
    let Some((step, rotation)) = step.flatten() else { return Ok(()) };
    // From the command's end on, a new secret must not count as exposed. A failure is made up for later.
    if rotation.stage == Stage::Retiring && rotation.removals > cluster.directory().trust().exposure.removals
    {
        let operations = operations(cluster)?;
        _ = exposure::update(&operations.cluster, operations.registry, rotation.removals).await;
    }
    change(cluster, step).await?;
    let news = match rotation.stage {
        Stage::Trusting => "all members trust it, and begin to sign with it",
        Stage::Signing => "all members sign with it",
        Stage::Retiring => "it has replaced the old one",
    };
    cluster.node.events.note("authority", &format!("{}: {news}", hex(&rotation.authority)));
    Ok(())
}

async fn step(cluster: &Cluster, rotation: &Rotation) -> Result<(), Status> {
    if !rotation.confirmed.contains(&cluster.member()) {
        follow(cluster, None).await?;
    }
    offer(cluster, rotation).await?;
    if cluster.first.leadership.is_leader() { advance(cluster).await } else { Ok(()) }
}

pub async fn run(cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(rotation) = cluster.directory().trust().rotation.clone() else { continue };
        // The status names a member that waits for the key, or for a majority.
        if let Err(status) = step(&cluster, &rotation).await
            && status.code() != Code::Unavailable
        {
            report_failure(format_args!("the authority's replacement is held up: {}", status.message()));
        }
    }
}

/// Returns the number of members that have been removed, or replaced after the loss of their disk.
pub fn removals(cluster: &Cluster) -> u64 {
    cluster.members().removed().len() as u64
}

/// Returns true if a rotation in progress can still do its job: a member has its key, and no removed one has.
fn is_sound(cluster: &Cluster, rotation: &Rotation) -> bool {
    let has_holder = cluster.members().iter().any(|member| rotation.confirmed.contains(&member.id));
    (has_holder || rotation.stage > Stage::Trusting) && rotation.removals == removals(cluster)
}

/// Begins a rotation, and returns the new authority. It never adopts the key of an earlier call, which may
/// have leaked since. Clients may have that authority, so only a call that `finishes` supersedes a sound one.
async fn begin(cluster: &Cluster, own: &str, finishes: bool) -> Result<Fingerprint, Status> {
    let own = (!own.is_empty()).then(|| ClusterAuthority::from_pem(own, Path::new("the authority")));
    let own = own.transpose().map_err(|error| Status::invalid_argument(format!("quorate: {error}")))?;
    let current = cluster.directory().trust().rotation.clone();
    if own.is_none() && !finishes && current.as_ref().is_some_and(|it| is_sound(cluster, it)) {
        return Err(refuse(
            "a replacement is unfinished: `quorate authority bundle` prints its certificate; complete it with \
             --finish, or use --now if its key may have leaked",
        ));
    }
    let next = own.map_or_else(ClusterAuthority::generate, Ok).map_err(refuse)?;
    let authority = next.fingerprint();
    let is_next = |rotation: &Option<Rotation>| rotation.as_ref().is_some_and(|it| it.authority == authority);
    if !is_next(&current) && issuer(cluster)?.authorities().signer().fingerprint() == authority {
        return Err(refuse("the cluster has this authority already"));
    }
    change(cluster, TrustChange::Begin { authority: authority.clone(), removals: removals(cluster) }).await?;
    if !is_next(&cluster.directory().trust().rotation) {
        return Err(refuse("an earlier replacement must end first: run `quorate authority rotate --finish`"));
    }
    follow(cluster, Some(next)).await.map(|()| authority)
}

pub async fn rotate(
    cluster: &Cluster,
    request: &pb::AuthorityRotateRequest,
) -> Result<pb::AuthorityRotateResponse, Status> {
    issuer(cluster)?;
    check_level(cluster).await?;
    let authority = match request.begin {
        true => begin(cluster, &request.authority, request.finish).await?,
        false => {
            let current = cluster.directory().trust().rotation.clone();
            current
                .ok_or_else(|| refuse("the authority is not being replaced: see `quorate authority status`"))?
                .authority
        }
    };
    let next = hex(&authority);
    if request.finish {
        change(cluster, TrustChange::Finish { authority }).await?;
    }
    Ok(pb::AuthorityRotateResponse { next })
}

fn awaited(cluster: &Cluster, rotation: &Rotation) -> Vec<String> {
    let members = cluster.members();
    members
        .iter()
        .filter(|it| !rotation.confirmed.contains(&it.id))
        .map(|it| members.name_of(it.id))
        .collect()
}

fn exposed_disks(cluster: &Cluster) -> u64 {
    removals(cluster).saturating_sub(cluster.directory().trust().settled_removals)
}

pub fn status(cluster: &Cluster) -> Result<pb::AuthorityStatusResponse, Status> {
    // The directory is read first, so that the signer is the new one if the rotation is over.
    let rotation = cluster.directory().trust().rotation.clone();
    let mut status = pb::AuthorityStatusResponse {
        authority: hex(&issuer(cluster)?.authorities().signer().fingerprint()),
        exposed_disks: exposed_disks(cluster),
        ..Default::default()
    };
    if let Some(rotation) = rotation {
        let stage = match rotation.stage {
            Stage::Trusting => "trusting",
            Stage::Signing => "signing",
            Stage::Retiring => "retiring",
        };
        status.next = hex(&rotation.authority);
        status.stage = stage.into();
        status.finishing = rotation.is_finishing;
        status.awaited = awaited(cluster, &rotation);
    }
    Ok(status)
}

pub fn warning(cluster: &Cluster) -> Option<String> {
    match cluster.directory().trust().rotation.as_ref().map(|it| (awaited(cluster, it), it.is_finishing)) {
        Some((awaited, _)) if !awaited.is_empty() => {
            Some(format!("The authority's replacement waits for {}.", awaited.join(", ")))
        }
        Some((_, true)) => None,
        Some((_, false)) => {
            Some("The old authority is still trusted: `quorate authority rotate --finish` ends that.".into())
        }
        None => (exposed_disks(cluster) > 0).then(|| {
            "A removed member's disk has the authority's key and the other secrets: erase it and run `quorate \
             authority erased`, or begin with `quorate authority rotate`."
                .into()
        }),
    }
}
