//! Tests of the conversions: against tables of rules, against etcd's recorded answers (the numbered rows in
//! `recorded.rs` and `recorded_watch.rs` of `platform/kv/tests/it`), and with generated input.

mod requests;
mod responses;
mod wire;

use bytes::Bytes;

/// Returns the bytes of a literal.
fn b(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}
