//! All integration tests of the crate in one binary, which builds faster than one binary per file.

mod balance;
mod bounded;
mod common;
mod oracles;
mod replicas;
mod suite;
