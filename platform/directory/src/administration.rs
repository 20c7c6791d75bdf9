//! What the directory records about the administration of the whole cluster.

use crate::Directory;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Administration {
    /// True once the cluster has been given the defaults of `quorate init`.
    pub is_initialized: bool,
    /// How long the trash keeps what is deleted. 0 means that deletions are final.
    pub trash_retention_ms: u64,
    /// When the last complete backup began, in milliseconds since the Unix epoch; 0 if there was none.
    pub last_backup_ms: u64,
}

impl Directory {
    pub fn administration(&self) -> Administration {
        self.administration
    }

    /// Replaces the record, when a stored directory is loaded.
    pub fn set_administration(&mut self, administration: Administration) {
        self.administration = administration;
    }
}
