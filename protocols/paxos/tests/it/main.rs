//! All integration tests of the crate in one program, which is quicker to build than one each.

mod broken_rules;
mod codec;
mod common;
mod echo;
mod flexible;
mod hostile;
mod random;
mod scripts;
