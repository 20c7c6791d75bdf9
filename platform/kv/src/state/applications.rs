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
        let is_protected =
            |directory: &&Directory| directory.has_closed_keyspaces() && self.meta.auth.is_enabled();
        let before = self.meta.directory.as_deref().filter(is_protected).ok_or(UNPROTECTED)?;
        let mut directory = before.clone();
        let mut applications = Applications::clone(self.meta.auth.applications());
        applications.change(change, &mut directory)?;
        if directory != *before {
            self.meta.directory = Some(Arc::new(directory));
        }
        Arc::make_mut(&mut self.meta.auth).set_applications(applications);
        Ok(Outcome::Auth)
    }

    pub(super) fn check_no_applications(&self) -> Result<(), Error> {
        self.meta.auth.applications().is_empty().then_some(()).ok_or(UNPROTECTED)
    }
}
