//! The state that all shards share: users, settings, functions, and the scripts of `SCRIPT LOAD`.
//!
//! A shard lists what it has, the first shard answers with the difference, and the shard adopts that unless
//! it has adopted another update since its list. So no update undoes a later one, whichever member brings it.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_table::{Edit, SYSTEM, Table, Value};
use sha2::{Digest, Sha256};

use crate::database::{Database, system_hash};
use crate::engine::Engine;
use crate::error::Result;
use crate::scripting::{catalog, texts};
use crate::session::Client;
use crate::settings::{Durability, SETTINGS_KEY, Settings};
use crate::shard_steps::{Inventory, Item, Revision, ShardReply, Update};
use crate::users::{self, Users};

const STRINGS: [&[u8]; 2] = [texts::FLUSHED, quorate_memcached::FLUSH_KEY];
const HASHES: [&[u8]; 5] = [users::KEY, SETTINGS_KEY, catalog::TEXTS, catalog::RECORDS, texts::TEXTS];

/// An update takes no further script once it has this size.
const UPDATE_BYTES: usize = 1 << 20;
const ITEM_WORK: usize = 4;

/// Returns a short string of the hidden database.
pub(super) fn system_string<'a>(table: &'a Table, key: &[u8]) -> Option<&'a [u8]> {
    if let Value::String(text) = table.get(SYSTEM, key)?.value { text.as_slice() } else { None }
}

/// Visits each item with its digest and its value.
fn visit_items(db: &Database, visit: &mut dyn FnMut(Item, Bytes, &[u8])) -> Result {
    for key in STRINGS {
        if let Some(value) = system_string(&db.table, key) {
            visit((key.into(), Bytes::new()), Bytes::copy_from_slice(value), value);
        }
    }
    let mut evaluated = BTreeSet::new();
    evaluated.extend(texts::evaluated_ids(db));
    for key in HASHES {
        for (field, value) in system_hash(&db.table, key).into_iter().flat_map(|hash| hash.iter()) {
            db.spend(ITEM_WORK)?;
            let item = (key.into(), Bytes::copy_from_slice(field));
            if key != texts::TEXTS {
                db.spend_bytes(value.len())?;
                visit(item, Bytes::copy_from_slice(&Sha256::digest(value)), value);
            } else if !evaluated.contains(field) {
                // A script's id is a digest already.
                visit(item, Bytes::new(), value);
            }
        }
    }
    Ok(())
}

fn write_item(db: &mut Database, key: &[u8], field: &[u8], value: Option<&[u8]>) -> Result {
    if key == texts::FLUSHED {
        while texts::drop_oldest(db).is_some() {}
    } else if key == texts::TEXTS {
        texts::unlist(db, field);
    }
    match value {
        Some(value) if STRINGS.contains(&key) => {
            db.write_in(SYSTEM, key, Edit::Put { value, expires_ms: None })
        }
        None if STRINGS.contains(&key) => db.write_in(SYSTEM, key, Edit::Delete),
        _ if !HASHES.contains(&key) => return Err("ERR the update is malformed".into()),
        Some(value) => db.set_system_field(key, field, value),
        None => db.write_in(SYSTEM, key, Edit::RemoveField(field)),
    }
    if system_hash(&db.table, key).is_some_and(|hash| hash.is_empty()) {
        db.write_in(SYSTEM, key, Edit::Delete);
    }
    Ok(())
}

impl Engine {
    /// Returns the revision of the first shard's shared state that this leader is known to have.
    pub fn shared_revision(&self) -> Option<Revision> {
        let changed_at = self.db.system_changed_at;
        match self.shard_role.is_further {
            true => self.sharding.adopted.filter(|adopted| adopted.1 == changed_at).map(|adopted| adopted.0),
            false => Some((self.epoch, changed_at)),
        }
    }

    pub(super) fn inventory(&self) -> Result<Inventory> {
        let mut inventory = Inventory { base: (self.epoch, self.sharding.updates), ..Inventory::default() };
        visit_items(&self.db, &mut |item, digest, _| _ = inventory.digests.insert(item, digest))?;
        Ok(inventory)
    }

    pub(super) fn compare(&self, Inventory { base, mut digests }: Inventory) -> Result<Update> {
        let mut update =
            Update { base, revision: (self.epoch, self.db.system_changed_at), ..Update::default() };
        // A first shard that has lost its state must not lock the clients out of the others.
        if self.users.all().is_empty() && digests.keys().any(|(key, _)| key == users::KEY) {
            return Ok(update);
        }
        let mut bytes = 0;
        visit_items(&self.db, &mut |item, digest, value| match digests.remove(&item) {
            Some(known) if known == digest => {}
            _ if item.0 == texts::TEXTS && bytes >= UPDATE_BYTES => update.is_partial = true,
            _ => {
                bytes += value.len();
                update.changes.push((item, Some(Bytes::copy_from_slice(value))));
            }
        })?;
        update.changes.extend(digests.into_keys().map(|item| (item, None)));
        Ok(update)
    }

    pub(super) fn adopt(&mut self, client: &mut Client, update: &Update) -> Result<ShardReply> {
        let adopted = self.sharding.adopted.map(|(revision, _)| revision);
        if update.base != (self.epoch, self.sharding.updates) {
            return Ok(if adopted >= Some(update.revision) { ShardReply::Done } else { ShardReply::Behind });
        }
        if !update.changes.is_empty() {
            self.db.spend(update.changes.len() * ITEM_WORK)?;
            let savepoint = self.db.savepoint();
            self.write_update(update).inspect_err(|_| self.db.roll_back(savepoint))?;
            self.on_adopted(client, update);
        }
        self.sharding.updates += u64::from(!update.changes.is_empty() || adopted != Some(update.revision));
        if update.is_partial {
            return Ok(ShardReply::Behind);
        }
        self.sharding.adopted = Some((update.revision, self.db.system_changed_at));
        Ok(ShardReply::Done)
    }

    fn write_update(&mut self, update: &Update) -> Result {
        for ((key, field), value) in &update.changes {
            write_item(&mut self.db, key, field, value.as_deref())?;
        }
        let is_volatile = |settings: &Settings| settings.durability == Durability::None;
        if self.db.table.len(0) > 0
            && is_volatile(&Settings::read(&self.db.table)) != is_volatile(&self.settings)
        {
            return Err("ERR only an empty shard can change to or from the durability 'none'".into());
        }
        Ok(())
    }

    fn on_adopted(&mut self, caller: &mut Client, update: &Update) {
        let changes = |wanted: &[u8]| update.changes.iter().any(|((key, _), _)| key == wanted);
        self.read_settings();
        if changes(catalog::TEXTS) {
            self.scripting.interpreter = None;
        }
        if changes(users::KEY) {
            let old = core::mem::replace(&mut self.users, Users::read(&self.db.table));
            self.users.log = old.log;
            self.users.changed_at = self.db.system_changed_at;
            let revoked = self.clients.values().flatten().filter(|client| self.is_revoked(client));
            for id in Vec::from_iter(revoked.map(|client| client.id)) {
                self.disconnect(caller, id);
            }
        }
    }
}
