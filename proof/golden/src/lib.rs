//! The script language that the golden tests of all cores share, and the small cluster on which scripts run.
//!
//! A script drives a few replicas of one core by hand: every message waits in its link's queue until the
//! script delivers it, and time passes only by ticks. A crash loses every write that the script has not
//! synced, unless the node is set to sync each write at once (`autosync`). All randomness comes from the
//! seed, so a script always produces the same history, and reads like a transcript of that history.
//!
//! | part | what it is |
//! |---|---|
//! | [`Cluster`] | the replicas, their disks and the network; every step goes through it |
//! | [`Disk`] | what survives a crash: promise, log, checkpoint of the state machine |
//! | [`Network`] | a queue per link; links can be cut |
//! | [`Observer`] | sees everything, and checks the properties below after every step |
//! | [`Script`], [`Verb`] | the commands, and the `goldenscript` runner that executes them |
//! | [`CoreAdapter`] | what the tests need from each core: names for its messages, and what must be on the sender's disk when each is sent |
//! | [`chaos`] | random runs with faults |
//! | [`broken`] | planted bugs, which the checks must catch |
//! | [`messages`] | random messages, and the checks of their encoding |
//! | [`encodings`] | recorded bytes of messages, for every crate that encodes messages |
//!
//! The state machine is just the list of the applied entries, which is enough to reveal errors. A snapshot
//! is that list with the id of its last entry. A *round* is Raft's term, Zab's epoch, or the number of a
//! Paxos ballot.
//!
//! # Properties checked after every step
//!
//! | property | source |
//! |---|---|
//! | the core's own invariants | `Consensus::check` |
//! | ElectionSafety: at most one leader in a round | Raft figure 3 |
//! | LogMatching: an entry's id determines its content and its predecessor (dense logs) | Raft figure 3 |
//! | one value per slot and ballot; nothing accepted below a promise; a chosen value never changes (sparse logs) | Paxos Made Simple |
//! | LeaderCompleteness: a leader's log holds all that was committed in earlier rounds | Raft figure 3 |
//! | StateMachineSafety: an index, once committed, never changes value | Raft figure 3 |
//! | Durable commit: a newly committed entry is on the disks of a quorum | Raft §5.3 |
//! | Durable before sent: a promise or acknowledgement is on its sender's disk when it is sent | Raft §5.1 |
//! | one vote per voter and round (dense logs) | Raft §5.2 |
//! | Linearizable reads: a read's index covers every entry that was committed when the read was requested | Raft §8 |
//! | promises and commit indexes never go back; entries are committed without gaps; a node adopts a leader's history only after promising that round or a later one | |
//!
//! The checks are independent of the script's recorded output: a violation fails the run even while the
//! recordings are being rewritten (`UPDATE_GOLDENFILES=1`), and a script cannot mask it.
#![forbid(unsafe_code)]

pub mod broken;
pub mod chaos;
mod cluster;
mod disk;
pub mod encodings;
mod expect;
mod host;
pub mod messages;
mod network;
mod node;
mod observer;
mod report;
mod script;
mod slots;
pub mod strategies;
mod verb;

pub use cluster::{Cluster, Planted, Settings};
pub use disk::{Disk, Image, LogView, same_value};
pub use network::{Network, Packet};
pub use node::{Node, ReadState};
pub use observer::Observer;
pub use report::{Detail, show_client_message, show_data, show_entry, show_membership, show_op};
pub use script::{Script, run};
pub use verb::{Pick, Verb};

use std::path::Path;

use quorate_protocol::{Ballot, Consensus, Index, LogId, NodeId};

/// What a message implies about its sender's disk. These claims are checked when the message is sent.
#[derive(Clone, Debug, Default)]
pub struct Claims {
    /// The sender's disk holds this promise, or a promise of a later round. With a sparse log (Paxos), any
    /// higher ballot counts, even in the same round.
    pub promised: Option<Ballot>,
    /// Whether the promise is a vote. If so, the sender must never vote for another node in the same round.
    pub vote: bool,
    /// The sender has durably adopted the history of this round's leader, or that of a later leader.
    pub joined: Option<u64>,
    /// The sender's disk holds the log up to this index.
    pub holds: Option<Index>,
    /// The sender's disk holds these slots at these ballots or later ones, or has compacted them.
    pub accepted: Vec<LogId>,
}

impl Claims {
    /// Checks the claims against a disk. The error names the claim, and what the disk holds instead.
    fn are_durable(&self, disk: &Disk) -> Result<(), String> {
        let log = &disk.log;
        if let Some(promised) = self.promised {
            let kept = match log.sparse {
                true => log.promised >= promised,
                false => log.promised == promised || log.promised.round > promised.round,
            };
            if !kept {
                return Err(format!("{promised} leaves a disk that has promised {}", log.promised));
            }
        }
        if let Some(joined) = self.joined.filter(|round| log.joined.round < *round) {
            return Err(format!("{joined} leaves a disk that has joined {}", log.joined));
        }
        let last = log.last().index.max(disk.checkpoint.id.index);
        if let Some(holds) = self.holds.filter(|holds| *holds > last) {
            return Err(format!("{holds} leaves a disk that ends at {last}"));
        }
        let accepted = |id: &&LogId| {
            id.index <= log.base.index || log.get(id.index).is_some_and(|held| held.id.ballot >= id.ballot)
        };
        match self.accepted.iter().find(|id| !accepted(id)) {
            Some(id) => Err(format!("{id} leaves a disk that holds {:?} there", log.id_at(id.index))),
            None => Ok(()),
        }
    }
}

/// Adapts a core to the shared scripts: it names and formats the core's messages, and says what each claims
/// about its sender's disk.
pub trait CoreAdapter {
    type Core: Consensus;

    /// Returns a message's kind in one word, by which scripts count and select messages.
    fn kind(message: &<Self::Core as Consensus>::Message) -> &'static str;

    /// Formats a message on one line.
    fn show(message: &<Self::Core as Consensus>::Message) -> String;

    fn claims(from: NodeId, to: NodeId, message: &<Self::Core as Consensus>::Message) -> Claims;
}

/// Runs a script from `scripts/conformance`. Every core must produce the same transcript for such a script.
/// So the transcript shows only what all cores have in common: the leader, the applied commands, and the
/// reads that were served.
///
/// # Errors
/// Fails if the transcript differs from the recorded one, or if a property is violated.
pub fn conform<D: CoreAdapter>(path: &Path) -> Result<(), Box<dyn std::error::Error>> {
    run::<D>(path, Detail::Neutral)
}

/// Runs every script (`*.txt`) of a folder.
///
/// # Panics
/// Panics if the folder has no script, or if a script fails. All scripts are run before the panic.
pub fn each_script(folder: impl AsRef<Path>, run: impl Fn(&Path) -> Result<(), Box<dyn std::error::Error>>) {
    let files = std::fs::read_dir(folder.as_ref()).expect("the folder can be read");
    let mut scripts: Vec<_> = files.map(|file| file.expect("the folder can be read").path()).collect();
    scripts.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    scripts.sort();
    assert!(!scripts.is_empty(), "no scripts in {}", folder.as_ref().display());
    scripts.retain(|path| {
        // If the output differs from the recorded one, `run` panics, and the panic prints the difference.
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(path)));
        if let Ok(Err(error)) = &result {
            eprintln!("{}: {error}", path.display());
        }
        !matches!(result, Ok(Ok(())))
    });
    assert!(scripts.is_empty(), "failed: {scripts:?}");
}
