//! The tasks that run beside a member's requests. Until there is a bucket they have nothing to do.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_volumes::{Severity, Task};

use super::buckets::Bucket;
use super::expiry::Scan;
use super::store::ObjectStore;
use crate::command::Command;
use crate::error::Error;

/// How many times per interval `run_as_leader` checks which buckets this member leads, and whether
/// their periodic work is due.
const CHECKS_PER_INTERVAL: u64 = 10;

impl ObjectStore {
    /// Returns the background tasks for buckets, each with its name. They run forever. The tasks of the
    /// volumes are not included.
    pub fn workers(&self) -> Vec<(&'static str, Task<'static, ()>)> {
        let sweep =
            |mut bucket: Bucket, ()| async move { (bucket.execute(Command::Sweep).await.map(drop), ()) };
        let expire =
            |mut bucket: Bucket, mut scan: Scan| async move { (bucket.expire(&mut scan).await, scan) };
        alloc::vec![
            ("indexing", Box::pin(self.clone().run_indexing())),
            ("sweep", Box::pin(self.clone().run_as_leader("sweep", self.options.sweep_ms, sweep))),
            ("expiry", Box::pin(self.clone().run_as_leader("expiry", self.options.expiry_ms, expire))),
        ]
    }

    /// Runs `act` once per interval for each bucket that this member leads. If `act` fails, it is retried at
    /// the next check, without waiting for a whole interval. It gets back what it last returned for the
    /// bucket.
    async fn run_as_leader<T: Default, F>(self, what: &str, interval_ms: u64, act: impl Fn(Bucket, T) -> F)
    where
        F: Future<Output = (Result<(), Error>, T)>,
    {
        // The start time of each bucket's current interval. A new leader waits a whole interval, because its
        // predecessor may just have done the work.
        let mut since: BTreeMap<u32, (u64, T)> = BTreeMap::new();
        loop {
            self.host().sleep(interval_ms / CHECKS_PER_INTERVAL).await;
            let mut before = core::mem::take(&mut since);
            for (name, bucket) in
                self.known_buckets().into_iter().filter(|(_, bucket)| self.host().leads(bucket.id))
            {
                let (id, now) = (bucket.id, self.volumes.now_ms());
                let (mut last, mut kept) = before.remove(&id).unwrap_or_else(|| (now, T::default()));
                if now >= last + interval_ms {
                    let result;
                    (result, kept) = act(bucket, kept).await;
                    match result {
                        Ok(()) | Err(Error::NoSuchBucket) => last = self.volumes.now_ms(),
                        Err(error) => {
                            self.host()
                                .log(Severity::Warning, format_args!("the {what} of {name} fails: {error}"));
                        }
                    }
                }
                since.insert(id, (last, kept));
            }
        }
    }
}
