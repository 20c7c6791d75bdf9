//! Property **Rights**: a user's request is carried out if and only if the user has the permissions for it at
//! the request's position in the log.
//!
//! The checker's model of permissions is as simple as possible. It has one restricted user, and tracks which
//! keys that user's role may read and write.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_checker::Violation;
use quorate_keyspace::Executed;
use quorate_kv::{AuthChange, Command, Error, KeyRange, Op};

/// The name of the user with all permissions, and of its role.
pub const ROOT: &str = "root";
/// The name of the user with restricted permissions, and of its role.
pub const GUEST: &str = "guest";

#[derive(Clone, Debug, Default)]
struct Model {
    is_enabled: bool,
    has_role: bool,
    keys: BTreeSet<Bytes>,
}

/// Checks that one keyspace enforces the permissions of its users.
#[derive(Default)]
pub struct Rights {
    /// The history of the permissions. Each version is stored under the log index at which it took effect.
    models: BTreeMap<u64, Model>,
    /// The proposals of the user `GUEST`, each identified by the proposing node's id and the proposal's
    /// number.
    of_guest: BTreeSet<(u64, u64)>,
}

impl Rights {
    pub fn proposed(&mut self, user: &str, origin: u64, number: u64) {
        if user == GUEST {
            self.of_guest.insert((origin, number));
        }
    }

    pub fn executed(
        &mut self,
        index: u64,
        Executed { request, applied }: &Executed,
    ) -> Result<(), Violation> {
        let keys = match &request.command {
            Command::Put(put) => vec![&put.key],
            Command::DeleteRange(delete) => vec![&delete.range.key],
            Command::Txn(txn) => txn
                .success
                .iter()
                .filter_map(|op| if let Op::Put(put) = op { Some(&put.key) } else { None })
                .collect(),
            Command::Auth(change) if applied.outcome.is_ok() => {
                self.change(index, change);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let user = if self.of_guest.contains(&(request.origin, request.request)) { GUEST } else { ROOT };
        self.check(user, index, &keys, applied.outcome.as_ref().err())
    }

    /// Checks a read that a replica serves after applying the log up to `index`. Only the first key of
    /// `range` is checked. That suffices because, whenever a simulated client reads several keys, the first
    /// key is one that the guest may never read.
    pub fn read(
        &self,
        user: &str,
        index: u64,
        range: &KeyRange,
        error: Option<&Error>,
    ) -> Result<(), Violation> {
        self.check(user, index, &[&range.key], error)
    }

    fn change(&mut self, index: u64, change: &AuthChange) {
        let mut model = self.models.values().next_back().cloned().unwrap_or_default();
        match change {
            AuthChange::Enable => model.is_enabled = true,
            AuthChange::Disable => model.is_enabled = false,
            AuthChange::UserGrantRole { user, .. } if user == GUEST => model.has_role = true,
            AuthChange::UserRevokeRole { .. } => model.has_role = false,
            AuthChange::RoleGrantPermission { permission, .. } => {
                _ = model.keys.insert(permission.range.key.clone())
            }
            AuthChange::RoleRevokePermission { range, .. } => _ = model.keys.remove(&range.key),
            _ => {}
        }
        self.models.insert(index, model);
    }

    fn check(&self, user: &str, index: u64, keys: &[&Bytes], error: Option<&Error>) -> Result<(), Violation> {
        let model =
            self.models.range(..=index).next_back().map(|(_, model)| model).filter(|model| model.is_enabled);
        let may = user == ROOT
            || model.is_none_or(|model| model.has_role && keys.iter().all(|key| model.keys.contains(*key)));
        let wrong = match error {
            None if !may => "is served",
            Some(Error::PermissionDenied) if may => "is denied",
            _ => return Ok(()),
        };
        Err(Violation::new(
            "Rights",
            format!("at index {index}, {user} asks for {keys:?} and {wrong}: {model:?}"),
        ))
    }
}
