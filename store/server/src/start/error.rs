//! The errors that keep a member from starting. A failed start loses no data on disk. The error messages say
//! what to do.

use std::path::PathBuf;

use quorate_node::ports::BindError;
use quorate_node::replica::replay::ReplayError;
use quorate_snapshot::SnapshotError;
use quorate_storage::StorageError;
use quorate_wal::WalError;

use quorate_config::ConfigError;
use quorate_group::machine::UnknownEntry;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Log(#[from] WalError),
    #[error(transparent)]
    State(#[from] StorageError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Blocks(#[from] quorate_blocks::BlockError),
    #[error(transparent)]
    Folder(#[from] quorate_node::volumes::FolderError),
    /// `--force-new-cluster` has found a committed log entry that this release cannot decode.
    #[error(transparent)]
    Entry(#[from] UnknownEntry),
    /// An I/O error on a directory or a socket.
    #[error("{what}: {error}")]
    Io { what: String, error: std::io::Error },
    /// A certificate, a key, or another TLS file cannot be used.
    #[error("cannot use TLS for {who}: {error}")]
    Tls { who: &'static str, error: quorate_tls::TlsError },
    /// A setting of the S3 port cannot be used.
    #[error("{0}")]
    S3(String),
    /// Another service cannot use its settings.
    #[error("{0}")]
    Service(String),
    /// The keys for signed tokens cannot be used.
    #[error(transparent)]
    AuthToken(#[from] quorate_etcd_host::jwt::KeyError),
    /// The data directory has a state but no log, so the votes that this member has cast are lost.
    #[error(
        "{directory} holds a state but no log: what this member promised to the others is lost. If the log is on a disk of its own, \
         mount that. Otherwise start it once with --replace-lost-disk, so that it comes back as a new member"
    )]
    LogLost { directory: PathBuf },
    /// `--wal-dir` has a log, but the data directory has no link to it.
    #[error(
        "{log} (--wal-dir) holds a log that {directory} has no link to: mount the disk of the data directory, or correct the flags. If \
         the data directory is lost, start once with --replace-lost-disk; for a new or restored cluster, name an empty --wal-dir"
    )]
    StateLost { directory: PathBuf, log: PathBuf },
    /// `--wal-dir` names a directory other than the log's.
    #[error(
        "the log is in {link}, not in {directory} (--wal-dir): correct the flag, or stop the member, move the log there, and \
         start again"
    )]
    LogElsewhere { link: PathBuf, directory: PathBuf },
    /// The directory holds etcd's data.
    #[error(
        "{directory} holds the data of etcd, which only etcd reads: while it runs, store them with `etcdctl snapshot save \
         FILE`, make a directory of them with `quorate snapshot restore FILE --data-dir DIR`, and start with that one"
    )]
    OfEtcd { directory: PathBuf },
    /// This initial member has run before, but its data directory is empty.
    #[error(
        "member {member:x} has already been bootstrapped: its peers know it, and {directory} is empty. If its disk is \
         lost, start it once with --replace-lost-disk; if the directory is the wrong one, correct --data-dir"
    )]
    Bootstrapped { member: u64, directory: PathBuf },
    /// The other members already belong to a different cluster from the one that the flags describe.
    #[error(
        "the members in --initial-cluster belong to cluster {cluster:x} already, which was not founded with these flags: \
         to join it, add this member with `member add` and start it with --initial-cluster-state=existing; if it was a \
         member and its disk is lost, start it once with --replace-lost-disk"
    )]
    FoundedAlready { cluster: u64 },
    /// A later release has written the data.
    #[error(
        "{directory} is of a cluster at level {level}, and this release can do level {known} at most: start the release that the other \
         members run (docs/operate/upgrading.md); the data are intact"
    )]
    Level { directory: PathBuf, level: u32, known: u32 },
    /// Another protocol wrote the log.
    #[error(
        "{directory} was written under --protocol {theirs}, and this node was started with --protocol {ours}: start it with \
         --protocol {theirs}, or name a directory of its own. A cluster keeps its protocol; to change it, found another and \
         load it"
    )]
    WrittenByOther { directory: PathBuf, theirs: String, ours: String },
    /// The other members run another consensus protocol.
    #[error(
        "the members in --initial-cluster run --protocol {theirs}, this one was started with --protocol {ours}: start it \
         with --protocol {theirs}"
    )]
    OtherProtocol { theirs: String, ours: String },
    /// No other member answers.
    #[error(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs: none of \
         the other members in --initial-cluster answers; check that they run and that the URLs are right{}",
        list(.refusals)
    )]
    NoPeers { refusals: Vec<String> },
    /// This member has not been added to the cluster, or the flags do not match the cluster's members.
    #[error("{why}")]
    NotAdded { why: String },
    /// No peer has granted the request to replace this member, whose disk is lost.
    #[error("this member was not replaced, and nothing has changed{}", list(.refusals))]
    NotReplaced { refusals: Vec<String> },
    /// The target directory of a snapshot restore is not empty.
    #[error("{directory} is not empty: restore into a new directory, or move this one away first")]
    NotEmpty { directory: PathBuf },
    /// `--force-new-cluster` is set, but the directory has no data.
    #[error(
        "{directory} holds no data yet, so there is nothing to form a new cluster of: use --force-new-cluster with the \
         member that has the most recent data"
    )]
    NothingToKeep { directory: PathBuf },
    /// `--force-new-cluster` is refused, for example because it could discard data that other members have.
    #[error("--force-new-cluster is refused, and nothing has changed: {why}")]
    NotForced { why: String },
    /// A flag that is meant for one start was also set at the last one.
    #[error(
        "--{flag} is refused, and nothing has changed: the last start had it already, and it could now discard data. \
         Remove it from the configuration. It is accepted again after one start without it"
    )]
    FlagUsed { flag: &'static str },
    /// The clock cannot give a restored snapshot a revision that no client has seen.
    #[error(
        "this machine's time is behind the snapshot's revision {revision}, so revisions could be used twice: correct the \
         clock, or give all members a --bump-revision that leads beyond every revision that clients have seen"
    )]
    ClockBehind { revision: i64 },
    /// `--replace-lost-disk` is set, but the disk is not lost.
    #[error(
        "{directory} is in order, so there is no lost disk to replace: start without --replace-lost-disk. (To replace the \
         member all the same, move the directory away first.)"
    )]
    NotLost { directory: PathBuf },
}

impl From<BindError> for StartError {
    fn from(BindError { what, error }: BindError) -> Self {
        StartError::Io { what, error }
    }
}

impl From<ReplayError> for StartError {
    fn from(error: ReplayError) -> Self {
        match error {
            ReplayError::State(error) => error.into(),
            ReplayError::Entry(error) => error.into(),
        }
    }
}

fn list(refusals: &[String]) -> String {
    refusals.iter().map(|refusal| format!("\n  {refusal}")).collect()
}

/// Turns an error of the operating system into a [`StartError`] that says `what` was being done.
pub(super) fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> StartError {
    let what = what.into();
    move |error| StartError::Io { what, error }
}
