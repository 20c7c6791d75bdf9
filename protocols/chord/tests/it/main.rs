//! All integration tests of the crate in one binary, which builds faster than one binary per file.

mod common;
mod compatibility;
mod directed;
mod exhaustive;
mod overlay;
mod storms;
