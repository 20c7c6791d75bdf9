//! Writing, deleting and renaming objects, by S3's rules for versions. In S3, the *null version* is the
//! version without an id.
//!
//! | versioning | a new version | the previous version |
//! |---|---|---|
//! | off | is the null version; a delete leaves nothing | is removed |
//! | enabled | has a number; a delete writes a delete marker | stays |
//! | suspended | is the null version; a delete writes a delete marker | stays, but an earlier null version is removed |
//!
//! Apart from these cases, a version is removed only by a delete that names it, and only if the delete's
//! condition holds for it when the command is applied. Every removal goes through [`Change::erase`], which
//! refuses a locked version.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::change::Change;
use super::keys;
use crate::command::{Changed, Condition, Delete, NewObject, Operation};
use crate::error::Error;
use crate::limits::{MAX_KEY_BYTES, MAX_OPERATIONS, MAX_RENAMED};
use crate::lock::Clearance;
use crate::object::{Attributes, Content, Object, Summary, VersionId, Versioning};
use crate::system::{ACL, is_replaceable};

/// An object version, with its key in the store.
type Stored = (Vec<u8>, Object);

impl Condition {
    /// Evaluates the condition for an object, or for a missing object.
    ///
    /// # Errors
    /// Returns `NoSuchKey` if the condition needs an object and there is none. Returns `PreconditionFailed`
    /// if the object does not meet the condition.
    pub fn check(&self, object: Option<&Summary>) -> Result<(), Error> {
        let is_named = |version: &Summary| *self == Condition::Sequence(version.sequence);
        let holds = match (self, object.filter(|version| !version.is_delete_marker || is_named(version))) {
            (Condition::Always, _) | (Condition::Absent, None) | (Condition::Exists, Some(_)) => true,
            (Condition::Absent, Some(_)) => false,
            (Condition::Matches(etags), Some(object)) => etags.contains(&object.etag),
            (Condition::Sequence(sequence), Some(object)) => *sequence == object.sequence,
            (_, None) => return Err(Error::NoSuchKey),
        };
        if holds { Ok(()) } else { Err(Error::PreconditionFailed) }
    }
}

pub fn check_key(name: &[u8]) -> Result<(), Error> {
    if (1..=MAX_KEY_BYTES).contains(&name.len()) { Ok(()) } else { Err(Error::InvalidKey) }
}

impl Change<'_> {
    pub fn operate(&mut self, mut operations: Vec<Operation>) -> Result<Vec<Changed>, Error> {
        if operations.pop_if(|last| *last == Operation::MarkCompound).is_some() {
            self.put(keys::BEFORE_COMPOUND.into(), &self.revision());
        }
        self.each(operations, |change, operation| match operation {
            Operation::Put { key, object, condition } => {
                change.write(key.as_bytes(), Some(object), &condition)
            }
            Operation::Delete(delete) => change.delete(&delete, Clearance::default()),
            Operation::DeleteRetained { delete, clearance } => change.delete(&delete, clearance),
            Operation::Rename { from, to, source, condition } => {
                change.rename(from.as_bytes(), to.as_bytes(), &source, &condition)
            }
            Operation::RenameFolder { from, to, must_be_new } => {
                change.rename_folder(from.as_bytes(), to.as_bytes(), must_be_new)
            }
            Operation::Check { key, condition } => {
                let latest = change.get(&keys::latest(key.as_bytes()))?;
                condition.check(latest.as_ref()).map(|()| Changed::default())
            }
            Operation::SetTags { key, version, tags } => change.set_tags(&key, version, tags),
            Operation::SetSystemAttribute { name, .. } if !is_replaceable(&name) => Err(Error::ReservedName),
            Operation::SetSystemAttribute { key, version, name, value } => {
                change.edit(&key, version, |attributes| attributes.set_system(&name, value))
            }
            Operation::SetRetention { key, version, retention, clearance } => {
                change.set_retention(&key, version, retention, clearance)
            }
            Operation::SetLegalHold { key, version, is_on } => change.set_legal_hold(&key, version, is_on),
            Operation::CheckAttributes { key, version, sequence, tags, acl } => {
                let (_, Object { summary, attributes, .. }) = change.find_object(&key, version)?;
                let is_unchanged = summary.sequence == sequence
                    && attributes.tags == tags
                    && attributes.system(ACL) == acl.as_deref();
                is_unchanged.then(Changed::default).ok_or(Error::PreconditionFailed)
            }
            Operation::MarkCompound => Ok(Changed::default()),
            Operation::CheckVersioning => {
                let is_enabled = change.settings.versioning == Versioning::Enabled;
                is_enabled.then(Changed::default).ok_or(Error::PreconditionFailed)
            }
            Operation::CheckUnchanged { key, sequence, tags } => {
                let latest: Object = change.get(&keys::latest(key.as_bytes()))?.ok_or(Error::NoSuchKey)?;
                let is_unchanged = latest.summary.sequence == sequence && latest.attributes.tags == tags;
                is_unchanged.then(Changed::default).ok_or(Error::PreconditionFailed)
            }
        })
    }

    /// Executes each delete independently. A delete that is refused has written nothing,
    /// so the others can continue.
    pub fn delete_each(&mut self, deletes: Vec<Delete>) -> Result<Vec<(Changed, Option<Error>)>, Error> {
        self.each(deletes, |change, delete| match change.delete(&delete, Clearance::default()) {
            Ok(changed) => Ok((changed, None)),
            Err(Error::Damaged) => Err(Error::Damaged),
            Err(error) => Ok((Changed::default(), Some(error))),
        })
    }

    pub fn each<T, R>(
        &mut self,
        operations: Vec<T>,
        operate: impl Fn(&mut Self, T) -> Result<R, Error>,
    ) -> Result<Vec<R>, Error> {
        if operations.len() > MAX_OPERATIONS {
            return Err(Error::TooLarge);
        }
        let results = operations.into_iter().zip(0..).map(|(operation, position)| {
            self.position = position;
            operate(self, operation)
        });
        results.collect()
    }

    pub fn changed(&self, version: &Summary) -> Changed {
        Changed {
            version: (self.settings.versioning != Versioning::Off).then(|| version.version()),
            is_delete_marker: version.is_delete_marker,
            modified_ms: self.time_ms,
            moved: 0,
        }
    }

    /// Writes `new` as the latest version of the key `name`. If `new` is `None`, deletes the object instead.
    pub fn write(
        &mut self,
        name: &[u8],
        mut new: Option<NewObject>,
        condition: &Condition,
    ) -> Result<Changed, Error> {
        check_key(name)?;
        let (key, versioning) = (keys::latest(name), self.settings.versioning);
        let old: Option<Object> = self.get(&key)?;
        condition.check(old.as_ref().map(|old| &old.summary))?;
        if let Some(new) = &mut new {
            self.lock_new_version(&mut new.attributes)?;
        }
        if let Some(old) = old {
            if old.summary.is_null && versioning != Versioning::Enabled {
                self.erase(name, (key.clone(), old), Clearance::default())?;
            } else {
                self.remove(key.clone());
                self.put_noncurrent(name, &old)?;
            }
        }
        if versioning == Versioning::Suspended
            && let Some(null) = self.find(name, VersionId::Null)?
        {
            self.erase(name, null, Clearance::default())?;
        }
        let object = self.version_of(new);
        self.refer(object.content.blobs(), 1);
        match object.summary.is_delete_marker {
            false => self.put(key, &object),
            true if versioning == Versioning::Off => return Ok(Changed::default()),
            true => self.put_noncurrent(name, &object)?,
        }
        Ok(self.changed(&object.summary))
    }

    fn version_of(&self, new: Option<NewObject>) -> Object {
        let is_delete_marker = new.is_none();
        let NewObject { etag, attributes, content } = new.unwrap_or_else(|| NewObject {
            etag: String::new(),
            attributes: Attributes::default(),
            content: Content::Inline(Bytes::new()),
        });
        let summary = Summary {
            sequence: self.sequence(),
            size: attributes.size_of(&content),
            modified_ms: self.time_ms,
            etag,
            is_null: self.settings.versioning != Versioning::Enabled,
            is_delete_marker,
        };
        Object { summary, attributes, content }
    }

    fn find(&mut self, name: &[u8], version: VersionId) -> Result<Option<Stored>, Error> {
        let at = |change: &Self, key: Vec<u8>| {
            let object = change.get::<Object>(&key)?.filter(|object| object.summary.version() == version);
            Ok(object.map(|object| (key, object)))
        };
        if let Some(latest) = at(self, keys::latest(name))? {
            return Ok(Some(latest));
        }
        let sequence = match version {
            VersionId::Number(sequence) => Some(sequence),
            VersionId::Null => self.noncurrent_null(name)?,
        };
        sequence.map_or(Ok(None), |sequence| at(self, keys::noncurrent(name, sequence)))
    }

    /// Removes a version for good. If it is locked, fails without having written anything.
    pub fn erase(&mut self, name: &[u8], (key, object): Stored, clearance: Clearance) -> Result<(), Error> {
        if object.attributes.is_locked(clearance) {
            return Err(Error::Locked);
        }
        self.refer(object.content.blobs(), -1);
        if key != keys::latest(name) {
            return self.remove_noncurrent(name, &object.summary);
        }
        self.remove(key);
        Ok(())
    }

    fn delete(
        &mut self,
        Delete { key, version, condition }: &Delete,
        clearance: Clearance,
    ) -> Result<Changed, Error> {
        let name = key.as_bytes();
        let Some(version) = *version else { return self.write(name, None, condition) };
        let found = self.find(name, version)?;
        condition.check(found.as_ref().map(|(_, object)| &object.summary))?;
        let Some(found) = found else {
            let version = (self.settings.versioning != Versioning::Off).then_some(version);
            return Ok(Changed { version, ..Changed::default() });
        };
        let changed = self.changed(&found.1.summary);
        self.erase(name, found, clearance)?;
        // If the key has no latest object now, promote its newest remaining version,
        // unless that is a delete marker.
        if self.get::<Summary>(&keys::latest(name))?.is_none()
            && let Some(key) = self.keys(&keys::of_name(keys::NONCURRENT, name), 1).pop()
            && let Some(object) = self.get::<Object>(&key)?.filter(|object| !object.summary.is_delete_marker)
        {
            self.remove_noncurrent(name, &object.summary)?;
            self.put(keys::latest(name), &object);
        }
        Ok(changed)
    }

    fn rename(
        &mut self,
        from: &[u8],
        to: &[u8],
        source: &Condition,
        condition: &Condition,
    ) -> Result<Changed, Error> {
        if from == to {
            return Err(Error::Overlap);
        }
        let Object { summary, mut attributes, content } =
            self.get(&keys::latest(from))?.ok_or(Error::NoSuchKey)?;
        attributes.set_retention(None);
        attributes.set_legal_hold(None);
        self.write(from, None, source)?;
        let changed =
            self.write(to, Some(NewObject { etag: summary.etag, attributes, content }), condition)?;
        self.moved += 1;
        Ok(Changed { moved: 1, ..changed })
    }

    fn rename_folder(&mut self, from: &[u8], to: &[u8], must_be_new: bool) -> Result<Changed, Error> {
        if from.starts_with(to) || to.starts_with(from) {
            return Err(Error::Overlap);
        }
        let most = MAX_RENAMED.saturating_sub(self.moved);
        let found = self.keys(&keys::latest(from), most + 1);
        match found.len() {
            0 => return Err(Error::NoSuchKey),
            _ if must_be_new && self.has_any(&keys::latest(to)) => return Err(Error::PreconditionFailed),
            count if count > most => return Err(Error::TooLarge),
            _ => {}
        }
        for name in found.iter().map(|key| &key[1..]) {
            self.rename(name, &[to, &name[from.len()..]].concat(), &Condition::Always, &Condition::Always)?;
        }
        Ok(Changed { modified_ms: self.time_ms, moved: found.len() as u32, ..Changed::default() })
    }

    pub fn set_tags(
        &mut self,
        name: &str,
        version: Option<VersionId>,
        tags: Vec<(String, String)>,
    ) -> Result<Changed, Error> {
        self.edit(name, version, |attributes| attributes.tags = tags)
    }

    /// Changes the attributes of a version in place.
    pub fn edit(
        &mut self,
        name: &str,
        version: Option<VersionId>,
        edit: impl FnOnce(&mut Attributes),
    ) -> Result<Changed, Error> {
        let (key, mut object) = self.find_object(name, version)?;
        edit(&mut object.attributes);
        self.put(key, &object);
        Ok(self.changed(&object.summary))
    }

    /// Returns the named version, or else the latest. A delete marker counts as no object.
    pub fn find_object(&mut self, name: &str, version: Option<VersionId>) -> Result<Stored, Error> {
        let latest = keys::latest(name.as_bytes());
        let (key, object) = match version {
            Some(version) => self.find(name.as_bytes(), version)?.ok_or(Error::NoSuchVersion)?,
            None => self.get(&latest)?.map(|object| (latest, object)).ok_or(Error::NoSuchKey)?,
        };
        if object.summary.is_delete_marker {
            return Err(Error::NoSuchKey);
        }
        Ok((key, object))
    }
}
