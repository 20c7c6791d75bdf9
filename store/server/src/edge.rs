//! Client connections: HTTP/2 and plain HTTP, on one port unless the flags say otherwise.
//!
//! ```text
//!  listener ──┬─▶ HTTP/1 (hyper) ──────────────────────────────┐
//!             └─▶ worker ──▶ connection ─┬─▶ forward ──────────┴─▶ http: the services, plain HTTP
//!                                        └─▶ batch: Range, Put, DeleteRange, Txn
//! ```

mod access;
pub mod batch;
pub mod connection;
mod console;
mod counting;
pub mod drain;
mod first_message;
mod forward;
mod gateway;
mod health;
pub mod http;
pub mod http1;
pub mod lenient;
pub mod listener;
mod metrics;
pub mod port;
mod relay;
mod reply;
pub mod routing;
mod s3;
mod socket;
pub mod tls;
mod websocket;
pub mod worker;
