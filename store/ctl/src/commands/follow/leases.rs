//! For `quorate follow`: mirrors the source cluster's leases in the target cluster, with the same ids and
//! times to live.
//!
//! A lease must not expire at the target while a client renews it at the source. So this module renews each
//! lease at the target whenever a third of its time to live has passed, until the clients have moved to the
//! target. Renewals never wait for the other work on leases.
//!
//! When a lease ends at the source, the deletion of its keys creates a revision, which is copied to the
//! target like any other. The lease then has no keys at the target, so revoking it there creates no revision.
//! A busy source is always ahead of the target, so the revocation waits only for the revision that the source
//! had when the lease was found to have ended.
//!
//! Grants are not part of the history. So a client that chooses its own ids can revoke a lease and grant it
//! again, with another time to live, without this being noticed. [`Leases::correct_ttls`] looks for such
//! leases before the clients move.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};
use tokio::sync::watch;

use super::{compaction, may_pass, revision, say};

/// The interval between listings of the source cluster's leases.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between checks for leases that are due for renewal. The shortest time to live is about two
/// seconds.
const RENEW_INTERVAL: Duration = Duration::from_millis(250);

/// Longest wait for the target cluster to answer the renewal of a lease.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The time to live, in seconds, for a lease that ended at the source before this command could look it up.
/// The lease must stay alive at the target until the deletion of its keys has been copied.
const UNKNOWN_TTL: i64 = 600;

/// The number of leases that are looked up, granted, renewed or revoked at once.
const BATCH: usize = 128;

pub(super) struct Leases {
    source: Client,
    target: Client,
    /// The target cluster's leases by id.
    known: Mutex<BTreeMap<i64, Lease>>,
    /// Held during a batch of grants or revocations, so that a revocation cannot overtake a grant of its id.
    changing: tokio::sync::Mutex<()>,
}

struct Lease {
    state: State,
    /// When this command granted the lease, or found it at the target.
    known_since: Instant,
    /// The time of the next renewal.
    due: Instant,
    ttl: i64,
    /// The number of batches of revisions that have attached a key to the lease.
    uses: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Live,
    /// The lease had ended at the source by this revision.
    Ended(i64),
    /// The target may have revoked the lease already, so it is not renewed.
    Revoking,
}

impl Lease {
    /// Creates a lease that is due for renewal.
    fn new(ttl: i64) -> Lease {
        Lease { state: State::Live, known_since: Instant::now(), due: Instant::now(), ttl, uses: 0 }
    }

    /// Returns true if this command has not revoked the lease since `time`.
    fn is_held_since(&self, time: Instant) -> bool {
        self.state != State::Revoking && self.known_since <= time
    }

    fn can_be_revoked(&self, applied: i64) -> bool {
        match self.state {
            State::Live => false,
            State::Ended(revision) => revision <= applied,
            State::Revoking => true,
        }
    }
}

/// A lease with different times to live, in seconds.
struct Mismatch {
    id: i64,
    at_source: i64,
    at_target: i64,
}

impl Mismatch {
    fn expires_early(&self) -> bool {
        self.at_target < self.at_source
    }

    fn refusal(&self) -> ClientError {
        ClientError::Input(format!(
            "{self}, where its keys would expire too early: its id was granted twice. Repeat this once the lease has ended, or fill \
             the target again"
        ))
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Mismatch { id, at_source, at_target } = self;
        write!(
            f,
            "lease {id:016x} has a time to live of {at_source} s at the source, but of {at_target} s at the target"
        )
    }
}

fn next_renewal(ttl: i64) -> Instant {
    Instant::now() + Duration::from_secs(ttl.clamp(1, 1 << 32) as u64) / 3
}

fn ended(id: i64) -> ClientError {
    ClientError::Input(format!(
        "the time of lease {id:016x} is up at the target. If it is closed, restart all its members, which gives every \
         lease its time again, and repeat this; otherwise fill it again"
    ))
}

async fn list(client: &Client) -> Result<BTreeSet<i64>, ClientError> {
    let answer = client.read(&pb::LeaseLeasesRequest {}).await?;
    Ok(answer.leases.iter().map(|lease| lease.id).collect())
}

/// Looks up a lease, with its keys if they are requested. Returns `None` if the lease does not exist.
async fn look(
    client: &Client,
    id: i64,
    keys: bool,
) -> Result<Option<pb::LeaseTimeToLiveResponse>, ClientError> {
    let answer = client.read(&pb::LeaseTimeToLiveRequest { id, keys }).await?;
    Ok(Some(answer).filter(|answer| answer.granted_ttl > 0))
}

/// Makes a call for each id, [`BATCH`] at once. Returns the results in the order of the ids.
async fn for_each<T, F>(ids: &[i64], call: impl Fn(i64) -> F) -> Result<Vec<T>, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let mut results = Vec::new();
    for batch in ids.chunks(BATCH) {
        let calls: Vec<F> = batch.iter().copied().map(&call).collect();
        for result in join_all(calls).await {
            results.push(result?);
        }
    }
    Ok(results)
}

impl Leases {
    /// Starts tracking the leases that the target cluster already has, and renews them at once, so that none
    /// expires.
    pub(super) async fn take_over(source: &Client, target: &Client) -> Result<Arc<Leases>, ClientError> {
        let leases = Leases {
            source: source.clone(),
            target: target.clone(),
            known: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        };
        for batch in Vec::from_iter(list(target).await?).chunks(BATCH) {
            for lease in for_each(batch, |id| look(target, id, false)).await?.into_iter().flatten() {
                if lease.ttl < 0 {
                    return Err(ended(lease.id));
                }
                leases.known.lock().insert(lease.id, Lease::new(lease.granted_ttl));
            }
            leases.renew().await?;
        }
        Ok(Arc::new(leases))
    }

    fn ids_where(&self, holds: impl Fn(i64, &Lease) -> bool) -> Vec<i64> {
        self.known.lock().iter().filter(|(id, lease)| holds(**id, lease)).map(|(id, _)| *id).collect()
    }

    /// Changes a lease, if it is known.
    fn update<T>(&self, id: i64, change: impl FnOnce(&mut Lease) -> T) -> Option<T> {
        self.known.lock().get_mut(&id).map(change)
    }

    /// Makes sure that the target cluster has these leases, because keys are about to be attached to them.
    pub(super) async fn prepare_for_keys(&self, ids: &BTreeSet<i64>) -> Result<(), ClientError> {
        for id in ids {
            self.update(*id, |lease| lease.uses += 1);
        }
        self.ensure(ids).await
    }

    /// Grants those of these leases that the target cluster may lack.
    async fn ensure(&self, ids: &BTreeSet<i64>) -> Result<(), ClientError> {
        let missing: Vec<i64> = ids.iter().copied().filter(|id| !self.mark_live(*id)).collect();
        for batch in missing.chunks(BATCH) {
            let _changing = self.changing.lock().await;
            for_each(batch, |id| self.grant(id)).await?;
        }
        Ok(())
    }

    /// Keeps a lease from being revoked. Returns false if it is unknown, or if it is too late for that.
    fn mark_live(&self, id: i64) -> bool {
        let mut known = self.known.lock();
        let lease = known.get_mut(&id).filter(|lease| lease.state != State::Revoking);
        lease.map(|lease| lease.state = State::Live).is_some()
    }

    async fn grant(&self, id: i64) -> Result<(), ClientError> {
        if self.mark_live(id) {
            return Ok(());
        }
        let at_source = look(&self.source, id, false).await?;
        let ttl = at_source.map_or(UNKNOWN_TTL, |lease| lease.granted_ttl);
        let lease = match self.target.write(&pb::LeaseGrantRequest { id, ttl }).await {
            Ok(_) => Lease { due: next_renewal(ttl), ..Lease::new(ttl) },
            Err(error) if error.says("lease already exists") => {
                Lease::new(look(&self.target, id, false).await?.ok_or(error)?.granted_ttl)
            }
            Err(error) => return Err(error),
        };
        self.known.lock().insert(id, lease);
        Ok(())
    }

    /// Makes sure that the target cluster has all leases of the source cluster, and revokes those that have
    /// ended at the source. `applied` is the revision up to which changes have been copied to the target.
    pub(super) async fn align(&self, applied: i64) -> Result<(), ClientError> {
        let listed = list(&self.source).await?;
        self.ensure(&listed).await?;
        self.mark_ended(&listed).await?;
        for batch in self.ids_where(|_, lease| lease.can_be_revoked(applied)).chunks(BATCH) {
            let _changing = self.changing.lock().await;
            for_each(batch, |id| self.revoke_if_unused(id, move |lease| lease.can_be_revoked(applied)))
                .await?;
        }
        Ok(())
    }

    async fn mark_ended(&self, listed: &BTreeSet<i64>) -> Result<(), ClientError> {
        let unlisted = self.ids_where(|id, lease| lease.state == State::Live && !listed.contains(&id));
        if unlisted.is_empty() {
            return Ok(());
        }
        // Look the leases up: the source cluster's list may have come from a lagging member.
        let uses_if_ended = |id| async move {
            let uses = self.update(id, |lease| lease.uses);
            let at_source = look(&self.source, id, false).await?;
            Ok(uses.filter(|_| at_source.is_none()))
        };
        let found = for_each(&unlisted, uses_if_ended).await?;
        let revision = revision(&self.source).await?;
        for (id, uses) in unlisted.into_iter().zip(found) {
            // A lease that has got a key in the meantime may have been granted again.
            self.update(id, |lease| {
                if lease.state == State::Live && uses == Some(lease.uses) {
                    lease.state = State::Ended(revision);
                }
            });
        }
        Ok(())
    }

    /// Revokes a lease at the target cluster if it has no keys there, and if `is_due` still holds once that
    /// is known. Returns true if it is gone. The caller must hold `changing`.
    async fn revoke_if_unused(&self, id: i64, is_due: impl Fn(&Lease) -> bool) -> Result<bool, ClientError> {
        if look(&self.target, id, true).await?.is_some_and(|lease| !lease.keys.is_empty()) {
            return Ok(false);
        }
        let begin = |lease: &mut Lease| is_due(lease).then(|| lease.state = State::Revoking);
        if self.update(id, begin).flatten().is_none() {
            return Ok(false);
        }
        match self.target.write(&pb::LeaseRevokeRequest { id }).await {
            Err(error) if !error.says("lease not found") => Err(error),
            _ => Ok(self.known.lock().remove(&id).is_some()),
        }
    }

    /// Returns the leases whose time to live differs between the clusters.
    async fn compare_ttls(&self) -> Result<Vec<Mismatch>, ClientError> {
        let found = for_each(&self.ids_where(|_, _| true), |id| look(&self.source, id, false)).await?;
        let mismatch = |lease: pb::LeaseTimeToLiveResponse| {
            let at_target =
                self.update(lease.id, |known| known.ttl).filter(|ttl| *ttl != lease.granted_ttl)?;
            Some(Mismatch { id: lease.id, at_source: lease.granted_ttl, at_target })
        };
        Ok(found.into_iter().flatten().filter_map(mismatch).collect())
    }

    /// Fails if [`Leases::correct_ttls`] is bound to fail, so that the source is not closed in vain.
    pub(super) async fn check_ttls(&self) -> Result<(), ClientError> {
        for mismatch in self.compare_ttls().await?.into_iter().filter(Mismatch::expires_early) {
            let at_source = look(&self.source, mismatch.id, true).await?;
            if at_source.is_some_and(|lease| !lease.keys.is_empty()) {
                return Err(mismatch.refusal());
            }
        }
        Ok(())
    }

    /// Replaces the target cluster's leases that have another time to live than at the source. Call it only
    /// while no revision is being copied.
    ///
    /// # Errors
    /// A lease with keys cannot be replaced. This fails if such a lease would expire too early.
    pub(super) async fn correct_ttls(&self) -> Result<(), ClientError> {
        for mismatch in self.compare_ttls().await? {
            let _changing = self.changing.lock().await;
            if self.revoke_if_unused(mismatch.id, |_| true).await? {
                self.grant(mismatch.id).await?;
            } else if mismatch.expires_early() {
                return Err(mismatch.refusal());
            } else {
                say(&mismatch.to_string());
            }
        }
        Ok(())
    }

    /// Gives every lease its whole time to live, which a client that has just renewed it counts on.
    pub(super) async fn renew_all(&self) -> Result<(), ClientError> {
        self.renew_where(|_| true).await
    }

    /// Renews the target cluster's leases that are due.
    async fn renew(&self) -> Result<(), ClientError> {
        let now = Instant::now();
        self.renew_where(|lease| lease.due <= now).await
    }

    async fn renew_where(&self, is_due: impl Fn(&Lease) -> bool) -> Result<(), ClientError> {
        let due = self.ids_where(|_, lease| is_due(lease) && lease.state != State::Revoking);
        for batch in due.chunks(BATCH) {
            self.renew_batch(batch).await?;
        }
        Ok(())
    }

    /// Sends all renewals on one stream, which answers them in order.
    async fn renew_batch(&self, ids: &[i64]) -> Result<(), ClientError> {
        let [first, others @ ..] = ids else { return Ok(()) };
        let sent = Instant::now();
        let connection = self.target.connect().await?;
        let refused = |status| connection.refused(&status);
        let mut answers =
            connection.converse(&pb::LeaseKeepAliveRequest { id: *first }).await.map_err(refused)?;
        for &id in others {
            answers.send(&pb::LeaseKeepAliveRequest { id }).await;
        }
        for &id in ids {
            // A timeout means that the lease has expired. etcd answers the renewal of an expired lease only
            // after revoking it, and cannot revoke it while the alarm `CORRUPT` is raised.
            let answer = tokio::time::timeout(ANSWER_TIMEOUT, answers.next()).await.map_err(|_| ended(id))?;
            if answer.map_err(refused)?.is_some_and(|answer| answer.ttl > 0) {
                self.update(id, |lease| lease.due = next_renewal(lease.ttl));
            } else if self.update(id, |lease| lease.is_held_since(sent)) == Some(true) {
                return Err(ended(id));
            }
        }
        Ok(())
    }

    /// Periodically renews the target cluster's leases. Returns the first error that is not transient.
    pub(super) async fn keep_renewed(self: Arc<Self>) -> ClientError {
        self.repeat(RENEW_INTERVAL, || self.renew()).await
    }

    /// Periodically [aligns](Self::align) the leases. Returns the first error that is not transient.
    pub(super) async fn keep_aligned(&self, applied: watch::Receiver<i64>) -> ClientError {
        self.repeat(LIST_INTERVAL, || self.align(*applied.borrow())).await
    }

    async fn repeat<F>(&self, interval: Duration, step: impl Fn() -> F) -> ClientError
    where
        F: Future<Output = Result<(), ClientError>>,
    {
        loop {
            tokio::time::sleep(interval).await;
            // After a transient error, reconnect to any of the target cluster's servers and continue, so that
            // no lease expires.
            match step().await {
                Err(error) if may_pass(&error) => self.target.start_over(),
                // A compaction may free space. If it does not, the next revision or the switch reports that.
                Err(error) if error.says(compaction::FULL) => {}
                Err(error) => return error,
                Ok(()) => {}
            }
        }
    }
}
