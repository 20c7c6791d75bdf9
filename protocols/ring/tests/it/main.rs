//! All integration tests of the crate in one program, which is quicker to build than one each.

mod balance;
mod bounded;
mod common;
mod oracles;
mod replicas;
mod suite;
