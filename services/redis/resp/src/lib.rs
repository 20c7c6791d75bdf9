//! Redis's wire protocol, in its versions RESP2 and RESP3.
//!
//! A server cuts its input into whole requests with a [`Framer`], takes them apart with [`split_request`],
//! and answers through a [`Reply`]. A client uses [`encode_request`] and [`Frame::parse`].
//!
//! Nothing here panics on bad input, or allocates by a length that the input claims.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod frame;
mod framer;
mod grisu;
mod inline;
mod number;
mod reply;
mod request;

pub use frame::Frame;
pub use framer::{Framer, MAX_BULK_BYTES, ProtocolError};
pub use number::{Decimal, format_double, parse_integer};
pub use reply::Reply;
pub use request::{encode_request, split_request};
