//! Who may use the keyspaces that have no users of their own, while the cluster's authentication is on.
//!
//! | an operator has | below level 8 | from level 8 on |
//! |---|---|---|
//! | closed them | the cluster's users | the cluster's users |
//! | set nothing | everybody | the cluster's users |
//! | opened them | everybody | everybody |

use crate::{Directory, levels};

impl Directory {
    /// Returns true if such keyspaces require the cluster's users, in a cluster at this level.
    pub fn are_keyspaces_closed(&self, level: u32) -> bool {
        self.has_closed_keyspaces || level >= levels::CLOSED_KEYSPACES && !self.has_open_keyspaces
    }

    /// Returns true if they have been closed explicitly.
    pub fn has_closed_keyspaces(&self) -> bool {
        self.has_closed_keyspaces
    }

    /// Returns true if they have been opened explicitly. That is not recorded below level 8.
    pub fn has_open_keyspaces(&self) -> bool {
        self.has_open_keyspaces
    }

    pub fn close_keyspaces(&mut self, is_closed: bool) {
        self.has_closed_keyspaces = is_closed;
        self.has_open_keyspaces = false;
    }

    pub fn open_keyspaces(&mut self) {
        self.has_closed_keyspaces = false;
        self.has_open_keyspaces = true;
    }
}
