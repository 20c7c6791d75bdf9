//! Plans the requests that concern several slots or shards.
//!
//! A request about all keys names no slot, so a shard cannot tell that it was routed by an old topology. A
//! *guard* therefore precedes and follows it, which the shard declines unless it has the expected slots.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;
use quorate_commands::{Command, Unconfirmed};
use quorate_resp::Decimal;
use quorate_table::key_slot;

use super::{CROSS_SLOT, Host, Router};
use crate::cursor::Cursor;
use crate::frames::{self, error};
use crate::merge::Merge;
use crate::round::{Finish, Shape};
use crate::rules::Scope;
use crate::topology::{ShardId, TIMEOUT_MS};

/// Bounds the time for which splitting a request delays the other clients of a thread.
const MAX_SPLIT_KEYS: usize = 100_000;

impl Router {
    pub(super) fn shards_in(&self, scope: Scope) -> Vec<ShardId> {
        let topology = &self.topology;
        let is_own = |shard| self.is_proxy || topology.is_own(shard);
        let unconfirmed = |shard| {
            self.find_lane(shard)
                .map_or(Unconfirmed::None, |at| Unconfirmed::of(self.lanes[at].connection.session()))
        };
        let all = topology.layout.shards.iter().map(|shard| shard.id);
        let mut shards = Vec::from_iter(all.filter(|&shard| match scope {
            Scope::Keys => is_own(shard) && topology.slot_count(shard) > 0,
            Scope::AllKeys => topology.slot_count(shard) > 0,
            Scope::Node => is_own(shard) && topology.has_leader(shard),
            Scope::Cache => topology.has_leader(shard),
            Scope::Unconfirmed => unconfirmed(shard) != Unconfirmed::None,
        }));
        // As in a plain cache, a loss that has been reported does not count against later writes.
        if scope == Scope::Unconfirmed && shards.iter().any(|it| unconfirmed(*it) == Unconfirmed::Unreported)
        {
            shards.retain(|shard| unconfirmed(*shard) == Unconfirmed::Unreported);
        }
        if shards.is_empty() {
            shards.push(self.home);
        }
        shards
    }

    pub(super) fn fan_out(&mut self, command: &Command, scope: Scope, merge: Merge, request: &Bytes) {
        let is_replica = !self.is_proxy && self.topology.own_master() != self.topology.layout.member;
        if scope == Scope::AllKeys && is_replica {
            return self.reply(error("READONLY You can't write against a read only replica."));
        }
        self.round.can_block = command.can_block();
        self.add_job(Finish::Merge(merge));
        for shard in self.shards_in(scope) {
            if matches!(scope, Scope::Keys | Scope::AllKeys) && self.topology.layout.is_sharded {
                self.add_guarded_part(shard, request.clone(), request.clone());
            } else {
                self.add_part(shard, Shape::Single, request.clone());
            }
        }
    }

    /// `original` is the client's request.
    fn add_guarded_part(&mut self, shard: ShardId, request: Bytes, original: Bytes) {
        let ranges = self.topology.layout.ranges.iter().filter(|(_, id)| *id == shard);
        let bounds = ranges.flat_map(|(range, _)| [*range.start(), *range.end()]);
        let mut numbers = Vec::from([Decimal::new(self.topology.slot_count(shard) as i64)]);
        numbers.extend(bounds.map(|slot| Decimal::new(i64::from(slot))));
        let mut words = Vec::from([&b"SHARD"[..], &b"SERVES"[..]]);
        words.extend(numbers.iter().map(|number| &number[..]));
        let guard = frames::request(&words);
        self.add_part(shard, Shape::Guard, guard.clone());
        self.add_part(shard, Shape::Single, request);
        self.add_part(shard, Shape::Guard, guard);
        self.round.guarded = Some(original);
    }

    pub(super) fn plan_info(&mut self, command: &Command, request: &Bytes) {
        let merge =
            Merge::Info { is_cluster: !self.is_proxy, shard_count: self.shards_in(Scope::Keys).len() };
        self.fan_out(command, Scope::Node, merge, request);
    }

    /// A scan covers the node's shards while its map is [confirmed](super::maps), and else begins again with
    /// all shards.
    pub(super) fn plan_scan(&mut self, host: &mut dyn Host, args: &[&[u8]], request: Bytes) {
        let all = self.shards_in(Scope::AllKeys);
        let own = self.shards_in(Scope::Keys);
        let cursor = match Cursor::parse(args[1], &all, self.topology.layout.version) {
            Ok(cursor) => cursor,
            Err(text) => return self.reply(error(text)),
        };
        let mut partial = cursor.over_part(own.len()).filter(|_| own != all);
        if partial.is_some() {
            let Poll::Ready(is_confirmed) = self.check_map(host, &request) else { return };
            partial = partial.filter(|_| is_confirmed);
        }
        let (cursor, shards) = partial.map_or((cursor.over_all(), all), |cursor| (cursor, own));
        let shard = shards[cursor.index];
        let position = Decimal::new(cursor.position as i64);
        let mut words: Vec<&[u8]> = args.to_vec();
        words[1] = &position[..];
        self.add_job(Finish::Merge(Merge::Scan(cursor)));
        self.add_guarded_part(shard, frames::request(&words), request);
        self.scanned = Some((shard, self.now_ms));
    }

    /// Returns true if the client may just have got a key of this slot from `SCAN`. Many programs use those
    /// keys at the same node, and follow no redirection.
    pub(super) fn has_just_scanned(&self, slot: u16) -> bool {
        let shard = self.topology.shard_of(slot);
        self.scanned.is_some_and(|(scanned, at_ms)| scanned == shard && self.now_ms < at_ms + TIMEOUT_MS)
    }

    /// Makes one request for each slot of a request's keys, if its command allows that.
    pub(super) fn split(&mut self, name: &str, args: &[&[u8]], request: Bytes) {
        let words_per_key = match name {
            "mget" | "del" | "unlink" | "exists" | "touch" if self.is_proxy => 1,
            "mset" if self.is_proxy && args.len() % 2 == 1 => 2,
            "mset" if self.is_proxy => {
                return self.reply(error("ERR wrong number of arguments for 'mset' command"));
            }
            _ => {
                if name == "watch" {
                    self.lose_watch();
                }
                return self.reply(error(CROSS_SLOT));
            }
        };
        if args.len() - 1 > MAX_SPLIT_KEYS * words_per_key {
            return self
                .reply(error(format!("ERR a request over several slots may have {MAX_SPLIT_KEYS} keys")));
        }
        let mut indexes = BTreeMap::new();
        let mut parts: Vec<(u16, Vec<&[u8]>)> = Vec::new();
        let mut sources = Vec::new();
        for words in args[1..].chunks(words_per_key) {
            let slot = key_slot(words[0]);
            let at = *indexes.entry(slot).or_insert_with(|| {
                parts.push((slot, Vec::from([args[0]])));
                parts.len() - 1
            });
            parts[at].1.extend_from_slice(words);
            sources.push(at as u16);
        }
        let is_write = matches!(name, "mset" | "del" | "unlink");
        let is_checked = self.retry.as_ref().is_some_and(|retry| retry.is_checked);
        if is_write && !is_checked && self.topology.layout.can_check_parts {
            return self.check_parts(&parts, words_per_key, request);
        }
        self.add_job(Finish::Merge(match name {
            "mget" => Merge::Interleaving(sources),
            _ if is_write => Merge::Writes,
            _ => Merge::Sum,
        }));
        for (slot, mut words) in parts {
            if is_checked && name == "mset" {
                words.insert(0, b"SHARD");
            }
            self.add_keyed_part(slot, frames::request(&words));
        }
    }

    /// Asks whether each part of a split write would be admitted.
    fn check_parts(&mut self, parts: &[(u16, Vec<&[u8]>)], words_per_key: usize, request: Bytes) {
        let mut sizes: BTreeMap<ShardId, usize> = BTreeMap::new();
        for (slot, words) in parts {
            let bytes: usize = words.iter().map(|word| word.len()).sum();
            *sizes.entry(self.topology.shard_of(*slot)).or_default() += bytes;
        }
        self.round.request_bytes += request.len();
        self.add_job(Finish::Checked(request));
        for (slot, words) in parts {
            let bytes = Decimal::new(sizes[&self.topology.shard_of(*slot)] as i64);
            let mut check = Vec::from([&b"SHARD"[..], &b"CHECK"[..], &bytes[..], words[0]]);
            check.extend(words[1..].iter().step_by(words_per_key));
            self.add_slot_part(*slot, Shape::Single, frames::request(&check));
        }
    }
}
