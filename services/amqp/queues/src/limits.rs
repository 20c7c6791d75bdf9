//! The limits of a virtual host. Applying depends on them, so they can change only with the cluster's level.

use quorate_amqp_wire::{Exception, ReplyCode};

/// A connection gets no further delivery while this much has been assigned to it but not yet written to its
/// socket. This also holds for consumers without a prefetch or without acknowledgements.
pub const CREDIT_BYTES: u64 = 1 << 20;

/// Replaces [`CREDIT_BYTES`] for a delivery without which a TTL of 0 or a length limit would cost a message.
/// Credit returns only through the log, so even a consumer that keeps up lacks it during a burst.
pub const OVERDRAFT_BYTES: u64 = 16 << 20;

/// What a delivery takes of the credit besides its message. So empty messages are bounded, too.
pub const DELIVERY_OVERHEAD_BYTES: u64 = 256;

/// The work after which an entry [defers](crate::Output::Executed) its further commands. A command, a
/// delivery, a step of routing, and each reference or record that is added or removed count as one.
///
/// `Connect` is never deferred, and no command is interrupted. The longest are a fan-out to all queues, new
/// defaults for all queues, a transaction, and the end of a connection that has many exclusive queues or
/// deliveries. The end of a feed ends all its connections at once.
pub const ENTRY_WORK: usize = 20_000;

/// Copying this much of a message into its dead letter, or after its delay, counts as one unit of
/// [work](ENTRY_WORK).
pub const COPY_WORK_BYTES: usize = 256;

/// The header `x-death` keeps this many pairs of a queue and a reason. A dead letter that has passed so many
/// without a rejection is taken for a cycle.
pub const MAX_DEATHS: usize = 100;

/// A virtual host is full while its deferred commands weigh this much.
pub const MAX_BACKLOG_BYTES: u64 = 64 << 20;

/// One entry frees this many messages of purged and deleted queues and exchanges, besides as many as it
/// publishes. The leader proposes further entries for the rest.
pub const CLEANUP_STEP: usize = 1_000;

/// A virtual host is full at this many references: messages, counted for each queue, channel or exchange that
/// has them.
pub const MAX_REFERENCES: u64 = 2_000_000;

/// The references that one transaction may create. It is a single command, for which all other clients wait.
pub const MAX_TRANSACTION_REFERENCES: usize = 100_000;

/// The quota that the leader assumes until its host [sets](crate::VirtualHostKind::set_quota_bytes) one.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// Dead letters and delayed messages may exceed the quota and [`MAX_REFERENCES`] by this part, and the quota
/// by at least [`MIN_HEADROOM_BYTES`]. Beyond that, those that would add to the excess wait.
///
/// Without headroom, a virtual host that publishers have filled with such messages could never drain, because
/// none of them would reach a consumer.
pub const HEADROOM_FRACTION: u64 = 4;
pub const MIN_HEADROOM_BYTES: u64 = 16 << 20;

/// An auto-delete queue waits this long for a consumer if the cluster has closed the connection of its last.
pub const AUTO_DELETE_GRACE_MS: u64 = 300_000;

/// A resource of which a virtual host has a limited amount.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub max: u64,
    unit: &'static str,
    code: ReplyCode,
}

pub const CONNECTIONS: Limit = Limit { max: 100_000, unit: "connections", code: ReplyCode::NotAllowed };
pub const CHANNELS: Limit = Limit { max: 500_000, unit: "channels", code: ReplyCode::NotAllowed };
pub const EXCHANGES: Limit = Limit { max: 100_000, unit: "exchanges", code: ReplyCode::PreconditionFailed };
pub const QUEUES: Limit = Limit { max: 100_000, unit: "queues", code: ReplyCode::PreconditionFailed };
pub const BINDINGS: Limit = Limit { max: 500_000, unit: "bindings", code: ReplyCode::PreconditionFailed };
pub const CONSUMERS: Limit = Limit { max: 100_000, unit: "consumers", code: ReplyCode::PreconditionFailed };
pub const DEFAULTS: Limit =
    Limit { max: 100, unit: "prefixes with default arguments", code: ReplyCode::PreconditionFailed };

/// Members block their publishers at [`MAX_REFERENCES`], but a fan-out multiplies what they have read by
/// then.
pub const REFERENCES: Limit =
    Limit { max: 2 * MAX_REFERENCES, unit: "queued messages", code: ReplyCode::PreconditionFailed };

/// The highest prefetch. A channel's consumers get no further delivery when they hold this many, and
/// `basic.get` is refused when the whole channel does.
pub const UNACKNOWLEDGED: Limit = Limit {
    max: u16::MAX as u64,
    unit: "unacknowledged deliveries on one channel",
    code: ReplyCode::PreconditionFailed,
};

/// The exchanges, bindings and prefixes of topic patterns that routing one message, or all the messages of a
/// transaction, may visit.
pub const ROUTING_STEPS: Limit = Limit {
    max: 1_000_000,
    unit: "steps to route one message or transaction",
    code: ReplyCode::PreconditionFailed,
};

/// Comparing this much of a binding's arguments with a message's headers counts as a step of routing.
pub const HEADER_STEP_BYTES: usize = 16;

/// The arguments of all bindings of headers exchanges together. A message may have to be compared with all.
pub const HEADER_BINDING_BYTES: Limit = Limit {
    max: 6 << 20,
    unit: "bytes in bindings of headers exchanges",
    code: ReplyCode::PreconditionFailed,
};

// Without topic patterns, no topology can make a message with one routing key exceed the steps.
const _: () = assert!(
    EXCHANGES.max + BINDINGS.max + HEADER_BINDING_BYTES.max / HEADER_STEP_BYTES as u64 <= ROUTING_STEPS.max
);

/// The arguments of all exchanges, queues and bindings together.
pub const ARGUMENT_BYTES: Limit =
    Limit { max: 64 << 20, unit: "bytes of arguments", code: ReplyCode::PreconditionFailed };

impl Limit {
    /// Refuses a command after which `wanted` would be in use.
    pub(crate) fn check(self, wanted: usize) -> Result<(), Exception> {
        let Limit { max, unit, code } = self;
        if wanted as u64 <= max {
            return Ok(());
        }
        Err(Exception::new(code, format_args!("the virtual host has reached its limit of {max} {unit}")))
    }
}
