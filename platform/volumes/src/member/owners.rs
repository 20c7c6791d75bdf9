//! Finds the groups that own blobs: the directory names them, and the host provides a handle to each.

use alloc::boxed::Box;
use alloc::vec::Vec;

use quorate_directory::{Directory, GroupKind, levels};
use quorate_protocol::codec::{Encode, Writer};

use super::volumes::Volumes;
use crate::blob::BlobId;
use crate::changes::{ChangePage, ChangesSince};
use crate::error::Error;
use crate::owner::Owner;

/// An owner that the directory lists. If the host has no handle to it, every request fails with
/// `Error::Unavailable`.
pub(super) struct OwnerHandle {
    pub id: u32,
    owner: Option<Box<dyn Owner>>,
    member: Volumes,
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
        let handle = |(kind, name, id)| OwnerHandle {
            id,
            owner: self.host.owner(kind, name, id),
            member: self.clone(),
        };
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
        self.count(&volumes);
        self.owner()?.blobs(volumes, after).await.inspect(|page| self.count(page))
    }

    pub async fn unlisted(&mut self, blobs: Vec<BlobId>) -> Result<(Vec<BlobId>, u32), Error> {
        self.count(&blobs);
        self.owner()?.unlisted(blobs).await.inspect(|answer| self.count(answer))
    }

    pub async fn uncommitted(&mut self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, Error> {
        self.count(&blobs);
        self.owner()?.uncommitted(blobs).await.inspect(|answer| self.count(answer))
    }

    pub async fn changes_since(&mut self, asked: ChangesSince) -> Result<ChangePage, Error> {
        if self.member.host.level() < levels::INCREMENTAL_REPAIR {
            return Err(Error::NotAllUpgraded);
        }
        self.count(&asked);
        self.owner()?.changes_since(asked).await.inspect(|page| self.count(page))
    }

    fn count(&self, list: &impl Encode) {
        let bytes = Writer::whole(list).len() as u64;
        self.member.state(|state| state.list_bytes += bytes);
    }

    fn owner(&mut self) -> Result<&mut Box<dyn Owner>, Error> {
        self.owner.as_mut().ok_or(Error::Unavailable)
    }
}
