//! A Memcached client's endpoint: an [`Adapter`] in front of a proxy over the cache's shards.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::task::Context;

use bytes::{Buf, Bytes, BytesMut};
use quorate_kv::application::{Privilege, Resource};
use quorate_kv::{Auth, ROOT, User};
use quorate_memcached::{Adapter, Process};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::endpoint::Endpoint;
use crate::meter::Meter;
use crate::route::Route;
use crate::routed::Routed;
use crate::session::Progress;
use crate::shared::Shared;
use crate::time::monotonic_ms;

/// Returns true if a certificate's user may do without the cache's password. Other applications have
/// certificates of the same authority.
fn is_trusted(users: &Auth, cache: &str, user: &str) -> bool {
    match users.applications().by_login(user) {
        Some(application) => application.privilege(Resource::Cache, cache) == Some(Privilege::Admin),
        None => user == ROOT || users.user(user).is_some_and(User::is_root),
    }
}

/// What the connections to one port share.
pub struct Port {
    pub shared: Arc<Shared>,
    pub cache: String,
    pub route: Arc<Route>,
    pub open_connections: AtomicU64,
    pub total_connections: AtomicU64,
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
}

impl Port {
    pub fn new(shared: &Arc<Shared>, cache: &str, route: Arc<Route>) -> Port {
        Port {
            shared: Arc::clone(shared),
            cache: cache.into(),
            route,
            open_connections: 0.into(),
            total_connections: 0.into(),
            received_bytes: 0.into(),
            sent_bytes: 0.into(),
        }
    }

    fn process(&self) -> Process {
        Process {
            id: std::process::id(),
            uptime_seconds: self.shared.cluster.node.now_ms() / 1000,
            unix_seconds: self.shared.time.clock().unix.map_or(0, |time| time.now_us / 1_000_000),
            open_connections: self.open_connections.load(Relaxed),
            total_connections: self.total_connections.load(Relaxed),
            received_bytes: self.received_bytes.load(Relaxed),
            sent_bytes: self.sent_bytes.load(Relaxed),
        }
    }
}

pub struct Connection {
    port: Arc<Port>,
    adapter: Adapter,
    routed: Routed,
    /// The one piece of the adapter's output that is being written.
    output: VecDeque<Bytes>,
    /// The common name in the client's certificate.
    user: Option<String>,
    /// The cluster's users when that name was last checked.
    checked_users: Weak<Auth>,
    meter: Meter,
    /// The connection is drained when the sender is dropped. `None` once no more input is read.
    draining: Option<oneshot::Receiver<()>>,
}

impl Connection {
    /// Returns `None` if the cache has been deleted.
    pub fn new(
        port: &Arc<Port>,
        routed: Routed,
        user: Option<String>,
        draining: oneshot::Receiver<()>,
    ) -> Option<Connection> {
        let meter = Meter::new(&port.shared.cluster, port.route.group)?;
        port.open_connections.fetch_add(1, Relaxed);
        port.total_connections.fetch_add(1, Relaxed);
        Some(Connection {
            port: Arc::clone(port),
            adapter: Adapter::new(false),
            routed,
            output: VecDeque::new(),
            user,
            checked_users: Weak::new(),
            meter,
            draining: Some(draining),
        })
    }

    /// Applies the rights and the quotas of the certificate's user.
    fn check_user(&mut self) {
        let Some(user) = &self.user else { return };
        match self.port.shared.cluster.users() {
            Some(users) if Arc::as_ptr(&users) == self.checked_users.as_ptr() => {}
            Some(users) => {
                self.adapter.set_trusted(is_trusted(&users, &self.port.cache, user));
                self.checked_users = Arc::downgrade(&users);
            }
            None => self.adapter.set_trusted(false),
        }
        if !self.meter.count_for(user.as_bytes(), self.adapter.take_request_count(), monotonic_ms()) {
            self.adapter.fail("ERROR Too many open connections");
        }
    }

    fn forward_requests(&mut self) {
        let before = self.adapter.input().len();
        self.routed.input().extend_from_slice(&self.adapter.translate());
        if let count @ 1.. = before - self.adapter.input().len() {
            self.port.received_bytes.fetch_add(count as u64, Relaxed);
        }
    }

    /// Returns true if there was a reply.
    fn forward_replies(&mut self) -> bool {
        let mut has_forwarded = false;
        while self.adapter.wants_replies()
            && let Some(bytes) = self.routed.output().front().cloned()
        {
            self.adapter.on_replies(&bytes, &|| self.port.process());
            self.routed.on_written(bytes.len());
            has_forwarded = true;
        }
        if self.output.is_empty() {
            self.output.extend(Some(self.adapter.take_output()).filter(|bytes| !bytes.is_empty()));
        }
        has_forwarded
    }
}

impl Endpoint for Connection {
    // A client that does not read is not read either, so both sides could wait forever.
    const HAS_WRITE_TIMEOUT: bool = true;

    fn input(&mut self) -> &mut BytesMut {
        self.adapter.input()
    }

    fn wants_input(&self) -> bool {
        self.draining.is_some() && self.adapter.wants_input() && self.meter.paused_until_ms.is_none()
    }

    fn end_input(&mut self) {
        self.draining = None;
    }

    fn has_input_ended(&self) -> bool {
        self.draining.is_none() || self.adapter.is_closed()
    }

    fn advance(&mut self) -> Progress {
        self.draining.take_if(|draining| draining.try_recv() != Err(TryRecvError::Empty));
        self.check_user();
        let is_paused = self.meter.paused_until_ms.is_some();
        if !is_paused {
            self.forward_requests();
        }
        let progress = self.routed.advance();
        let has_forwarded = self.forward_replies();
        let is_ending = self.draining.is_none() && !is_paused || self.adapter.is_closed();
        match progress {
            Progress::Aborted => Progress::Aborted,
            Progress::Closed if self.routed.output().is_empty() => {
                self.adapter.abort();
                Progress::Closed
            }
            _ if is_ending && self.adapter.is_idle() => Progress::Closed,
            Progress::Waiting(_) if has_forwarded => Progress::Sent,
            progress => progress,
        }
    }

    fn output(&self) -> &VecDeque<Bytes> {
        &self.output
    }

    fn on_written(&mut self, count: usize) {
        self.port.sent_bytes.fetch_add(count as u64, Relaxed);
        self.output.pop_front_if(|bytes| {
            bytes.advance(count);
            bytes.is_empty()
        });
    }

    fn charge(&mut self, has_written: bool, is_presumed_gone: bool) {
        self.routed.extra_bytes = self.adapter.memory() + self.output.front().map_or(0, Bytes::len);
        self.routed.charge(has_written, is_presumed_gone);
    }

    fn park(&mut self, until_ms: Option<u64>, context: &mut Context<'_>) -> bool {
        let until_ms = until_ms.into_iter().chain(self.meter.paused_until_ms).min();
        self.draining.take_if(|draining| Pin::new(draining).poll(context).is_ready()).is_none()
            && self.routed.park(until_ms, context)
    }

    fn is_authenticated(&self) -> bool {
        self.adapter.is_admitted()
    }

    fn is_idle(&self) -> bool {
        self.adapter.is_idle()
    }

    fn awaits_only_reads(&self) -> bool {
        self.adapter.holds_only_reads() && self.routed.awaits_only_reads()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.port.open_connections.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_authentication_only_the_certificate_of_root_replaces_a_password() {
        let users = Auth::default();
        assert!(!users.is_enabled());
        assert!(is_trusted(&users, "pages", "root") && !is_trusted(&users, "pages", "ann"));
    }
}
