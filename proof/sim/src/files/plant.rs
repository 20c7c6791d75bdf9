//! Planted bugs of the object store. Each is a filter in the simulated host, so none can be enabled in a
//! product.
//!
//! One mistake is not planted, because no run is known to find it: a member that confirms blocks of a volume
//! while it hands that over. To do harm, four members with two opposite views of the directory would have to
//! remove the same block at once. A script checks that rule: `store/files/tests/it/member.rs`.

macro_rules! plants {
    ($($plant:ident $name:literal $breaks:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Plant {
            $(#[doc = $breaks] $plant,)*
        }

        impl Plant {
            pub const ALL: &[Plant] = &[$(Plant::$plant,)*];

            pub fn name(self) -> &'static str {
                match self { $(Plant::$plant => $name,)* }
            }

            pub fn breaks(self) -> &'static str {
                match self { $(Plant::$plant => $breaks,)* }
            }
        }
    };
}

plants! {
    AckBeforeSync "ack-before-sync" "a replica acknowledges a block before its sync",
    OneAckSuffices "one-ack-suffices" "a block counts as stored once any replica has it",
    SweptTooEarly "swept-too-early" "a blob is garbage after one sweep, while it can still be committed",
    CommitWithoutFence "commit-without-fence" "a bucket takes a blob however many sweeps its upload has missed",
    ReservationIgnored "reservation-ignored" "a slow upload does not keep its blob from being swept",
    GarbageKept "garbage-kept" "a bucket reports no blob as unlisted",
    RemovedTooSoon "removed-too-soon" "an old replica removes its blocks without the new ones' confirmation",
    SettledEarly "settled-early" "a move settles before the new replicas have their blocks",
    ChecksumNotChecked "checksum-not-checked" "blocks are read without their checksums",
    StaleRead "stale-read" "a replica of a bucket answers listings before it has applied the last command",
    StaleDirectory "stale-directory" "a member takes its copy of the directory for current",
    ConditionNotChecked "condition-not-checked" "a put ignores its condition",
    PagesOfThePresent "pages-of-the-present" "each page of a listing is read at the newest revision",
    RenameInSteps "rename-in-steps" "a folder is renamed object by object",
    CommandRepeated "command-repeated" "a command whose answer was lost is sent again",
    ReadErrorDropsBlock "read-error-drops-block" "a block is removed when a read of it fails",
    StartDropsPacks "start-drops-packs" "a start deletes the packs that it cannot read",
    RemovalUnconfirmed "removal-unconfirmed" "a member agrees to its removal without the others' confirmation of its blocks",
    RankNotChecked "rank-not-checked" "a version expires by the rank that it had when it was listed",
    ForeignFolderTaken "foreign-folder-taken" "a member starts on any folder that has its cluster's id",
    OwnClockTrusted "own-clock-trusted" "a member takes its own clock for the cluster's time",
    HangUnnoticed "hang-unnoticed" "a member that is connected is taken to answer",
    UnknownTakenForNone "unknown-taken-for-none" "a member that has not counted its missing blocks reports none",
}

impl Plant {
    pub fn named(name: &str) -> Option<Plant> {
        Plant::ALL.iter().copied().find(|plant| plant.name() == name)
    }
}
