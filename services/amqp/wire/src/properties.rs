//! The properties of a message: a word of flags, followed by the properties that it marks as present.
//!
//! A broker passes properties on as it has received them, and decodes them only to look at some. So
//! [`Properties`] keeps the bytes. Its short strings need not be UTF-8: clients use binary correlation ids.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::field::{Field, Reader, ShortString, SyntaxError, Writer};
use crate::table::Table;

#[derive(Clone, Copy)]
enum Type {
    ShortString,
    Table,
    Octet,
    Timestamp,
}

/// The properties of the class `basic`. The first has the highest bit of the flags.
const TYPES: [Type; 14] = [
    Type::ShortString, // content-type
    Type::ShortString, // content-encoding
    Type::Table,       // headers
    Type::Octet,       // delivery-mode
    Type::Octet,       // priority
    Type::ShortString, // correlation-id
    Type::ShortString, // reply-to
    Type::ShortString, // expiration
    Type::ShortString, // message-id
    Type::Timestamp,   // timestamp
    Type::ShortString, // type
    Type::ShortString, // user-id
    Type::ShortString, // app-id
    Type::ShortString, // cluster-id
];

const HEADERS: usize = 2;
const PRIORITY: usize = 4;
const REPLY_TO: usize = 6;
const EXPIRATION: usize = 7;
const USER_ID: usize = 11;

/// The encoded value of each property that is present. Strings and tables exclude their lengths.
type Values<'a> = [Option<&'a [u8]>; TYPES.len()];

/// Encoded properties that have been checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Properties(Bytes);

impl Default for Properties {
    fn default() -> Self {
        Properties(Bytes::from_static(&[0, 0]))
    }
}

impl Properties {
    /// # Errors
    /// Fails if the bytes are not the flags and exactly the properties that these announce.
    pub fn decode(bytes: Bytes) -> Result<Properties, SyntaxError> {
        split(&bytes)?[HEADERS].map(Table::decode).transpose()?;
        Ok(Properties(bytes))
    }

    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Returns an empty table if there are none.
    pub fn headers(&self) -> Table {
        self.values()[HEADERS].and_then(|fields| Table::decode(fields).ok()).unwrap_or_default()
    }

    pub fn priority(&self) -> Option<u8> {
        self.values()[PRIORITY]?.first().copied()
    }

    pub fn reply_to(&self) -> Option<&[u8]> {
        self.values()[REPLY_TO]
    }

    pub fn expiration(&self) -> Option<&[u8]> {
        self.values()[EXPIRATION]
    }

    pub fn user_id(&self) -> Option<&[u8]> {
        self.values()[USER_ID]
    }

    /// Returns these properties with other headers.
    pub fn with_headers(&self, headers: &Table) -> Properties {
        self.with(HEADERS, Some(headers.as_bytes()))
    }

    pub fn with_reply_to(&self, reply_to: &ShortString) -> Properties {
        self.with(REPLY_TO, Some(reply_to.as_bytes()))
    }

    pub fn without_expiration(&self) -> Properties {
        self.with(EXPIRATION, None)
    }

    fn with(&self, property: usize, value: Option<&[u8]>) -> Properties {
        let mut values = self.values();
        values[property] = value;
        let mut bytes = Vec::new();
        let mut out = Writer::new(&mut bytes);
        let present = (0..TYPES.len()).filter(|at| values[*at].is_some());
        present.map(flag).sum::<u16>().write(&mut out);
        for (kind, value) in TYPES.into_iter().zip(values) {
            match (kind, value) {
                (_, None) => {}
                (Type::ShortString, Some(value)) => out.short(value),
                (Type::Table, Some(value)) => out.long(value),
                (Type::Octet | Type::Timestamp, Some(value)) => out.put(value),
            }
        }
        Properties(bytes.into())
    }

    fn values(&self) -> Values<'_> {
        split(&self.0).unwrap_or_default()
    }
}

fn flag(property: usize) -> u16 {
    0x8000 >> property
}

fn split(bytes: &[u8]) -> Result<Values<'_>, SyntaxError> {
    let mut input = Reader::new(bytes);
    let flags = u16::read(&mut input)?;
    let mut values = Values::default();
    for (at, kind) in TYPES.into_iter().enumerate().filter(|(at, _)| flags & flag(*at) != 0) {
        values[at] = Some(match kind {
            Type::ShortString => input.short()?,
            Type::Table => input.long()?,
            Type::Octet => input.take(1)?,
            Type::Timestamp => input.take(8)?,
        });
    }
    input.finish()?;
    Ok(values)
}
