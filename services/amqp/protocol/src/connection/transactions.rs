//! Gathers the publishes and settlements of each transactional channel, so that its commit is one command.
//!
//! All other methods take effect at once. If the virtual host refuses a `tx.select` or closes a channel, it
//! ignores that channel's commits until the client has confirmed the close, which also ends the gathering.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_amqp_wire::{Exception, Method, ReplyCode};
use quorate_queues::{Action, Operation, Reply, Settlement};

/// The most that the operations of a transaction may [weigh](Operation::weight).
pub const MAX_TRANSACTION_BYTES: usize = 32 << 20;
pub const MAX_TRANSACTION_OPERATIONS: usize = 10_000;

/// The open transactions of all channels of a connection may weigh this much.
const MAX_OPEN_BYTES: usize = 2 * MAX_TRANSACTION_BYTES;

#[derive(Debug, Default)]
struct Transaction {
    operations: Vec<Operation>,
    bytes: usize,
}

#[derive(Debug, Default)]
pub struct Transactions {
    channels: BTreeMap<u16, Transaction>,
    bytes: usize,
    /// The tag of each channel's latest delivery. Settling "all" must not cover those that follow before the
    /// commit.
    last_tags: BTreeMap<u16, u64>,
}

impl Transactions {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn on_reply(&mut self, channel: u16, reply: &Reply) {
        match reply {
            Reply::Delivery(delivery) => _ = self.last_tags.insert(channel, delivery.tag),
            Reply::Method(Method::ChannelOpenOk(_)) => _ = self.last_tags.remove(&channel),
            _ => {}
        }
    }

    /// Returns the action that goes to the log in place of this one.
    pub fn gather(&mut self, action: Action) -> Result<Option<Action>, Exception> {
        match action {
            Action::Method { channel: channel @ 1.., method: Method::TxSelect(_) } => {
                self.channels.entry(channel).or_default();
            }
            Action::Publish { channel, is_mandatory, message } if self.channels.contains_key(&channel) => {
                return self.push(channel, Operation::Publish { is_mandatory, message }).map(|()| None);
            }
            Action::Method { channel, ref method } if self.channels.contains_key(&channel) => match method {
                Method::TxCommit(_) => {
                    return Ok(Some(Action::Commit { channel, operations: self.take(channel) }));
                }
                Method::TxRollback(_) => _ = self.take(channel),
                Method::ChannelClose(_) | Method::ChannelCloseOk(_) => {
                    self.take(channel);
                    self.channels.remove(&channel);
                }
                _ => {
                    if let Some(operation) = self.settlement(channel, method) {
                        return self.push(channel, operation).map(|()| None);
                    }
                }
            },
            _ => {}
        }
        Ok(Some(action))
    }

    fn settlement(&self, channel: u16, method: &Method) -> Option<Operation> {
        Some(match Settlement::of(method)? {
            (0, true, settlement) => Operation::SettleAll {
                last_tag: self.last_tags.get(&channel).copied().unwrap_or(0),
                settlement,
            },
            (tag, multiple, settlement) => Operation::Settle { tag, multiple, settlement },
        })
    }

    fn push(&mut self, channel: u16, operation: Operation) -> Result<(), Exception> {
        let transaction = self.channels.entry(channel).or_default();
        transaction.bytes += operation.weight();
        self.bytes += operation.weight();
        transaction.operations.push(operation);
        let (subject, limit, unit) = if transaction.operations.len() > MAX_TRANSACTION_OPERATIONS {
            ("a transaction", MAX_TRANSACTION_OPERATIONS, "operations")
        } else if transaction.bytes > MAX_TRANSACTION_BYTES {
            ("a transaction", MAX_TRANSACTION_BYTES, "bytes")
        } else if self.bytes > MAX_OPEN_BYTES {
            ("the open transactions of a connection", MAX_OPEN_BYTES, "bytes")
        } else {
            return Ok(());
        };
        self.take(channel);
        Err(Exception::new(
            ReplyCode::PreconditionFailed,
            format_args!("{subject} may have at most {limit} {unit}"),
        ))
    }

    fn take(&mut self, channel: u16) -> Vec<Operation> {
        let transaction = core::mem::take(self.channels.entry(channel).or_default());
        self.bytes -= transaction.bytes;
        transaction.operations
    }
}
