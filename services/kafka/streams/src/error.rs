//! Why a request about topics or consumer groups has failed.

use core::fmt;

use quorate_protocol::layout;

use crate::limits::Limit;

/// The error of a request. Nothing has changed, except perhaps after [`Error::OutcomeUnknown`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    NoSuchTopic,
    TopicExists,
    /// The topic's name is still taken, because some shard has not yet deleted its partitions.
    TopicIsBeingDeleted,
    /// The topic's name is taken by a restore that has not finished.
    TopicIsBeingRestored,
    TopicIsFollowed,
    FollowingHasEnded,
    TooManyPartitions,
    /// The topic already has at least as many partitions as the request asks for.
    PartitionsCannotShrink,
    OffsetOutOfRange,
    MalformedBatch,
    /// A batch does not continue the sequence numbers of its producer.
    OutOfOrderSequence,
    /// The partition has seen a newer epoch of this producer.
    ProducerFenced,
    /// The partition has changed, or the blob is too old, so an offload or a compaction's replacement of
    /// segments was not applied.
    StaleOffload,
    /// A compaction would make a segment larger than a batch may be.
    SegmentTooLarge,
    /// The transactional id is unknown, or belongs to another producer id.
    UnknownProducer,
    /// The transactional id has a newer producer, or the transaction has ended.
    TransactionFenced,
    /// The producer has no ongoing transaction, or has not added this write's partition or consumer group to
    /// it.
    NotInTransaction,
    /// The commit or abort markers of the producer's previous transaction are still being sent.
    TransactionIsEnding,
    TooManyTransactions,
    TooManyPendingOffsets,
    /// The coordinator needs a new producer id: see [`Step`](crate::transaction::Step). Used only between
    /// members.
    NoProducerId,
    NoSuchGroup,
    GroupNotEmpty,
    /// An offset cannot be deleted, because a member of the consumer group subscribes to its topic.
    GroupSubscribed,
    GroupTooLarge,
    TooManyGroups,
    UnknownMember,
    IllegalGeneration,
    RebalanceInProgress,
    /// The consumer has no assignment protocol in common with the other members of its group.
    InconsistentProtocol,
    /// Another consumer has taken over this `group.instance.id`.
    FencedInstance,
    /// The member that was asked has no replica of the shard, or does not lead it. Used only between members.
    NotHere,
    Full,
    /// A segment's blocks could not be read from any replica.
    Unreadable,
    /// See [`quorate_volumes::Error::IndexDamaged`].
    IndexDamaged,
    Unavailable,
    Overloaded,
    /// The answer was lost: the change may have been made, or may still be.
    OutcomeUnknown,
    NotAllUpgraded,
    /// The shards cannot be created, because the cluster's directory of groups is full or a member lacks file
    /// descriptors or threads.
    NoRoomForShards,
    /// An answer is of the wrong variant for its request, or a stored value cannot be decoded.
    Internal,
    /// The shard has no room to remember another producer of this topic.
    TooManyProducers,
    /// The application that owns the topic would have more partitions than its quota allows.
    PartitionQuotaExceeded,
    /// The application that owns the topic has more bytes than its quota allows.
    ApplicationFull,
    /// The application that owns the name holds too much of what is left of a shard's limit.
    ShareExceeded(Limit),
    /// The consumer must give up its partitions and join again.
    FencedMemberEpoch,
    /// The consumer can repeat its request once a heartbeat has told it the current epoch.
    StaleMemberEpoch,
    UnreleasedInstance,
    GroupNotConvertible,
    PatternTooComplex,
}

impl From<quorate_volumes::Error> for Error {
    fn from(error: quorate_volumes::Error) -> Self {
        use quorate_volumes::Error as Volumes;
        match error {
            Volumes::Full => Error::Full,
            Volumes::Unreadable | Volumes::Damaged => Error::Unreadable,
            Volumes::IndexDamaged => Error::IndexDamaged,
            Volumes::Overloaded => Error::Overloaded,
            Volumes::OutcomeUnknown => Error::OutcomeUnknown,
            Volumes::NotAllUpgraded => Error::NotAllUpgraded,
            Volumes::UploadExpired => Error::StaleOffload,
            Volumes::TooManyGroups | Volumes::NoDescriptors | Volumes::NoThreads => Error::NoRoomForShards,
            Volumes::TooLarge | Volumes::UnexpectedResponse => Error::Internal,
            _ => Error::Unavailable,
        }
    }
}

const NO_ROOM_FOR_SHARDS: &str = "\
    the groups for topics cannot be created: the cluster has too many groups, or a member is at \
    its limit of open files or threads";
const TOPIC_IS_FOLLOWED: &str = "\
    the topic follows another cluster, and refuses writes and changes until `quorate topic follow --switch`";
const TOO_MANY_TRANSACTIONS: &str = "\
    there are too many transactional ids: reuse them, or raise shard.max.transactional.ids";
const TOO_MANY_PENDING_OFFSETS: &str = "\
    the offsets in this transaction exceed 2 MiB, or those in all open ones exceed \
    shard.max.pending.offset.bytes";
const GROUP_TOO_LARGE: &str = "\
    the consumer group has too many members, or their subscriptions are too large for a group \
    or for shard.max.membership.bytes";
const GROUP_NOT_CONVERTIBLE: &str = "\
    the classic group cannot change its protocol while it has members: they are not consumers, their \
    assignor has data of its own, or group.consumer.migration.policy forbids it";
const TOO_MANY_GROUPS: &str = "\
    there are too many consumer groups or offsets: delete some groups, or raise \
    shard.max.groups or shard.max.offset.bytes";
const TOO_MANY_PRODUCERS: &str = "\
    the topic has too many idempotent producers: reuse them, or raise shard.max.producers";
const PARTITION_QUOTA_EXCEEDED: &str = "\
    the application would exceed its quota of partitions, which includes its topics in the trash: \
    purge some, or raise the quota";
const SHARE_EXCEEDED: &str = "\
    the application has used up its share of a shard's limit: let it use less, or raise";

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Error::NoSuchTopic => "the topic or the partition does not exist",
            Error::TopicExists => "the topic exists already",
            Error::TopicIsBeingDeleted => {
                "a topic with this name is still being deleted: see `quorate status`"
            }
            Error::TopicIsBeingRestored => {
                "a topic with this name is being restored: let `quorate restore` finish, or delete the topic"
            }
            Error::TopicIsFollowed => TOPIC_IS_FOLLOWED,
            Error::FollowingHasEnded => "the copying has been ended: `quorate topic unfollow` completes that",
            Error::TooManyPartitions => "a cluster can have at most 20,000 partitions",
            Error::PartitionsCannotShrink => "the number of partitions of a topic can only grow",
            Error::OffsetOutOfRange => "the partition has no such offset",
            Error::MalformedBatch => "a batch of records is malformed",
            Error::OutOfOrderSequence => "the batch does not continue the producer's sequence numbers",
            Error::ProducerFenced => "a newer epoch of this producer has written to the partition",
            Error::StaleOffload => "the partition has changed while its records were moved to the volumes",
            Error::SegmentTooLarge => {
                "what is left of a segment exceeds 8 MiB when it is compressed with gzip"
            }
            Error::UnknownProducer => "the transactional id is unknown, or belongs to another producer",
            Error::TransactionFenced => {
                "the transaction has timed out, or a newer producer has the same transactional id"
            }
            Error::NotInTransaction => "the producer has no ongoing transaction that includes this request",
            Error::TransactionIsEnding => "the producer's previous transaction is still ending: try again",
            Error::TooManyTransactions => TOO_MANY_TRANSACTIONS,
            Error::TooManyPendingOffsets => TOO_MANY_PENDING_OFFSETS,
            Error::NoProducerId => "the transactional id needs a new producer id",
            Error::NoSuchGroup => "the consumer group does not exist",
            Error::GroupNotEmpty => "the consumer group has members: stop them first",
            Error::GroupSubscribed => "a member of the consumer group subscribes to the topic",
            Error::GroupTooLarge => GROUP_TOO_LARGE,
            Error::TooManyGroups => TOO_MANY_GROUPS,
            Error::TooManyProducers => TOO_MANY_PRODUCERS,
            Error::PartitionQuotaExceeded => PARTITION_QUOTA_EXCEEDED,
            Error::ApplicationFull => "the application is above its quota of bytes",
            Error::ShareExceeded(limit) => return write!(f, "{SHARE_EXCEEDED} {}", limit.name()),
            Error::UnknownMember => "the consumer group has no such member",
            Error::IllegalGeneration => "the consumer group has another generation",
            Error::RebalanceInProgress => "the consumer group is rebalancing",
            Error::InconsistentProtocol => "the member has no protocol in common with its consumer group",
            Error::FencedInstance => "another member of the consumer group has the same instance id",
            Error::FencedMemberEpoch | Error::StaleMemberEpoch => "the member has another epoch",
            Error::UnreleasedInstance => "a member with the same instance id has not left the consumer group",
            Error::GroupNotConvertible => GROUP_NOT_CONVERTIBLE,
            Error::PatternTooComplex => "the regular expression is too complex for the names of the topics",
            Error::Full => "the disks are full: delete topics or objects, or add members",
            Error::Unreadable => "no member that answers has the records: see `quorate files status`",
            Error::IndexDamaged => return quorate_volumes::Error::IndexDamaged.fmt(f),
            Error::Unavailable | Error::NotHere => "too few members answer: try again",
            Error::Overloaded => "too many requests are in progress: try again",
            Error::OutcomeUnknown => "no answer came in time; the change may have been made",
            Error::NotAllUpgraded => "topics need release 0.4 on all members: see `quorate upgrade`",
            Error::NoRoomForShards => NO_ROOM_FOR_SHARDS,
            Error::Internal => "a member's answer does not match the request, or a record is damaged",
        })
    }
}

impl core::error::Error for Error {}

layout!(enum Error "error: unknown kind" {
    1 => NoSuchTopic,
    2 => TopicExists,
    3 => TopicIsBeingDeleted,
    4 => TooManyPartitions,
    5 => PartitionsCannotShrink,
    6 => OffsetOutOfRange,
    7 => MalformedBatch,
    8 => OutOfOrderSequence,
    9 => ProducerFenced,
    10 => StaleOffload,
    11 => NoSuchGroup,
    12 => GroupNotEmpty,
    13 => GroupSubscribed,
    14 => GroupTooLarge,
    15 => TooManyGroups,
    16 => UnknownMember,
    17 => IllegalGeneration,
    18 => RebalanceInProgress,
    19 => InconsistentProtocol,
    20 => FencedInstance,
    21 => NotHere,
    22 => Full,
    23 => Unreadable,
    24 => Unavailable,
    25 => Overloaded,
    26 => OutcomeUnknown,
    27 => NotAllUpgraded,
    28 => NoRoomForShards,
    29 => Internal,
    30 => TopicIsBeingRestored,
    31 => SegmentTooLarge,
    32 => UnknownProducer,
    33 => TransactionFenced,
    34 => NotInTransaction,
    35 => TransactionIsEnding,
    36 => TooManyTransactions,
    37 => TooManyPendingOffsets,
    38 => NoProducerId,
    39 => TooManyProducers,
    40 => PartitionQuotaExceeded,
    41 => ApplicationFull,
    42 => ShareExceeded(limit),
    50 => FencedMemberEpoch,
    51 => StaleMemberEpoch,
    52 => UnreleasedInstance,
    53 => GroupNotConvertible,
    54 => PatternTooComplex,
    55 => IndexDamaged,
    90 => TopicIsFollowed,
    91 => FollowingHasEnded,
});
