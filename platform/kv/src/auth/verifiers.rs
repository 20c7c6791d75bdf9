//! The SCRAM verifiers that may follow the hash in a user's stored password, from level 7 on. Their content
//! is opaque here; `quorate-scram` reads and writes it.

use alloc::sync::Arc;

use bytes::Bytes;

use super::{Auth, Secret};
use crate::Error;

const MARKER: &[u8] = b"\nSCRAM-";

impl Secret {
    /// Like [`LOCKED`](Self::LOCKED), but the verifiers that follow it serve only logins with SCRAM.
    pub const SCRAM_ONLY: Secret = Secret(Bytes::from_static(b"!!"));

    /// Returns false if a marker stands in place of the hash.
    pub fn has_hash(&self) -> bool {
        !self.0.starts_with(&Secret::LOCKED.0)
    }

    fn hash_bytes(&self) -> usize {
        self.0.windows(MARKER.len()).position(|it| it == MARKER).unwrap_or(self.0.len())
    }

    /// Returns the hash alone, as etcd and earlier releases store it.
    pub fn without_verifiers(&self) -> Secret {
        Secret(self.0.slice(..self.hash_bytes()))
    }

    /// Returns all that follows the hash.
    pub fn verifiers(&self) -> &[u8] {
        &self.0[self.hash_bytes()..]
    }
}

impl Auth {
    pub fn remove_verifiers(&mut self) {
        for user in self.users.values_mut().map(Arc::make_mut) {
            user.password = user.password.as_ref().map(Secret::without_verifiers);
        }
    }

    pub(super) fn add_verifiers(&mut self, name: &str, password: &Secret) -> Result<(), Error> {
        let user = self.users.get_mut(name).ok_or(Error::UserNotFound)?;
        if user.password != Some(password.without_verifiers()) {
            return Err(Error::AuthRevisionOld);
        }
        Arc::make_mut(user).password = Some(password.copy());
        Ok(())
    }
}
