//! The planted bugs of caches, mirrors and queues.

/// Defines the enum of all bugs, from the given rows and these.
macro_rules! bugs_with_services {
    ($($rows:tt)*) => { bugs! {
        $($rows)*
        ReplyBeforeCommit: "reply-before-commit", CACHES, "the property Durable",
            "a write is answered before its entry is committed";
        UncommittedKeyRead: "uncommitted-key-read", CACHES, "the property ReadKept",
            "a read does not wait for the entries that have changed its keys";
        EpochUnchecked: "epoch-unchecked", CACHES, "the property AtMostOnce",
            "the journal takes an entry of an epoch that has ended";
        LeaseFromAnswer: "lease-from-answer", CACHES, "the property DeposedSilent",
            "a leader's lease counts from the confirmation, not from the request for it";
        BeginWithoutWait: "begin-without-wait", CACHES, "the property DeposedSilent",
            "a new leader does not wait for its predecessor's lease to end";
        BeforeImageDropped: "before-image-dropped", CACHES, "the property TablesEqual",
            "a leader that steps down keeps its uncommitted mutations";
        RenameNotCopied: "rename-not-copied", CACHES, "the property TablesEqual",
            "a rewrite misses a key that is renamed during its scan";
        RenameNotExported: "rename-not-exported", SHARDS, "the property Durable",
            "a migration misses a key that is renamed to one that it has copied";
        EditBeforeCopy: "edit-before-copy", SHARDS, "the property Durable",
            "an edit of a large value overtakes the rest of its copy";
        AbortUnfenced: "abort-unfenced", SHARDS, "the property SingleOwner",
            "a migration is aborted while its last piece can still reach the target";
        RouteUnconfirmed: "route-unconfirmed", SHARDS, "the property Durable",
            "slots are routed to a target that has not confirmed their last piece";
        ClaimsIgnored: "claims-ignored", SHARDS, "the property Liveness",
            "a directory that a recovery has set back does not follow the shards";
        ClaimNeverExpires: "claim-never-expires", MIRROR, "the property ReadAdvances",
            "the readers of a piece wait for a node that has died with its claim";
        ClaimForEveryWaiter: "claim-for-every-waiter", MIRROR, "the property FetchedOnce",
            "every node that waits for a piece fetches it from the origin";
        FetchWithoutIfMatch: "fetch-without-if-match", MIRROR, "the property OneVersion",
            "a piece of a newer version is cached as one of the older version";
        PieceUnchecked: "piece-unchecked", MIRROR, "the property OneVersion",
            "a piece is sent to a client although its checksum is wrong";
        LastPieceBeforeDigest: "last-piece-before-digest", MIRROR, "the property DigestHolds",
            "a client has the whole file before its digest is checked";
        CachedWithoutProbe: "cached-without-probe", MIRROR, "the property OriginDecides",
            "a cached file is served without asking the origin";
        PieceInUseEvicted: "piece-in-use-evicted", MIRROR, "the property PieceKept",
            "eviction deletes a piece that a client is about to get";
        RingsNeverMeet: "rings-never-meet", MIRROR, "the property OneRing",
            "the rings that a partition has left stay apart";
        OlderRecordWins: "older-record-wins", MIRROR, "the property NewestWins",
            "the record that arrives last replaces a newer one";
        ConfirmBeforeCommit: "confirm-before-commit", QUEUES, "the property ConfirmedKept",
            "a publish is confirmed before its entry is committed";
        FeedAcceptsRepeat: "feed-accepts-repeat", QUEUES, "the property RepeatMarked",
            "a feed applies an entry that its member has repeated";
        FeedAcceptsGap: "feed-accepts-gap", QUEUES, "the property PublishOrder",
            "a feed applies an entry although the one before is lost";
        EndedFeedAccepted: "ended-feed-accepted", QUEUES, "the property Liveness",
            "an entry of a feed that has ended acts on its successor's connections";
        HoldersForgotten: "holders-forgotten", QUEUES, "the property StateHash",
            "a restored replica returns all deliveries to their queues";
        SnapshotKeepsConnections: "snapshot-keeps-connections", QUEUES, "the property ConfirmOrder",
            "connections outlive a snapshot, and miss the replies to the entries in it";
        PublishesSwapped: "publishes-swapped", QUEUES, "the property PublishOrder",
            "two messages of a channel change places";
        RedeliveryUnmarked: "redelivery-unmarked", QUEUES, "the property RepeatMarked",
            "a repeated delivery is not marked";
        RequeueOnAck: "requeue-on-ack", QUEUES, "the property OneHolder",
            "an acknowledged message returns to its queue";
        PrefetchIgnored: "prefetch-ignored", QUEUES, "the property Prefetch",
            "a consumer gets one delivery more than its prefetch";
        CreditLost: "credit-lost", QUEUES, "the property Liveness",
            "a connection gets no credit for what it has written";
        RequeueWakesNobody: "requeue-wakes-nobody", QUEUES, "the property Liveness",
            "a consumer that has requeued a message is offered none again";
        DelayShortened: "delay-shortened", QUEUES, "the property DelayKept",
            "a delayed message is delivered after half of its delay";
        PartialCommit: "partial-commit", QUEUES, "the property Atomic",
            "one queue refuses its part of a transaction, and the others take theirs";
        CommitWithoutAck: "commit-without-ack", QUEUES, "the property ExactlyOnce",
            "a transaction publishes, but does not acknowledge";
        DeadLetterLost: "dead-letter-lost", QUEUES, "the property ExactlyOnce",
            "a rejected message becomes no dead letter";
        EarlyExpiry: "early-expiry", QUEUES, "the property DeclaredRule",
            "a message is dated too early, and expires before its time";
        SharedBodyFreed: "shared-body-freed", QUEUES, "the property BodyKept",
            "a message is freed by the first of its queues";
        ConfirmLost: "confirm-lost", QUEUES, "the property Liveness",
            "a publisher gets no confirms";
        ExecutionUnreported: "execution-unreported", QUEUES, "the property Liveness",
            "a connection counts a command as pending for ever";
        DropUncounted: "drop-uncounted", QUEUES, "the property DropsCounted",
            "a queue loses messages without counting them";
    } };
}

pub(super) use bugs_with_services;
