//! RDB, the format of Redis's snapshots and of the payloads of `DUMP`.
//!
//! A payload is a tag, a value, a version and a checksum. A file holds the same tags and values with their
//! keys, so a [`Reader`] turns it into payloads without decoding them, and only [`decode`] interprets values.
//! Both take the encodings of Redis 2.6 to 8 and Valkey 7 to 9. [`Writer`] and [`dump`] write version 11.
//! That has no expiring fields, for which they write Valkey 9's version, or a file's [`Dialect`].
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod decoder;
mod error;
mod format;
mod input;
mod libraries;
mod packed;
mod reader;
mod writer;

pub use decoder::{Decoded, decode};
pub use error::Error;
pub use libraries::{decode_libraries, dump_libraries};
pub use reader::{Item, Reader, Source};
pub use writer::{Dialect, Writer, dump};
