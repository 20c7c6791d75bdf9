//! The wire format of AMQP 0-9-1 with RabbitMQ's extensions: frames, methods, properties and field tables.
//!
//! Nothing that decodes can panic, or allocates by a claimed length. Where RabbitMQ's errata differ from the
//! specification, as in the types of table fields, the errata apply, because clients follow them.
//!
//! The library `amq-protocol` is not used: it nests tables without a bound, and sorts their fields.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod exception;
mod field;
pub mod frame;
mod layouts;
pub mod method;
mod properties;
mod table;

pub use exception::{Exception, ReplyCode};
pub use field::{ShortString, SyntaxError};
pub use frame::Frame;
pub use method::{Method, MethodError, MethodId};
pub use properties::Properties;
pub use table::{Array, Fields, Items, MAX_DEPTH, Table, Value};
