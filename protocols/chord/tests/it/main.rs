//! All integration tests of the crate in one program, which is quicker to build than one each.

mod common;
mod directed;
mod exhaustive;
mod storms;
