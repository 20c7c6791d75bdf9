//! A shared or exclusive lock in an object store, after restic's.
//!
//! A command writes an object of its own, and then lists all of them. If one conflicts, it withdraws and
//! tries again. Of two commands at least one sees the other, provided that listings are strongly consistent.
//!
//! The holder rewrites its object regularly. Others ignore an object that is [`EXPIRY`] older than their own,
//! by the store's clock. The holder sends no more requests once it has not renewed for [`VALIDITY`]. A store
//! cannot fence, so this assumes that no request is delayed by the difference of the two.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};
use std::{io, mem, thread};

use bytes::Bytes;
use quorate_cli::escaped;

use super::objects::Entry;
use super::{Bucket, random, store_error};
use crate::session::locked;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);
const VALIDITY: Duration = Duration::from_secs(5 * 60);
const EXPIRY: Duration = Duration::from_secs(15 * 60);

/// A command that waits tries again after one to two times this interval.
const RETRY_INTERVAL_MS: u64 = 1000;

const EXCLUSIVE: &str = "exclusive";

/// What a command does with a folder.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    Add,
    Delete,
}

/// When the last successful renewal began. It has both clocks, because the monotonic one stops while the
/// machine is suspended, and the other can be set back.
#[derive(Default)]
pub struct Validity(Mutex<Option<(Instant, SystemTime)>>);

impl Validity {
    pub fn check(&self) -> io::Result<()> {
        match *locked(&self.0) {
            Some((monotonic, wall))
                if monotonic.elapsed().max(wall.elapsed().unwrap_or_default()) > VALIDITY =>
            {
                Err(store_error("the lock could not be renewed in time: repeat the command"))
            }
            _ => Ok(()),
        }
    }
}

pub struct Lease {
    bucket: Arc<Bucket>,
    key: String,
    /// The thread that renews the lease. It ends when the sender is dropped.
    renewer: Option<(mpsc::SyncSender<()>, thread::JoinHandle<()>)>,
}

fn renew(bucket: &Bucket, key: &str) -> io::Result<()> {
    let begun = (Instant::now(), SystemTime::now());
    bucket.put(key, Bytes::new())?;
    *locked(&bucket.validity.0) = Some(begun);
    Ok(())
}

/// Returns the name of a lease that conflicts with `own`.
fn conflict<'a>(leases: &'a [Entry], own: &str) -> io::Result<Option<&'a str>> {
    let now = leases.iter().find(|lease| lease.name == own).and_then(|lease| lease.modified);
    let now = now.ok_or_else(|| store_error("the store does not list a new object, so it cannot lock"))?;
    let live = leases.iter().filter(|lease| lease.modified.is_none_or(|time| now - time < EXPIRY));
    let mut others = live.map(|lease| lease.name.as_str()).filter(|name| *name != own);
    Ok(others.find(|name| name.starts_with(EXCLUSIVE) || own.starts_with(EXCLUSIVE)))
}

impl Lease {
    /// Waits for a lease. A reader that cannot write gets none, so that a read-only key can restore.
    pub fn acquire(bucket: &Arc<Bucket>, folder: &str, access: Access) -> io::Result<Option<Lease>> {
        let mode = if access == Access::Delete { EXCLUSIVE } else { "shared" };
        let mut is_first = true;
        loop {
            // Each attempt has a new name, so that a delayed withdrawal cannot delete a later lease.
            let name = format!("{mode}-{:016x}", random());
            let key = format!("{folder}/{name}");
            match renew(bucket, &key) {
                Err(error) if access == Access::Read => {
                    eprintln!("quorate: reading without a lock, so do not prune meanwhile: {error}");
                    return Ok(None);
                }
                written => written?,
            }
            let lease = Lease { bucket: bucket.clone(), key, renewer: None };
            let leases: Vec<Entry> = bucket.list(folder).collect::<io::Result<_>>()?;
            let Some(other) = conflict(&leases, &name)? else {
                // All other leases have expired if an exclusive one has no conflict.
                let mut expired = leases.iter().filter(|it| access == Access::Delete && it.name != name);
                expired.try_for_each(|it| bucket.delete(&format!("{folder}/{}", it.name)))?;
                return lease.keep_alive().map(Some);
            };
            drop(lease);
            if mem::take(&mut is_first) {
                eprintln!(
                    "quorate: waiting for another command that holds s3://{}/{folder}/{}; if it was killed, \
                     that lock expires within {} minutes",
                    bucket.name,
                    escaped(other),
                    EXPIRY.as_secs() / 60
                );
            }
            thread::sleep(Duration::from_millis(RETRY_INTERVAL_MS + random() % RETRY_INTERVAL_MS));
        }
    }

    /// Returns the bucket and the key of the lease's object. The key is random, so no other store has it.
    pub fn object(&self) -> (String, String) {
        (self.bucket.name.clone(), self.key.clone())
    }

    fn keep_alive(mut self) -> io::Result<Lease> {
        let (running, ended) = mpsc::sync_channel(0);
        let bucket = self.bucket.clone();
        let key = self.key.clone();
        let thread = thread::Builder::new().spawn(move || {
            while ended.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // If renewals keep failing, the command's own requests report it.
                _ = renew(&bucket, &key);
            }
        })?;
        self.renewer = Some((running, thread));
        Ok(self)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.renewer.take() {
            drop(running);
            _ = thread.join();
        }
        // A lease that cannot be deleted expires.
        _ = self.bucket.delete(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_live_lease_conflicts_and_only_if_one_is_exclusive() {
        let now = time::OffsetDateTime::UNIX_EPOCH;
        for (own, other, age, is_conflict) in [
            ("shared-1", "shared-2", VALIDITY, false),
            ("shared-1", "exclusive-2", VALIDITY, true),
            ("exclusive-1", "shared-2", VALIDITY, true),
            ("exclusive-1", "shared-2", EXPIRY, false),
        ] {
            let leases = [(own, now), (other, now - age)]
                .map(|(name, time)| Entry { name: name.into(), modified: Some(time) });
            assert_eq!(conflict(&leases, own).expect("it is listed").is_some(), is_conflict, "{own} {other}");
        }
        assert!(conflict(&[], "shared-1").is_err());
    }

    #[test]
    fn a_holder_stops_after_a_suspension() {
        let renewed = |ago| Validity(Mutex::new(Some((Instant::now(), SystemTime::now() - ago))));
        assert!(renewed(RENEWAL_INTERVAL).check().is_ok());
        assert!(renewed(VALIDITY + RENEWAL_INTERVAL).check().is_err());
    }
}
