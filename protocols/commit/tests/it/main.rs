//! All integration tests of the crate in one binary, which builds faster than one binary per file.

mod broken_rules;
mod codec;
mod common;
mod counts;
mod directed;
mod locks;
mod retirement;
mod scripts;
mod storms;
