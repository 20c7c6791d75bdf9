//! The checks during a simulation run and at its end, and the run's report.
//!
//! | subject | file |
//! |---|---|
//! | consensus | `checks` |
//! | keyspaces | `store`, `rights` |
//! | nothing is committed that was not chosen | `chosen_first` |
//! | what a log must contain after a restart | `log_recovery` |
//! | atomic commit, and how long sites are in doubt | `commit`, `doubts` |
//! | statistics, failures | `report` |
//!
//! Most properties are defined in `quorate-checker`, one in each file. The following ones need information
//! that only a simulator has:
//!
//! | property | checked |
//! |---|---|
//! | CoreInvariant: the invariants in the documentation of the core | after every step |
//! | AppliedInOrder: no entry is skipped | at every applied entry |
//! | KnownCommands: a member can read every committed command ([`Releases`](crate::base::releases::Releases)) | at every applied entry |
//! | ChosenFirst, [`chosen_first`] | at every write, sync and commit |
//! | LogRecovery, [`log_recovery`]; StateRecovery: the log still has every entry that the state lacks, unless a checkpoint was lost | at every start |
//! | TransferBeforeRemoval: a leader does not propose its own removal without first trying to transfer its leadership, if another voter could take over | at every change of the membership |
//! | ReplicaKept: no node removes a replica that is a voter | at every removal |
//! | LogWorks: the log accepts every write unless its disk has failed | at every write |
//! | IndexSound: a paged index has exactly the versions of the records | after each batch of entries, and each restart |
//! | SnapshotImage, Wire: everything that arrives decodes to what was sent | at every message |
//! | KeysFollow, LookupCorrect, LookupAnswered: see `quorate_sim_nodes::chord` | during recovery |
//! | LookupOnce: no lookup has two results | always |
//! | Liveness: the cluster recovers within a bounded time | during recovery |
//! | NoPanic: no assertion fails. BoundedWork: messages do not cause ever more messages | always |

pub mod checks;
pub mod chosen_first;
pub mod commit;
pub mod doubts;
pub mod log_recovery;
pub mod report;
pub mod rights;
pub mod store;
