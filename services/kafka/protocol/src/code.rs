//! Kafka's error codes, and the mapping from the errors of `quorate-streams` to these codes.
//!
//! Clients decide by the code whether to retry and what to refresh, and some treat a code that they do not
//! expect from a call as fatal. So a transient failure has a different code in each family of calls.

use quorate_streams::Error;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Code(pub i16);

macro_rules! codes {
    ($($number:literal $NAME:ident,)*) => {
        impl Code {
            $(pub const $NAME: Code = Code($number);)*
        }
    };
}

codes! {
    -1 UNKNOWN_SERVER_ERROR,
    0 NONE,
    1 OFFSET_OUT_OF_RANGE,
    2 CORRUPT_MESSAGE,
    3 UNKNOWN_TOPIC_OR_PARTITION,
    5 LEADER_NOT_AVAILABLE,
    6 NOT_LEADER_OR_FOLLOWER,
    7 REQUEST_TIMED_OUT,
    9 REPLICA_NOT_AVAILABLE,
    10 MESSAGE_TOO_LARGE,
    12 OFFSET_METADATA_TOO_LARGE,
    14 COORDINATOR_LOAD_IN_PROGRESS,
    15 COORDINATOR_NOT_AVAILABLE,
    16 NOT_COORDINATOR,
    17 INVALID_TOPIC_EXCEPTION,
    19 NOT_ENOUGH_REPLICAS,
    21 INVALID_REQUIRED_ACKS,
    22 ILLEGAL_GENERATION,
    23 INCONSISTENT_GROUP_PROTOCOL,
    24 INVALID_GROUP_ID,
    25 UNKNOWN_MEMBER_ID,
    26 INVALID_SESSION_TIMEOUT,
    27 REBALANCE_IN_PROGRESS,
    28 INVALID_COMMIT_OFFSET_SIZE,
    29 TOPIC_AUTHORIZATION_FAILED,
    30 GROUP_AUTHORIZATION_FAILED,
    31 CLUSTER_AUTHORIZATION_FAILED,
    32 INVALID_TIMESTAMP,
    33 UNSUPPORTED_SASL_MECHANISM,
    34 ILLEGAL_SASL_STATE,
    35 UNSUPPORTED_VERSION,
    36 TOPIC_ALREADY_EXISTS,
    37 INVALID_PARTITIONS,
    38 INVALID_REPLICATION_FACTOR,
    39 INVALID_REPLICA_ASSIGNMENT,
    40 INVALID_CONFIG,
    42 INVALID_REQUEST,
    44 POLICY_VIOLATION,
    45 OUT_OF_ORDER_SEQUENCE_NUMBER,
    46 DUPLICATE_SEQUENCE_NUMBER,
    47 INVALID_PRODUCER_EPOCH,
    48 INVALID_TXN_STATE,
    49 INVALID_PRODUCER_ID_MAPPING,
    50 INVALID_TRANSACTION_TIMEOUT,
    51 CONCURRENT_TRANSACTIONS,
    53 TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    54 SECURITY_DISABLED,
    55 OPERATION_NOT_ATTEMPTED,
    56 KAFKA_STORAGE_ERROR,
    57 LOG_DIR_NOT_FOUND,
    58 SASL_AUTHENTICATION_FAILED,
    61 DELEGATION_TOKEN_AUTH_DISABLED,
    68 NON_EMPTY_GROUP,
    69 GROUP_ID_NOT_FOUND,
    70 FETCH_SESSION_ID_NOT_FOUND,
    71 INVALID_FETCH_SESSION_EPOCH,
    73 TOPIC_DELETION_DISABLED,
    79 MEMBER_ID_REQUIRED,
    80 PREFERRED_LEADER_NOT_AVAILABLE,
    81 GROUP_MAX_SIZE_REACHED,
    82 FENCED_INSTANCE_ID,
    83 ELIGIBLE_LEADERS_NOT_AVAILABLE,
    84 ELECTION_NOT_NEEDED,
    85 NO_REASSIGNMENT_IN_PROGRESS,
    86 GROUP_SUBSCRIBED_TO_TOPIC,
    87 INVALID_RECORD,
    88 UNSTABLE_OFFSET_COMMIT,
    90 PRODUCER_FENCED,
    91 RESOURCE_NOT_FOUND,
    92 DUPLICATE_RESOURCE,
    93 UNACCEPTABLE_CREDENTIAL,
    95 INVALID_UPDATE_VERSION,
    100 UNKNOWN_TOPIC_ID,
    102 BROKER_ID_NOT_REGISTERED,
    104 INCONSISTENT_CLUSTER_ID,
    105 TRANSACTIONAL_ID_NOT_FOUND,
    106 FETCH_SESSION_TOPIC_ID_ERROR,
    110 FENCED_MEMBER_EPOCH,
    111 UNRELEASED_INSTANCE_ID,
    112 UNSUPPORTED_ASSIGNOR,
    113 STALE_MEMBER_EPOCH,
    114 MISMATCHED_ENDPOINT_TYPE,
    115 UNSUPPORTED_ENDPOINT_TYPE,
    120 TRANSACTION_ABORTABLE,
    128 INVALID_REGULAR_EXPRESSION,
    129 REBOOTSTRAP_REQUIRED,
    136 CONTROLLER_ID_NOT_REGISTERED,
}

impl Code {
    /// Converts `error` into Kafka's error code, for a request that changes records or topics.
    pub(crate) fn of(error: Error) -> Code {
        match error {
            Error::NoSuchTopic => Code::UNKNOWN_TOPIC_OR_PARTITION,
            Error::TopicExists | Error::TopicIsBeingDeleted | Error::TopicIsBeingRestored => {
                Code::TOPIC_ALREADY_EXISTS
            }
            Error::TooManyPartitions
            | Error::TooManyGroups
            | Error::TooManyProducers
            | Error::TopicIsFollowed
            | Error::FollowingHasEnded
            | Error::TooManyTransactions
            | Error::PartitionQuotaExceeded
            | Error::ApplicationFull
            | Error::ShareExceeded(_)
            | Error::NoRoomForShards => Code::POLICY_VIOLATION,
            Error::PartitionsCannotShrink => Code::INVALID_PARTITIONS,
            Error::OffsetOutOfRange => Code::OFFSET_OUT_OF_RANGE,
            Error::MalformedBatch => Code::CORRUPT_MESSAGE,
            Error::OutOfOrderSequence => Code::OUT_OF_ORDER_SEQUENCE_NUMBER,
            Error::ProducerFenced | Error::TransactionFenced => Code::INVALID_PRODUCER_EPOCH,
            Error::UnknownProducer => Code::INVALID_PRODUCER_ID_MAPPING,
            Error::NotInTransaction => Code::INVALID_TXN_STATE,
            Error::TransactionIsEnding => Code::CONCURRENT_TRANSACTIONS,
            Error::TooManyPendingOffsets => Code::INVALID_COMMIT_OFFSET_SIZE,
            Error::NoSuchGroup | Error::GroupNotConvertible => Code::GROUP_ID_NOT_FOUND,
            Error::GroupNotEmpty => Code::NON_EMPTY_GROUP,
            Error::GroupSubscribed => Code::GROUP_SUBSCRIBED_TO_TOPIC,
            Error::GroupTooLarge => Code::GROUP_MAX_SIZE_REACHED,
            Error::UnknownMember => Code::UNKNOWN_MEMBER_ID,
            Error::IllegalGeneration => Code::ILLEGAL_GENERATION,
            Error::RebalanceInProgress => Code::REBALANCE_IN_PROGRESS,
            Error::InconsistentProtocol => Code::INCONSISTENT_GROUP_PROTOCOL,
            Error::FencedMemberEpoch => Code::FENCED_MEMBER_EPOCH,
            Error::StaleMemberEpoch => Code::STALE_MEMBER_EPOCH,
            Error::UnreleasedInstance => Code::UNRELEASED_INSTANCE_ID,
            Error::PatternTooComplex => Code::INVALID_REGULAR_EXPRESSION,
            Error::FencedInstance => Code::FENCED_INSTANCE_ID,
            Error::Full | Error::Unreadable | Error::IndexDamaged | Error::Overloaded => {
                Code::KAFKA_STORAGE_ERROR
            }
            Error::NotHere | Error::Unavailable | Error::NotAllUpgraded => Code::NOT_LEADER_OR_FOLLOWER,
            Error::OutcomeUnknown => Code::REQUEST_TIMED_OUT,
            Error::StaleOffload | Error::SegmentTooLarge | Error::NoProducerId | Error::Internal => {
                Code::UNKNOWN_SERVER_ERROR
            }
        }
    }

    /// Converts `error` into Kafka's error code, for a request that reads records or their offsets.
    pub(crate) fn of_read(error: Error) -> Code {
        if error == Error::OutcomeUnknown { Code::NOT_LEADER_OR_FOLLOWER } else { Code::of(error) }
    }

    /// Converts `error` into Kafka's error code, for a request to a group or transaction coordinator.
    pub(crate) fn of_group(error: Error) -> Code {
        match Code::of(error) {
            Code::NOT_LEADER_OR_FOLLOWER => Code::COORDINATOR_NOT_AVAILABLE,
            Code::REQUEST_TIMED_OUT => Code::NOT_COORDINATOR,
            Code::KAFKA_STORAGE_ERROR => Code::COORDINATOR_LOAD_IN_PROGRESS,
            code => code,
        }
    }
}

/// An error code with a message that names the cause. Not every Kafka response has a field for the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: Code,
    pub message: String,
}

impl Refusal {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Refusal { code, message: message.into() }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Refusal::new(Code::of(error), error.to_string())
    }
}

impl From<Code> for Refusal {
    fn from(code: Code) -> Self {
        match code {
            Code::UNKNOWN_TOPIC_OR_PARTITION | Code::UNKNOWN_TOPIC_ID => {
                Refusal::new(code, Error::NoSuchTopic.to_string())
            }
            Code::NOT_LEADER_OR_FOLLOWER => Error::Unavailable.into(),
            Code::INVALID_TOPIC_EXCEPTION => Refusal::new(code, "no topic can have this name"),
            Code::TOPIC_AUTHORIZATION_FAILED
            | Code::GROUP_AUTHORIZATION_FAILED
            | Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            | Code::CLUSTER_AUTHORIZATION_FAILED => {
                Refusal::new(code, "the caller has not logged in, or its user lacks the right")
            }
            _ => Refusal::new(code, ""),
        }
    }
}

/// Returns the code and the message with which a result is reported.
pub(crate) fn report<T>(result: Result<T, Refusal>) -> (Code, Option<String>) {
    match result {
        Ok(_) => (Code::NONE, None),
        Err(Refusal { code, message }) => (code, Some(message).filter(|message| !message.is_empty())),
    }
}
