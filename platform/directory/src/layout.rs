//! The encodings of the directory's entries and changes.
//!
//! Logs and checkpoints contain these bytes, so a layout never changes: a new variant gets a new tag.

use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::{
    Administration, CacheSettings, Caches, Deletion, DirectoryChange, DirectoryEntry, GroupSettings, Move,
    NodeSettings, Placement, Rebuild, Recovery, TrashChange, Trashed,
};

layout!(struct DirectoryEntry {
    id, founders, write_quorum, settings, replicas, joining, leaving, generation in apart, earlier in apart
});
layout!(struct GroupSettings { port in wide_port, quota_bytes, replicas, writes_per_second });
layout!(struct NodeSettings { zone, is_drained });
layout!(struct Placement { id, replicas });
layout!(struct Move { id, generation });
layout!(struct Rebuild { member, index });
layout!(struct Recovery { lost, rebuilds });
layout!(struct CacheSettings { copies, is_volatile, is_complete });
layout!(struct Caches { settings, memory });
layout!(enum DirectoryChange "keyspace: unknown change" {
    1 => Create { name, settings, write_quorum, replicas },
    2 => Set { name, settings },
    3 => Delete { name },
    4 => Place(placed),
    5 => Settle(placed),
    6 => Node { member, settings },
    7 => SettleMoves(moves),
    8 => CreateAll { kind, write_quorum, groups },
    9 => Remove { id },
    10 => IdentifyStore { id },
    11 => DefaultReplicas(replicas),
    12 => CloseKeyspaces(is_closed),
    13 => Recover(recovery),
    14 => CreateGroup { kind, name, settings, write_quorum, replicas },
    15 => SetReplicas { id, replicas },
    16 => CreateCache { name, settings, cache, write_quorum, replicas },
    17 => SetCache { id, settings, cache },
    18 => CacheMemory { member, bytes },
    19 => Zone { member, zone },
    20 => Pin(placed),
    21 => Unpin(moves),
    22 => Sources { during, voters },
    23 => Trash(change),
    24 => Initialized,
    25 => BackedUp { begun_ms },
    26 => SetGroup { id, replicas, quota_bytes },
    50 => Balancing(change),
    60 => Outdated { members, index },
    61 => UpToDate { member, index },
    70 => Trust(change),
    80 => Lineage(change),
    81 => AutomaticReplicas(replicas),
    90 => Sharding(change),
    100 => Erasure(change),
});
layout!(struct Administration { is_initialized, trash_retention_ms, last_backup_ms });
layout!(struct Deletion { deleted_ms, expires_ms, application });
layout!(struct Trashed { deletion, port in wide_port });
layout!(enum TrashChange "trash: unknown change" {
    1 => Retention(ms),
    2 => Delete { id, deletion },
    3 => Restore { id, port in wide_port, replaced },
    4 => Expire { id, deleted_ms },
});

/// A codec that writes nothing and decodes the default. It is for a field that was added at a later cluster
/// level. Such a field is stored elsewhere, so that the struct's layout stays the same.
mod apart {
    use super::*;

    pub fn encode<T>(_: &T, _: &mut Writer) {}

    pub fn decode<T: Default>(_: &mut Reader) -> Result<T, Malformed> {
        Ok(T::default())
    }
}

/// Encodes a port in four bytes.
pub(crate) mod wide_port {
    use super::*;

    pub fn encode(port: &u16, out: &mut Writer) {
        out.u32(u32::from(*port));
    }

    pub fn decode(input: &mut Reader) -> Result<u16, Malformed> {
        u16::try_from(input.u32()?).map_err(|_| Malformed("keyspace: no such port"))
    }
}
