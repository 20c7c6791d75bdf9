//! Test clients that hold leases.
//!
//! A holder requests a lease, attaches a key to it, keeps the lease alive for a while, and then lets it
//! expire or revokes it. The holder keeps reading the key throughout. After an acknowledged revocation the
//! key must be gone.
//!
//! The key must not vanish early (property LeaseNotEarly). The holder measures the time from *sending* the
//! last successful renewal to *receiving* an answer without the key. The renewal and the read both took
//! effect within that time. So if the measured time is shorter than the time to live, the lease has expired
//! too early.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_checker::Violation;
use quorate_protocol::Random;

use super::clients::{ANSWER, NoAnswer, ask};
use super::history::History;
use crate::raw::{self, Raw};

/// Prefix of the leases' keys.
pub const PREFIX: &str = "lease/";

pub struct Holder {
    number: u64,
    members: Vec<Raw>,
    at: usize,
    random: Random,
    history: Arc<History>,
    made: u64,
}

/// A lease: its id, its time to live, and when its last successful renewal was sent.
struct Lease {
    id: i64,
    ttl_s: u64,
    renewed_at: u64,
}

impl Holder {
    pub fn new(number: u64, endpoints: &[String], random: Random, history: Arc<History>) -> Holder {
        let members = endpoints.iter().map(|endpoint| raw::at(endpoint)).collect();
        Holder { number, members, at: number as usize, random, history, made: 0 }
    }

    /// Holds one lease after another until the storm (the fault-injection test) ends.
    pub async fn run(mut self) {
        while !self.history.over() {
            // Without an answer the state of the lease is unknown, so it is abandoned.
            if self.hold().await.is_err() {
                self.at += 1;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    fn member(&self) -> Raw {
        self.members[self.at % self.members.len()].clone()
    }

    fn who(&self) -> String {
        format!("lease holder {}", self.number)
    }

    async fn hold(&mut self) -> Result<(), NoAnswer> {
        let mut held = self.grant().await?;
        for _ in 0..self.random.below(8) {
            tokio::time::sleep(Duration::from_millis(300 * held.ttl_s)).await;
            // If the renewal gets no answer, switch to the next member. The lease does not count as renewed.
            if self.keep_alive(&mut held).await.is_err() {
                self.at += 1;
            }
            if self.history.over() {
                break;
            }
            if self.look(&held).await.is_err() {
                self.at += 1;
            }
        }
        if self.random.percent(50) {
            return self.revoke(&held).await;
        }
        // Let the lease expire, and keep reading its key until it is gone.
        for _ in 0..4 * held.ttl_s {
            tokio::time::sleep(Duration::from_millis(300)).await;
            if self.history.over() || !self.look(&held).await.unwrap_or(true) {
                break;
            }
        }
        Ok(())
    }

    async fn grant(&mut self) -> Result<Lease, NoAnswer> {
        self.made += 1;
        let id = (self.number as i64 + 1) * 1_000_000 + self.made as i64;
        let ttl_s = self.random.between(2, 5);
        let member = self.member();
        let renewed_at = self.history.now();
        let grant = pb::LeaseGrantRequest { id, ttl: ttl_s as i64 };
        ask(&self.history, &self.who(), member.call(grant)).await?;
        self.history.count_lease();
        let (key, value) = (format!("{PREFIX}{id}").into(), "held".into());
        let put = pb::PutRequest { key, value, lease: id, ..pb::PutRequest::default() };
        match tokio::time::timeout(ANSWER, member.call(put)).await {
            Ok(Ok(_)) => Ok(Lease { id, ttl_s, renewed_at }),
            Ok(Err(status)) => {
                // If more than the time to live has passed, the lease may legitimately have expired before
                // the put.
                let late = self.history.now() - renewed_at > ttl_s * 1_000_000_000;
                if status.code() == tonic::Code::NotFound && !late {
                    self.early(
                        &format!("a put is told that lease {id} does not exist: {status}"),
                        renewed_at,
                    );
                }
                Err(NoAnswer)
            }
            Err(_) => Err(NoAnswer),
        }
    }

    async fn keep_alive(&mut self, held: &mut Lease) -> Result<(), NoAnswer> {
        let member = self.member();
        let asked = self.history.now();
        let request = pb::LeaseKeepAliveRequest { id: held.id };
        let mut answers = ask(&self.history, &self.who(), member.converse(&request)).await?;
        answers.end_requests();
        let Ok(Ok(Some(answer))) = tokio::time::timeout(ANSWER, answers.next()).await else {
            return Err(NoAnswer);
        };
        if answer.ttl > 0 {
            held.renewed_at = asked;
        } else if self.still(held) {
            self.early(&format!("a renewal is told that lease {} has ended", held.id), held.renewed_at);
        }
        Ok(())
    }

    /// Returns true if the lease cannot have expired yet.
    fn still(&self, held: &Lease) -> bool {
        self.history.now() < held.renewed_at + held.ttl_s * 1_000_000_000
    }

    /// Returns true if the key attached to the lease `held` exists. Records a violation if the key is gone
    /// although the lease cannot have expired yet.
    async fn look(&self, held: &Lease) -> Result<bool, NoAnswer> {
        let member = self.member();
        let get = raw::range(format!("{PREFIX}{}", held.id), "");
        let there = !ask(&self.history, &self.who(), member.call(get)).await?.kvs.is_empty();
        if !there && self.still(held) {
            self.early(&format!("the key of lease {} is gone", held.id), held.renewed_at);
        }
        Ok(there)
    }

    async fn revoke(&self, held: &Lease) -> Result<(), NoAnswer> {
        let member = self.member();
        let revoke = pb::LeaseRevokeRequest { id: held.id };
        match tokio::time::timeout(ANSWER, member.call(revoke)).await {
            Ok(Ok(_)) => {}
            Ok(Err(status)) if status.code() == tonic::Code::NotFound => {
                if self.still(held) {
                    self.early(
                        &format!("a revocation is told that lease {} has ended", held.id),
                        held.renewed_at,
                    );
                }
            }
            _ => return Err(NoAnswer),
        }
        let get = raw::range(format!("{PREFIX}{}", held.id), "");
        let asked = self.history.now();
        if !ask(&self.history, &self.who(), member.call(get)).await?.kvs.is_empty() {
            let detail = format!("lease {} was revoked, its key is read at [{asked}..?]", held.id);
            self.history.broken(Violation::new("LeaseRevoked", detail));
        }
        Ok(())
    }

    fn early(&self, what: &str, renewed_at: u64) {
        let now = self.history.now();
        let detail = format!("{what}, although it was renewed at [{renewed_at}..{now}]");
        self.history.broken(Violation::new("LeaseNotEarly", detail));
    }
}
