//! The folders of a member's blocks, one for each disk, presented as one store.
//!
//! | module | does |
//! |---|---|
//! | `folders` | the union: which folder takes a block, and what the failure of one means |
//! | `folder` | checks that one folder is this member's own, and that it works |
//! | `indexing` | maintains each folder's index of blocks, in the data directory |
//! | `copies` | the copies of the folders' labels in the data directory |
//! | `watchdog` | detects a disk that hangs |
//!
//! A block may be in any folder, and nothing records in which. So folders can be added, left out and
//! reordered. The rest of the cluster sees only the member, and to repair a failed disk means missing blocks.
#![forbid(unsafe_code)]

mod copies;
mod folder;
mod folders;
mod indexing;
#[cfg(test)]
mod tests;
mod watchdog;

pub use folder::{FolderError, Holder, Known};
pub use folders::{FolderState, Folders, device};
pub use indexing::IndexMaintenance;
