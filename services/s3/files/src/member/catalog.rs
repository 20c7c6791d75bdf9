//! Lists buckets.
//!
//! The directory says which buckets exist: from cluster level 6 on, a deletion is acknowledged only after the
//! bucket has left the directory. A bucket's creation time never changes, so any replica can report it,
//! without a majority and without waking a quiescent group. A bucket is queried through its group only if no
//! replica reports that time. Below level 6 all buckets are queried, because a closed (deleted) bucket may
//! still be in the directory.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

use quorate_kv::levels;
use quorate_volumes::tasks::{for_each_concurrent, race, within};

use super::buckets::Bucket;
use super::store::ObjectStore;
use crate::error::Error;
use crate::message::{Request, Response};
use crate::object::Info;

/// The timeout of each of two steps: asking the members for creation times, and querying the buckets.
const TIMEOUT_MS: u64 = 2_000;

/// The number of buckets that are queried concurrently.
const WINDOW: usize = 256;

impl ObjectStore {
    /// Returns the first `limit` buckets that `is_wanted` accepts, sorted by name, and whether there are
    /// more. Each bucket comes with its creation time, or 0 if no replica answers.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub async fn list_buckets(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        limit: usize,
    ) -> Result<(Vec<(String, u64)>, bool), Error> {
        let mut wanted = self.named_buckets().await?;
        wanted.retain(|(name, _)| is_wanted(name));
        let (mut wanted, mut listed) = (wanted.into_iter(), Vec::new());
        while listed.len() < limit && wanted.len() > 0 {
            let page: Vec<_> = wanted.by_ref().take(limit - listed.len()).collect();
            let dates = self.dates(&page).await;
            let is_in_doubt = |(_, bucket): &&(String, Bucket)| {
                self.host().level() < levels::BUCKET_DATES || !dates.contains_key(&bucket.id)
            };
            let answers = self.ask_buckets(page.iter().filter(is_in_doubt).cloned().collect()).await;
            for (name, bucket) in page {
                match answers.get(&name) {
                    Some(Err(Error::NoSuchBucket)) => {}
                    Some(Ok(info)) => listed.push((name, info.created_ms)),
                    _ => listed.push((name, dates.get(&bucket.id).copied().unwrap_or(0))),
                }
            }
        }
        Ok((listed, wanted.len() > 0))
    }

    /// Returns all buckets, sorted by name. A bucket that does not answer soon has no [`Info`]. Unlike
    /// [`list_buckets`](Self::list_buckets), this wakes the group of every bucket, even if it is quiescent.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub async fn buckets(&self) -> Result<Vec<(String, Option<Info>)>, Error> {
        let answers = self.ask_buckets(self.named_buckets().await?).await;
        let existing = answers.into_iter().filter(|(_, info)| *info != Err(Error::NoSuchBucket));
        Ok(existing.map(|(name, info)| (name, info.ok())).collect())
    }

    /// Returns all buckets except the internal ones, whose names begin with a dot.
    async fn named_buckets(&self) -> Result<Vec<(String, Bucket)>, Error> {
        self.host().confirm_directory().await?;
        let is_listed = |name: &str| !name.starts_with('.') && quorate_kv::original_name(name) == name;
        Ok(self.known_buckets().into_iter().filter(|(name, _)| is_listed(name)).collect())
    }

    async fn ask_buckets(&self, buckets: Vec<(String, Bucket)>) -> BTreeMap<String, Result<Info, Error>> {
        let mut answers: Vec<_> =
            buckets.iter().map(|(name, _)| (name.clone(), Err(Error::Unavailable))).collect();
        let asked: Vec<_> = buckets.into_iter().map(|(_, bucket)| bucket).zip(&mut answers).collect();
        within(for_each_concurrent(asked, WINDOW, ask_bucket), self.host().sleep(TIMEOUT_MS)).await;
        answers.into_iter().collect()
    }

    /// Returns the buckets' creation times by id: from this member's replicas, and for the other buckets from
    /// whichever member answers first.
    async fn dates(&self, buckets: &[(String, Bucket)]) -> BTreeMap<u32, u64> {
        let ids: Vec<u32> = buckets.iter().map(|(_, bucket)| bucket.id).collect();
        let mut dates = BTreeMap::from_iter(self.own_dates(ids));
        let mut unknown = BTreeSet::new();
        let mut questions: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
        for (_, bucket) in buckets.iter().filter(|(_, bucket)| !dates.contains_key(&bucket.id)) {
            unknown.insert(bucket.id);
            for member in bucket.entry().iter().flat_map(|group| group.contacts(|it| self.volumes.is_up(it)))
            {
                questions.entry(member).or_default().push(bucket.id);
            }
        }
        questions
            .retain(|member, _| self.host().level() >= levels::BUCKET_DATES && self.volumes.is_up(*member));
        let mut calls: Vec<_> = questions
            .into_iter()
            .map(|(member, ids)| self.replicas.call(member, Request::Dates(ids)))
            .collect();
        let answered = poll_fn(|context| {
            calls.retain_mut(|call| {
                let Poll::Ready(answer) = call.as_mut().poll(context) else { return true };
                if let Ok(Response::Dates(told)) = answer {
                    dates.extend(told.into_iter().filter(|(id, _)| unknown.remove(id)));
                }
                false
            });
            if calls.is_empty() || unknown.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        });
        race(answered, self.host().sleep(TIMEOUT_MS)).await;
        dates
    }

    /// Answers [`Request::Dates`]: returns the creation times of `buckets`, as far as local replicas know
    /// them.
    pub(super) fn own_dates(&self, buckets: Vec<u32>) -> Vec<(u32, u64)> {
        let date = |id| Some((id, self.replicas.local_info(id)?.created_ms));
        buckets.into_iter().filter_map(date).filter(|(_, created_ms)| *created_ms > 0).collect()
    }
}

async fn ask_bucket((mut bucket, (_, answer)): (Bucket, &mut (String, Result<Info, Error>))) {
    *answer = bucket.info().await;
}
