//! The table of planted bugs. [`service_table`](super::service_table) continues it.

use super::definition::bugs;
use super::scopes::*;
use super::service_table::bugs_with_services;
use crate::protocol::Protocol;

bugs_with_services! {
    /// A restarted node has forgotten its vote.
    ForgetVoteOnRestart: "forget-vote-on-restart", RAFT,
        "Raft fig. 2: votedFor is persistent state",
        "two leaders in one term";
    /// A node votes without comparing logs.
    VoteWithoutLogCheck: "vote-without-log-check", RAFT,
        "Raft §5.4.1, election restriction",
        "a leader without committed entries";
    /// A node votes for every candidate as long as it knows no leader.
    VoteWithoutLeader: "vote-without-leader", RAFT,
        "a textbook version of Raft §5.2",
        "two leaders in one term";
    /// An entry of an earlier term is committed as soon as a majority stores it.
    CommitOldTermByCounting: "commit-old-term-by-counting", RAFT,
        "Raft §5.4.2 and fig. 8",
        "a committed entry is overwritten";
    /// A follower appends entries without checking the preceding one.
    AppendWithoutCheck: "append-without-check", RAFT,
        "a textbook version of Raft §5.3",
        "logs that differ before an equal entry";
    /// A follower applies everything that the leader has committed, even entries that may differ from the
    /// leader's.
    ApplyUnmatched: "apply-unmatched", ANY,
        "Raft fig. 2: the index of the last new entry",
        "an uncommitted entry is applied";
    /// A restarted node has forgotten which ballot it promised.
    ForgetPromiseOnRestart: "forget-promise-on-restart", PROMISING,
        "Lamport 2001 §2.5; Zab §V: acceptedEpoch is persistent",
        "two leaders with a common acceptor";
    /// An acceptor promises any ballot, even one below its current promise.
    PromiseAnyBallot: "promise-any-ballot", PAXOS,
        "a textbook version of Lamport 2001 §2.2, phase 1b",
        "two values chosen in one slot";
    /// An acceptor accepts a value under any ballot, even one below its promise.
    AcceptAnyBallot: "accept-any-ballot", PAXOS,
        "a textbook version of Lamport 2001 §2.2, phase 2b",
        "two values chosen in one slot";
    /// A promise does not report accepted values.
    PromiseWithoutReport: "promise-without-report", PAXOS,
        "Lamport 2001 §2.2, phase 1b",
        "a chosen value is overwritten";
    /// The leader proposes the largest value in the acceptors' promises instead of the one with the highest
    /// ballot.
    LargestValue: "largest-value", PAXOS,
        "a textbook version of Lamport 2001 §2.2, phase 2a",
        "a chosen value is overwritten";
    /// A slot without a value in any acceptor's promise gets the value of the next slot.
    GapsClosed: "gaps-closed", PAXOS,
        "Lamport 2001 §3: gaps are filled with no-ops",
        "a chosen value in another slot";
    /// A proposer reuses a round.
    RoundReused: "round-reused", PAXOS,
        "Lamport 2001 §2.5: a proposer remembers its highest number and uses a higher one",
        "a proposer that gets no promises";
    /// An election needs only as many promises as a write needs acceptances.
    QuorumsDisjoint: "quorums-disjoint", PAXOS,
        "Howard, Malkhi and Spiegelman 2016: election quorums and write quorums intersect",
        "a leader without chosen values";
    /// A node becomes the leader of followers whose history is longer than its own.
    LeadWithoutHistory: "lead-without-history", ZAB,
        "Zab §V, phase 1: the leader has the latest history of its quorum",
        "a leader without committed entries";
    /// A follower acknowledges a new epoch before it has durably stored that epoch as `acceptedEpoch`.
    EpochAckedEarly: "epoch-acked-early", ZAB,
        "Zab §V, phase 1: acceptedEpoch is persistent",
        "a leader without committed entries";
    /// A node makes `currentEpoch` durable before the history that belongs to that epoch.
    EpochBeforeHistory: "epoch-before-history", ZAB,
        "ZOOKEEPER-4643",
        "a leader without committed entries";
    /// A follower acknowledges the new leader's history before that history is durable.
    NewLeaderAckedEarly: "new-leader-acked-early", ZAB,
        "ZOOKEEPER-4646 and 4785",
        "an acknowledged write is lost";
    /// A leader proposes before a quorum has adopted the leader's history.
    EstablishedEarly: "established-early", ZAB,
        "Zab §V, phase 2: a quorum acknowledges NEWLEADER",
        "a delivered history is lost";
    /// A follower appends a proposal although earlier ones are missing.
    HoleClosed: "hole-closed", ZAB,
        "ZOOKEEPER-4925; Zab §III: channels are prefix-preserving",
        "histories that differ";
    /// A leader commits everything in its own log without waiting for a quorum.
    CommitWithoutQuorum: "commit-without-quorum", ZAB,
        "Zab §V, phase 3: a quorum acknowledges a proposal",
        "an acknowledged write is lost";
    /// A write counts as durable before its fsync.
    AckBeforeFsync: "ack-before-fsync", ANY,
        "Raft fig. 2: updated on stable storage before responding",
        "an acknowledged write is lost";
    /// An fsync is assumed to cover even the writes that were appended while it was in progress.
    SyncCoversLater: "sync-covers-later-writes", ANY,
        "a common mistake in group commit",
        "an entry is acknowledged before it is durable";
    /// A leader serves reads without confirming its leadership.
    ReadWithoutQuorumRound: "read-without-quorum-round", ANY,
        "Raft §8; dissertation §6.4",
        "a stale read";
    /// A restarted node reuses the tokens that identified its read requests before the restart.
    ReadTokensReused: "read-tokens-reused", ANY,
        "etcd issue 20418",
        "a stale read";
    /// A new leader serves reads before an entry of its term is committed.
    ReadBeforeNoop: "read-before-noop", ANY,
        "Raft §8; etcd issue 7331",
        "a stale read";
    /// A leader's lease does not take clock drift into account.
    LeaseWithoutBound: "lease-without-drift-bound", ANY,
        "Raft dissertation §6.4.1",
        "a stale read";
    /// A leader keeps its lease when it transfers the leadership.
    LeaseKeptOnTransfer: "lease-kept-on-transfer", ANY,
        "Raft dissertation §6.4.1",
        "a stale read";
    /// A restarted voter votes at once, although the leader's lease relies on its promise not to vote.
    VoteUnderLease: "vote-after-restart-under-lease", ANY,
        "Raft dissertation §6.4.1",
        "a stale read";
    /// A change of voters skips the joint membership.
    JointSkipped: "joint-skipped", ANY,
        "Raft §6",
        "two disjoint majorities";
    /// A node that has lost entries to damage votes as if it had never had them.
    DamageForgotten: "damage-forgotten", ANY,
        "Alagappan and others, FAST 2018",
        "a leader without committed entries";
    /// A snapshot is acknowledged before it is durable.
    SnapshotAckedEarly: "snapshot-acked-early", ANY,
        "Raft §7: stored before it is answered",
        "a state machine behind its log";
    /// A snapshot is older than the index that it is labelled with.
    ImageOlderThanLabel: "image-older-than-label", ANY,
        "data inconsistencies of etcd after a snapshot",
        "a follower with another state";
    /// The applied index becomes durable before the changes of the entries that it covers.
    AppliedIndexFirst: "applied-index-saved-first", ANY,
        "etcd issue 13766 (v3.5.0 to v3.5.2)",
        "an entry is never applied";
    /// The changes of applied entries become durable before the applied index that covers them.
    DataSavedFirst: "data-saved-before-index", ANY,
        "the reverse of etcd issue 13766",
        "an entry is applied twice";
    /// A node proposes unanswered requests again to a new leader.
    RetriedProposal: "proposal-retried", ANY,
        "Raft §8: a command may be executed twice",
        "a write is executed twice";
    /// The cluster's level is raised before all nodes support the new level.
    LevelNotAsked: "level-not-asked", ANY,
        "docs/operate/upgrading.md: a command waits for its level",
        "a member cannot read a committed command";
    /// Forwarded proposals get a new id when they are sent again.
    ForwardRenamed: "forward-renamed", RAFT,
        "docs/learn/raft.md: a forwarded message counts once",
        "a write is executed twice";
    /// One member keeps the keys of a revoked lease.
    RevokeOnOneNode: "revoke-keeps-keys", ANY,
        "etcd's lease guarantee",
        "members that differ";
    /// A new leader does not restart the time to live of clients' leases at its election.
    LeaseCutShort: "lease-cut-short", ANY,
        "etcd's lease guarantee",
        "a lease that expires early";
    /// A watch resumes one revision too late.
    WatchResumesOneLate: "watch-resumes-one-late", ANY,
        "etcd API guarantees: a watch is resumable",
        "a watcher misses an event";
    /// A watch resumes one revision too early.
    WatchRepeats: "watch-repeats", ANY,
        "etcd API guarantees: a watch is unique",
        "a watcher receives an event twice";
    /// A large watch response is split into fragments, but they are not marked as fragments.
    FragmentUnmarked: "fragment-unmarked", ANY,
        "etcd API guarantees: a watch is atomic",
        "a revision in two parts";
    /// A watch whose next revisions were compacted is not cancelled, but continues at the oldest remaining
    /// one.
    CancelLost: "compaction-cancel-lost", ANY,
        "etcd API guarantees: a watch is reliable",
        "a watcher misses events without notice";
    /// A node serves a watch from the present revision, whichever revision the watch asks for.
    WatchPositionLost: "watch-position-lost", ANY,
        "etcd API guarantees: a watch is resumable",
        "a watcher that changes members misses events";
    /// A leader removes itself without a transfer of its leadership.
    RemovalWithoutTransfer: "removal-without-transfer", ANY,
        "Raft dissertation §4.2.2",
        "no leader for an election timeout";
    /// A put does not wait for the locks of a prepared transaction.
    LockOvertaken: "lock-overtaken", ANY,
        "BHG §7.1: strict two-phase locking",
        "a transaction commits on a comparison that no longer holds";
    /// A read does not wait for the locks of a prepared transaction.
    LockedKeyRead: "locked-key-read", ANY,
        "BHG §7.1: strict two-phase locking",
        "a read misses an acknowledged transaction";
    /// Some keyspaces execute a transaction's success branch although its failure branch was decided, or the
    /// reverse.
    BranchChosenAlone: "branch-chosen-alone", ANY,
        "docs/etcd/transactions.md: nobody sees a part of a transaction",
        "a transaction writes in some of its keyspaces only";
    /// The permission to delete is not checked.
    RightUnchecked: "right-unchecked", ANY,
        "docs/etcd/reference.md: users and roles",
        "a user deletes keys of others";
    /// The quota check uses an outdated size of the store.
    QuotaOutdated: "quota-outdated", ANY,
        "docs/etcd/reference.md: maintenance",
        "a write beyond the quota";
    /// A move is reported as complete before the group has its new members.
    MoveSettledEarly: "move-settled-early", ANY,
        "docs/etcd/keyspaces.md: a replica leaves when the others are complete",
        "a voter removes its data";
    /// A report that a move is complete names only the members, and omits the move's generation. Reports have
    /// this form below cluster level 5.
    MoveWithoutGeneration: "move-without-generation", ANY,
        "docs/etcd/keyspaces.md: a report settles one move",
        "a voter removes its data";
    /// A node removes a replica as soon as the node's own copy of the directory does not list that replica.
    OldDirectoryFollowed: "old-directory-followed", ANY,
        "docs/etcd/keyspaces.md: a replica leaves when the others are complete",
        "a voter removes its data";
    /// A keyspace begins with the data of a deleted one.
    DeletedDataRevived: "deleted-data-revived", ANY,
        "docs/etcd/keyspaces.md: a keyspace is deleted with all its data",
        "members that differ";
    /// A quiescent group does not notice that a connection has ended.
    RestsThroughReset: "rests-through-reset", ANY,
        "docs/etcd/keyspaces.md: quiescence",
        "a dead leader is not replaced";
    /// A member with a broken link keeps its leaderships.
    SickLeaderStays: "sick-leader-stays", ANY,
        "docs/operate/failures.md",
        "a follower that is cut off from its leader";
    /// The balancer does not ask the failure detector before it transfers a leadership.
    SickLeaderReturns: "sick-leader-returns", ANY,
        "docs/operate/failures.md",
        "a leadership that goes back and forth";
    /// A member with a sick disk counts all other members, not a group's replicas, before it withdraws.
    NeededReplicaWithdraws: "needed-replica-withdraws", ANY,
        "docs/operate/failures.md",
        "a group loses its quorum";
    /// A quiescent group does not wake up when one of its members campaigns.
    RestsThroughCampaign: "rests-through-campaign", ANY,
        "docs/etcd/keyspaces.md: quiescence",
        "a member stays without a leader";
    /// The guards (safety checks) of an operator's commands consider only the first group.
    GuardSeesDefaultOnly: "guard-sees-default-only", ANY,
        "docs/operate/members.md: guards",
        "a command that was not forced stops a keyspace";
    /// If a member does not answer, its last status report is treated as current.
    UnknownTakenForHealthy: "unknown-taken-for-healthy", ANY,
        "docs/operate/monitoring.md: the whole cluster",
        "the status is better than the truth";
    GuardCountsObservers: "guard-counts-observers", ANY, "the property StaysAvailable",
        "a guard takes observers for voters, and lets the majority stop";
    VoterDemotedEarly: "voter-demoted-early", ANY, "the property SuccessorCurrent",
        "a voter is replaced by an observer that has not caught up";
    /// A group that has lost its majority is rebuilt from its least advanced replica.
    RecoveredFromStaleReplica: "recovered-from-stale-replica", ANY,
        "docs/operate/recovery.md: the most advanced replica",
        "a write that a survivor had is lost";
    RecallDropsSource: "recall-drops-source", ANY, "the property CopyKept",
        "a member that was leaving removes its replica when the move is recalled";
    LateReportSettlesRecall: "late-report-settles-recall", ANY, "the property CopyKept",
        "the report of a recalled move settles the move that has replaced it";
    FormerTargetIsSource: "former-target-is-source", ANY, "the property SourcesKnown",
        "the target of a recalled move counts as a complete replica";
    FullMemberKeepsVolumes: "full-member-keeps-volumes", ANY, "the property Repaired",
        "volumes stay on a member that takes no new blocks";
    MoveNeverRecalled: "move-never-recalled", ANY, "the property Repaired", "a stalled move stays for ever";
    ZonesHidden: "zones-hidden", ANY, "the property BestSpread", "the balancer does not see the zones";
    SpaceCountedTwice: "space-counted-twice", ANY, "the property SpaceKept",
        "a move is given the free space that moves in progress will take";
    /// A participant sends its Yes vote before the vote is durable.
    YesForgotten: "yes-forgotten", ATOMIC,
        "Bernstein, Hadzilacos and Goodman 1987 §7.4, DT log rule 2",
        "a site commits, another has forgotten its Yes";
    /// An inquiry about an unknown transaction is answered with Abort before that abort is durable.
    EnquiryUnfenced: "enquiry-unfenced", TWO_PHASE,
        "Mohan, Lindsay and Obermarck 1986 §3.1, where a site has several replicas",
        "one site aborts, another commits";
    /// A coordinator sends its decision on a transaction before that decision is durable.
    CommitBeforeRecord: "commit-before-record", TWO_PHASE,
        "Gray 1978 §5.8.3.3; BHG §7.4, DT log rule 3",
        "a client is told of a commit that is lost";
    /// A coordinator commits without all votes.
    VotesMissing: "votes-missing", ATOMIC,
        "BHG §7.3, AC3",
        "a commit without a Yes";
    /// A site that has decided replaces its decision by another.
    DecisionReversed: "decision-reversed", ATOMIC,
        "BHG §7.3, AC2",
        "a decision is reversed";
    /// A participant in doubt aborts on its own.
    AbortInDoubt: "abort-in-doubt", TWO_PHASE,
        "BHG §7.3: after Yes it may not decide alone",
        "one site aborts, another commits";
    /// Range reads take no locks.
    RangeUnlocked: "range-unlocked", ATOMIC,
        "Gray 1978 §5.7.2: phantoms",
        "write skew";
    /// A participant releases its locks when it votes Yes.
    LocksReleasedEarly: "locks-released-early", ATOMIC,
        "BHG §7.1: strict two-phase locking",
        "two conflicting transactions commit";
    /// A transaction prepares at or below the site's closed timestamp, the time up to which the site has
    /// promised to prepare nothing more.
    BelowClosed: "below-closed", ATOMIC,
        "docs/learn/commit.md: closed timestamps",
        "a snapshot with half of a transaction";
    /// A transaction's commit timestamp is below the prepare timestamp of one of its participants.
    CommitsEarlier: "commits-earlier", ATOMIC,
        "docs/learn/commit.md: the commit timestamp is the latest prepare timestamp",
        "a snapshot with half of a transaction";
    /// Three-phase commit's termination protocol decides by timeouts alone.
    ClassicalTermination: "classical-termination", THREE_PHASE,
        "Skeen 1981 §5, in a network that loses messages",
        "the sides of a partition decide differently";
    /// Three-phase commit's termination protocol decides among the participants that reply, even if they are
    /// not a quorum.
    SkeenTermination: "skeen-termination", THREE_PHASE,
        "Skeen 1981 §6, in a network that loses messages",
        "the sides of a partition decide differently";
    /// A precommitted transaction may be rolled back.
    ThirdRoundRollsBack: "third-round-rolls-back", THREE_PHASE,
        "a textbook version of Skeen 1981 §5",
        "a transaction that others committed is aborted";
    /// A participant joins an attempt of three-phase commit's termination protocol although it has already
    /// joined a later one.
    AttemptJoinedLate: "attempt-joined-late", THREE_PHASE,
        "Keidar and Dolev 1998 §4",
        "two attempts decide differently";
    /// An attempt of three-phase commit's termination protocol ignores the results of earlier ones.
    AttemptForgets: "attempt-forgets", THREE_PHASE,
        "Keidar and Dolev 1998 §4, the decision rule",
        "two attempts decide differently";
    /// A node adopts a closer successor that it has not contacted.
    UnheardPointer: "unheard-pointer", CHORD,
        "Stoica and others 2001, fig. 7, stabilize; Zave 2017",
        "a member without a live successor";
    /// A joining node knows only one successor, instead of a whole successor list.
    OriginalJoin: "original-join", CHORD,
        "Stoica and others 2001, fig. 7, join; Zave 2017",
        "a member without a live successor";
    /// A lookup returns the predecessor of the key.
    PredecessorOwns: "predecessor-owns", CHORD,
        "a textbook version of Stoica and others 2001, fig. 4",
        "a lookup returns the wrong node";
    /// A node deletes transferred keys without waiting for the acknowledgement.
    KeysUnanswered: "keys-unanswered", CHORD,
        "docs/learn/chord.md: a host keeps keys until they are acknowledged",
        "a key is lost";
    AckBeforeSync: "ack-before-sync", FILES, "the property Durable",
        "a replica acknowledges a block before its sync";
    OneAckSuffices: "one-ack-suffices", FILES, "the property Durable",
        "a block counts as stored once any replica has it";
    SweptTooEarly: "swept-too-early", FILES, "the property Durable",
        "a blob is garbage after one sweep, while it can still be committed";
    CommitWithoutFence: "commit-without-fence", FILES, "the property Durable",
        "a bucket takes a blob however many sweeps its upload has missed";
    ReservationIgnored: "reservation-ignored", FILES, "the property Available",
        "a slow upload does not keep its blob from being swept";
    GarbageKept: "garbage-kept", FILES, "the property NoGarbage",
        "a bucket reports no blob as unlisted";
    GapSkipped: "gap-skipped", FILES, "the property StatusTrue",
        "repair takes a gap in a bucket's changes for the absence of changes";
    PositionKept: "position-kept", FILES, "the property StatusTrue",
        "repair keeps its position in a bucket's changes through a recovery";
    RemovedTooSoon: "removed-too-soon", FILES, "the property CopiesKept",
        "an old replica removes its blocks without the new ones' confirmation";
    SettledEarly: "settled-early", FILES, "the property MoveComplete",
        "a move settles before the new replicas have their blocks";
    ChecksumNotChecked: "checksum-not-checked", FILES, "the property ReadWhole",
        "blocks are read without their checksums";
    StaleRead: "stale-read", FILES, "the property Linearizability",
        "a replica of a bucket answers listings before it has applied the last command";
    StaleDirectory: "stale-directory", FILES, "the property BucketFound",
        "a member takes its copy of the directory for current";
    ConditionNotChecked: "condition-not-checked", FILES, "the property Linearizability",
        "a put ignores its condition";
    PagesOfThePresent: "pages-of-the-present", FILES, "the property Linearizability",
        "each page of a listing is read at the newest revision";
    RenameInSteps: "rename-in-steps", FILES, "the property Linearizability",
        "a folder is renamed object by object";
    CommandRepeated: "command-repeated", FILES, "the property AppliedOnce",
        "a command whose answer was lost is sent again";
    ReadErrorDropsBlock: "read-error-drops-block", FILES, "the property CopiesKept",
        "a block is removed when a read of it fails";
    StartDropsPacks: "start-drops-packs", FILES, "the property CopiesKept",
        "a start deletes the packs that it cannot read";
    RemovalUnconfirmed: "removal-unconfirmed", FILES, "the property RemovalSafe",
        "a member agrees to its removal without the others' confirmation of its blocks";
    RankNotChecked: "rank-not-checked", FILES, "the property ExpiryDue",
        "a version expires by the rank that it had when it was listed";
    ForeignFolderTaken: "foreign-folder-taken", FILES, "the property ForeignKept",
        "a member starts on any folder that has its cluster's id";
    OwnClockTrusted: "own-clock-trusted", FILES, "the property ExpiryDue",
        "a member takes its own clock for the cluster's time";
    UnlockedByOwnClock: "unlocked-by-own-clock", FILES, "the property LockHeld",
        "a retention expires by the clock of the member that serves the request";
    HangUnnoticed: "hang-unnoticed", FILES, "the property Prompt",
        "a member that is connected is taken to answer";
    UnknownTakenForNone: "unknown-taken-for-none", FILES, "the property StatusTrue",
        "a member that has not counted its missing blocks reports none";
    ParityNotAwaited: "parity-not-awaited", FILES, "the property ToleranceKept",
        "copies are removed once the data fragments are confirmed";
    TwoPositionsAtOneMember: "two-positions-at-one-member", FILES, "the property ToleranceKept",
        "two confirmations of a stripe come from one member";
    MarkedPieceConfirmed: "marked-piece-confirmed", FILES, "the property ToleranceKept",
        "members with different directories each remove one form of a block, relying on the other";
    FragmentsSwept: "fragments-swept", FILES, "the property ToleranceKept",
        "the sweep asks the owner about the id of a coded volume, which no record names";
    DecodedBlockUnchecked: "decoded-block-unchecked", FILES, "the property PieceRight",
        "repair stores what it has decoded from a wrong fragment";
    ReaderGivesUp: "reader-gives-up", FILES, "the property Available",
        "a reader tries each form of a block only once";
    CodedBlockFetched: "coded-block-fetched", FILES, "the property RepairEnds",
        "repair fetches the copies of a coded block again";
    FragmentsLeaveWithMember: "fragments-leave-with-member", FILES, "the property RemovalSafe",
        "members that are removed count on each other's fragments";
    IndexSavedApart: "index-saved-apart", FILES, "the property IndexSound",
        "a checkpoint has new records, but the pages of the index from the one before";
    DamagedPageHidesKeys: "damaged-page-hides-keys", FILES, "the property CopiesKept",
        "a damaged page of a bucket's index answers that its blobs are absent";
    IncrementAfterCompaction: "increment-after-compaction", FILES, "the property StateHash",
        "an incremental snapshot lacks a deletion that was compacted";
    SequencesForgotten: "sequences-forgotten", TOPICS, "the property ProducerOrder",
        "a restored shard does not learn its producers' sequence numbers from the tails";
    TailDeletedEarly: "tail-deleted-early", TOPICS, "the property Durable",
        "batches leave the tail before the blocks of their segment are synced";
    SegmentsSwept: "segments-swept", TOPICS, "the property CopiesKept",
        "the blocks of a shard's segments are taken for garbage";
    FencedBlobListed: "fenced-blob-listed", TOPICS, "the property Durable",
        "an offload lists a blob that is old enough to be swept";
    StaleOutOfRange: "stale-out-of-range", TOPICS, "the property RangeTrue",
        "a stale replica or a new leader answers OFFSET_OUT_OF_RANGE from its own state";
    BatchAfterMarker: "batch-after-marker", TOPICS, "the property MarkerFinal",
        "a shard takes a delayed batch of a transaction that it has ended";
    AbortedSupersedes: "aborted-supersedes", TOPICS, "the property NewestKept",
        "a compaction takes an aborted record for the newest of its key";
    TombstoneDroppedFirst: "tombstone-dropped-first", TOPICS, "the property DeletedStays",
        "a compaction removes tombstones, but leaves the segments with their keys' earlier records";
    RevocationAssumed: "revocation-assumed", TOPICS, "the property SingleOwner",
        "a coordinator passes a partition on before its owner has acknowledged the revocation";
}
