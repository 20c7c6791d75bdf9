//! What a script or a library declares in its first line, as in `#!lua flags=no-writes`.

use crate::error::{Error, Result};
use crate::interpreter::{Flags, is_function_name};

impl Flags {
    pub fn of_function(bits: u8) -> Flags {
        Flags {
            are_declared: true,
            is_read_only: bits & 1 != 0,
            allows_oom: bits & 2 != 0,
            refuses_shards: bits & 8 != 0,
        }
    }

    /// Returns the script's effective flags. `is_read_only` is true if a command such as `EVAL_RO` runs it.
    pub fn restricted(self, is_read_only: bool) -> Result<Flags> {
        if is_read_only && self.are_declared && !self.is_read_only {
            return Err("ERR Can not execute a script with write flag using *_ro command.".into());
        }
        Ok(Flags { is_read_only: is_read_only || self.is_read_only, ..self })
    }
}

/// Splits a script into the flags of its `#!` line, if any, and the Lua source. Line numbers are preserved.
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
                b"no-cluster" => flags.refuses_shards = true,
                // These flags have no effect: scripts run on the leader, and may use all its slots.
                b"allow-stale" | b"allow-cross-slot-keys" => {}
                _ => return Err(Error::quoting("ERR Unexpected flag in script shebang: ", name, "")),
            }
        }
    }
    Ok((flags, &text[end..]))
}

/// Returns the name and the source of a library.
pub(super) fn split_library(text: &[u8]) -> Result<(&[u8], &[u8])> {
    let text = text.strip_prefix(b"#!").ok_or("ERR Missing library metadata")?;
    let end = text.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid library metadata")?;
    let mut words = text[..end].split(u8::is_ascii_whitespace);
    let language = words.next().unwrap_or_default();
    let mut name = None;
    for word in words.filter(|word| !word.is_empty()) {
        let option = word.split_at_checked(5).filter(|(key, _)| key.eq_ignore_ascii_case(b"name="));
        let (_, value) =
            option.ok_or_else(|| Error::quoting("ERR Invalid metadata value given: ", word, ""))?;
        if name.replace(value).is_some() {
            return Err("ERR Invalid metadata value, name argument was given multiple times".into());
        }
    }
    let ([b'"', name @ .., b'"'] | [b'\'', name @ .., b'\''] | name) =
        name.ok_or("ERR Library name was not given")?;
    is_function_name(name).then_some(()).ok_or(
        "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one \
        character long",
    )?;
    if !language.eq_ignore_ascii_case(b"lua") {
        return Err(Error::quoting("ERR Engine '", language, "' not found"));
    }
    Ok((name, &text[end..]))
}
