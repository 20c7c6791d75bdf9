//! Reads the committed records of a topic by their offsets, from Quorate or from Kafka. It joins no consumer
//! group, and changes nothing. All functions block.
//!
//! | module | what |
//! |---|---|
//! | `settings` | the brokers and the login, from the variables of an application |
//! | `topic` | requests to the leaders of partitions, repeated while leaders change |
//! | `committed` | which records of a fetch a reader may see |
//! | `cut`, `transactions` | which records a query reads, so that no transaction is split |
//! | `shares` | which offsets each task reads |

mod committed;
mod cut;
mod settings;
mod shares;
mod topic;
mod transactions;

pub use committed::Committed;
pub use cut::Cuts;
pub use quorate_kafka::records::Record;
pub use settings::full_name;
pub use shares::{count_offsets, divide, without_gaps};
pub use topic::{Cut, Part, Topic};
