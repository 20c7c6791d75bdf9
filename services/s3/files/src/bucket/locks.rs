//! Sets the [locks](crate::lock) of a bucket and its versions. They are enforced by [`Change::erase`].
//!
//! A bucket with a lock configuration always has versioning enabled. So no write replaces a version, and a
//! delete or a rename that names no version only adds a delete marker.

use super::change::Change;
use super::documents::LOCK;
use crate::command::Changed;
use crate::error::Error;
use crate::lock::{Clearance, Lock, Retention};
use crate::object::{Attributes, VersionId, Versioning};

impl Change<'_> {
    fn lock(&self) -> Result<Option<Lock>, Error> {
        if self.settings.versioning == Versioning::Enabled { self.system_document(LOCK) } else { Ok(None) }
    }

    pub fn set_lock(&mut self, lock: Lock) -> Result<(), Error> {
        if self.settings.versioning != Versioning::Enabled {
            return Err(Error::LockNeedsVersioning);
        }
        self.set_system_document(LOCK, Some(lock));
        Ok(())
    }

    pub fn set_versioning(&mut self, versioning: Versioning) -> Result<(), Error> {
        if versioning != Versioning::Enabled && self.lock()?.is_some() {
            return Err(Error::LockNeedsVersioning);
        }
        self.settings.versioning = match (self.settings.versioning, versioning) {
            (Versioning::Enabled | Versioning::Suspended, Versioning::Off) => Versioning::Suspended,
            _ => versioning,
        };
        Ok(())
    }

    /// Gives a new version the bucket's default retention, unless it has its own.
    pub fn lock_new_version(&self, attributes: &mut Attributes) -> Result<(), Error> {
        let has_retention = attributes.retention().is_some();
        match self.lock()? {
            None if has_retention || attributes.legal_hold().is_some() => return Err(Error::NoLock),
            Some(Lock { default: Some(default) }) if !has_retention => {
                attributes.set_retention(Some(default.starting_at(self.time_ms)));
            }
            _ => {}
        }
        Ok(())
    }

    pub fn set_retention(
        &mut self,
        name: &str,
        version: Option<VersionId>,
        retention: Option<Retention>,
        clearance: Clearance,
    ) -> Result<Changed, Error> {
        self.lock()?.ok_or(Error::NoLock)?;
        let (_, object) = self.find_object(name, version)?;
        if object.attributes.retention().is_some_and(|old| !old.may_become(retention, clearance)) {
            return Err(Error::Locked);
        }
        self.edit(name, version, |attributes| attributes.set_retention(retention))
    }

    pub fn set_legal_hold(
        &mut self,
        name: &str,
        version: Option<VersionId>,
        is_on: bool,
    ) -> Result<Changed, Error> {
        self.lock()?.ok_or(Error::NoLock)?;
        self.edit(name, version, |attributes| attributes.set_legal_hold(Some(is_on)))
    }
}
