//! Lists buckets. The listing fails rather than guess a bucket's creation time or region.
//!
//! The time cannot be left out: `aws s3 ls` and `s3cmd ls` fail without it. Reading a region wakes the
//! bucket's group, so that is done only if the request needs it.

use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::try_join_all;
use quorate_files::Error;
use s3s::{S3Error, S3Result, s3_error};
use tokio::time::{Instant, timeout_at};

use super::{Caller, Gate, LOCATION};
use crate::error::OrS3;
use crate::request::REGION;

/// The number of buckets that are queried concurrently.
const WINDOW: usize = 64;

/// How long one listing waits for regions that it may leave out.
const OPTIONAL_REGIONS_TIMEOUT: Duration = Duration::from_secs(2);

/// What a listing says about regions.
#[derive(Clone, Copy)]
pub enum Regions<'a> {
    Omitted,
    /// Those of the buckets that answer soon.
    Shown,
    /// It has only the buckets of this region.
    Only(&'a str),
}

pub struct ListedBucket {
    pub name: String,
    pub created_ms: u64,
    pub region: Option<String>,
}

/// Returns the region that a stored `LocationConstraint` names.
pub(super) fn region_of(location: &[u8]) -> String {
    if location == b"EU" { "eu-west-1".into() } else { String::from_utf8_lossy(location).into_owned() }
}

fn unanswered(bucket: &str, error: &Error) -> S3Error {
    s3_error!(ServiceUnavailable, "the bucket {bucket} does not answer, so it cannot be listed: {error}")
}

impl Gate {
    /// Returns the first `limit` wanted buckets for which the caller has a grant, and whether there are more.
    pub async fn buckets(
        &self,
        caller: Caller<'_>,
        is_wanted: impl Fn(&str) -> bool,
        regions: Regions<'_>,
        limit: usize,
    ) -> S3Result<(Vec<ListedBucket>, bool)> {
        let id = caller.id.ok_or_else(|| s3_error!(AccessDenied, "only a signed request lists buckets"))?;
        let key = self.key(id).await?;
        let is_visible = |name: &str| is_wanted(name) && key.access(name).is_some();
        let candidates = if let Regions::Only(_) = regions { usize::MAX } else { limit };
        let (found, has_more) = self.files.list_buckets(is_visible, candidates).await.or_s3()?;
        let deadline = Instant::now() + OPTIONAL_REGIONS_TIMEOUT;
        let mut listed = Vec::new();
        for window in found.chunks(WINDOW) {
            let described = try_join_all(window.iter().map(|it| self.describe(it, regions, deadline)));
            listed.extend(described.await?.into_iter().flatten());
            if listed.len() > limit {
                listed.truncate(limit);
                return Ok((listed, true));
            }
        }
        Ok((listed, has_more))
    }

    /// Returns `None` if the bucket is not in the wanted region. A creation time of 0 is unknown.
    async fn describe(
        &self,
        (name, created_ms): &(String, u64),
        regions: Regions<'_>,
        deadline: Instant,
    ) -> S3Result<Option<ListedBucket>> {
        let region = match regions {
            Regions::Shown if Instant::now() < deadline => {
                timeout_at(deadline, Box::pin(self.read_region(name))).await.ok().and_then(Result::ok)
            }
            Regions::Omitted | Regions::Shown => None,
            Regions::Only(wanted) => match Box::pin(self.read_region(name)).await {
                Ok(region) if region == wanted => Some(region),
                Ok(_) | Err(Error::NoSuchBucket) => return Ok(None),
                Err(error) => return Err(unanswered(name, &error)),
            },
        };
        let created_ms = match *created_ms {
            0 => Box::pin(self.read_creation_time(name)).await.map_err(|error| unanswered(name, &error))?,
            known => known,
        };
        Ok(Some(ListedBucket { name: name.clone(), created_ms, region }))
    }

    async fn read_region(&self, bucket: &str) -> Result<String, Error> {
        let location = self.read_document(bucket, LOCATION).await?;
        Ok(location.map_or_else(|| REGION.into(), |location| region_of(&location)))
    }

    /// A bucket that has not recorded the time yet is being created now.
    async fn read_creation_time(&self, bucket: &str) -> Result<u64, Error> {
        Ok(match self.files.bucket(bucket).await?.info().await?.created_ms {
            0 => UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
            known => known,
        })
    }
}
