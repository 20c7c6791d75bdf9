//! The links between members, which all caches share.
//!
//! A member opens one link to each other member. It sends its clients' requests on that link, and gets the
//! responses and the other member's [claims](crate::route). Nothing is resent when a link breaks: the calling
//! end notifies its sessions, and the serving end notifies its caches.

mod flow;
mod message;
mod multiplex;
mod payloads;
mod transport;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_cache::{Address, Input};
use quorate_commands::{Reason, Response};
use quorate_node::peers::tunnel::{Purpose, Tunnel};
use quorate_protocol::NodeId;
use quorate_protocol::codec::Malformed;
use tokio::sync::Notify;

use crate::route::{Mail, Route, Target};
use crate::shared::Shared;
pub use message::Message;
use multiplex::Outbox;

/// The value of `Address::link` for clients that are connected to this member itself.
pub const LOCAL_LINK: u64 = 0;

const REDIAL_INTERVAL: Duration = Duration::from_millis(100);

const UNEXPECTED: Malformed = Malformed("message of a cache's link: wrong direction");

/// The sending side of either end of a link.
#[derive(Default)]
pub struct Link {
    outbox: Mutex<Outbox>,
    filled: Notify,
    peer: AtomicU64,
    /// The transport's checks since the last message that was not a heartbeat.
    unused_checks: AtomicU32,
}

impl Link {
    /// Returns the member at the other end, or 0 before its first heartbeat.
    pub fn peer(&self) -> u64 {
        self.peer.load(Ordering::Relaxed)
    }

    /// Queues a message that is not a response. A request is charged to its session until it is answered.
    pub fn send(&self, message: Message) {
        if !matches!(message, Message::Heartbeat { .. }) {
            self.mark_used();
        }
        self.outbox.lock().push(message, None);
        self.filled.notify_one();
    }

    /// Queues a response, or closes its client if that has too much queued.
    pub fn respond(
        &self,
        route: &Route,
        Address { client, attachment, .. }: Address,
        mut response: Response,
    ) {
        self.mark_used();
        if let Response::Answer(answer) = &mut response {
            answer.is_large_read &= route.can_report_congestion.load(Ordering::Relaxed);
        }
        let message = |response| Message::Response { group: route.group, client, attachment, response };
        let mut outbox = self.outbox.lock();
        if !outbox.push(message(response), Some(route.transit())) {
            outbox.push(message(Response::Closed), None);
        }
        drop(outbox);
        self.filled.notify_one();
    }

    fn mark_used(&self) {
        self.unused_checks.store(0, Ordering::Relaxed);
    }

    fn on_acknowledged(&self, bytes: u64) {
        self.outbox.lock().window.acknowledged_bytes = Some(bytes);
        self.filled.notify_one();
    }

    /// Lets a stopping member send its last responses as fast as the network allows.
    pub fn disable_flow_control(&self) {
        self.outbox.lock().window.is_disabled = true;
        self.filled.notify_one();
    }

    pub fn is_idle(&self) -> bool {
        self.outbox.lock().is_empty()
    }
}

/// Keeps a link open to each other member.
pub async fn keep_all(shared: Arc<Shared>) {
    let mut known = BTreeSet::from([shared.cluster.member()]);
    loop {
        for member in shared.cluster.members().iter().filter(|member| known.insert(member.id)) {
            shared.threads().near(0, member.id).spawn(keep(Arc::clone(&shared), member.id));
        }
        tokio::time::sleep(5 * REDIAL_INTERVAL).await;
    }
}

async fn keep(shared: Arc<Shared>, member: u64) {
    let node = &shared.cluster.node;
    while !shared.cluster.members().is_removed(member) {
        let peers = Arc::clone(&node.peers);
        if peers.is_responsive(NodeId(member))
            && let Ok((tunnel, failure)) = peers.open_watched_tunnel(NodeId(member), Purpose::Sessions).await
        {
            call(&shared, member, tunnel, failure).await;
        }
        tokio::time::sleep(REDIAL_INTERVAL).await;
    }
}

/// Runs the calling end of a link, over which this member's sessions reach the replicas on `member`.
async fn call(shared: &Shared, member: u64, tunnel: Tunnel, failure: impl Future<Output = ()>) {
    let link = Arc::new(Link::default());
    let target = || Target::Remote(Arc::clone(&link));
    let mut receive = |message| {
        match message {
            Message::Response { group, client, attachment, response } => {
                shared.route(group).deliver(client, attachment, response);
            }
            Message::Claim { group, round } => {
                shared.route(group).set_claim(member, round, target());
                shared.update_topology(group);
            }
            Message::Reset { group } => shared.route(group).broadcast(&Mail::Reset { group, member }),
            Message::UnmetSettings { group, text } => *shared.route(group).unmet_settings.lock() = text,
            Message::Stall { group, text } => *shared.route(group).stall.lock() = text,
            Message::Created { group, membership } => {
                shared.route(group).published.lock().on_created(membership);
            }
            Message::CheckMap { group, check, map, membership } => {
                let is_confirmed = shared.can_confirm_map(group, map, membership);
                link.send(Message::MapChecked { check, is_confirmed });
            }
            Message::Health(health) => {
                shared.health.lock().insert(member, health);
                shared.apply_disk_reports();
                shared.update_topologies();
            }
            _ => return Err(UNEXPECTED),
        }
        Ok(())
    };
    let Err(error) = tokio::select! {
        ended = transport::run(&shared.cluster.node, &link, tunnel, &mut receive) => ended,
        () = failure => Err(std::io::ErrorKind::ConnectionAborted.into()),
    };
    tracing::debug!(to = member, "a link for caches ends: {error}");
    shared.health.lock().remove(&member);
    for route in shared.all_routes() {
        route.set_claim(member, None, target());
        route.broadcast(&Mail::Lost(member));
    }
    shared.update_topologies();
    // Free the queued messages now, because idle sessions keep the link alive.
    *link.outbox.lock() = Outbox::default();
}

/// Runs the serving end of a link, which passes another member's requests to the replicas here.
pub async fn serve(shared: Arc<Shared>, number: u64, tunnel: Tunnel) {
    let link = register(&shared, number);
    let mut receive = |message| {
        if let Message::Congestion { group, is_congested } = message {
            shared.route(group).set_congested(number, is_congested);
            return Ok(());
        }
        if let Message::MapChecked { check, is_confirmed } = message {
            shared.on_map_checked(check, link.peer(), is_confirmed);
            return Ok(());
        }
        let Message::Request { group, client, attachment, request } = message else { return Err(UNEXPECTED) };
        let address = Address { link: number, client, attachment };
        let route = shared.route(group);
        match route.runner() {
            Some(runner) => runner.submit(address, request),
            None => link.respond(&route, address, Response::Detached(Reason::NotServing)),
        }
        Ok(())
    };
    let Err(error) = transport::run(&shared.cluster.node, &link, tunnel, &mut receive).await;
    tracing::debug!("another member's link for caches ends: {error}");
    shared.links.write().remove(&number);
    for route in shared.all_routes() {
        route.set_congested(number, false);
        route.runner().inspect(|runner| runner.inbox.push([Input::LinkClosed(number)]));
    }
}

/// Adds a link, and sends this member's health and claims on it. The lock on `links` keeps later updates from
/// overtaking these messages.
fn register(shared: &Shared, number: u64) -> Arc<Link> {
    let mut links = shared.links.write();
    let link = links.entry(number).or_default();
    link.send(Message::Health(shared.own_health()));
    for route in shared.all_routes() {
        if let round @ Some(_) = route.claimed_round(shared.cluster.member()) {
            link.send(Message::Claim { group: route.group, round });
            shared.warnings_of(&route).into_iter().flatten().for_each(|message| link.send(message));
        }
    }
    Arc::clone(link)
}
