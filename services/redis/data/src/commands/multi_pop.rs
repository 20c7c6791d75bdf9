//! The arguments of `LMPOP`, `ZMPOP` and their blocking forms.

use core::ops::Range;

use crate::args::{Options, at_least, is, timeout_seconds};
use crate::command::Args;
use crate::error::{Result, SYNTAX};

pub(super) struct MultiPop {
    /// The positions of the keys among the request's arguments.
    pub keys: Range<usize>,
    pub is_from_back: bool,
    pub count: u64,
    pub timeout_ms: Option<u64>,
}

impl MultiPop {
    /// Parses a request such as `LMPOP` or `BZMPOP`. `ends` has its keywords for popping from the front and
    /// from the back, such as `LEFT` and `RIGHT`.
    pub fn parse(args: Args, blocks: bool, ends: [&str; 2]) -> Result<Self> {
        let first = 2 + usize::from(blocks);
        let key_count = at_least(args[first - 1], 1, "ERR numkeys should be greater than 0")?;
        let keys = first..first.saturating_add(key_count as usize);
        let mut options = Options(args.get(keys.end..).ok_or(SYNTAX)?);
        let end = options.value()?;
        let is_from_back = ends.iter().position(|name| is(end, name)).ok_or(SYNTAX)? == 1;
        let mut count = None;
        while let Some(option) = options.keyword() {
            if &*option != b"count" || count.is_some() {
                return Err(SYNTAX);
            }
            count = Some(at_least(options.value()?, 1, "ERR count should be greater than 0")?);
        }
        let timeout_ms = blocks.then(|| timeout_seconds(args[1])).transpose()?;
        Ok(MultiPop { keys, is_from_back, count: count.unwrap_or(1), timeout_ms })
    }
}
