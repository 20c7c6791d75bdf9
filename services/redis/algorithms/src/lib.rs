//! The computations whose results clients can compare with those of Redis.
//!
//! They work on plain bytes and numbers, and know nothing of keys or replies. None uses the system's C
//! library, so their results are the same on every machine.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod arguments;
pub mod bitfield;
pub mod float;
pub mod geo;
pub mod glob;
pub mod hyperloglog;
pub mod lcs;
