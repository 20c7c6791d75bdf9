//! The state machine of a group, and what it writes as bytes.

use bytes::Bytes;
use prost::Message;
use quorate_api::convert::response;
use quorate_api::proto::etcdserverpb as pb;
use quorate_keyspace::{Codec, Keyspace};
use quorate_kv::{Command, Principal, State, Txn, TxnOutcome};
use quorate_protocol::Levels;
use quorate_storage::{StorageError, Store};
use quorate_wire::{Request, decode_request, encode_request};

use super::StateFiles;
use crate::node::groups::GroupId;

pub type StateMachine = Keyspace<Store, Encodings>;

pub struct Encodings;

impl Codec for Encodings {
    fn decode_txn(payload: &Bytes) -> Option<Txn> {
        match decode_request(payload.clone()).ok()?.command {
            Command::Txn(txn) => Some(*txn),
            _ => None,
        }
    }

    /// A [`pb::TxnResponse`]. The same on all members, so its header has the revision only.
    fn encode_result(revision: i64, outcome: TxnOutcome) -> Bytes {
        let header = pb::ResponseHeader { revision, ..Default::default() };
        response::txn(header, outcome).encode_to_vec().into()
    }

    fn decode_command(entry: &Bytes) -> Option<(Principal, Command)> {
        let Request { principal, command, .. } = decode_request(entry.clone()).ok()?;
        Some((principal, command))
    }
}

/// What [`Encodings::decode_txn`] reads. `None` if it is nested too deep.
pub fn encode_txn(txn: Txn) -> Option<Bytes> {
    encode_request(Levels::OWN.min, 0, 0, &Command::Txn(Box::new(txn))).ok()
}

/// Load a group's state from its store.
///
/// # Errors
/// [`StorageError::Damaged`].
pub fn restore(id: GroupId, files: &StateFiles, store: Store) -> Result<StateMachine, StorageError> {
    let damaged = |malformed: quorate_protocol::codec::Malformed| StorageError::Damaged {
        path: files.directory.clone(),
        what: malformed.to_string(),
    };
    Keyspace::restore(id, State::restore(store)).map_err(damaged)
}
