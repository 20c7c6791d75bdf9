//! Converts a snapshot into commands that load its content into a running store. The store must never have
//! been written to.

use std::fs::File;
use std::path::Path;

use quorate_kv::{Checksum, Load, Loaded, Record, Revision};

use crate::database::open_file;
use crate::import::{read_leases, read_meta, read_records};
use crate::{Protection, SnapshotError, access};

/// The approximate amount of snapshot data in one load command. A single record may exceed it.
const SLICE_BYTES: usize = 256 << 10;

/// The snapshot's puts and deletions that are collected for the next load command.
#[derive(Default)]
struct Slice {
    after: Revision,
    records: Vec<(Revision, Record)>,
    bytes: usize,
}

impl Slice {
    /// Returns the collected puts and deletions as a load command, and starts collecting those after them.
    fn take(&mut self) -> Load {
        let last = self.records.last().map_or(self.after, |(revision, _)| *revision);
        let Slice { after, records, .. } = std::mem::replace(self, Slice { after: last, ..Slice::default() });
        Load::Records { after, records }
    }
}

fn bytes(record: &Record) -> usize {
    match record {
        Record::Put(kv) => kv.key.len() + kv.value.len(),
        Record::Tombstone { key } => key.len(),
    }
}

/// Passes the content of a snapshot to `send`, in commands of about a quarter of a megabyte. Alarms are left
/// out: they name members of another cluster. `name` is the file's name in error messages.
///
/// # Errors
/// Fails if the snapshot is damaged, if it needs more protection than a given `target`, or if `send` fails.
pub fn commands(
    snapshot: File,
    name: &Path,
    target: Option<Protection>,
    send: &mut dyn FnMut(Load) -> Result<(), SnapshotError>,
) -> Result<(), SnapshotError> {
    let mut database = open_file(snapshot, name, false)?;
    target.map_or(Ok(()), |target| access::check_protection(&mut database, target))?;
    let (mut slice, mut checksum) = (Slice::default(), Checksum::default());
    // Begin with a command without records. It discards what an earlier, unfinished load has left.
    send(slice.take())?;
    let last = read_records(&mut database, &mut |revision, record| {
        let more = bytes(&record);
        if !slice.records.is_empty() && slice.bytes + more > SLICE_BYTES {
            send(slice.take())?;
        }
        checksum.add(revision, &record);
        slice.bytes += more;
        slice.records.push((revision, record));
        Ok(())
    })?;
    if !slice.records.is_empty() {
        send(slice.take())?;
    }
    let meta = read_meta(&mut database, last)?;
    send(Load::Finish(Loaded {
        checksum: checksum.finish(),
        revision: meta.revision,
        compact_revision: meta.compact_revision,
        finished_compaction: meta.finished_compaction,
        leases: read_leases(&mut database)?,
        auth: meta.auth,
    }))
}
