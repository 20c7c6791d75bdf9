//! Every planted bug of a consensus protocol is found within a bounded number of seeds.
//!
//! Each test runs a recorded seed; see `common.rs`.

use quorate_sim::{Options, Plan, Plant, Protocol, run};

use crate::common;

/// Every bug must be found within this many seeds.
const SEEDS: u64 = 1_000;

/// The properties violated by stale reads, and by writes that are lost or executed twice.
const CLIENTS: &[&str] = &["RevisionOrder", "Linearizability", "Acknowledged", "Replay"];

/// The properties violated by two leaders or diverging logs.
const LOGS: &[&str] = &[
    "PromiseKept",
    "ElectionSafety",
    "LeaderCompleteness",
    "OneValuePerBallot",
    "ChosenStays",
    "ChosenFirst",
    "CommittedStable",
    "LogMatching",
    "Integrity",
    "LocalPrimaryOrder",
    "GlobalPrimaryOrder",
    "CoreInvariant",
    "StateHash",
    "Acknowledged",
];

/// The properties that are violated if a leader lacks committed entries. Liveness is among them: a follower
/// that knows these entries are committed rejects such a leader for ever.
const HISTORIES: &[&str] =
    &["LeaderCompleteness", "CoreInvariant", "CommittedStable", "ChosenStays", "Acknowledged", "Liveness"];

/// The properties violated by members with different states.
const STATES: &[&str] =
    &["StateHash", "StateRecovery", "Acknowledged", "Replay", "EventHistory", "AppliedInOrder"];

/// The guarantees of a watch.
const WATCHES: &[&str] =
    &["WatchOrdered", "WatchUnique", "WatchAtomic", "WatchReliable", "WatchResumable", "WatchBookmarkable"];

/// Settings with many small messages that are lost and reordered, and with leaders that fail soon.
const GAPS: &str = "max_message_bytes=32,max_inflight=64,timing.fifo=0,faults.strike=60,faults.loss=100,\
                    load.clients=8,load.read_percent=10,load.think_us=3000";

/// Settings with slow disks and frequent power failures.
const POWER: &str = "max_message_bytes=32,max_inflight=64,load.clients=8,load.read_percent=10,load.think_us=3000,\
                     load.patience_us=300000,chaos_us=6000000,tick_us=10000,timing.network_max_us=5000,\
                     timing.tail_us=50000,faults.power=100,faults.strike=90,faults.blackout=30,\
                     faults.crash=30,faults.every_us=150000,timing.disk_max_us=40000";

/// Settings under which leaders fail soon and logs grow by one entry at a time.
const LEADERS: &str = "chaos_us=8000000,tick_us=10000,load.patience_us=300000,timing.network_max_us=5000,\
                       timing.tail_us=50000,max_message_bytes=32,faults.strike=90,faults.isolate=30,\
                       faults.every_us=150000,load.clients=8,load.think_us=3000,load.read_percent=10";

/// Settings under which nodes restart while they wait for a read index.
const QUESTIONS: &str = "chaos_us=8000000,tick_us=10000,load.patience_us=300000,timing.network_max_us=5000,\
                         timing.tail_us=50000,load.think_us=3000,load.read_percent=85,load.clients=8,\
                         faults.crash-after-read-index=80,faults.crash=20,faults.every_us=300000,timing.fifo=0";

/// Settings for three nodes that nearly always have a promise in flight. Disks are slow, power fails often,
/// and new leaders are crashed, paused or cut off.
const PROMISES: &str = "chaos_us=8000000,tick_us=10000,load.patience_us=300000,timing.network_max_us=1000,\
                        timing.tail_us=50000,load.clients=2,load.read_percent=10,load.think_us=3000,\
                        load.watchers=0,faults.power=100,faults.partition=100,faults.isolate=0,\
                        faults.blackout=0,faults.pause=0,faults.crash=300,faults.strike=90,\
                        faults.every_us=60000,faults.down_us=30000,timing.disk_min_us=100000,\
                        timing.disk_max_us=400000,election_ticks=30,heartbeat_ticks=5,lease_drift=0";

/// Settings with lease reads, the greatest clock drift allowed, and leadership transfers.
const TRANSFERS: &str = "chaos_us=8000000,tick_us=10000,load.patience_us=300000,timing.network_max_us=5000,\
                         timing.tail_us=50000,load.think_us=3000,load.read_percent=85,load.clients=8,\
                         timing.disk_max_us=1000,timing.apply_us=200,skew=1,catch_up=1,election_ticks=10,\
                         lease_drift=36,faults.transfer=50,faults.every_us=150000";

/// Settings like [`TRANSFERS`], but leaders are deposed instead of transferring their leadership, and faults
/// come half as often.
const DEPOSED: &str = "chaos_us=8000000,tick_us=10000,load.patience_us=300000,timing.network_max_us=5000,\
                        timing.tail_us=50000,load.think_us=3000,load.read_percent=85,load.clients=8,\
                        timing.disk_max_us=1000,timing.apply_us=200,skew=1,catch_up=1,election_ticks=10,\
                        lease_drift=36,faults.depose=50,faults.every_us=300000";

const KEYSPACES: &str = "keyspaces=3";

const OPERATIONS: &str = "operations=30";

const OBSERVERS: &str = "operations=5,keyspaces=1";

const PLACEMENT: &str = "placement=20";

/// Settings with keyspaces but no clients, on a network that loses messages and keeps its connections.
const IDLE: &str = "keyspaces=3,faults.loss=150,faults.every_us=0,faults.strike=0,load.clients=0,\
                    load.move_percent=0,lease_drift=0";

/// Asserts that the recorded seed makes the planted bug violate one of `properties`.
fn find(protocol: Protocol, plant: Plant, properties: &[&str], set: &str) {
    assert!(plant.protocols().contains(&protocol), "{} is not a bug of {}", plant.name(), protocol.name());
    let mut plan = Plan::default();
    plan.set(set).expect("valid settings");
    let nodes = (set == PROMISES).then_some(3).or(plant.needs_observers().then_some(8));
    let options = Options { protocol, nodes, plant: Some(plant), plan, ..Options::default() };
    let failure = common::find(&options, SEEDS, properties);
    println!("| {} | {} | {} | {} |", protocol.name(), plant.name(), failure.seed, failure.property);
    assert!(failure.to_string().starts_with(&failure.command()), "the report begins with the command");
    let options = Options { seed: failure.seed, ..options };
    assert_eq!(run(&options, None).failure, Some(failure), "the command repeats the run");
    let sound = run(&Options { plant: None, ..options }, None);
    assert_eq!(sound.failure, None, "the bug is what fails");
}

/// Defines one test for each bug. Each row gives the protocol, the bug, and the properties that the bug
/// violates. If a bug needs a rare combination of faults, the row adds settings that make it more likely.
macro_rules! finds {
    ($($test:ident: $protocol:ident $plant:ident, $properties:expr $(, $set:expr)?;)*) => {
        $(#[test] fn $test() {
            find(Protocol::$protocol, Plant::$plant, $properties, [$($set,)? ""][0]);
        })*

        /// If a bug applies to all consensus protocols, a test with one of them suffices. Any other bug needs
        /// a test with each protocol to which it applies.
        #[test]
        fn every_bug_has_a_test() {
            let tested = [$((Protocol::$protocol, Plant::$plant)),*];
            // The bugs of atomic commit and of Chord have test files of their own.
            let ours = |plant: &&Plant| plant.protocols().iter().any(|one| Protocol::CONSENSUS.contains(one));
            for plant in Plant::ALL.iter().filter(ours) {
                let has = |protocol: &Protocol| tested.contains(&(*protocol, *plant));
                let own = plant.protocols().len() < Protocol::CONSENSUS.len();
                let all = if own { plant.protocols().iter().all(has) } else { plant.protocols().iter().any(has) };
                assert!(all, "{}", plant.name());
            }
        }
    };
}

finds! {
    forget_vote_on_restart: Raft ForgetVoteOnRestart, LOGS;
    vote_without_log_check: Raft VoteWithoutLogCheck, LOGS;
    vote_without_leader: Raft VoteWithoutLeader, LOGS;
    commit_old_term_by_counting: Raft CommitOldTermByCounting, LOGS, LEADERS;
    append_without_check: Raft AppendWithoutCheck, LOGS;
    apply_unmatched: Raft ApplyUnmatched, LOGS;
    ack_before_fsync: Raft AckBeforeFsync, LOGS;
    sync_covers_later_writes: Raft SyncCoversLater, LOGS;
    read_without_quorum_round: Raft ReadWithoutQuorumRound, CLIENTS;
    read_tokens_reused: Raft ReadTokensReused, CLIENTS, QUESTIONS;
    read_before_noop: Raft ReadBeforeNoop, CLIENTS;
    lease_without_drift_bound: Raft LeaseWithoutBound, CLIENTS, DEPOSED;
    lease_kept_on_transfer: Raft LeaseKeptOnTransfer, CLIENTS, TRANSFERS;
    vote_after_restart_under_lease: Raft VoteUnderLease, CLIENTS;
    joint_skipped: Raft JointSkipped, LOGS;
    damage_forgotten: Raft DamageForgotten, LOGS;
    snapshot_acked_early: Raft SnapshotAckedEarly, STATES;
    image_older_than_label: Raft ImageOlderThanLabel, STATES;
    applied_index_saved_first: Raft AppliedIndexFirst, STATES;
    data_saved_before_index: Raft DataSavedFirst, STATES;
    proposal_retried: Raft RetriedProposal, CLIENTS;
    forward_renamed: Raft ForwardRenamed, CLIENTS;
    level_not_asked: Raft LevelNotAsked, &["KnownCommands"], "mixed=1";
    revoke_keeps_keys: Raft RevokeOnOneNode, STATES;
    lease_cut_short: Raft LeaseCutShort, &["LeaseNotEarly"];
    watch_resumes_one_late: Raft WatchResumesOneLate, WATCHES;
    watch_repeats: Raft WatchRepeats, WATCHES;
    fragment_unmarked: Raft FragmentUnmarked, WATCHES;
    compaction_cancel_lost: Raft CancelLost, WATCHES;

    watch_position_lost: Raft WatchPositionLost, WATCHES, KEYSPACES;
    removal_without_transfer: Raft RemovalWithoutTransfer, &["TransferBeforeRemoval"], KEYSPACES;
    lock_overtaken: Raft LockOvertaken, CLIENTS, KEYSPACES;
    locked_key_read: Raft LockedKeyRead, &["CommitVisible"], KEYSPACES;
    branch_chosen_alone: Raft BranchChosenAlone, &["Atomicity"], KEYSPACES;
    right_unchecked: Raft RightUnchecked, &["Rights"], KEYSPACES;
    quota_outdated: Raft QuotaOutdated, &["Quota"], KEYSPACES;
    move_settled_early: Raft MoveSettledEarly, &["ReplicaKept"], KEYSPACES;
    move_without_generation: Raft MoveWithoutGeneration, &["ReplicaKept"], KEYSPACES;
    old_directory_followed: Raft OldDirectoryFollowed, &["ReplicaKept"], KEYSPACES;
    deleted_data_revived: Raft DeletedDataRevived, STATES, KEYSPACES;
    rests_through_reset: Raft RestsThroughReset, &["Liveness"], KEYSPACES;
    sick_leader_stays: Raft SickLeaderStays, &["Containment"], KEYSPACES;
    sick_leader_returns: Raft SickLeaderReturns, &["Containment"], KEYSPACES;
    needed_replica_withdraws: Raft NeededReplicaWithdraws, &["Containment"], KEYSPACES;
    rests_through_campaign: Raft RestsThroughCampaign, &["Liveness"], IDLE;
    guard_sees_default_only: Raft GuardSeesDefaultOnly, &["StaysAvailable"], OPERATIONS;
    unknown_taken_for_healthy: Raft UnknownTakenForHealthy, &["StatusTrue"], OPERATIONS;
    guard_counts_observers: Raft GuardCountsObservers, &["StaysAvailable"], OBSERVERS;
    voter_demoted_early: Raft VoterDemotedEarly, &["SuccessorCurrent"], OBSERVERS;
    recovered_from_stale_replica: Raft RecoveredFromStaleReplica, &["NothingLost"], OPERATIONS;
    recall_drops_source: Raft RecallDropsSource, &["CopyKept"], PLACEMENT;
    late_report_settles_recall: Raft LateReportSettlesRecall, &["CopyKept"], PLACEMENT;
    space_counted_twice: Raft SpaceCountedTwice, &["SpaceKept"], PLACEMENT;
    zones_hidden: Raft ZonesHidden, &["BestSpread"], PLACEMENT;
    former_target_is_source: Raft FormerTargetIsSource, &["SourcesKnown"], PLACEMENT;
    full_member_keeps_volumes: Raft FullMemberKeepsVolumes, &["Repaired"], PLACEMENT;
    move_never_recalled: Raft MoveNeverRecalled, &["Repaired"], PLACEMENT;

    paxos_forget_promise_on_restart: Paxos ForgetPromiseOnRestart, LOGS;
    paxos_promise_any_ballot: Paxos PromiseAnyBallot, LOGS;
    paxos_accept_any_ballot: Paxos AcceptAnyBallot, LOGS;
    paxos_promise_without_report: Paxos PromiseWithoutReport, LOGS;
    paxos_largest_value: Paxos LargestValue, LOGS;
    paxos_gaps_closed: Paxos GapsClosed, LOGS, GAPS;
    paxos_round_reused: Paxos RoundReused, &["OneValuePerBallot", "Liveness"];
    paxos_quorums_disjoint: Paxos QuorumsDisjoint, LOGS;
    paxos_joint_skipped: Paxos JointSkipped, LOGS;
    paxos_ack_before_fsync: Paxos AckBeforeFsync, LOGS;
    paxos_read_without_quorum_round: Paxos ReadWithoutQuorumRound, CLIENTS;
    paxos_read_tokens_reused: Paxos ReadTokensReused, CLIENTS, QUESTIONS;
    zab_forget_promise_on_restart: Zab ForgetPromiseOnRestart, LOGS;
    zab_lead_without_history: Zab LeadWithoutHistory, LOGS;
    zab_epoch_acked_early: Zab EpochAckedEarly, HISTORIES, PROMISES;
    zab_epoch_before_history: Zab EpochBeforeHistory, LOGS;
    zab_new_leader_acked_early: Zab NewLeaderAckedEarly, LOGS, POWER;
    zab_established_early: Zab EstablishedEarly, LOGS;
    zab_hole_closed: Zab HoleClosed, LOGS;
    zab_commit_without_quorum: Zab CommitWithoutQuorum, LOGS;
    zab_read_without_quorum_round: Zab ReadWithoutQuorumRound, CLIENTS;
    zab_read_tokens_reused: Zab ReadTokensReused, CLIENTS, QUESTIONS;
}
