//! The reasons why a message ends without an acknowledgement.

use quorate_protocol::layout;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    Expired,
    /// A consumer has rejected the message without requeueing it.
    Rejected,
    /// A length limit has pushed the message out of its queue, or has kept it from entering.
    MaxLength,
    DeliveryLimit,
    Purged,
    QueueDeleted,
    /// No queue is bound for a dead letter, a delayed message, or a message that is not mandatory.
    Unroutable,
    /// A dead letter would return to a queue, and no consumer has rejected it since it was there.
    Cycle,
    /// Routing a dead letter or a delayed message would exceed a limit of the virtual host.
    Overload,
    /// The exchange that was delaying the message has been deleted.
    ExchangeDeleted,
}

layout!(enum DropReason "virtual host: reason" {
    0 => Expired, 1 => Rejected, 2 => MaxLength, 3 => DeliveryLimit, 4 => Purged, 5 => QueueDeleted,
    6 => Unroutable, 7 => Cycle, 8 => Overload, 9 => ExchangeDeleted,
});

impl DropReason {
    pub const ALL: [DropReason; 10] = {
        use DropReason::*;
        [
            Expired,
            Rejected,
            MaxLength,
            DeliveryLimit,
            Purged,
            QueueDeleted,
            Unroutable,
            Cycle,
            Overload,
            ExchangeDeleted,
        ]
    };

    /// Returns a label for metrics. The first four are also the reasons in the header `x-death`.
    pub fn name(self) -> &'static str {
        match self {
            DropReason::Expired => "expired",
            DropReason::Rejected => "rejected",
            DropReason::MaxLength => "maxlen",
            DropReason::DeliveryLimit => "delivery_limit",
            DropReason::Purged => "purged",
            DropReason::QueueDeleted => "queue_deleted",
            DropReason::Unroutable => "unroutable",
            DropReason::Cycle => "cycle",
            DropReason::Overload => "overload",
            DropReason::ExchangeDeleted => "exchange_deleted",
        }
    }
}
