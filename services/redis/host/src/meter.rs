//! Counts a connection towards the quotas of the application whose login it has.
//!
//! Only a cache's replicas check logins, so the meter learns the user from their answers. Requests are
//! counted when they are answered; the connection is then not read until they are paid for. A client without
//! a login, or with that of one of the cache's own users, counts for no application.

use std::sync::Arc;
use std::time::Instant;

use quorate_budget::{Client, Tenant};
use quorate_commands::{Answer, updated_user};
use quorate_kv::GroupKind;
use quorate_kv::application::{Application, Resource};
use quorate_node::Cluster;
use quorate_node::groups::GroupId;
use quorate_resp::split_request;

/// How long a connection goes by the quotas that it has read.
const REFRESH_MS: u64 = 1_000;

pub const TOO_MANY_CONNECTIONS: &str = "ERR max number of clients reached: the application is at its quota";

pub struct Meter {
    cluster: Arc<Cluster>,
    cache: String,
    /// Empty without a login.
    user: Vec<u8>,
    /// Counts as one of the application's connections. It is not the socket's `Client`, because it must be
    /// dropped when the login ends.
    permit: Option<Client>,
    /// The application, with its rate.
    tenant: Option<(Arc<Tenant>, u32)>,
    refresh_ms: u64,
    /// The time until which no input is read.
    pub paused_until_ms: Option<u64>,
}

impl Meter {
    /// Returns `None` if the cache has been deleted.
    pub fn new(cluster: &Arc<Cluster>, group: GroupId) -> Option<Meter> {
        let cache =
            cluster.directory().live(GroupKind::Cache).find(|(_, entry)| entry.id == group)?.0.to_owned();
        Some(Meter {
            cluster: Arc::clone(cluster),
            cache,
            user: Vec::new(),
            permit: None,
            tenant: None,
            refresh_ms: 0,
            paused_until_ms: None,
        })
    }

    /// Counts those of `requests` that have been answered. Returns false if the application has too many
    /// connections.
    pub fn count(&mut self, requests: &[u8], answer: &Answer, now_ms: u64) -> bool {
        // An answer ends with the request that changes the login, so it counts for the previous one, if any.
        let mut previous = None;
        if let Some(user) = updated_user(&answer.session).filter(|user| user[..] != self.user[..]) {
            self.user = user.to_vec();
            self.refresh_ms = 0;
            previous = self.tenant.take();
        }
        let is_admitted = now_ms < self.refresh_ms || self.refresh(now_ms);
        if let Some((tenant, rate @ 1..)) = previous.as_ref().or(self.tenant.as_ref()) {
            let requests = requests.get(..answer.consumed as usize).unwrap_or(requests);
            let mut words = Vec::new();
            let count =
                std::iter::successors(Some(requests), |rest| split_request(rest, &mut words)).count() - 1;
            let pause_ms = tenant.charge(*rate, count as u32, Instant::now()).as_millis() as u64;
            self.paused_until_ms = (pause_ms > 0).then_some(now_ms + pause_ms);
        }
        is_admitted
    }

    /// Like [`count`](Self::count), for a router, which knows its user and counts its requests.
    pub fn count_for(&mut self, user: &[u8], count: u32, now_ms: u64) -> bool {
        self.paused_until_ms.take_if(|until_ms| *until_ms <= now_ms);
        if self.user != user {
            self.user = user.to_vec();
            self.refresh_ms = 0;
        } else if count == 0 {
            return true;
        }
        let is_admitted = now_ms < self.refresh_ms || self.refresh(now_ms);
        if let Some((tenant, rate @ 1..)) = &self.tenant {
            let pause_ms = tenant.charge(*rate, count, Instant::now()).as_millis() as u64;
            self.paused_until_ms = (pause_ms > 0).then_some(now_ms + pause_ms);
        }
        is_admitted
    }

    fn refresh(&mut self, now_ms: u64) -> bool {
        self.refresh_ms = now_ms + REFRESH_MS;
        let Some(application) = application_of(&self.cluster, &self.cache, &self.user) else {
            self.permit = None;
            self.tenant = None;
            return true;
        };
        let quota = &application.quota;
        let permit = self.permit.get_or_insert_default();
        let tenant = permit.join(&self.cluster.node.tenants, (application.id, "Redis"), quota.connections);
        self.tenant = tenant.map(|tenant| (tenant, quota.rate));
        self.tenant.is_some()
    }
}

/// Returns the application whose login `user` is, if it has a right to the cache.
pub fn application_of(cluster: &Cluster, cache: &str, user: &[u8]) -> Option<Arc<Application>> {
    let users = cluster.users()?;
    let application = users.applications().by_login(str::from_utf8(user).ok()?).cloned();
    application.filter(|it| it.privilege(Resource::Cache, cache).is_some())
}
