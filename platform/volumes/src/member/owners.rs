//! Finds the groups that own blobs: the directory names them, and the host provides a handle to each.

use alloc::boxed::Box;
use alloc::vec::Vec;

use quorate_directory::{Directory, GroupKind, levels};

use super::volumes::Volumes;
use crate::blob::BlobId;
use crate::error::Error;
use crate::owner::Owner;

/// An owner that the directory lists. If the host has no handle to it, every request fails with
/// `Error::Unavailable`.
pub(super) struct OwnerHandle {
    pub id: u32,
    owner: Option<Box<dyn Owner>>,
}

/// Returns the kind, name and id of every owner. The name lacks the prefix that the directory adds for the
/// kind.
pub(super) fn owners_in(directory: &Directory) -> impl Iterator<Item = (GroupKind, &str, u32)> {
    let kinds = GroupKind::ALL.into_iter().filter(|kind| kind.owns_blobs());
    kinds.flat_map(|kind| directory.of_kind(kind).map(move |(name, entry)| (kind, name, entry.id)))
}

impl Volumes {
    /// Returns all owners in this member's directory.
    pub(super) fn known_owners(&self) -> Vec<OwnerHandle> {
        let directory = self.host.directory();
        let handle = |(kind, name, id)| OwnerHandle { id, owner: self.host.owner(kind, name, id) };
        owners_in(&directory).map(handle).collect()
    }

    pub(super) fn owner(&self, id: u32) -> Option<Box<dyn Owner>> {
        let directory = self.host.directory();
        let (kind, name, _) = owners_in(&directory).find(|(.., owner)| *owner == id)?;
        self.host.owner(kind, name, id)
    }

    pub(super) fn is_owner(&self, id: u32) -> bool {
        owners_in(&self.host.directory()).any(|(.., owner)| owner == id)
    }
}

impl OwnerHandle {
    /// Returns the owner's count of changes, and its epoch. The count is `None` if the cluster's level is too
    /// low to support it.
    pub async fn changes(&mut self, level: u32) -> Result<(Option<u64>, u32), Error> {
        if level < levels::BLOB_CHANGES {
            return Ok((None, self.owner()?.epoch().await?));
        }
        let (changes, epoch) = self.owner()?.changes().await?;
        Ok((Some(changes), epoch))
    }

    pub fn local_changes(&self) -> Option<u64> {
        self.owner.as_ref()?.local_changes()
    }

    pub async fn blobs(
        &mut self,
        volumes: Vec<u32>,
        after: Option<BlobId>,
    ) -> Result<Vec<(BlobId, u32)>, Error> {
        self.owner()?.blobs(volumes, after).await
    }

    pub async fn unlisted(&mut self, blobs: Vec<BlobId>) -> Result<(Vec<BlobId>, u32), Error> {
        self.owner()?.unlisted(blobs).await
    }

    fn owner(&mut self) -> Result<&mut Box<dyn Owner>, Error> {
        self.owner.as_mut().ok_or(Error::Unavailable)
    }
}
