//! Keeps the [disks](quorate_wire::disks) that this member knows, in the file `disks` of its data directory.
//!
//! A peer's disk is in the file before any of that peer's messages is read. The file is replaced as a whole.
//! A data directory without one is from an earlier release.
//!
//! A founding member cannot tell whether its disk is its first. Any other founder may be the only one that
//! knows, so it takes no part in consensus until it has exchanged hellos with each of them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_protocol::{NodeId, layout};
use quorate_wire::{Disk, Disks, Hello, HelloError};

use crate::identity::Identity;
use crate::{entropy, record_file};

const FILE: &str = "disks";

#[derive(Debug)]
struct Record {
    cluster: u64,
    member: u64,
    disks: Disks,
    /// True once a peer has known this member with another disk.
    is_refused: bool,
    /// The other founding members that this one has yet to meet.
    awaited: Vec<NodeId>,
}

layout!(struct Record { cluster, member, disks, is_refused, awaited });

impl Record {
    fn new(Identity { cluster, member }: Identity, id: u64) -> Self {
        let disks = Disks::new(Disk { member: NodeId(member), id });
        Record { cluster, member, disks, is_refused: false, awaited: Vec::new() }
    }

    /// Returns true if the member was awaited.
    fn stop_awaiting(&mut self, member: NodeId) -> bool {
        let Some(at) = self.awaited.iter().position(|awaited| *awaited == member) else { return false };
        self.awaited.remove(at);
        tracing::info!("founding members that have not answered yet: {}", self.awaited.len());
        true
    }

    fn read(data_dir: &Path) -> io::Result<Option<Record>> {
        let remedy =
            "start once with --replace-lost-disk, or delete the file if this is the only member that is left";
        record_file::read(data_dir, FILE, remedy)
    }

    fn write(&self, data_dir: &Path) -> io::Result<()> {
        record_file::write(data_dir, FILE, self)
    }
}

#[derive(Debug)]
struct Known {
    record: Record,
    is_saved: bool,
}

#[derive(Debug)]
pub struct KnownDisks {
    data_dir: PathBuf,
    is_inherited: bool,
    /// True while a founder is awaited. Reading it does not wait for a write of the file.
    awaits_founders: AtomicBool,
    known: Mutex<Known>,
}

impl KnownDisks {
    /// Gives a data directory a new identity. Call it before the log is created. `awaited` are the other
    /// founders, if this member founds a cluster without any data.
    ///
    /// # Errors
    /// Fails if the file cannot be written durably.
    pub fn create(data_dir: &Path, identity: Identity, awaited: Vec<NodeId>) -> io::Result<()> {
        Record { awaited, ..Record::new(identity, entropy().max(Disk::INHERITED + 1)) }.write(data_dir)
    }

    /// Reads the file, for the member whose log is in the directory.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or is damaged.
    pub fn open(data_dir: &Path, identity: Identity) -> io::Result<Self> {
        let is_own =
            |record: &Record| Identity { cluster: record.cluster, member: record.member } == identity;
        let record = Record::read(data_dir)?.filter(is_own);
        let record = record.unwrap_or_else(|| Record::new(identity, Disk::INHERITED));
        if !record.awaited.is_empty() {
            tracing::info!("the cluster is founded once every member of --initial-cluster has started");
        }
        Ok(KnownDisks {
            awaits_founders: AtomicBool::new(!record.awaited.is_empty()),
            data_dir: data_dir.to_owned(),
            is_inherited: record.disks.of(NodeId(identity.member)) == Some(Disk::INHERITED),
            known: Mutex::new(Known { record, is_saved: true }),
        })
    }

    /// Returns true if the data directory counts as a lost disk although it has a log: a peer has refused it,
    /// or its identity is damaged.
    pub fn is_lost(data_dir: &Path) -> bool {
        match Record::read(data_dir) {
            Ok(record) => record.is_some_and(|record| record.is_refused),
            Err(error) => error.kind() == io::ErrorKind::InvalidData,
        }
    }

    /// Returns true if an earlier release has created this member's log.
    pub fn is_inherited(&self) -> bool {
        self.is_inherited
    }

    /// Returns true while this member must ignore the messages of consensus.
    pub fn awaits_founders(&self) -> bool {
        self.awaits_founders.load(Ordering::Relaxed)
    }

    /// Stops waiting for a founder that has been removed from the cluster.
    pub fn on_removal(&self, member: NodeId) {
        if self.awaits_founders() {
            let known = &mut *self.known.lock();
            let has_changed = known.record.stop_awaiting(member);
            self.save(known, has_changed);
        }
    }

    pub fn for_hello(&self, to: NodeId) -> Disks {
        self.known.lock().record.disks.for_hello(to)
    }

    /// Checks the disks in the hello of a valid peer, and records those that are new.
    ///
    /// If the file cannot be written, the next hello tries again. The peer is admitted all the same, since a
    /// member whose disk is full must reach the new member to which it is drained.
    ///
    /// # Errors
    /// See [`Hello::check_disks`].
    pub fn admit(&self, hello: &Hello, level: u32) -> Result<(), HelloError> {
        let known = &mut *self.known.lock();
        let record = &mut known.record;
        let checked = hello.check_disks(&record.disks, level);
        let has_changed = match checked {
            Ok(()) => record.disks.learn(&hello.disks) | record.stop_awaiting(hello.from),
            Err(HelloError::OwnDisk { .. }) => !std::mem::replace(&mut record.is_refused, true),
            Err(_) => false,
        };
        self.save(known, has_changed);
        checked
    }

    fn save(&self, Known { record, is_saved }: &mut Known, has_changed: bool) {
        if has_changed || !*is_saved {
            let written = record.write(&self.data_dir);
            *is_saved = written
                .inspect_err(|error| tracing::warn!("cannot record the peers' disks: {error}"))
                .is_ok();
        }
        self.awaits_founders.store(!record.awaited.is_empty(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const OWN: Identity = Identity { cluster: 7, member: 1 };

    fn hello(disks: &[(u64, u64)]) -> Hello {
        let mut hello = Hello { from: NodeId(2), to: NodeId(OWN.member), ..Hello::stranger("raft", 1) };
        for &(member, id) in disks {
            hello.disks.learn(&Disks::new(Disk { member: NodeId(member), id }));
        }
        hello
    }

    #[test]
    fn a_peer_is_known_after_a_restart_also_in_the_directory_of_an_earlier_release() {
        let folder = tempfile::tempdir().expect("a folder");
        let open = || KnownDisks::open(folder.path(), OWN).expect("readable");
        assert_eq!(open().admit(&hello(&[(2, 5)]), 7), Ok(()));
        assert!(open().is_inherited());
        assert_eq!(open().admit(&hello(&[(2, 6)]), 7), Err(HelloError::PeerDisk(2)));
        assert!(!KnownDisks::is_lost(folder.path()));
    }

    #[test]
    fn a_founder_awaits_each_other_one_until_it_is_met_or_removed() {
        let folder = tempfile::tempdir().expect("a folder");
        let open = || KnownDisks::open(folder.path(), OWN).expect("readable");
        KnownDisks::create(folder.path(), OWN, vec![NodeId(2), NodeId(3)]).expect("writable");
        // Member 3 may know more than member 2 has heard from it.
        assert_eq!(open().admit(&hello(&[(2, 5), (3, 6)]), 8), Ok(()));
        let disks = open();
        assert!(disks.awaits_founders());
        disks.on_removal(NodeId(3));
        assert!(!disks.awaits_founders() && !open().awaits_founders());
    }

    #[test]
    fn a_directory_is_lost_once_it_is_refused_or_its_identity_is_damaged() {
        let folder = tempfile::tempdir().expect("a folder");
        KnownDisks::create(folder.path(), OWN, Vec::new()).expect("writable");
        let disks = KnownDisks::open(folder.path(), OWN).expect("readable");
        assert!(disks.admit(&hello(&[(2, 5), (1, Disk::INHERITED)]), 8).is_err());
        assert!(KnownDisks::is_lost(folder.path()));

        KnownDisks::create(folder.path(), OWN, Vec::new()).expect("writable");
        assert!(!KnownDisks::is_lost(folder.path()));
        let mut bytes = fs::read(folder.path().join(FILE)).expect("a file");
        bytes[30] ^= 1;
        fs::write(folder.path().join(FILE), bytes).expect("writable");
        assert!(KnownDisks::is_lost(folder.path()) && KnownDisks::open(folder.path(), OWN).is_err());
    }
}
