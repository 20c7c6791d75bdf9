//! Tests of the conversions: against tables of rules, against etcd's recorded answers, and
//! with generated input.

mod requests;
mod responses;
mod wire;

use bytes::Bytes;

/// Returns the bytes of a literal.
fn b(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}
