//! What the directory records about the administration of the whole cluster.

use crate::Directory;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Administration {
    /// True once the cluster has been given the `root` of `quorate init`.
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

    /// Returns true if the cluster has set its number of replicas itself, and no operator has since.
    pub fn has_automatic_replicas(&self) -> bool {
        self.has_automatic_replicas
    }

    /// Sets that mark, when a stored directory is loaded.
    pub fn mark_replicas_as_automatic(&mut self) {
        self.has_automatic_replicas = true;
    }

    /// Returns true if the cluster may raise its number of replicas by itself. A default never overrides what
    /// an operator has chosen: neither a number, nor an erasure code that the new number would rule out.
    pub fn can_raise_replicas(&self, replicas: u32) -> bool {
        self.replicas.is_none()
            && self.erasure.code.is_none_or(|code| u32::from(code.parity()) + 1 >= replicas)
    }

    pub(crate) fn raise_replicas(&mut self, replicas: u32) {
        if self.can_raise_replicas(replicas) {
            self.set_default_replicas(replicas);
            self.has_automatic_replicas = true;
        }
    }
}
