//! Tests of the conversions: their rule tables, the rows of etcd's recorded answers that they decide, and
//! properties.

mod requests;
mod responses;
mod wire;

use bytes::Bytes;

/// Returns the bytes of a literal.
fn b(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}
