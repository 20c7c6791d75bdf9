//! Views of the type that a command expects. Each is `None` for an absent key, and fails for another type.

use quorate_table::{Edit, Hash, List, SYSTEM, Set, SortedSet, Stream, Table, Text, Type, Value};

use super::Database;
use crate::error::{Result, WRONG_TYPE};

macro_rules! accessor {
    ($name:ident, $Variant:ident, $View:ty) => {
        pub fn $name(&self, key: &[u8]) -> Result<Option<$View>> {
            match self.get(key) {
                Some(Value::$Variant(view)) => Ok(Some(view)),
                Some(_) => Err(WRONG_TYPE),
                None => Ok(None),
            }
        }
    };
}

impl Database {
    accessor!(string, String, Text<'_>);
    accessor!(list, List, List<'_>);
    accessor!(hash, Hash, Hash<'_>);
    accessor!(set, Set, Set<'_>);
    accessor!(sorted_set, SortedSet, SortedSet<'_>);
    accessor!(stream, Stream, &Stream);

    pub fn create_if_absent(&mut self, key: &[u8], kind: Type) {
        if self.get(key).is_none() {
            self.write(key, Edit::Create(kind));
        }
    }

    /// Returns the collection from which a command pops. The pop cannot be undone if the key may have expired
    /// by then.
    pub fn source_of_pop(&self, key: &[u8], kind: Type) -> Result<Option<Value<'_>>> {
        let Some(entry) = self.entry(key) else { return Ok(None) };
        if entry.value.kind() != kind {
            return Err(WRONG_TYPE);
        }
        self.has_expiring_pop.update(|has| has || entry.expires_ms.is_some());
        Ok(Some(entry.value))
    }

    /// Deletes a collection that has lost its last element. Strings and streams may be empty.
    pub fn delete_if_empty(&mut self, key: &[u8]) {
        let is_empty = match self.table.get(self.selected, key).map(|entry| entry.value) {
            Some(Value::List(list)) => list.is_empty(),
            Some(Value::Hash(hash)) => hash.as_of(self.conditions.time.expiry_ms).is_empty(),
            Some(Value::Set(set)) => set.is_empty(),
            Some(Value::SortedSet(set)) => set.is_empty(),
            _ => false,
        };
        if is_empty {
            self.write(key, Edit::Delete);
        }
    }

    /// Sets a field of a hash in the hidden database.
    pub fn set_system_field(&mut self, key: &[u8], field: &[u8], value: &[u8]) {
        if system_hash(&self.table, key).is_none() {
            self.write_in(SYSTEM, key, Edit::Create(Type::Hash));
        }
        self.write_in(SYSTEM, key, Edit::SetField { field, value });
    }
}

pub fn system_hash<'a>(table: &'a Table, key: &[u8]) -> Option<Hash<'a>> {
    if let Value::Hash(hash) = table.get(SYSTEM, key)?.value { Some(hash) } else { None }
}
