//! Recognizes the large pushed messages that several clients share, so that their memory counts once.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::transit::{Charge, Transit};

/// Pushed messages from this size on are shared among their receivers. A smaller one is cheaper to copy than
/// to track.
pub const MIN_SHARED_BYTES: usize = 4 << 10;

/// The address and length of a buffer. They identify it for as long as it is held.
pub type Identity = (usize, usize);

pub fn identity(bytes: &Bytes) -> Identity {
    (bytes.as_ptr().addr(), bytes.len())
}

/// The large messages in the mailboxes and output buffers of a cache's clients.
#[derive(Clone, Default)]
pub struct Pushes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The number of each message's holders, and its charge while it is in any mailbox.
    held: BTreeMap<Identity, (usize, Weak<Charge>)>,
    duplicate_bytes: usize,
}

impl Pushes {
    /// Counts a holder of these bytes until they are dropped. Returns the charge that all holders share.
    pub fn hold(&self, bytes: &mut Bytes, transit: Transit<'_>) -> Arc<Charge> {
        let state = &mut *self.0.lock();
        let (holders, shared) = state.held.entry(identity(bytes)).or_default();
        if *holders > 0 {
            state.duplicate_bytes += bytes.len();
        }
        *holders += 1;
        let charge = shared.upgrade().unwrap_or_else(|| Arc::new(transit.charge(bytes.len())));
        *shared = Arc::downgrade(&charge);
        *bytes = Bytes::from_owner(Held { bytes: std::mem::take(bytes), pushes: self.clone() });
        charge
    }

    /// Returns by how much the sum of the clients' buffers overstates their memory.
    pub fn duplicate_bytes(&self) -> usize {
        self.0.lock().duplicate_bytes
    }
}

struct Held {
    bytes: Bytes,
    pushes: Pushes,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let state = &mut *self.pushes.0.lock();
        if let Some((holders @ 2.., _)) = state.held.get_mut(&identity(&self.bytes)) {
            *holders -= 1;
            state.duplicate_bytes -= self.bytes.len();
        } else {
            state.held.remove(&identity(&self.bytes));
        }
    }
}
