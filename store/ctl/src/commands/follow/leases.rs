//! For `quorate follow`: mirrors the source cluster's leases in the target cluster, with the same ids and
//! times to live.
//!
//! A lease must not expire at the target while a client renews it at the source. So this module renews each
//! lease at the target whenever a third of its time to live has passed, until the clients have moved to the
//! target. When a lease ends at the source, the deletion of its keys creates a revision, which is copied to
//! the target like any other. The lease then has no keys at the target, so revoking it there creates no
//! revision.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};
use tokio::sync::{Mutex, watch};

use super::{may_pass, revision_of};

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

pub(super) struct Leases {
    source: Client,
    target: Client,
    /// The target cluster's leases by id, with the time of their next renewal.
    known: Mutex<BTreeMap<i64, Renewal>>,
}

struct Renewal {
    due: Instant,
    ttl: i64,
}

impl Renewal {
    fn of(ttl: i64) -> Renewal {
        Renewal { due: Instant::now() + Duration::from_secs(ttl.clamp(1, 1 << 32) as u64) / 3, ttl }
    }
}

fn ended(id: i64) -> ClientError {
    ClientError::Input(format!(
        "the time of lease {id:016x} is up at the target. If an earlier move has closed it, restart all its members, which gives \
         every lease its time again, and repeat this; otherwise fill it again"
    ))
}

async fn list(client: &Client) -> Result<(Vec<i64>, i64), ClientError> {
    let answer = client.read(&pb::LeaseLeasesRequest {}).await?;
    Ok((answer.leases.iter().map(|lease| lease.id).collect(), revision_of(answer.header.as_ref())))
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

impl Leases {
    /// Starts tracking the leases that the target cluster already has, and renews them at once, so that none
    /// expires.
    pub(super) async fn take_over(source: &Client, target: &Client) -> Result<Arc<Leases>, ClientError> {
        let leases = Leases { source: source.clone(), target: target.clone(), known: Mutex::default() };
        let mut known = leases.known.lock().await;
        for id in list(target).await?.0 {
            match look(target, id, false).await? {
                Some(lease) if lease.ttl < 0 => return Err(ended(id)),
                Some(lease) => {
                    known.insert(id, Renewal { due: Instant::now(), ttl: lease.granted_ttl });
                }
                None => {}
            }
        }
        drop(known);
        leases.renew(false).await?;
        Ok(Arc::new(leases))
    }

    /// Grants the lease `id` at the target cluster, unless the target already has it.
    pub(super) async fn ensure(&self, id: i64) -> Result<(), ClientError> {
        let mut known = self.known.lock().await;
        if known.contains_key(&id) {
            return Ok(());
        }
        let ttl = look(&self.source, id, false).await?.map_or(UNKNOWN_TTL, |lease| lease.granted_ttl);
        match self.target.write(&pb::LeaseGrantRequest { id, ttl }).await {
            Err(error) if !error.says("lease already exists") => return Err(error),
            _ => drop(known.insert(id, Renewal::of(ttl))),
        }
        Ok(())
    }

    /// Makes sure that the target cluster has all leases of the source cluster, and revokes those that have
    /// ended at the source. `applied` is the revision up to which changes have been copied to the target.
    pub(super) async fn align(&self, applied: i64) -> Result<(), ClientError> {
        let (ids, revision) = list(&self.source).await?;
        for id in &ids {
            self.ensure(*id).await?;
        }
        if applied < revision {
            return Ok(());
        }
        let mut known = self.known.lock().await;
        let gone: Vec<i64> = known.keys().filter(|id| !ids.contains(id)).copied().collect();
        for id in gone {
            // Look the lease up again: the source cluster's list of leases may have come from a lagging
            // member.
            let is_there = look(&self.source, id, false).await?.is_some();
            if is_there || look(&self.target, id, true).await?.is_some_and(|lease| !lease.keys.is_empty()) {
                continue;
            }
            match self.target.write(&pb::LeaseRevokeRequest { id }).await {
                Err(error) if !error.says("lease not found") => return Err(error),
                _ => drop(known.remove(&id)),
            }
        }
        Ok(())
    }

    /// Renews the target cluster's leases that are due, or all of them if `all` is true.
    pub(super) async fn renew(&self, all: bool) -> Result<(), ClientError> {
        let mut known = self.known.lock().await;
        let now = Instant::now();
        let mut due = known.iter_mut().filter(|(_, renewal)| all || renewal.due <= now);
        let Some((id, renewal)) = due.next() else { return Ok(()) };
        let request = |id: i64| pb::LeaseKeepAliveRequest { id };
        let connection = self.target.connect().await?;
        let refused = |status| connection.refused(&status);
        let mut answers = connection.converse(&request(*id)).await.map_err(refused)?;
        let mut current = Some((id, renewal));
        while let Some((id, renewal)) = current {
            // A timeout means that the lease has expired. etcd answers the renewal of an expired lease only
            // after revoking it, and cannot revoke it while the alarm `CORRUPT` is raised.
            let answer =
                tokio::time::timeout(ANSWER_TIMEOUT, answers.next()).await.map_err(|_| ended(*id))?;
            if answer.map_err(refused)?.is_none_or(|answer| answer.ttl <= 0) {
                return Err(ended(*id));
            }
            *renewal = Renewal::of(renewal.ttl);
            current = due.next();
            if let Some((id, _)) = &current {
                answers.send(&request(**id)).await;
            }
        }
        Ok(())
    }

    /// Periodically renews the target cluster's leases, and [aligns](Self::align) them with those of the
    /// source. Runs until an error occurs that is not transient, and returns that error.
    pub(super) async fn keep(self: Arc<Self>, applied: watch::Receiver<i64>) -> ClientError {
        let mut listed = Instant::now();
        loop {
            tokio::time::sleep(RENEW_INTERVAL).await;
            let mut result = self.renew(false).await;
            if result.is_ok() && listed.elapsed() >= LIST_INTERVAL {
                let at = *applied.borrow();
                result = self.align(at).await;
                listed = Instant::now();
            }
            // After a transient error, reconnect to any of the target cluster's servers and continue, so that
            // no lease expires.
            match result {
                Err(error) if may_pass(&error) => self.target.start_over(),
                Err(error) => return error,
                Ok(()) => {}
            }
        }
    }
}
