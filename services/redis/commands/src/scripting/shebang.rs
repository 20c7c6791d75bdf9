//! The flags that a script declares in its first line, as in `#!lua flags=no-writes`.

use crate::error::{Error, Result};
use crate::interpreter::Flags;

impl Flags {
    /// Returns the flags under a command that may be read-only.
    pub fn restricted(self, is_read_only: bool) -> Result<Flags> {
        if is_read_only && self.are_declared && !self.is_read_only {
            return Err("ERR Can not execute a script with write flag using *_ro command.".into());
        }
        Ok(Flags { is_read_only: is_read_only || self.is_read_only, ..self })
    }
}

/// Returns the flags and the source, whose lines keep their numbers.
pub(super) fn split(text: &[u8]) -> Result<(Flags, &[u8])> {
    let mut flags = Flags { are_declared: text.starts_with(b"#!"), ..Flags::default() };
    if !flags.are_declared {
        return Ok((flags, text));
    }
    let end = text.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid script shebang")?;
    let mut words = text[..end].split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    if let Some(language) = words.next().filter(|word| *word != b"#!lua") {
        return Err(Error::quoting("ERR Unexpected engine in script shebang: ", language, ""));
    }
    for word in words {
        let unknown = || Error::quoting("ERR Unknown lua shebang option: ", word, "");
        let names = word.strip_prefix(b"flags=").ok_or_else(unknown)?;
        for name in names.split(|byte| *byte == b',').filter(|_| !names.is_empty()) {
            match name {
                b"no-writes" => flags.is_read_only = true,
                b"allow-oom" => flags.allows_oom = true,
                // Scripts run on the leader, and a cache has no slots.
                b"allow-stale" | b"no-cluster" | b"allow-cross-slot-keys" => {}
                _ => return Err(Error::quoting("ERR Unexpected flag in script shebang: ", name, "")),
            }
        }
    }
    Ok((flags, &text[end..]))
}
