//! Notices about what was found and done while a pack file was loaded. The caller logs them.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The path of the pack.
    pub path: String,
    pub finding: Finding,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// No part of the pack can be read.
    LeftOut { cause: String },
    /// A retry has loaded a pack that could not be read before.
    Loaded { blocks: usize },
    /// Slots (entries in the pack's table of blocks) that cannot be decoded. A slot also counts here if its
    /// block is a duplicate that could not safely be freed.
    Unknown { slots: usize },
    /// Slots whose read has failed. Each [`load`](crate::Blocks::load) tries them again.
    Unread { slots: usize },
    /// The pack has this many blocks that cannot be read, fail their check, or cannot be synced.
    InDoubt { blocks: usize },
    /// A disk operation on the pack has failed during loading, so the pack's unused space has not been freed.
    Failed { cause: String },
    /// This many of the pack's blocks were freed, because each has another copy that is intact and durable.
    Freed { blocks: usize },
    /// The pack was deleted because it had no blocks.
    Deleted,
}

impl Notice {
    /// Returns true if the notice deserves a warning. A successful retry does not, and neither does the
    /// routine cleanup after a crash.
    pub fn is_warning(&self) -> bool {
        !matches!(self.finding, Finding::Loaded { .. } | Finding::Freed { .. } | Finding::Deleted)
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = &self.path;
        match &self.finding {
            Finding::LeftOut { cause } => {
                write!(f, "{path} is left out, untouched, until it can be read: {cause}; check the disk")
            }
            Finding::Loaded { blocks } => write!(f, "{path} can be read again, and has {blocks} blocks"),
            Finding::Unknown { slots } => write!(
                f,
                "{slots} entries of {path} cannot be used, so their blocks are left out; their bytes are kept, and the next start \
                 tries again. If this happens in more packs, replace the disk"
            ),
            Finding::Unread { slots } => {
                write!(f, "{slots} entries of {path} are left out until they can be read; check the disk")
            }
            Finding::InDoubt { blocks } => write!(
                f,
                "{blocks} of the last blocks in {path} cannot be confirmed; they are kept until they are \
                 read whole, replaced or swept. A power failure leaves such blocks of uploads that were not \
                 acknowledged. Otherwise the file is damaged or truncated"
            ),
            Finding::Failed { cause } => {
                write!(
                    f,
                    "cannot finish the recovery of {path}: {cause}; what can be read is served. Check the disk"
                )
            }
            Finding::Freed { blocks } => {
                write!(f, "dropped {blocks} blocks from {path}, of which there are sound copies on this disk")
            }
            Finding::Deleted => write!(f, "deleted {path}, which had no blocks"),
        }
    }
}
