//! Carries out what follows from a command: it wakes clients, and sends messages, events and invalidations.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::mem::{replace, take};

use bytes::Bytes;

use super::Engine;
use crate::access::key_in_channel;
use crate::channels::{INVALIDATIONS, Message, Topic};
use crate::contract::{ClientId, Response};
use crate::database::{Effect, Event, may_match_events};
use crate::session::{Client, Login};

/// The tracked keys may take an eighth as much memory as the data, within these bounds.
const MIN_TRACKED_BYTES: u64 = 1 << 20;
const MAX_TRACKED_BYTES: u64 = 64 << 20;

impl Engine {
    pub(crate) fn carry_out_effects(&mut self) {
        self.carry_out_effects_of(None, true);
    }

    /// `woken` is the blocked client whose request has just been repeated. An incomplete request adds nothing
    /// that other clients wait for, so only its deletions make keys ready. If all its changes did, the
    /// request could wake itself forever.
    pub(super) fn carry_out_effects_of(&mut self, woken: Option<&Client>, is_complete: bool) {
        if self.db.effects.is_empty() {
            return;
        }
        let mut broadcasts: BTreeMap<_, BTreeSet<Bytes>> = BTreeMap::new();
        let mut has_lost_events = false;
        let mut has_room = true;
        for effect in take(&mut self.db.effects) {
            let mut author = None;
            if let Effect::Changed(key, client) = &effect {
                self.db.watches.on_changed(key);
                author = *client;
            }
            match effect {
                Effect::Changed(key, _) | Effect::FieldsExpired(key) => {
                    if is_complete || self.db.table.get(key.0, &key.1).is_none() {
                        self.db.waits.on_changed(&key);
                    }
                    if !self.db.trackers.clients().is_empty() {
                        let key = Bytes::from(key.1);
                        for prefix in self.db.trackers.prefixes_of(&key) {
                            if has_room && broadcasts.entry((prefix, author)).or_default().insert(key.clone())
                            {
                                has_room = self.db.has_room_for_effect(&key);
                            }
                        }
                        self.invalidate_key(key, author, woken);
                    }
                }
                Effect::Read(key, id) => self.track(key, id, woken),
                Effect::Flushed => self.invalidate_all(woken),
                Effect::Published(message, receivers) => self.push(message, receivers, woken),
                Effect::Notified(event) => has_lost_events = has_lost_events || !self.announce(event, woken),
                Effect::EventLost => has_lost_events = true,
            }
        }
        if !has_room {
            broadcasts.clear();
            self.invalidate_all(woken);
        }
        for ((prefix, author), keys) in broadcasts {
            self.invalidate(
                self.db.trackers.clients_of_prefix(&prefix),
                &Vec::from_iter(keys),
                author,
                woken,
            );
        }
        if has_lost_events {
            self.close_event_subscribers();
        }
    }

    /// Returns whether client `id` speaks RESP3, or `None` if it is not attached.
    fn is_resp3(&self, id: ClientId, woken: Option<&Client>) -> Option<bool> {
        let client = self.clients.get(&id)?.as_deref().or(woken.filter(|client| client.id == id));
        Some(client.map_or(self.is_caller_resp3, |client| client.profile.is_resp3))
    }

    /// Copies what effects need to know of the caller, which is not among the clients during its call.
    pub(super) fn note_caller(&mut self, client: &Client) {
        self.is_caller_resp3 = client.profile.is_resp3;
        if self.caller_login != client.profile.user {
            self.caller_login.clone_from(&client.profile.user);
        }
    }

    fn can_see_event(&self, login: Option<&Login>, event: &Event) -> bool {
        self.can_see_key(login, key_in_channel(&event.channel).unwrap_or(&event.payload))
    }

    fn can_receive_event(&self, id: ClientId, event: &Event, woken: Option<&Client>) -> bool {
        let Some(slot) = self.clients.get(&id) else { return false };
        let client = slot.as_deref().or(woken.filter(|client| client.id == id));
        self.can_see_event(client.map_or(&self.caller_login, |client| &client.profile.user).as_ref(), event)
    }

    fn push(&mut self, mut message: Message, receivers: Vec<ClientId>, woken: Option<&Client>) {
        if message.is_lost() {
            return self.pending.extend(receivers.into_iter().map(|id| (id, Response::Closed)));
        }
        for id in receivers {
            let bytes = self.is_resp3(id, woken).map(|is_resp3| message.encoded(is_resp3));
            self.pending.extend(bytes.map(|bytes| (id, Response::Push(bytes))));
        }
    }

    /// Publishes an event. Returns false if there is no room or time for its messages. The limit on a quick
    /// call's work is lifted meanwhile, because it is too late to postpone the command.
    fn announce(&mut self, event: Event, woken: Option<&Client>) -> bool {
        let may_take_long = replace(&mut self.db.conditions.may_take_long, true);
        let messages = self.db.messages(Topic::Channel, &event.channel, &event.payload, true);
        self.db.conditions.may_take_long = may_take_long;
        let has_room = messages.is_ok();
        for (message, mut ids) in messages.unwrap_or_default() {
            ids.retain(|id| self.can_receive_event(*id, &event, woken));
            self.push(message, ids, woken);
        }
        self.backlog.add(event);
        has_room
    }

    fn close_event_subscribers(&mut self) {
        self.backlog.give_up();
        for topic in [Topic::Channel, Topic::Pattern] {
            let names = self.db.channels.of(topic).iter().filter(|(name, _)| may_match_events(topic, name));
            self.pending.extend(names.flat_map(|(_, ids)| ids).map(|id| (*id, Response::Closed)));
        }
    }

    /// Returns the events of this epoch for a subscriber that attaches, or `None` if that is not possible.
    pub(super) fn missed_events(&self, client: &Client) -> Option<Vec<Message>> {
        let names = Vec::from_iter(client.all_subscriptions().filter(|it| may_match_events(it.0, &it.1)));
        let events = if names.is_empty() { &[] } else { self.backlog.events()? };
        if !events.is_empty() && client.bookmark.epoch == self.epoch {
            return None;
        }
        self.db.spend(events.len() * names.len()).ok()?;
        let mut missed = Vec::new();
        let visible = events.iter().filter(|event| self.can_see_event(client.profile.user.as_ref(), event));
        for Event { channel, payload } in visible {
            for (topic, name) in &names {
                let words: &[&[u8]] = match topic {
                    Topic::Channel if name == channel => &[b"message", channel, payload],
                    Topic::Pattern if self.db.matches(name, channel).ok()? => {
                        &[b"pmessage", name, channel, payload]
                    }
                    _ => continue,
                };
                self.db.spend_bytes(name.len() + payload.len()).ok()?;
                missed.push(Message::new(words));
            }
        }
        Some(missed)
    }

    /// Sends a client that has attached the events that it has missed. Nobody knows which invalidations it
    /// has missed, so all that it caches is invalidated.
    pub(super) fn catch_up(&mut self, id: ClientId, missed: Vec<Message>) {
        let position = self.db.table.position();
        self.db.needs = if missed.is_empty() { 0 } else { position };
        missed.into_iter().for_each(|message| self.push(message, [id].into(), None));
        let own_target = self.db.trackers.clients().get(&id).map(|it| it.redirect.unwrap_or(id));
        for target in own_target.into_iter().chain(self.db.trackers.is_target(id).then_some(id)) {
            self.push_invalidation(&mut Message::invalidation(&[]), target, None);
        }
        self.end_call(position);
    }

    fn track(&mut self, key: Bytes, id: ClientId, woken: Option<&Client>) {
        self.db.trackers.add_read(key, id);
        let max_bytes = (self.db.conditions.memory_limit / 8).clamp(MIN_TRACKED_BYTES, MAX_TRACKED_BYTES);
        while let Some(key) = self.db.trackers.victim(max_bytes as usize) {
            // A redirected invalidation must not overtake a reply that waits for a commit.
            self.db.needs = self.db.table.position();
            self.invalidate_key(key, None, woken);
        }
    }

    fn invalidate_all(&mut self, woken: Option<&Client>) {
        self.db.trackers.forget_reads();
        self.invalidate(self.db.trackers.clients().keys().copied().collect(), &[], None, woken);
    }

    fn invalidate_key(&mut self, key: Bytes, author: Option<ClientId>, woken: Option<&Client>) {
        let readers = self.db.trackers.take_readers(&key);
        if !readers.is_empty() {
            self.invalidate(readers, &[key], author, woken);
        }
    }

    fn invalidate(
        &mut self,
        ids: Vec<ClientId>,
        keys: &[Bytes],
        author: Option<ClientId>,
        woken: Option<&Client>,
    ) {
        let mut message = Message::invalidation(keys);
        _ = self.db.spend(ids.len());
        for id in ids {
            let Some(tracking) = self.db.trackers.clients().get(&id) else { continue };
            let target = tracking.redirect.unwrap_or(id);
            if tracking.skips_own_writes && author == Some(id) {
                continue;
            }
            self.push_invalidation(&mut message, target, woken);
            if !self.clients.contains_key(&target) && self.is_resp3(id, woken) == Some(true) {
                let warning = format!(">2\r\n$21\r\ntracking-redir-broken\r\n:{target}\r\n");
                self.pending.push((id, Response::Push(warning.into())));
            }
        }
    }

    fn push_invalidation(&mut self, message: &mut Message, target: ClientId, woken: Option<&Client>) {
        let subscribers = self.db.channels.of(Topic::Channel).get(INVALIDATIONS);
        if let Some(is_resp3) = self.is_resp3(target, woken)
            && (is_resp3 || subscribers.is_some_and(|ids| ids.contains(&target)))
        {
            self.pending.push((target, Response::Push(message.encoded(is_resp3))));
        }
    }
}
