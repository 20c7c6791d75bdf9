//! Gathers the writes of a command, which reach the store together.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Encode, Writer};

/// The writes of one command; `None` removes a key.
#[derive(Default)]
pub(super) struct Writes(pub BTreeMap<Vec<u8>, Option<Bytes>>);

impl Writes {
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: &impl Encode) {
        self.put_bytes(key.into(), Writer::whole(value));
    }

    pub fn put_bytes(&mut self, key: Vec<u8>, value: Bytes) {
        self.0.insert(key, Some(value));
    }

    pub fn remove(&mut self, key: Vec<u8>) {
        self.0.insert(key, None);
    }
}
