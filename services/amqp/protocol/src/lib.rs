//! A member's side of AMQP 0-9-1, as values without sockets or clocks.
//!
//! ```text
//!   bytes ──▶ Handshake ──▶ Connection ── actions ──▶ Multiplexer ── entries ──▶ the virtual host's log
//!   bytes ◀──────────────── Connection ◀── events ─── Multiplexer ◀── outputs ── the member's own replica
//! ```
//!
//! Each socket has a [`Handshake`] and then a [`Connection`], which parse and encode frames. They share
//! nothing, so a host can run them on any thread. One [`Multiplexer`] joins a member's connections to a
//! virtual host.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod connection;
mod handshake;
mod multiplexer;
mod rights;

pub use connection::{
    CLOSE_TIMEOUT_MS, Connection, Lookup, MAX_MESSAGE_BYTES, MAX_TRANSACTION_BYTES,
    MAX_TRANSACTION_OPERATIONS,
};
pub use handshake::{
    Credentials, DEFAULT_VERSION, HANDSHAKE_TIMEOUT_MS, Handshake, Identity, Settings, Step,
};
pub use multiplexer::{ConnectionKey, Event, Multiplexer};
pub use rights::Rights;
