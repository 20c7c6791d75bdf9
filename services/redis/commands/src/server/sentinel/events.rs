//! Sentinel's events, in the formats of its documentation.
//!
//! Unlike Redis's sentinels, these fail over together with the master, so nobody is subscribed at the moment
//! of a switch. Each subscriber is told when it arrives:
//!
//! | subscriber | gets |
//! |---|---|
//! | attaches with a session from an earlier leader | `+switch-master`, and the state of each replica |
//! | subscribes soon after the switch | `+switch-master` |
//! | is attached | the changes of the replicas |
//!
//! A new subscription gets no event about replicas, because rueidis answers each by subscribing again.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_algorithms::glob;

use super::{id, text};
use crate::channels::{Message, TOPICS, Topic};
use crate::contract::{ClientId, Facts, Response};
use crate::engine::Engine;
use crate::session::Client;
use crate::settings::Roles;
use crate::topology::{Address, Switch, Topology, library_of};

const SWITCH: &str = "+switch-master";

/// The events on which clients act, without their signs.
const EVENTS: &[&str] = &[
    "switch-master",
    "slave",
    "sentinel",
    "sdown",
    "odown",
    "reboot",
    "slave-reconf-done",
    "replica-reconf-done",
    "elected-leader",
    "reset-master",
    "convert-to-slave",
    "role-change",
];

/// Lettuce also subscribes to these names, which lack the signs of Sentinel's events. An application may use
/// them as ordinary channels.
const UNSIGNED_EVENTS: &[&[u8]] = &[b"fix-slave-config", b"failover-end", b"failover-end-for-timeout"];

/// What may precede an event's name in a pattern.
const SIGN_PATTERNS: &[&str] = &["+", "-", "[-+]", "[+-]", "?", "*"];

/// Only this many of a client's patterns are compared with the events.
const MAX_PATTERNS: usize = 32;

const POLL_INTERVAL_MS: u64 = 250;

/// New subscriptions are told of a switch for this long. Lettuce waits up to 30 s before it reconnects.
const REPLAY_MS: u64 = 60_000;

/// ioredis answers `+switch-master` with a query and new subscriptions. To end that loop, a program's
/// subscriptions get no further replay for this long after such a query.
const FOLLOW_MS: u64 = 5_000;

/// A channel and a payload.
type Event = (&'static str, String);

fn is_event_after(sign: &str, name: &[u8]) -> bool {
    name.strip_prefix(sign.as_bytes()).is_some_and(|rest| EVENTS.iter().any(|event| event.as_bytes() == rest))
}

/// Returns true if only a sentinel may publish on a channel. A client that could would be able to send the
/// others, with their passwords, to any address.
pub(crate) fn is_event_channel(name: &[u8]) -> bool {
    is_event_after("+", name) || is_event_after("-", name)
}

/// Returns true if a subscription names one of Sentinel's events. node-redis omits one sign.
fn is_for_events(topic: Topic, name: &[u8]) -> bool {
    match topic {
        Topic::Channel => is_event_channel(name),
        Topic::Pattern => name == b"switch-master" || SIGN_PATTERNS.iter().any(|it| is_event_after(it, name)),
        Topic::ShardChannel | Topic::Monitor => false,
    }
}

impl Client {
    /// Returns true if the client has subscribed to more than Sentinel's events. Those are repeated by the
    /// next leader, so they are no reason to close a connection, after which Jedis would pause for 5 s.
    pub(crate) fn can_miss_messages(&self) -> bool {
        let follows_switches = || {
            matches!(library_of(&self.profile), b"" | b"Lettuce")
                && self.subscriptions(Topic::Channel).contains(SWITCH.as_bytes())
        };
        let is_ordinary = |topic, name: &[u8]| match topic {
            Topic::Channel if UNSIGNED_EVENTS.contains(&name) => !follows_switches(),
            _ => !is_for_events(topic, name) || matches!(name, [b'*' | b'?', ..]),
        };
        let has_ordinary = |topic| self.subscriptions(topic).iter().any(|name| is_ordinary(topic, name));
        self.is_subscribed() && TOPICS.into_iter().any(has_ordinary)
    }
}

/// Adds one event about the replica at `address`, and one about the sentinel there.
fn add_both(events: &mut Vec<Event>, channels: [&'static str; 2], address: &Address, facts: &Facts) {
    let Facts { name, address: (master_host, master_port), .. } = facts;
    let place = format!("{} {} @ {name} {master_host} {master_port}", address.0, address.1);
    events.push((channels[0], format!("slave {} {place}", text(address))));
    events.push((channels[1], format!("sentinel {} {place}", id(&text(address)))));
}

/// Sentinel has no event for a replica that has been removed, so that one is reported as down.
fn changes(before: &Facts, after: &Facts) -> Vec<Event> {
    let mut events = Vec::new();
    for address in &after.replicas {
        match (before.unreachable.contains(address), after.unreachable.contains(address)) {
            (false, true) => add_both(&mut events, ["+sdown"; 2], address, after),
            (true, false) => add_both(&mut events, ["-sdown"; 2], address, after),
            _ if before.replicas.contains(address) => {}
            _ => add_both(&mut events, ["+slave", "+sentinel"], address, after),
        }
    }
    for address in before.replicas.iter().filter(|it| !after.replicas.contains(it)) {
        add_both(&mut events, ["+sdown"; 2], address, after);
    }
    if before.address != after.address && before.address.1 != 0 && after.address.1 != 0 {
        events.insert(0, switch_event(&before.address, after));
    }
    events
}

fn switch_event((old_host, old_port): &Address, facts: &Facts) -> Event {
    let Facts { name, address: (host, port), .. } = facts;
    (SWITCH, format!("{name} {old_host} {old_port} {host} {port}"))
}

fn push(client: &Client, pattern: Option<&[u8]>, (channel, payload): &Event) -> (ClientId, Response) {
    let mut message = match pattern {
        Some(pattern) => Message::new(&[b"pmessage", pattern, channel.as_bytes(), payload.as_bytes()]),
        None => Message::new(&[b"message", channel.as_bytes(), payload.as_bytes()]),
    };
    (client.id, Response::Push(message.encoded(client.profile.is_resp3)))
}

fn is_match(pattern: &[u8], channel: &str) -> bool {
    glob::matches(pattern, channel.as_bytes(), &mut 0) == Ok(true)
}

impl Engine {
    /// Notes that this engine is about to lead in `epoch`.
    pub(crate) fn begin_sentinel_epoch(&mut self, epoch: u64, now_ms: u64) {
        if self.epoch == 0 || epoch > self.epoch + 1 {
            let switch = Switch { epoch, at_ms: now_ms, from: self.environment.previous_leader() };
            self.topology = Topology { switch, ..Topology::default() };
        }
    }

    /// Older releases of Lettuce subscribe to `*` at a sentinel, and the oldest do not name themselves. Other
    /// libraries use `*` only for an application, which does not expect Sentinel's events.
    fn is_sentinel_subscription(&self, client: &Client, topic: Topic, name: &[u8]) -> bool {
        if topic == Topic::Pattern && name == b"*" {
            return self.settings.roles != Roles::Master
                && matches!(library_of(&client.profile), b"" | b"Lettuce");
        }
        is_for_events(topic, name)
    }

    /// Returns false if the cache has no address to announce.
    fn add_sentinel_subscriber(&mut self, id: ClientId, now_ms: u64) -> bool {
        if self.topology.subscribers.is_empty() {
            self.topology.announced = self.observe_addresses(now_ms);
            self.topology.poll_ms = now_ms + POLL_INTERVAL_MS;
        }
        let has_address = self.topology.announced.address.1 != 0;
        self.topology.subscribers.extend(has_address.then_some(id));
        has_address
    }

    /// Tells a new subscription of a recent switch.
    pub(crate) fn replay_switch(&mut self, client: &Client, topic: Topic, name: &[u8]) {
        let now_ms = self.db.conditions.monotonic_ms;
        if !self.is_sentinel_subscription(client, topic, name)
            || !self.add_sentinel_subscriber(client.id, now_ms)
        {
            return;
        }
        let Topology { switch, announced, programs, .. } = &mut self.topology;
        let is_due = now_ms < switch.at_ms + REPLAY_MS && is_match(name, SWITCH);
        let Some(from) = switch.from.as_ref().filter(|_| is_due) else { return };
        let pattern = (topic == Topic::Pattern).then_some(name);
        let program = programs.get_mut(&client.profile);
        if pattern.is_some() || program.followed_ms.is_none_or(|ms| now_ms >= ms + FOLLOW_MS) {
            program.is_notified = true;
            self.pending.push(push(client, pattern, &switch_event(from, announced)));
        }
    }

    /// Tells a subscriber that attaches what it may have missed.
    pub(crate) fn resume_sentinel_events(&mut self, client: &Client, now_ms: u64) {
        let is_wanted = client
            .all_subscriptions()
            .any(|(topic, name)| self.is_sentinel_subscription(client, topic, &name));
        if !is_wanted || !self.add_sentinel_subscriber(client.id, now_ms) {
            return;
        }
        let Topology { switch, announced, .. } = &self.topology;
        let mut events = changes(&Facts::default(), announced);
        if client.bookmark.epoch < switch.epoch {
            events.insert(0, switch_event(switch.from.as_ref().unwrap_or(&announced.address), announced));
        }
        let pushes = self.sentinel_pushes(client, &events);
        self.pending.extend(pushes);
    }

    /// Returns the time at which `publish_sentinel_events` is due.
    pub(crate) fn sentinel_poll_ms(&self) -> Option<u64> {
        (!self.topology.subscribers.is_empty()).then_some(self.topology.poll_ms)
    }

    pub(crate) fn publish_sentinel_events(&mut self, now_ms: u64) {
        if self.sentinel_poll_ms().is_none_or(|poll_ms| now_ms < poll_ms) {
            return;
        }
        self.topology.poll_ms = now_ms + POLL_INTERVAL_MS;
        let current = self.observe_addresses(now_ms);
        let events = changes(&self.topology.announced, &current);
        self.topology.announced = current;
        if !events.is_empty() {
            let clients = self.topology.subscribers.iter().filter_map(|id| self.clients.get(id)?.as_deref());
            let pushes = Vec::from_iter(clients.flat_map(|client| self.sentinel_pushes(client, &events)));
            self.pending.extend(pushes);
        }
    }

    fn sentinel_pushes(&self, client: &Client, events: &[Event]) -> Vec<(ClientId, Response)> {
        let mut pushes = Vec::new();
        for event in events {
            if client.subscriptions(Topic::Channel).contains(event.0.as_bytes()) {
                pushes.push(push(client, None, event));
            }
            for pattern in client.subscriptions(Topic::Pattern).iter().take(MAX_PATTERNS) {
                if self.is_sentinel_subscription(client, Topic::Pattern, pattern)
                    && is_match(pattern, event.0)
                {
                    pushes.push(push(client, Some(&pattern[..]), event));
                }
            }
        }
        pushes
    }
}
