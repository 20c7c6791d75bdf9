//! Keeps the [spans](quorate_wire::spans) that this member knows, in the file `spans` of its data directory.
//!
//! The file is written in the background, so that no handshake waits for the disk. An older or missing one
//! only makes this member notice fewer rollbacks. Its own span is not stored: the log has the position.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use parking_lot::Mutex;
use quorate_protocol::{NodeId, layout};
use quorate_wire::{Hello, HelloError, Span, Spans};

use crate::{entropy, record_file};

const FILE: &str = "spans";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Record {
    peers: Spans,
    /// True once a peer has known of frames that this member's log lacks. That peer may be down at the next
    /// start.
    is_rolled_back: bool,
}

layout!(struct Record { peers, is_rolled_back });

impl Record {
    fn read(data_dir: &Path) -> io::Result<Record> {
        match record_file::read(data_dir, FILE, "it is written anew") {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!("{error}");
                Ok(Record::default())
            }
            read => read.map(Option::unwrap_or_default),
        }
    }
}

#[derive(Debug)]
pub struct KnownSpans {
    data_dir: PathBuf,
    /// This member's span at its start.
    opened: Span,
    next_frame: AtomicU64,
    record: Mutex<Record>,
    /// What the file has. Held while it is written.
    saved: Mutex<Record>,
}

impl KnownSpans {
    /// Reads the file, for a member whose log ends before `next_frame`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if the directory is known to be rolled back.
    pub fn open(data_dir: &Path, member: NodeId, next_frame: u64) -> io::Result<Self> {
        let record = Record::read(data_dir)?;
        if record.is_rolled_back {
            return Err(io::Error::other(
                "it is an older copy, and lacks votes that other members know of: start once with \
                 --replace-lost-disk",
            ));
        }
        Ok(KnownSpans {
            data_dir: data_dir.to_owned(),
            opened: Span { member, start: entropy(), from: next_frame, to: next_frame },
            next_frame: AtomicU64::new(next_frame),
            saved: Mutex::new(record.clone()),
            record: Mutex::new(record),
        })
    }

    pub fn is_rolled_back(data_dir: &Path) -> bool {
        Record::read(data_dir).is_ok_and(|record| record.is_rolled_back)
    }

    /// Deletes the file, when the directory begins another history.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn forget(data_dir: &Path) -> io::Result<()> {
        match fs::remove_file(data_dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(data_dir)?.sync_all()),
        }
    }

    /// Records that the frames before `next_frame` are durable.
    pub fn advance(&self, next_frame: u64) {
        self.next_frame.store(next_frame, Ordering::SeqCst);
    }

    pub fn own(&self) -> Span {
        Span { to: self.next_frame.load(Ordering::SeqCst), ..self.opened }
    }

    pub fn for_hello(&self, to: NodeId) -> Spans {
        self.record.lock().peers.for_hello(self.own(), to)
    }

    pub fn learn(&self, span: Span) {
        if span.member != self.opened.member {
            self.record.lock().peers.learn(span);
        }
    }

    /// Checks the spans in the hello of a valid peer, and learns them.
    ///
    /// # Errors
    /// See [`Hello::check_spans`].
    pub fn admit(&self, hello: &Hello) -> Result<(), HelloError> {
        let checked = hello.check_spans(&self.own(), &self.record.lock().peers);
        match checked {
            Ok(()) => hello.spans.iter().for_each(|span| self.learn(span)),
            Err(HelloError::OwnRollback { .. }) => {
                self.record.lock().is_rolled_back = true;
                self.save();
            }
            Err(_) => {}
        }
        checked
    }

    /// Returns true if `save` has something to write, and is not running.
    pub fn is_unsaved(&self) -> bool {
        self.saved.try_lock().is_some_and(|saved| *saved != *self.record.lock())
    }

    /// Writes the file, if anything has changed. After a failure, the next call tries again.
    pub fn save(&self) {
        let mut saved = self.saved.lock();
        let record = self.record.lock().clone();
        if *saved == record {
            return;
        }
        match record_file::write(&self.data_dir, FILE, &record) {
            Ok(()) => *saved = record,
            // The failure detector reports a disk that is full or fails.
            Err(error) => tracing::debug!("cannot record how far the peers' logs have come: {error}"),
        }
    }
}
