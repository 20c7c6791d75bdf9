//! The entries of a virtual host's log.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_amqp_wire::{Exception, Method, Properties, ShortString, Table};
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::QUEUE_SAFEGUARDS;
use crate::import::ImportStep;

/// What an action weighs besides its variable parts.
const ACTION_OVERHEAD_BYTES: usize = 128;

/// The first bytes of the leader's entries. The entries of feeds begin with lower ones.
const CONTINUE_TAG: u8 = 128;
const EXPIRE_TAG: u8 = 129;
const IMPORT_TAG: u8 = 130;
const LEVEL_TAG: u8 = 131;
const RESUME_TAG: u8 = 132;
const ARRIVALS_TAG: u8 = 133;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Encoded as the feed's [`Sender`](quorate_feed::Sender) encodes it.
    Feed(quorate_feed::Entry<Command>),
    /// The leader's entry, which executes deferred commands. Like every entry, it also continues the cleanup.
    Continue,
    /// The leader's entry that brings the time. It starts and fires timers, and routes dead letters.
    ///
    /// `last_id` is the last id that the state had used when the leader read its clock. Only what has begun
    /// by then gets this time as its start, so nothing expires early because the entry was slow.
    ///
    /// `quota_bytes` is a setting outside the state, so all replicas follow the leader's view of it.
    ///
    /// `leading_since_ms` is the first time that this leader has read, or the first after a pause or a
    /// restore. Clients may have been unable to act before it, so `x-expires` and `x-consumer-timeout` run
    /// from then at the earliest.
    Expire { now_ms: u64, last_id: u64, quota_bytes: u64, leading_since_ms: u64 },
    /// A step of a restore, with the member that has proposed it and that member's number for the request.
    Import { member: u64, request: u64, step: ImportStep },
    /// Raises the virtual host's level. Any member proposes it once the cluster has that level.
    Level(u32),
    /// [`Continue`](Self::Continue) with the leader's time, by which the deferred commands deliver.
    Resume { now_ms: u64 },
    /// The times at which the leader has applied messages with a TTL, each after the last id that it covers.
    /// It precedes an [`Expire`](Self::Expire), which would give them its own, later time.
    Arrivals(Vec<(u64, u64)>),
}

impl Entry {
    /// Returns the level that a member must support to apply the entry, or 0 if every member can.
    pub fn level(&self) -> u32 {
        let is_new = |Command { action, .. }: &Command| {
            matches!(
                action,
                Action::Time { .. } | Action::Dismiss | Action::Move { .. } | Action::DeleteIdle { .. }
            )
        };
        match self {
            Entry::Level(level) => *level,
            Entry::Resume { .. } | Entry::Arrivals(_) => QUEUE_SAFEGUARDS,
            Entry::Feed(quorate_feed::Entry::Commands { commands, .. }) if commands.iter().any(is_new) => {
                QUEUE_SAFEGUARDS
            }
            _ => 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The member's own number for the connection. It is never used twice within a feed.
    pub connection: u64,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Opens the connection. `wants_cancel` is the client's capability `consumer_cancel_notify`.
    Connect {
        wants_cancel: bool,
    },
    /// Any method from the client but `basic.publish`.
    Method {
        channel: u16,
        method: Method,
    },
    Publish {
        channel: u16,
        is_mandatory: bool,
        message: Message,
    },
    /// An error that the member has found. It takes its place after the client's earlier commands.
    Raise {
        channel: u16,
        exception: Exception,
    },
    /// The member has written this many further deliveries to the socket, and no longer needs their bodies.
    Credit {
        deliveries: u32,
    },
    /// The socket is closed. This or [`Dismiss`](Self::Dismiss) is the last command of every connection.
    Disconnect,
    /// A `tx.commit`, with everything that the connection has gathered for it.
    Commit {
        channel: u16,
        operations: Vec<Operation>,
    },
    /// An operator's command. Only an error is answered.
    SetDefaults {
        channel: u16,
        change: DefaultsChange,
    },
    /// When the member has proposed the commands that follow in this entry. It belongs to no connection.
    ///
    /// A message that has expired by this time is not delivered. Only the leader's time drops it, so a member
    /// whose clock is ahead costs a commit, and no message.
    Time {
        now_ms: u64,
    },
    /// The member has closed the socket, for no fault of the client. Its deliveries and auto-delete queues
    /// are spared, as at the end of a feed.
    Dismiss,
    /// An operator's command, which moves up to `count` ready messages to the end of another queue.
    Move {
        channel: u16,
        from: ShortString,
        to: ShortString,
        count: u32,
    },
    /// An operator's command, which deletes a queue that has neither consumers nor messages. Unlike AMQP's
    /// `if-empty`, it also counts the deliveries that can still return.
    DeleteIdle {
        channel: u16,
        queue: ShortString,
    },
}

/// Replaces the [defaults](crate::Defaults) of a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefaultsChange {
    pub prefix: ShortString,
    /// `None` removes the prefix.
    pub arguments: Option<Table>,
    /// The change may drop ready messages.
    pub is_forced: bool,
}

/// A part of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Publish {
        is_mandatory: bool,
        message: Message,
    },
    /// With `multiple`, settles all deliveries up to `tag`. The channel must hold the delivery `tag`.
    Settle {
        tag: u64,
        multiple: bool,
        settlement: Settlement,
    },
    /// Settles what the channel holds up to `last_tag`, which was its latest delivery when the client asked
    /// to settle all.
    SettleAll {
        last_tag: u64,
        settlement: Settlement,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settlement {
    Acknowledge,
    Requeue,
    Reject,
}

impl Settlement {
    /// Returns the tag, the flag `multiple` and the meaning of a `basic.ack`, `basic.nack` or `basic.reject`.
    pub fn of(method: &Method) -> Option<(u64, bool, Settlement)> {
        let negative = |requeue| if requeue { Settlement::Requeue } else { Settlement::Reject };
        match method {
            Method::BasicAck(ack) => Some((ack.delivery_tag, ack.multiple, Settlement::Acknowledge)),
            Method::BasicNack(nack) => Some((nack.delivery_tag, nack.multiple, negative(nack.requeue))),
            Method::BasicReject(reject) => Some((reject.delivery_tag, false, negative(reject.requeue))),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    pub exchange: ShortString,
    pub routing_key: ShortString,
    pub properties: Properties,
    pub body: Bytes,
}

impl Action {
    /// Returns about how much memory the action takes, which is more than its encoding.
    pub fn weight(&self) -> usize {
        let variable = match self {
            Action::Publish { message, .. } => message.size(),
            Action::Method { method, .. } => method.variable_bytes(),
            Action::Raise { exception, .. } => exception.text.len(),
            Action::Commit { operations, .. } => operations.iter().map(Operation::weight).sum(),
            Action::SetDefaults { change: DefaultsChange { prefix, arguments, .. }, .. } => {
                prefix.len() + arguments.as_ref().map_or(0, |it| it.as_bytes().len())
            }
            Action::Move { from, to, .. } => from.len() + to.len(),
            Action::DeleteIdle { queue, .. } => queue.len(),
            Action::Connect { .. }
            | Action::Credit { .. }
            | Action::Disconnect
            | Action::Time { .. }
            | Action::Dismiss => 0,
        };
        ACTION_OVERHEAD_BYTES + variable
    }

    pub(crate) fn is_last(&self) -> bool {
        matches!(self, Action::Disconnect | Action::Dismiss)
    }
}

impl Operation {
    /// See [`Action::weight`].
    pub fn weight(&self) -> usize {
        ACTION_OVERHEAD_BYTES + if let Operation::Publish { message, .. } = self { message.size() } else { 0 }
    }
}

impl Message {
    /// Returns what the message counts towards the quota and a connection's credit.
    pub fn size(&self) -> usize {
        self.exchange.len() + self.routing_key.len() + self.properties.as_bytes().len() + self.body.len()
    }
}

impl Encode for Entry {
    fn encode(&self, out: &mut Writer) {
        match self {
            Entry::Feed(entry) => entry.encode(out),
            Entry::Continue => out.u8(CONTINUE_TAG),
            Entry::Expire { now_ms, last_id, quota_bytes, leading_since_ms } => {
                (EXPIRE_TAG, (now_ms, (last_id, (quota_bytes, leading_since_ms)))).encode(out)
            }
            Entry::Import { member, request, step } => (IMPORT_TAG, (member, (request, step))).encode(out),
            Entry::Level(level) => (LEVEL_TAG, level).encode(out),
            Entry::Resume { now_ms } => (RESUME_TAG, now_ms).encode(out),
            Entry::Arrivals(times) => (ARRIVALS_TAG, times).encode(out),
        }
    }
}

impl Decode for Entry {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        match input.peek() {
            Some(CONTINUE_TAG) => input.u8().map(|_| Entry::Continue),
            Some(EXPIRE_TAG) => {
                input.u8()?;
                Ok(Entry::Expire {
                    now_ms: input.u64()?,
                    last_id: input.u64()?,
                    quota_bytes: input.u64()?,
                    leading_since_ms: input.u64()?,
                })
            }
            Some(IMPORT_TAG) => {
                let (_, (member, (request, step))): (u8, _) = Decode::decode(input)?;
                Ok(Entry::Import { member, request, step })
            }
            Some(LEVEL_TAG) => Decode::decode(input).map(|(_, level): (u8, _)| Entry::Level(level)),
            Some(RESUME_TAG) => Decode::decode(input).map(|(_, now_ms): (u8, _)| Entry::Resume { now_ms }),
            Some(ARRIVALS_TAG) => Decode::decode(input).map(|(_, times): (u8, _)| Entry::Arrivals(times)),
            _ => Decode::decode(input).map(Entry::Feed),
        }
    }
}

layout!(struct Command { connection, action });
layout!(enum Action "virtual host: action" {
    0 => Connect { wants_cancel },
    1 => Method { channel in short, method },
    2 => Publish { channel in short, is_mandatory, message },
    3 => Raise { channel in short, exception },
    4 => Credit { deliveries },
    5 => Disconnect,
    6 => Commit { channel in short, operations },
    7 => SetDefaults { channel in short, change },
    8 => Time { now_ms },
    9 => Dismiss,
    10 => Move { channel in short, from, to, count },
    11 => DeleteIdle { channel in short, queue },
});
layout!(struct DefaultsChange { prefix, arguments, is_forced });
layout!(enum Operation "virtual host: operation" {
    0 => Publish { is_mandatory, message },
    1 => Settle { tag, multiple, settlement },
    2 => SettleAll { last_tag, settlement },
});
layout!(enum Settlement "virtual host: settlement" { 0 => Acknowledge, 1 => Requeue, 2 => Reject });
layout!(struct Message { exchange, routing_key, properties, body });

/// The layout of a `u16`.
pub mod short {
    use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

    pub fn encode(number: &u16, out: &mut Writer) {
        number.cast_signed().encode(out);
    }

    pub fn decode(input: &mut Reader) -> Result<u16, Malformed> {
        i16::decode(input).map(i16::cast_unsigned)
    }
}
