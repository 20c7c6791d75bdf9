//! Joins a member's connections to one virtual host. They pass actions in through their [`Link`], and the
//! replica's outputs come back as [`Mail`].
//!
//! The [feed](quorate_feed) opens with the first connection. The [driver](crate::driver) proposes its
//! entries. Lock the state before the feed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLockReadGuard};
use quorate_amqp::{ConnectionKey, Event, Multiplexer};
use quorate_node::entropy;
use quorate_protocol::NodeId;
use quorate_queues::{Action, Output, VirtualHost};
use quorate_storage::Store;
use tokio::sync::Notify;

use crate::replica::VirtualHostReplica;

/// The interval at which the driver ticks a feed. It is longer than a replica's tick.
pub const TICK: Duration = Duration::from_millis(50);

pub const RESTORING: &str = "the virtual host is being restored from a backup";

#[derive(Default)]
pub struct Feed {
    phase: Mutex<Phase>,
    /// Wakes the driver.
    pub changed: Notify,
}

#[derive(Default)]
enum Phase {
    #[default]
    Unused,
    InUse(Box<Connections>),
    /// The replica or its member stops, for this reason.
    Closed(&'static str),
}

pub struct Connections {
    pub multiplexer: Multiplexer,
    mailboxes: BTreeMap<ConnectionKey, Arc<Mailbox>>,
    block_reason: Option<&'static str>,
}

/// What a connection has to learn.
#[derive(Default)]
pub struct Mail {
    pub events: Vec<Event>,
    pub block_reason: Option<&'static str>,
    /// Why no event will follow these.
    pub end: Option<&'static str>,
}

#[derive(Default)]
struct Mailbox {
    mail: Mutex<Mail>,
    filled: Notify,
}

/// A connection's place in the feed. Dropping it ends the connection in the virtual host.
pub struct Link {
    pub host: Arc<VirtualHostReplica>,
    key: ConnectionKey,
    mailbox: Arc<Mailbox>,
    /// The member ends the connection, for no fault of its client.
    pub is_dismissed: bool,
}

impl Feed {
    /// Calls `act`, unless the feed is not in use.
    pub fn with<T>(&self, act: impl FnOnce(&mut Connections) -> T) -> Option<T> {
        let Phase::InUse(connections) = &mut *self.phase.lock() else { return None };
        Some(act(connections))
    }

    pub fn distribute(&self, outputs: Vec<Output>) {
        if outputs.is_empty() {
            return;
        }
        let mut phase = self.phase.lock();
        if let Phase::InUse(connections) = &mut *phase {
            let Connections { multiplexer, mailboxes, .. } = &mut **connections;
            for (key, event) in outputs.into_iter().filter_map(|output| multiplexer.on_output(output)) {
                mailboxes.get(&key).inspect(|mailbox| mailbox.push(event));
            }
            if multiplexer.has_ended() {
                phase.end(Phase::Unused, "the virtual host has given up this member's connections");
            }
        }
        self.changed.notify_one();
    }

    /// Ends all connections. New ones get another feed.
    pub fn abandon(&self, why: &'static str) {
        self.abandon_if(why, |_| true);
    }

    pub fn abandon_if(&self, why: &'static str, is_due: impl FnOnce(&Connections) -> bool) {
        let mut phase = self.phase.lock();
        if matches!(&*phase, Phase::InUse(connections) if is_due(connections)) {
            phase.end(Phase::Unused, why);
        }
        self.changed.notify_one();
    }

    /// Ends all connections, and refuses new ones.
    pub fn close(&self, why: &'static str) {
        self.phase.lock().end(Phase::Closed(why), why);
        self.changed.notify_one();
    }
}

impl Phase {
    fn end(&mut self, next: Phase, why: &'static str) {
        if let Phase::InUse(connections) = std::mem::replace(self, next) {
            connections.tell_all(|mail| mail.end = Some(why));
        }
    }
}

impl Connections {
    pub fn is_empty(&self) -> bool {
        self.mailboxes.is_empty()
    }

    pub fn set_block_reason(&mut self, reason: Option<&'static str>) {
        if std::mem::replace(&mut self.block_reason, reason) != reason {
            self.tell_all(|mail| mail.block_reason = reason);
        }
    }

    fn tell_all(&self, tell: impl Fn(&mut Mail)) {
        for mailbox in self.mailboxes.values() {
            tell(&mut mailbox.mail.lock());
            mailbox.filled.notify_one();
        }
    }
}

impl Mailbox {
    fn push(&self, event: Event) {
        let events = &mut self.mail.lock().events;
        if events.is_empty() {
            self.filled.notify_one();
        }
        events.push(event);
    }
}

impl Link {
    /// # Errors
    /// Returns why the replica takes no connections now.
    pub async fn open(host: &Arc<VirtualHostReplica>) -> Result<Link, &'static str> {
        let _admitted = host.admit_reader().await;
        let state = host.read().ok_or("the member's replica has failed")?;
        if state.is_restoring() {
            return Err(RESTORING);
        }
        let mut phase = host.feed.phase.lock();
        loop {
            match &mut *phase {
                Phase::Closed(why) => return Err(why),
                Phase::Unused => {
                    let member = NodeId(host.replica.member());
                    let timeout_ticks = repeat_ticks(host.replica.node.config.election_timeout_ms);
                    let multiplexer = Multiplexer::new(member, entropy(), state.feeds(), timeout_ticks);
                    *phase = Phase::InUse(Box::new(Connections {
                        multiplexer,
                        mailboxes: BTreeMap::new(),
                        block_reason: None,
                    }));
                }
                Phase::InUse(connections) => {
                    let key = connections.multiplexer.add_connection();
                    let mailbox = Arc::new(Mailbox::default());
                    mailbox.mail.lock().block_reason = connections.block_reason;
                    connections.mailboxes.insert(key, Arc::clone(&mailbox));
                    return Ok(Link { host: Arc::clone(host), key, mailbox, is_dismissed: false });
                }
            }
        }
    }

    pub fn submit(&self, actions: impl IntoIterator<Item = Action>) {
        self.host.feed.with(|connections| connections.multiplexer.submit(self.key, actions));
        self.host.feed.changed.notify_one();
    }

    /// Completes when there may be new mail.
    pub async fn has_mail(&self) {
        self.mailbox.filled.notified().await;
    }

    /// Takes the events. The other fields are copies.
    pub fn take_mail(&self) -> Mail {
        let mut mail = self.mailbox.mail.lock();
        Mail { events: std::mem::take(&mut mail.events), ..*mail }
    }

    /// Locks the state, to read the messages of deliveries. Returns `None` once the feed has ended, because a
    /// restore could then have given their ids to others.
    pub fn state(&self) -> Option<RwLockReadGuard<'_, VirtualHost<Store>>> {
        self.host.read().filter(|_| self.mailbox.mail.lock().end.is_none())
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.host.feed.with(|connections| {
            connections.mailboxes.remove(&self.key);
            if self.is_dismissed && self.host.can_use_safeguards() {
                connections.multiplexer.submit(self.key, [Action::Dismiss]);
            } else {
                connections.multiplexer.remove_connection(self.key);
            }
        });
        self.host.feed.changed.notify_one();
    }
}

/// Returns the ticks after which entries that make no progress are proposed again: one election timeout.
fn repeat_ticks(election_timeout_ms: u64) -> u32 {
    election_timeout_ms.div_ceil(TICK.as_millis() as u64).try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_repeated_after_one_election_timeout() {
        assert_eq!(repeat_ticks(1_000) * TICK, Duration::from_secs(1));
    }
}
