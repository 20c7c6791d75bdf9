//! A virtual host as a kind of group: its exchanges, queues, messages, consumers and unacknowledged
//! deliveries.
//!
//! The commands are AMQP's methods, and reach the log through each member's [feed](quorate_feed). Applying
//! them decides everything, also which consumer gets which message. So every replica knows every reply, and a
//! member answers its clients from the outputs of its own replica. A change of leader is only a pause.
//!
//! Where nothing else is said, the behaviour and the error texts are those of the classic queues of RabbitMQ
//! 4.2. Every queue is replicated and survives a restart, whether or not it is declared `durable`.
//!
//! A virtual host has a level of its own, which the first entry of a higher [level](Entry::level) raises. So
//! all replicas change their behaviour at the same entry, and a log of an earlier release is applied as it
//! was then.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod arguments;
mod command;
mod deaths;
mod delay;
mod drops;
mod import;
mod kind;
pub mod limits;
mod matching;
mod output;
mod rules;
mod state;
mod stored;

pub use arguments::check_protections;
pub use command::{Action, Command, DefaultsChange, Entry, Message, Operation, Settlement, short};
pub use drops::DropReason;
pub use import::{ImportOutcome, ImportStep, SavedRecord};
pub use kind::{Report, VirtualHostKind};
pub use output::{Delivery, MessageId, Output, Reply, Request};
pub use quorate_kv::levels::QUEUE_SAFEGUARDS;
pub use rules::PRECEDENCE;
pub use state::inspection::{BindingSummary, Census, QueueSummary};
pub use state::transfer::Export;
pub use state::{Defaults, REPLY_TO, Usage, VirtualHost};
