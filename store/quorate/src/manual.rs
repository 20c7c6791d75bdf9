//! `quorate manual`: the man pages, and `docs/operate/flags.md`, generated from the definitions that parse
//! the command line.
//!
//! The command is hidden: `cargo xtask package` and `cargo xtask flags` call it. It is part of the binary for
//! two reasons: only the binary knows all commands, and the man pages in a package then always match that
//! package's binary. The command makes the binary less than 1 % larger.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Command;
use clap_mangen::Man;

use crate::flags;

/// Write the man pages, or print the flag reference for `serve`
#[derive(Debug, clap::Args)]
pub(crate) struct Manual {
    /// The directory for the man pages. If omitted, the flags of `serve` are printed as Markdown
    directory: Option<PathBuf>,
}

impl Manual {
    /// Writes the manual of `command`, which describes the whole binary. Returns the exit code.
    pub(crate) fn run(&self, command: &Command) -> u8 {
        let result = match &self.directory {
            Some(directory) => fs::create_dir_all(directory).and_then(|()| write_page(command, directory)),
            None => io::stdout().lock().write_all(flags::markdown().as_bytes()),
        };
        if let Err(error) = &result {
            eprintln!("quorate: cannot write the manual: {error}");
        }
        u8::from(result.is_err())
    }
}

/// Writes a page for each command, such as `quorate-member-add.1`.
fn write_page(command: &Command, directory: &Path) -> io::Result<()> {
    for command in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        write_page(command, directory)?;
    }
    let source = concat!("quorate ", env!("CARGO_PKG_VERSION"));
    Man::new(command.clone()).source(source).manual("Quorate").generate_to(directory).map(drop)
}
