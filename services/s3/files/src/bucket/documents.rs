//! A bucket's *documents*: named settings, which are part of its backups.
//!
//! Most are opaque to this crate. Those whose name begins with a colon are *system documents*. The bucket
//! interprets them, and each can be changed only by a command of its own.

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Writer};

use super::change::{Change, decode};
use super::keys;
use crate::error::Error;
use crate::system::is_system;

/// The name of the document that holds the bucket's object lock configuration, a [`Lock`](crate::Lock).
pub const LOCK: &str = ":lock";

/// The name of the document that holds the bucket's quota: the limit on its [bytes](crate::Query::Bytes).
pub const QUOTA: &str = ":quota";

impl Change<'_> {
    pub fn set_document(&mut self, name: &str, text: Option<Bytes>) -> Result<(), Error> {
        if is_system(name) {
            return Err(Error::ReservedName);
        }
        self.store_document(name, text);
        Ok(())
    }

    pub fn replace_document(
        &mut self,
        name: &str,
        expected: Option<&Bytes>,
        text: Option<Bytes>,
    ) -> Result<(), Error> {
        if self.get::<Bytes>(&keys::document(name))?.as_ref() != expected {
            return Err(Error::PreconditionFailed);
        }
        self.set_document(name, text)
    }

    pub fn system_document<T: Decode>(&self, name: &str) -> Result<Option<T>, Error> {
        decode(self.get(&keys::document(name))?)
    }

    pub fn set_system_document(&mut self, name: &str, value: Option<impl Encode>) {
        self.store_document(name, value.as_ref().map(Writer::whole));
    }

    fn store_document(&mut self, name: &str, text: Option<Bytes>) {
        match text {
            Some(text) => self.put(keys::document(name), &text),
            None => self.remove(keys::document(name)),
        }
    }
}
