//! `quorate init` and `quorate join`: write a member's configuration and secrets, and then serve.
//!
//! The configuration file is written last. So a command that was interrupted starts over, and one that finds
//! the file only serves.

mod init;
mod join;
mod machine;
mod settings;

pub(crate) use init::Init;
pub(crate) use join::Join;

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;
