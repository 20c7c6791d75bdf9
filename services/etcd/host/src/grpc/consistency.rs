//! Consistency levels of reads. Clients request a level in the metadata `quorate-consistency`, and find the
//! level that they got in the answer's metadata `quorate-served`.
//!
//! | level | the answer contains | in a partition without a majority |
//! |---|---|---|
//! | `linearizable` | everything that was acknowledged before the read began | no answer |
//! | `lease` | the same, provided that clocks drift by no more than `--read-lease-drift-percent` | no answer |
//! | `bounded=MS` | everything that was acknowledged more than MS milliseconds ago | answers for up to MS milliseconds |
//! | `session=REVISION` | everything up to this revision | answers, if the member has reached the revision |
//! | `any` | everything up to some moment | answers |
//!
//! Without `--read-lease-drift-percent`, the level `lease` is served as `linearizable`. With `session`, a
//! client names the latest revision that it has written or seen.
//!
//! The answer's metadata `quorate-lag-ms` says how long ago the member last knew that its state was current.

use std::time::Duration;

use http::{HeaderMap, HeaderName};
use quorate_api::ApiError;
use quorate_keyspace::LockWait;
use quorate_kv::Principal;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Response, Status};

use super::admission::Caller;
use super::operation::{KvResponse, Read};
use crate::keyspace::{KeyspaceReplica, StateMachine};
use quorate_node::replica::conditions::Deadline;

pub const CONSISTENCY: HeaderName = HeaderName::from_static("quorate-consistency");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    Linearizable,
    Lease,
    Bounded(Duration),
    Session(i64),
    Any,
}

/// The consistency with which a read was served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Served {
    level: &'static str,
    /// How long ago the state was last known to be current, or `None` if it was never known to be current.
    lag: Option<Duration>,
}

impl Consistency {
    /// Returns the consistency level that a call requests. Returns `None` if the call names no level; in that
    /// case the request's field `serializable` decides, as in etcd.
    ///
    /// # Errors
    /// Fails if the call names an unknown level.
    pub fn of(headers: &HeaderMap) -> Result<Option<Self>, Status> {
        let Some(value) = headers.get(&CONSISTENCY) else { return Ok(None) };
        let level = value.to_str().ok().and_then(Consistency::parse);
        level.map(Some).ok_or_else(|| {
            Status::invalid_argument(
                "quorate: the consistency is linearizable, lease, bounded=MILLISECONDS, session=REVISION or any",
            )
        })
    }

    fn parse(text: &str) -> Option<Self> {
        Some(match text.split_once('=') {
            None if text == "linearizable" => Consistency::Linearizable,
            None if text == "lease" => Consistency::Lease,
            None if text == "any" => Consistency::Any,
            Some(("bounded", ms)) => Consistency::Bounded(Duration::from_millis(ms.parse().ok()?)),
            Some(("session", revision)) => Consistency::Session(revision.parse().ok()?),
            _ => return None,
        })
    }
}

impl Served {
    /// Adds the read's consistency level and the replica's lag to the response's metadata.
    pub fn mark<T>(self, response: &mut Response<T>) {
        let metadata: &mut MetadataMap = response.metadata_mut();
        metadata.insert("quorate-served", AsciiMetadataValue::from_static(self.level));
        if let Some(lag) = self.lag {
            let ms = u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
            metadata.insert("quorate-lag-ms", ms.into());
        }
    }
}

impl Caller<'_> {
    /// Waits until this member's state is as current as a read demands.
    ///
    /// # Errors
    /// Fails if the wait times out, for example because there is no majority.
    pub async fn reach(&self, consistency: Consistency) -> Result<Served, ApiError> {
        let level = match consistency {
            Consistency::Linearizable | Consistency::Lease => {
                self.confirm_read().await?;
                match self.config().read_lease_drift_percent {
                    None => "linearizable",
                    Some(_) => "lease",
                }
            }
            Consistency::Bounded(bound) => {
                if self.as_node().replica.lag().is_none_or(|lag| lag > bound) {
                    self.confirm_read().await?;
                }
                "bounded"
            }
            Consistency::Session(revision) => {
                self.wait_until(self.deadline(), || self.revision() >= revision).await?;
                "session"
            }
            Consistency::Any => "any",
        };
        Ok(Served { level, lag: self.as_node().replica.lag() })
    }
}

impl Read {
    /// Like [`answer`](Self::answer), but first waits until the transactions that block the read are decided.
    ///
    /// # Errors
    /// Fails if `answer` fails, or if a transaction is not decided in time.
    pub async fn answer_unlocked(
        &self,
        principal: &Principal,
        group: &KeyspaceReplica,
        mut wait: LockWait,
        deadline: Deadline,
    ) -> Result<KvResponse, ApiError> {
        let answer = |state: &StateMachine| {
            (!self.is_blocked(&mut wait, state)).then(|| self.answer(principal, group, state))
        };
        group.read_unlocked(deadline, answer).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_read_from_metadata() {
        let of = |text: &str| {
            let headers = HeaderMap::from_iter([(CONSISTENCY, text.parse().expect("a value"))]);
            Consistency::of(&headers).ok().flatten()
        };
        for (text, level) in [
            ("linearizable", Consistency::Linearizable),
            ("lease", Consistency::Lease),
            ("bounded=500", Consistency::Bounded(Duration::from_millis(500))),
            ("session=7", Consistency::Session(7)),
            ("any", Consistency::Any),
        ] {
            assert_eq!(of(text), Some(level), "{text}");
        }
        for text in ["", "strong", "bounded", "bounded=-1", "session=x", "any=1", "Any"] {
            assert_eq!(of(text), None, "{text}");
        }
        assert_eq!(Consistency::of(&HeaderMap::new()).ok(), Some(None));
    }
}
