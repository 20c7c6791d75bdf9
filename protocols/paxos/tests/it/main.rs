//! All integration tests of the crate in one binary, which builds faster than one binary per file.

mod broken_rules;
mod codec;
mod common;
mod echo;
mod flexible;
mod hostile;
mod random;
mod rebuilt;
mod scripts;
