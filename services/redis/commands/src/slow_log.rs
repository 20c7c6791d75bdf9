//! The slowest and the largest recent commands of a leader, and the form in which operators see a request.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::args::{is, keyword};

const MAX_WORDS: usize = 32;
const MAX_WORD_BYTES: usize = 128;

/// The types of `COMMANDLOG`. The first is also `SLOWLOG`.
pub(crate) const LOG_NAMES: [&str; 3] = ["slow", "large-request", "large-reply"];
pub(crate) const SLOW: usize = 0;
pub(crate) const LARGE_REQUEST: usize = 1;
pub(crate) const LARGE_REPLY: usize = 2;

pub(crate) struct LoggedCommand {
    pub id: i64,
    pub unix_seconds: u64,
    /// Microseconds or bytes.
    pub amount: u64,
    pub words: Vec<Vec<u8>>,
    pub address: String,
    pub client_name: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct CommandLog {
    /// The newest comes first.
    pub entries: VecDeque<LoggedCommand>,
    pub next_id: i64,
}

/// Returns how many leading words of a request are safe to log: they cannot contain a password, even if the
/// request is malformed.
fn public_words(args: &[&[u8]]) -> usize {
    let has_subcommand = |name| args.get(1).is_some_and(|word| is(word, name));
    match &*keyword(args[0]) {
        b"auth" => 1,
        b"hello" | b"acl" | b"shard" | b"transfer" => 2,
        b"config" if has_subcommand("set") => 3,
        _ => args.len(),
    }
}

pub(crate) fn shortened(word: &[u8]) -> Vec<u8> {
    match word.len().saturating_sub(MAX_WORD_BYTES) {
        0 => word.to_vec(),
        more => [&word[..MAX_WORD_BYTES], format!("... ({more} more bytes)").as_bytes()].concat(),
    }
}

/// Returns the beginning of a request, without its secrets.
pub(crate) fn excerpt(args: &[&[u8]]) -> Vec<Vec<u8>> {
    let public = public_words(args);
    let shown = if args.len() > MAX_WORDS { MAX_WORDS - 1 } else { args.len() };
    let words = (0..shown).map(|at| shortened(if at < public { args[at] } else { b"(redacted)" }));
    let rest = (shown < args.len()).then(|| format!("... ({} more arguments)", args.len() - shown).into());
    words.chain(rest).collect()
}
