//! The stored part of groups in the consumer protocol, and the settings of groups.
//!
//! Such a group also has a classic `GroupRecord` without members, by which it is counted, listed and expired.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_consumers::classic::PROTOCOL_TYPE;
use quorate_consumers::{Changes, GroupSetting, GroupSettings, Member, Resolved};
use quorate_kv::Storage;
use quorate_kv::application::{Application, Resource};
use quorate_protocol::codec::Writer;

use super::consumer_keys::{MEMBER, SUBSCRIPTION, key_of};
use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::error::Error;
use crate::group::GroupRecord;
use crate::limits::Limit;

impl<S: Storage> ShardState<S> {
    pub(crate) fn has_consumer_protocol(&self, group: &str) -> bool {
        self.value(&keys::consumers(group)).is_some()
    }

    /// Returns true if a group uses the consumer protocol and has members.
    pub(super) fn has_consumers(&self, group: &str) -> bool {
        !self.keys(&key_of(group, SUBSCRIPTION, &[]), |_| true).is_empty()
    }

    /// Returns the topics that a group reads, if it uses the consumer protocol and has members.
    pub(super) fn names_of_consumers(&self, group: &str) -> Option<BTreeSet<String>> {
        let all = Some(self.subscriptions(group)).filter(|all| !all.is_empty())?;
        let names = |(_, it): (u64, Resolved)| {
            it.topics.into_values().map(|topic| topic.name).chain(it.subscription.names)
        };
        Some(all.into_iter().flat_map(names).collect())
    }

    fn subscriptions(&self, group: &str) -> Vec<(u64, Resolved)> {
        let all = self.keys(&key_of(group, SUBSCRIPTION, &[]), |_| true);
        all.iter().filter_map(|key| Some((keys::number_in(key)?, self.get(key)?))).collect()
    }

    /// Returns all records of a group, or `None` if it does not use the consumer protocol.
    pub(crate) fn consumers(&self, group: &str) -> Option<Changes> {
        let head = self.get(&keys::consumers(group))?;
        let prefix = key_of(group, MEMBER, &[]);
        let member = |key: Vec<u8>| (keys::name_in(&key[prefix.len() - 1..]), self.get::<Member>(&key));
        let members = self.keys(&prefix, |_| true).into_iter().map(member).collect();
        let subscriptions = self.subscriptions(group).into_iter().map(|(number, it)| (number, Some(it)));
        Some(Changes { head, members, subscriptions: subscriptions.collect() })
    }

    pub(super) fn store_consumers(&self, group: &str, changes: Changes, writes: &mut Writes) {
        let record = GroupRecord { protocol_type: PROTOCOL_TYPE.into(), ..GroupRecord::default() };
        self.store_group(group, record, writes);
        writes.put(keys::consumers(group), &changes.head);
        for (id, member) in changes.members {
            writes.0.insert(key_of(group, MEMBER, id.as_bytes()), member.as_ref().map(Writer::whole));
        }
        for (number, resolved) in changes.subscriptions {
            let key = key_of(group, SUBSCRIPTION, &number.to_be_bytes());
            writes.0.insert(key, resolved.as_ref().map(Writer::whole));
        }
    }

    pub(super) fn remove_consumers(&self, group: &str, writes: &mut Writes) {
        self.keys(&keys::consumers(group), |_| true).into_iter().for_each(|key| writes.remove(key));
    }

    /// Executes [`StoreGroup`](crate::Command::StoreGroup), which also ends the use of the consumer protocol.
    pub(super) fn store_classic_group(&self, group: &str, record: GroupRecord, writes: &mut Writes) {
        self.remove_consumers(group, writes);
        self.store_group(group, record, writes);
    }

    pub(crate) fn group_settings(&self, group: &str) -> GroupSettings {
        self.get(&keys::group_settings(group)).unwrap_or_default()
    }

    pub(crate) fn configured_groups(&self) -> Vec<(String, GroupSettings)> {
        let all = self.keys(&[keys::GROUP_SETTINGS], |_| true);
        all.iter().filter_map(|key| Some((keys::name_in(key), self.get(key)?))).collect()
    }

    /// As in Kafka, settings exist apart from their groups. As many names may have some as may have a group.
    pub(crate) fn check_room_for_settings(
        &self,
        group: &str,
        owner: Option<&Application>,
    ) -> Result<(), Error> {
        if !self.group_settings(group).is_empty() {
            return Ok(());
        }
        let used = self.count(keys::GROUP_SETTINGS);
        if let Some(owner) = owner {
            let held = || self.count_owned(owner, Resource::Group, &keys::group_settings(&owner.name));
            self.check_share(Limit::Groups, used, 1, held)?;
        }
        if used < self.limit(Limit::Groups) { Ok(()) } else { Err(Error::TooManyGroups) }
    }

    pub(super) fn configure_group(
        &self,
        group: &str,
        edits: &[(GroupSetting, Option<u32>)],
        writes: &mut Writes,
    ) {
        let mut settings = self.group_settings(group);
        for &(setting, value) in edits {
            settings.remove(&setting);
            settings.extend(value.map(|value| (setting, value)));
        }
        writes
            .0
            .insert(keys::group_settings(group), (!settings.is_empty()).then(|| Writer::whole(&settings)));
    }
}
