//! Moves an application's committed offsets, settings of groups and transactional ids into and out of the
//! trash.
//!
//! Their keys move behind a prefix with the application's id. So nothing expires in the trash, and a later
//! application of the same name inherits nothing. The members of its groups stay until their sessions end.

use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::Storage;
use quorate_kv::application::Resource;

use super::keys;
use super::state::ShardState;
use super::transactions::Stored;
use super::writes::Writes;
use crate::command::{Disposal, OwnerMove};
use crate::group::Offset;

impl<S: Storage> ShardState<S> {
    pub(super) fn move_owned(&self, step: &OwnerMove, writes: &mut Writes) {
        let key = keys::numbered(keys::OWNER_MOVE, step.id);
        let version = (step.generation, step.disposal);
        if self.get::<(u64, Disposal)>(&key).is_some_and(|last| last >= version) {
            return;
        }
        writes.put(key, &version);
        let prefix = keys::numbered(keys::TRASHED, step.id);
        if step.disposal == Disposal::Trash {
            return self.trash_owned(&step.name, &prefix, writes);
        }
        for key in self.keys(&prefix, |_| true) {
            if step.disposal == Disposal::Restore {
                self.restore_owned(&key, &key[prefix.len()..], writes);
            }
            writes.remove(key);
        }
    }

    fn trash_owned(&self, owner: &str, prefix: &[u8], writes: &mut Writes) {
        let owns =
            |resource: Resource, name: &[u8]| resource.is_owned_by(owner, &String::from_utf8_lossy(name));
        let groups = self.offset_bytes_by_group.keys().filter(|name| owns(Resource::Group, name));
        let groups = Vec::from_iter(groups.map(|name| String::from_utf8_lossy(name).into_owned()));
        let mut owned = self.keys(&keys::group_settings(owner), |key| owns(Resource::Group, &key[1..]));
        // An active transaction stays, because its coordinator must end it.
        owned.extend(self.keys(&keys::transaction(owner), |key| {
            owns(Resource::Transaction, &key[1..])
                && self.get::<Stored>(key).is_some_and(|it| !it.0.phase.is_active())
        }));
        for group in groups {
            for key in self.keys(&keys::offsets(&group), |_| true) {
                self.cancel_expiry(&group, keys::partition_in(&key).unwrap_or_default().topic, writes);
                owned.push(key);
            }
        }
        for key in owned {
            writes.0.insert([prefix, &key].concat(), self.value(&key));
            writes.remove(key);
        }
    }

    /// The application's own offset or setting replaces one that another client has stored meanwhile. A
    /// transactional id that is in use again stays as it is.
    fn restore_owned(&self, trashed: &[u8], key: &[u8], writes: &mut Writes) {
        match key.first() {
            Some(&keys::OFFSET) => {
                if let Some((group, partition)) = keys::group_in(key).zip(keys::partition_in(key)) {
                    let offsets = [(partition, self.get::<Offset>(trashed))].into();
                    self.set_offsets(&String::from_utf8_lossy(group), offsets, writes);
                }
            }
            Some(&keys::TRANSACTION) if self.value(key).is_some() => {}
            _ => _ = writes.0.insert(key.to_vec(), self.value(trashed)),
        }
    }
}
