//! Counts a connection towards the quotas of the application that owns its cache, and finds the commands that
//! leave an event.
//!
//! Only a cache's leader knows as which user a client has logged in, so all clients count for the owner.
//! Their requests are counted when they are answered; the connection is then not read until they are paid
//! for.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use quorate_budget::{Client, Tenant};
use quorate_commands::Answer;
use quorate_kv::GroupKind;
use quorate_kv::application::Resource;
use quorate_node::Cluster;
use quorate_node::events::Actor;
use quorate_node::groups::GroupId;
use quorate_resp::split_request;

/// How long a connection goes by the quotas that it has read.
const REFRESH_MS: u64 = 1_000;

pub struct Meter {
    cluster: Arc<Cluster>,
    cache: String,
    client: Client,
    address: Option<IpAddr>,
    /// The owner, with its rate.
    tenant: Option<(Arc<Tenant>, u32)>,
    refresh_ms: u64,
    /// The time until which no input is read.
    pub paused_until_ms: Option<u64>,
}

impl Meter {
    /// Returns `None` if the cache has been deleted.
    pub fn new(
        cluster: &Arc<Cluster>,
        group: GroupId,
        client: Client,
        address: Option<IpAddr>,
    ) -> Option<Meter> {
        let cache =
            cluster.directory().live(GroupKind::Cache).find(|(_, entry)| entry.id == group)?.0.to_owned();
        Some(Meter {
            cluster: Arc::clone(cluster),
            cache,
            client,
            address,
            tenant: None,
            refresh_ms: 0,
            paused_until_ms: None,
        })
    }

    /// Counts those of `requests` that have been answered. Returns false if the owner has too many
    /// connections.
    pub fn count(&mut self, requests: &[u8], answer: &Answer, now_ms: u64) -> bool {
        if !answer.is_authenticated {
            return true;
        }
        let requests = requests.get(..answer.consumed as usize).unwrap_or(requests);
        if may_be_administrative(requests)
            && !answer.replies.starts_with(b"-")
            && let Some(rest) = split_request(requests, &mut Vec::new())
            && let Some(commands) = administrative_commands(&requests[..requests.len() - rest.len()])
        {
            let actor = Actor::client(Some(&format!("a client of cache {}", self.cache)), self.address);
            self.cluster.node.events.record(
                &actor,
                "cache command",
                &format!("{}: {commands}", self.cache),
                false,
            );
        }
        if now_ms >= self.refresh_ms && !self.refresh(now_ms) {
            return false;
        }
        if let Some((tenant, rate @ 1..)) = &self.tenant {
            let mut words = Vec::new();
            let count =
                std::iter::successors(Some(requests), |rest| split_request(rest, &mut words)).count() - 1;
            let pause_ms = tenant.charge(*rate, count as u32, Instant::now()).as_millis() as u64;
            self.paused_until_ms = (pause_ms > 0).then_some(now_ms + pause_ms);
        }
        true
    }

    fn refresh(&mut self, now_ms: u64) -> bool {
        self.refresh_ms = now_ms + REFRESH_MS;
        let owner = self
            .cluster
            .users()
            .and_then(|it| it.applications().owner(Resource::Cache, &self.cache).cloned());
        let Some(owner) = owner else { return true };
        let tenant =
            self.client.join(&self.cluster.node.tenants, (owner.id, "Redis"), owner.quota.connections);
        self.tenant = tenant.map(|tenant| (tenant, owner.quota.rate));
        self.tenant.is_some()
    }
}

/// Looks only at the first request, since this runs for every call. So a command in the middle of a pipeline
/// leaves no event.
fn may_be_administrative(requests: &[u8]) -> bool {
    let name = requests.splitn(3, |byte| *byte == b'\n').nth(2).and_then(|rest| rest.first_chunk::<3>());
    name.is_some_and(|name| [b"ACL", b"CON", b"FLU"].iter().any(|known| name.eq_ignore_ascii_case(*known)))
}

/// Names the requests that change a cache's users or settings, or empty it. Values and rules are left out,
/// since they can be passwords.
pub fn administrative_commands(mut requests: &[u8]) -> Option<String> {
    const MAX_NAMED: usize = 10;
    let mut found = Vec::new();
    let mut words = Vec::new();
    while found.len() < MAX_NAMED
        && let Some(rest) = split_request(requests, &mut words)
    {
        requests = rest;
        let is =
            |at: usize, name: &str| words.get(at).is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()));
        let shown = match () {
            () if is(0, "FLUSHALL") || is(0, "FLUSHDB") => words[..1].to_vec(),
            () if is(0, "ACL") && is(1, "DELUSER") => words.clone(),
            () if is(0, "ACL") && is(1, "SETUSER") => words.iter().copied().take(3).collect(),
            () if is(0, "CONFIG") && is(1, "SET") && words.len() % 2 == 0 => {
                words[..2].iter().chain(words[2..].iter().step_by(2)).copied().collect()
            }
            () => continue,
        };
        found.push(String::from_utf8_lossy(&shown.join(&b' ')).into_owned());
    }
    (!found.is_empty()).then(|| found.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn administrative_commands_are_named_without_their_secrets() {
        let mut requests = Vec::new();
        for line in [
            "config set requirepass secret maxmemory 1",
            "SET k secret",
            "ACL SETUSER bob on >secret",
            "flushdb",
        ] {
            quorate_resp::encode_request(&Vec::from_iter(line.split(' ')), &mut requests);
        }
        assert!(may_be_administrative(&requests) && !may_be_administrative(b"*1\r\n$4\r\nPING\r\n"));
        let named = administrative_commands(&requests);
        assert_eq!(named.as_deref(), Some("config set requirepass maxmemory; ACL SETUSER bob; flushdb"));
    }
}
