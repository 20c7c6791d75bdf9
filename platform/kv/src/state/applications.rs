//! Applies the changes of applications, which concern both the users and the directory.
//!
//! Invariant: while there are applications, even in the trash, authentication is on and keyspaces are closed.

use alloc::sync::Arc;

use quorate_directory::Directory;

use super::State;
use crate::Error;
use crate::application::{ApplicationChange, Applications, Refusal};
use crate::outcome::Outcome;
use crate::storage::Storage;

const UNPROTECTED: Error = Error::Application(Refusal::Unprotected);

impl<S: Storage> State<S> {
    pub(super) fn change_application(&mut self, change: &ApplicationChange) -> Result<Outcome, Error> {
        if !self.closes_keyspaces() {
            return Err(UNPROTECTED);
        }
        let mut directory = self.meta.directory.as_deref().map_or_else(Directory::default, Directory::clone);
        directory.close_keyspaces(true);
        let mut applications = Applications::clone(self.meta.auth.applications());
        applications.change(change, &mut directory)?;
        if self.meta.directory.as_deref() != Some(&directory) {
            self.meta.directory = Some(Arc::new(directory));
        }
        Arc::make_mut(&mut self.meta.auth).set_applications(applications);
        Ok(Outcome::Auth)
    }

    pub(super) fn check_no_applications(&self) -> Result<(), Error> {
        self.meta.auth.applications().is_empty().then_some(()).ok_or(UNPROTECTED)
    }
}
