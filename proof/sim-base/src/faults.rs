//! The table of fault classes: everything that can go wrong in a run.
//!
//! A class is one row of [`with_fault_classes`]. The row names the class and describes it, says how often
//! runs have it, which counters report it, and which function injects it. Everything else is derived from the
//! row: the class's name in `--faults`, the setting `faults.NAME` in `--set`, its counters in the summary,
//! its line in `--faults list`, and the call of its function.
//!
//! To add a class, add a row and write its function. The *level* of a class is a number that says how strong
//! the class is in a run; it is unrelated to the cluster's level. There are three kinds of classes:
//!
//! | kind | meaning of the level | what implements the fault |
//! |---|---|---|
//! | action | how often the nemesis (the fault injector) chooses it, relative to the other actions | see below |
//! | rate | a probability, in 1/100, 1/1,000 or 1/10,000 | the code that asks for [`Faults::level`] |
//! | setting | none: the class is controlled by a separate setting of the run | the code that reads the setting |
//!
//! The function of an action is a method of [`Base`](crate::base::Base) if the row says `any`, and of
//! `Cluster` if it says `replica`. If the row says `files`, `quorate-sim-files` is notified instead.
//! The rows that say `mirror` are drawn and injected only in the world of `quorate-sim-mirror`.
//!
//! Each run draws the levels from its seed; a class that the run does not have gets level 0. The order of the
//! rows is the order of these draws, so adding or reordering rows changes the run that every seed produces.
//! The levels of the object store's classes (the group `files`) are drawn separately, by
//! [`Swarm::with_files`](crate::settings::swarm::Swarm::with_files).

pub mod actions;
mod levels;

pub use levels::Faults;

/// Calls the macro `$callback` with all rows of the table of fault classes.
#[macro_export]
macro_rules! with_fault_classes {
    ($callback:ident) => {
        $callback! {
            // Columns: class, name, group (part of the system), (percentage of runs that have the class,
            // highest probability drawn, the value that means certainty), description, [counters].
            rates {
                Loss "loss" Network (50, 200, 1_000)
                    "messages are lost" [Loss "messages lost", BrokenImage "images broken off"];
                Duplicates "duplicates" Network (50, 100, 1_000)
                    "messages arrive twice" [Duplicate "messages duplicated"];
                Corrupt "corrupt" Network (40, 200, 10_000)
                    "a bit of a message is flipped on the wire: the checksum of the frame fails and the connection is closed"
                    [Corrupt "messages corrupted"];
                Strike "strike" Process (50, 60, 100)
                    "a new leader crashes, is isolated, loses its connections or pauses soon after its election"
                    [Strike "new leaders attacked"];
                CrashAfterSync "crash-after-sync" Process (40, 20, 1_000)
                    "a node crashes just after it sent a message that had waited for its disk" [];
                CrashAfterPromise "crash-after-promise" Process (30, 40, 100)
                    "a node crashes just after its vote or promise became durable" [];
                CrashInInstall "crash-in-install" Process (30, 60, 100)
                    "a node crashes while it installs a state image" [];
                CrashInRecovery "crash-in-recovery" Process (30, 40, 100)
                    "the power fails while a node recovers its log" [];
                CrashAfterReadIndex "crash-after-read-index" Process (25, 60, 100)
                    "a node crashes just after it asked the leader for a read index" [];
                Power "power" Disk (75, 100, 100)
                    "a crash is a power failure: unsynced writes are lost or torn" [];
                Answers "answers" Network (40, 100, 1_000)
                    "replies to clients are lost" [LostAnswer "replies lost"];
                Stall "stall" Files (0, 0, 100)
                    "a client stops for several sweeps in the middle of a transfer" [Stall "transfers stalled"];
                SmallCache "small-cache" Mirror (0, 0, 100)
                    "the cache of a mirror holds only a few pieces" [SmallCache "small caches"];
                Vanish "vanish" Mirror (0, 0, 100)
                    "a client of a mirror goes away in the middle of its request" [Vanish "clients vanished"];
            }
            // Columns: class, name, group (part of the system), (percentage of runs that have the class,
            // highest weight drawn), the kind of node that it applies to, the function that injects it,
            // description, [counters].
            actions {
                Crash "crash" Process (60, 8) any crash
                    "a node crashes and restarts after a while"
                    [Kill "processes killed", PowerCut "power failures", TornWrite "  writes torn"];
                Blackout "blackout" Process (35, 3) any blackout
                    "the power of all nodes fails at once" [Blackout "blackouts"];
                Pause "pause" Process (40, 5) any pause
                    "a node stops for up to two election timeouts" [Pause "pauses"];
                Partition "partition" Network (50, 6) any partition
                    "the nodes are split into two sides" [Partition "partitions", Cut "messages cut off"];
                OneWay "oneway" Network (40, 5) any one_way
                    "links fail in one direction" [OneWay "one-way cuts"];
                Isolate "isolate" Network (50, 6) any isolate_leader
                    "the leader is cut off from all others" [];
                Reset "reset" Network (40, 4) any reset
                    "a connection is lost" [Reset "connections lost"];
                Flap "flap" Network (25, 4) any start_flapping
                    "a link fails and recovers again and again" [Flap "flapping links"];
                SlowLink "slow-link" Network (25, 4) any slow_link
                    "a link is slower for a while, by up to an election timeout" [SlowLink "slow links"];
                SlowNode "slow-node" Process (25, 4) any slow_node
                    "a node pauses again and again" [SlowNode "slow nodes"];
                CrashLoop "crash-loop" Process (25, 4) any crash_loop
                    "a node crashes again soon after each start" [CrashLoop "crash loops"];
                UnknownMessage "unknown-message" Process (20, 3) any unknown_message
                    "a node sends a message that only a later version knows: the connection is closed, nothing else"
                    [UnknownMessage "unknown messages"];
                WriteError "write-error" Disk (25, 3) replica write_error
                    "a write fails: the process ends and is restarted" [WriteError "writes failed"];
                FsyncError "fsync-error" Disk (25, 3) replica fsync_error
                    "an fsync fails: the process ends and is restarted" [FsyncError "fsyncs failed"];
                ReadError "read-error" Disk (25, 3) replica read_error
                    "a node cannot read its disk when it starts" [ReadError "reads failed"];
                DiskFull "disk-full" Disk (20, 3) replica disk_full
                    "a disk is full for a while" [DiskFull "disks full"];
                SlowDisk "slow-disk" Disk (20, 3) replica slow_disk
                    "fsyncs take twenty times as long for a while" [SlowDisk "slow disks"];
                LostWrite "lost-write" Disk (20, 3) replica lost_write
                    "a disk acknowledges a write of the log and drops it" [LostWrite "writes lost"];
                Misdirected "misdirected" Disk (20, 3) replica misdirected_write
                    "a disk puts a write of the log in the wrong place" [Misdirected "writes misdirected"];
                BitFlip "bit-flip" Disk (20, 3) replica bit_flip
                    "a bit of the log or of a superblock is flipped" [BitFlip "bits flipped"];
                Wipe "wipe" Disk (15, 2) replica wipe_disk
                    "a disk is lost: the operator replaces the member"
                    [Wipe "disks wiped", Replace "members replaced"];
                StateLoss "state-loss" Disk (15, 2) replica lose_checkpoint
                    "a checkpoint is lost and the log is not: the node keeps its promises and gets an image"
                    [StateLoss "checkpoints lost"];
                DiskCrash "disk-crash" Disk (30, 5) replica crash_in_disk_operation
                    "the power fails in the middle of a disk operation" [DiskCrash "crashes in disk operations"];
                Rate "rate" Time (20, 4) any change_clock_rate
                    "a clock changes its rate, by up to 15 %" [Rate "clock rates changed"];
                Jump "jump" Time (20, 4) any clock_jump
                    "a clock jumps forward by up to four election timeouts" [Jump "clocks jumped"];
                Freeze "freeze" Time (20, 4) any freeze_clock
                    "a clock stops for a while" [Freeze "clocks frozen"];
                Change "change" Operator (35, 8) replica change_membership
                    "learners are added and promoted, voters removed, several exchanged at once"
                    [Change "membership changes"];
                Transfer "transfer" Operator (35, 6) replica transfer_leadership
                    "the leadership is transferred" [Transfer "leadership transfers"];
                Depose "depose" Process (0, 1) any depose_leader
                    "the leader is isolated while a voter on whose promise its lease rests restarts" [];
                Hang "hang" Files (0, 0) files notify
                    "a member stays connected, but does nothing, for so long that others take its place as leader"
                    [Hang "hangs"];
                WrongClock "wrong-clock" Files (0, 0) files notify
                    "the wall clocks of a minority are a year ahead or behind"
                    [WrongClock "wall clocks wrong"];
                BlockFlip "block-flip" Files (0, 0) files notify
                    "a bit of a block is flipped"
                    [BlockFlip "blocks flipped"];
                BlockError "block-error" Files (0, 0) files notify
                    "a write, a sync or the punching of a hole fails in a pack"
                    [BlockError "pack operations failed"];
                BlocksUnreadable "blocks-unreadable" Files (0, 0) files notify
                    "reads of one or several disks of blocks fail for a while, also during a start"
                    [BlocksUnreadable "block disks unreadable"];
                BlocksReadOnly "blocks-read-only" Files (0, 0) files notify
                    "one or several disks of blocks are read-only for a while, also during a start"
                    [BlocksReadOnly "block disks read-only"];
                BlocksFull "blocks-full" Files (0, 0) files notify
                    "one or several disks of blocks are full for a while, also during a start"
                    [BlocksFull "block disks full"];
                BlocksSlow "blocks-slow" Files (0, 0) files notify
                    "a disk of blocks is slow for a while, so that rounds of repair overlap with moves"
                    [BlocksSlow "block disks slow"];
                Move "move" Files (0, 0) files notify
                    "a volume or a bucket is placed elsewhere, also during a move, and back"
                    [Move "groups placed"];
                Drain "drain" Files (0, 0) files notify
                    "a member is drained, then removed or used again"
                    [Drain "members drained"];
                Remove "remove" Files (0, 0) files notify
                    "members are removed one after the other without being drained, as far as the guard allows"
                    [Remove "removals asked for"];
                Refound "refound" Files (0, 0) files notify
                    "a member is started with a new data directory beside its blocks, and then with its own again"
                    [Refound "data directories swapped"];
                Grow "grow" Files (0, 0) files notify
                    "a member is added"
                    [Grow "members added"];
                Sweep "sweep" Files (0, 0) files notify
                    "an operator sweeps, repairs or scrubs"
                    [Sweep "sweeps asked for"];
                SlowUpload "slow-upload" Mirror (0, 0) mirror inject
                    "a mirror uploads at a twentieth of its rate for a while"
                    [SlowUpload "slow uploaders"];
                Replace "replace" Mirror (0, 0) mirror inject
                    "the origin replaces a file with a new version"
                    [NewVersion "files replaced"];
                Throttle "throttle" Mirror (0, 0) mirror inject
                    "the origin answers with 429 or breaks connections for a while"
                    [Throttle "origins throttling"];
                Revoke "revoke" Mirror (0, 0) mirror inject
                    "the origin refuses the token of a client for a while"
                    [Revoke "tokens revoked"];
                WrongBytes "wrong-bytes" Mirror (0, 0) mirror inject
                    "the origin sends wrong bytes for digests for a while"
                    [WrongBytes "origins wrong"];
            }
            // Columns: class, name, group (part of the system), (setting = its value when the class is off),
            // description, [counters].
            settings {
                Slow "slow" Network (timing.tail_percent = 0)
                    "some messages take far longer than others" [Slow "messages slow"];
                Reorder "reorder" Network (timing.fifo = true)
                    "messages overtake each other" [Reorder "messages reordered"];
                Mixed "mixed" Process (mixed = false)
                    "nodes have different releases, limits and timeouts, as during an upgrade"
                    [Mixed "nodes with other limits", Upgrade "nodes upgraded", Downgrade "nodes downgraded"];
                Skew "skew" Time (skew = false)
                    "clocks run at different rates from the start" [];
            }
        }
    };
}
pub use with_fault_classes;

/// The part of the system that a fault class affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    Network,
    Process,
    Disk,
    Time,
    Operator,
    /// The object store. Only the simulation of the object store (`--protocol files`) has these classes.
    Files,
    /// Mirrors, their origin and their clients. Only `--protocol mirror` has these classes.
    Mirror,
}

impl Group {
    pub const ALL: [Group; 7] = [
        Group::Network,
        Group::Process,
        Group::Disk,
        Group::Time,
        Group::Operator,
        Group::Files,
        Group::Mirror,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Group::Network => "network",
            Group::Process => "process",
            Group::Disk => "disk",
            Group::Time => "time",
            Group::Operator => "operator",
            Group::Files => "files",
            Group::Mirror => "mirror",
        }
    }
}

/// How the level (the strength) of a fault class is drawn: the percentage of runs that have the class, and
/// the highest level.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Chance {
    percent: u64,
    most: u64,
}

/// Defines the enums of fault classes and counters, with their accessors.
macro_rules! define {
    (
        rates { $($rate:ident $rate_name:literal $rate_group:ident ($rate_percent:literal, $rate_most:literal, $bound:literal)
            $rate_text:literal [$($rate_counter:ident $rate_counted:literal),*];)* }
        actions { $($action:ident $action_name:literal $action_group:ident ($percent:literal, $most:literal) $target:ident $function:ident
            $action_text:literal [$($action_counter:ident $action_counted:literal),*];)* }
        settings { $($setting:ident $setting_name:literal $setting_group:ident $off:tt
            $setting_text:literal [$($setting_counter:ident $setting_counted:literal),*];)* }
    ) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FaultClass {
            $($rate,)* $($action,)* $($setting,)*
        }

        impl FaultClass {
            pub const ALL: &[FaultClass] =
                &[$(FaultClass::$rate,)* $(FaultClass::$action,)* $(FaultClass::$setting),*];

            /// The classes of faults that the nemesis (the simulator's fault injector) chooses from.
            pub(crate) const ACTIONS: &[FaultClass] = &[$(FaultClass::$action),*];

            /// The classes whose level (their strength in a run) is a probability.
            pub(crate) const RATES: &[FaultClass] = &[$(FaultClass::$rate),*];

            /// Returns the class's name in `--faults`.
            pub fn name(self) -> &'static str {
                match self {
                    $(FaultClass::$rate => $rate_name,)*
                    $(FaultClass::$action => $action_name,)*
                    $(FaultClass::$setting => $setting_name,)*
                }
            }

            pub fn group(self) -> Group {
                match self {
                    $(FaultClass::$rate => Group::$rate_group,)*
                    $(FaultClass::$action => Group::$action_group,)*
                    $(FaultClass::$setting => Group::$setting_group,)*
                }
            }

            pub fn description(self) -> &'static str {
                match self {
                    $(FaultClass::$rate => $rate_text,)*
                    $(FaultClass::$action => $action_text,)*
                    $(FaultClass::$setting => $setting_text,)*
                }
            }

            /// Returns the counters that belong to this class. Faults of other classes may increment them
            /// too.
            pub fn counters(self) -> &'static [Fault] {
                match self {
                    $(FaultClass::$rate => &[$(Fault::$rate_counter),*],)*
                    $(FaultClass::$action => &[$(Fault::$action_counter),*],)*
                    $(FaultClass::$setting => &[$(Fault::$setting_counter),*],)*
                }
            }

            /// Returns how the class's level (its strength in a run) is drawn. Returns `None` for a class of
            /// the kind *setting*, which is drawn with the run's other settings.
            pub(crate) fn chance(self) -> Option<Chance> {
                match self {
                    $(FaultClass::$rate => Some(Chance { percent: $rate_percent, most: $rate_most }),)*
                    $(FaultClass::$action => Some(Chance { percent: $percent, most: $most }),)*
                    $(FaultClass::$setting => None,)*
                }
            }
        }

        /// The kinds of injected fault that a run counts, in the order in which the counts are printed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Fault {
            $($($rate_counter,)*)* $($($action_counter,)*)* $($($setting_counter,)*)*
        }

        impl Fault {
            pub const ALL: &[Fault] = &[
                $($(Fault::$rate_counter,)*)* $($(Fault::$action_counter,)*)* $($(Fault::$setting_counter,)*)*
            ];

            /// Returns the counter's name in a summary.
            pub fn name(self) -> &'static str {
                match self {
                    $($(Fault::$rate_counter => $rate_counted,)*)*
                    $($(Fault::$action_counter => $action_counted,)*)*
                    $($(Fault::$setting_counter => $setting_counted,)*)*
                }
            }
        }
    };
}
with_fault_classes!(define);
