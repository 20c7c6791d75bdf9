//! The cursor, the options and the reply that `SCAN` shares with the scans of collections.

use quorate_resp::{Decimal, Reply};
use quorate_table::Type;

use crate::args::Options;
use crate::command::Args;
use crate::error::{Error, Result, SYNTAX};

/// Reads a cursor like `strtoul`. Redis does so before it looks at the key, and reads the options afterwards.
pub(super) fn cursor(word: &[u8]) -> Result<u64> {
    let number = if word.is_empty() { Some(0i128) } else { str::from_utf8(word).unwrap_or("").parse().ok() };
    let number = number.filter(|number| number.unsigned_abs() <= u64::MAX.into());
    number.map(|number| number as u64).ok_or(Error::text("ERR invalid cursor"))
}

pub(super) struct ScanOptions<'a> {
    pub pattern: &'a [u8],
    pub count: usize,
    pub type_name: Option<&'a [u8]>,
    pub has_only_names: bool,
}

impl<'a> ScanOptions<'a> {
    /// `kind` is the type of the collection, or `None` for a scan of keys.
    pub fn parse(words: Args<'a>, kind: Option<Type>) -> Result<Self> {
        let mut scan = ScanOptions {
            pattern: b"*",
            count: 10,
            type_name: None,
            has_only_names: kind == Some(Type::Set),
        };
        let mut options = Options(words);
        while let Some(option) = options.keyword() {
            match &*option {
                b"match" => scan.pattern = options.value()?,
                b"count" => {
                    scan.count = options.integer()?.try_into().ok().filter(|it| *it > 0).ok_or(SYNTAX)?
                }
                b"type" if kind.is_none() => scan.type_name = Some(options.value()?),
                b"novalues" if kind != Some(Type::Hash) => {
                    return Err("ERR NOVALUES option can only be used in HSCAN".into());
                }
                b"noscores" if kind != Some(Type::SortedSet) => {
                    return Err("ERR NOSCORES option can only be used in ZSCAN".into());
                }
                b"novalues" | b"noscores" => scan.has_only_names = true,
                _ => return Err(SYNTAX),
            }
        }
        Ok(scan)
    }
}

/// Begins the reply of a scan. The array of the elements must follow.
pub(super) fn reply_with_cursor(cursor: u64, reply: &mut Reply) {
    reply.array(2);
    reply.bulk(&Decimal::new(cursor as i64));
}
