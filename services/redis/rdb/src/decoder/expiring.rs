//! Decodes a hash with expiring fields. Times are Unix time in milliseconds.
//!
//! | tag | begins with | each field | no expiry |
//! |---|---|---|---|
//! | Valkey's `EXPIRING_HASH_1` | the count | name, value, time in 8 bytes | -1 |
//! | Redis's `EXPIRING_HASH_1` | the count | time, name, value | 0 |
//! | `EXPIRING_HASH_2` | the earliest time, the count | 1 + the time since the earliest, name, value | 0 |
//! | `EXPIRING_LISTPACK_1` | | name, value, time | 0 |
//! | `EXPIRING_LISTPACK_2` | the earliest time | name, value, time | 0 |

use quorate_table::{Edit, Type};

use super::Decoder;
use crate::error::{Result, check};
use crate::format::*;
use crate::input::Input;
use crate::packed::Listpack;

impl Decoder<'_> {
    pub(super) fn expiring_hash(&mut self, tag: u8, version: u16) -> Result {
        self.edits.push(Edit::Create(Type::Hash), 0)?;
        let earliest_ms = if tag >= EXPIRING_HASH_2 { self.input.unsigned(8)? } else { 1 };
        if matches!(tag, EXPIRING_LISTPACK_1 | EXPIRING_LISTPACK_2) {
            let bytes = self.string()?;
            let mut elements = Listpack::new(&bytes)?;
            while !elements.is_finished() {
                let field = elements.element()?.text();
                let value = elements.element()?.text();
                self.field(&field, &value, Some(elements.number()?).filter(|ms| *ms != 0))?;
            }
        } else {
            for _ in 0..self.input.number()? {
                let offset = if version == VALKEY_VERSION { None } else { Some(self.input.number()?) };
                let field = self.string()?;
                let value = self.string()?;
                let expires_ms = match offset {
                    Some(offset) => offset.checked_sub(1).map(|ms| ms.saturating_add(earliest_ms)),
                    None => Some(self.input.unsigned(8)?).filter(|ms| *ms != ABSENT),
                };
                self.field(&field, &value, expires_ms)?;
            }
        }
        check(self.edits.count > 1, "number of elements")
    }

    fn field(&mut self, field: &[u8], value: &[u8], expires_ms: Option<u64>) -> Result {
        self.edits.push(Edit::SetField { field, value }, field.len() + value.len())?;
        let Some(ms) = expires_ms else { return Ok(()) };
        check(i64::try_from(ms).is_ok(), "time of expiry of a field")?;
        // A large hash stores the name twice more.
        self.edits.push(Edit::ExpireField { field, expires_ms }, 2 * field.len())
    }
}
