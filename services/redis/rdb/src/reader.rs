//! Splits a file into items. It finds where each value ends, and leaves validation to the decoder.

use alloc::vec::Vec;

use quorate_table::{DATABASES, Db, MAX_STRING};

use self::Part::{Fixed, Number, Repeated, Score, Text};
use crate::error::{Error, Result};
use crate::format::*;
use crate::input::{Budget, Input};

/// Memory grows by at most this much before the data for it has arrived.
const CHUNK_BYTES: u64 = 64 << 10;

const UNKNOWN_END: Error = Error::Unsupported("the file cannot be read beyond a record of an unknown type");

/// Blocking input. The reader never reads ahead and often asks for one byte, so a source should be buffered.
pub trait Source {
    /// Fills the whole buffer. Returns false if the input has ended or failed.
    fn fill(&mut self, buffer: &mut [u8]) -> bool;
}

impl Source for &[u8] {
    fn fill(&mut self, buffer: &mut [u8]) -> bool {
        self.split_off(..buffer.len()).map(|bytes| buffer.copy_from_slice(bytes)).is_some()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// The arguments of `RESTORE` with `ABSTTL`. The expiry may have passed, but is never 0.
    Key { db: Db, key: Vec<u8>, expires_ms: Option<u64>, payload: Vec<u8> },
    /// The source of a library, for `FUNCTION LOAD`.
    Function(Vec<u8>),
    /// A fact about the file, such as `repl-stream-db`. A number is decimal text.
    Aux { name: Vec<u8>, value: Vec<u8> },
    /// The name of a module's type whose data outside keys, such as a search index, has been left out.
    ModuleData([u8; 9]),
    /// A key that a cache cannot hold.
    Unsupported { db: u64, key: Vec<u8>, reason: &'static str },
}

/// Reads one file, and holds one item in memory at a time.
#[derive(Debug, Default)]
pub struct Reader {
    /// This is 0 until the header has been read.
    version: u16,
    db: u64,
    expires_ms: Option<u64>,
    crc: u64,
    outcome: Option<Result>,
}

impl Reader {
    /// Returns the next item, or `None` once the checksum at the end has been verified. An error is final.
    pub fn read(&mut self, source: &mut dyn Source) -> Result<Option<Item>> {
        loop {
            if let Some(outcome) = self.outcome {
                return outcome.map(|()| None);
            }
            let mut input = Recorder { source, bytes: Vec::new(), crc: self.crc };
            let item = self.record(&mut input);
            self.crc = input.crc;
            match item {
                Ok(None) => {}
                Ok(item) => return Ok(item),
                Err(error) => self.outcome = Some(Err(error)),
            }
        }
    }

    fn record(&mut self, input: &mut Recorder) -> Result<Option<Item>> {
        if self.version == 0 {
            self.version = known_version(version(input.take(9)?).ok_or(Error::Malformed("header"))?)?;
        }
        match input.byte()? {
            tag @ ..FIRST_OPCODE => return self.key(tag, input),
            AUX => return Ok(Some(Item::Aux { name: input.text()?, value: input.text()? })),
            FUNCTION => return Ok(Some(Item::Function(input.text()?))),
            SELECT => self.db = input.number()?,
            EXPIRY_MS => self.expires_ms = Some(input.signed(8)?.max(1) as u64),
            EXPIRY_SECONDS => self.expires_ms = Some((input.signed(4)? * 1000).max(1) as u64),
            IDLE_TIME => input.pass(&[Number])?,
            FREQUENCY => input.pass(&[Fixed(1)])?,
            DATABASE_SIZES => input.pass(&[Number; 2])?,
            SLOT_SIZES => input.pass(&[Number; 3])?,
            MODULE_AUX => return Ok(Some(Item::ModuleData(input.pass_module()?))),
            END => {
                // A server with `rdbchecksum no` writes zero.
                let accepted = [input.crc, 0];
                if self.version >= FIRST_VERSION_WITH_CHECKSUM && !accepted.contains(&input.unsigned(8)?) {
                    return Err(Error::Checksum);
                }
                self.outcome = Some(Ok(()));
            }
            _ => return Err(UNKNOWN_END),
        }
        Ok(None)
    }

    fn key(&mut self, tag: u8, input: &mut Recorder) -> Result<Option<Item>> {
        let key = input.text()?;
        let expires_ms = self.expires_ms.take();
        input.bytes.clear();
        input.bytes.push(tag);
        let mut reason = refusal(tag, self.version);
        match input.pass_value(tag, self.version) {
            Err(UNKNOWN_END) => self.outcome = Some(Err(UNKNOWN_END)),
            passed => reason = reason.or(passed?),
        }
        if self.db >= DATABASES.into() {
            reason = Some("a cache has only the databases 0 to 15");
        }
        if let Some(reason) = reason {
            return Ok(Some(Item::Unsupported { db: self.db, key, reason }));
        }
        // Old servers could save empty collections, which newer ones leave out when they load the file.
        if tag != STRING && input.bytes == [tag, 0] {
            return Ok(None);
        }
        let version = if tag <= STREAM_3 { VERSION } else { self.version };
        let payload = seal(core::mem::take(&mut input.bytes), version);
        Ok(Some(Item::Key { db: self.db as Db, key, expires_ms, payload }))
    }
}

fn version(header: &[u8]) -> Option<u16> {
    str::from_utf8(header.strip_prefix(b"REDIS").or(header.strip_prefix(b"VALKEY"))?).ok()?.parse().ok()
}

/// A part of the layout of a value.
#[derive(Clone, Copy)]
enum Part<'a> {
    Fixed(u64),
    Number,
    Text,
    Score,
    /// A number, and these parts that many times.
    Repeated(&'a [Part<'a>]),
}

/// Reads from `source`, and keeps a copy and a running checksum of the bytes.
struct Recorder<'a> {
    source: &'a mut dyn Source,
    bytes: Vec<u8>,
    crc: u64,
}

impl Input for Recorder<'_> {
    fn take(&mut self, mut len: u64) -> Result<&[u8]> {
        let start = self.bytes.len();
        while len > 0 {
            let filled = self.bytes.len();
            let chunk = len.min(CHUNK_BYTES);
            self.bytes.resize(filled + chunk as usize, 0);
            if !self.source.fill(&mut self.bytes[filled..]) {
                return Err(Error::Truncated);
            }
            len -= chunk;
        }
        self.crc = crc64(self.crc, &self.bytes[start..]);
        Ok(&self.bytes[start..])
    }
}

impl Recorder<'_> {
    fn text(&mut self) -> Result<Vec<u8>> {
        self.string(&mut Budget(MAX_STRING))
    }

    fn pass(&mut self, parts: &[Part]) -> Result {
        parts.iter().try_for_each(|part| match *part {
            Fixed(len) => self.take(len).map(drop),
            Number => self.number().map(drop),
            Text => self.stored().map(drop),
            Score => self.score_text().map(drop),
            Repeated(parts) => self.pass_repeated(parts).map(drop),
        })
    }

    fn pass_repeated(&mut self, parts: &[Part]) -> Result<u64> {
        let count = self.number()?;
        (0..count).try_for_each(|_| self.pass(parts))?;
        Ok(count)
    }

    /// Reads past a value without decoding it. Returns a reason if it contains something that a cache cannot
    /// hold.
    fn pass_value(&mut self, tag: u8, version: u16) -> Result<Option<&'static str>> {
        self.pass(match tag {
            EXPIRING_HASH_1 if version == VALKEY_VERSION => &[Repeated(&[Text, Text, Fixed(8)])],
            EXPIRING_HASH_1.. if version == VALKEY_VERSION => return Err(UNKNOWN_END),
            STRING | HASH_ZIPMAP..=HASH_ZIPLIST => &[Text],
            HASH_LISTPACK | SORTED_SET_LISTPACK | SET_LISTPACK | EXPIRING_LISTPACK_1 => &[Text],
            LIST | SET | QUICKLIST_1 => &[Repeated(&[Text])],
            QUICKLIST_2 => &[Repeated(&[Number, Text])],
            HASH => &[Repeated(&[Text, Text])],
            SORTED_SET_TEXT => &[Repeated(&[Text, Score])],
            SORTED_SET => &[Repeated(&[Text, Fixed(8)])],
            EXPIRING_HASH_1 => &[Repeated(&[Number, Text, Text])],
            EXPIRING_HASH_2 => &[Fixed(8), Repeated(&[Number, Text, Text])],
            EXPIRING_LISTPACK_2 => &[Fixed(8), Text],
            STREAM_1 | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5 => return self.pass_stream(tag),
            MODULE_2 => return self.pass_module().map(|_| None),
            _ => return Err(UNKNOWN_END),
        })?;
        Ok(None)
    }

    /// Reads past a stream. See `decoder/stream.rs` for what its parts mean.
    fn pass_stream(&mut self, tag: u8) -> Result<Option<&'static str>> {
        let mut reason = None;
        let times = Fixed(if tag >= STREAM_3 { 16 } else { 8 });
        self.pass_repeated(&[Text, Text])?;
        self.pass(if tag >= STREAM_2 { &[Number; 8] } else { &[Number; 3] })?;
        for _ in 0..self.number()? {
            self.pass(&[Text])?;
            self.pass(if tag >= STREAM_2 { &[Number; 3] } else { &[Number; 2] })?;
            self.pass_repeated(&[Fixed(16), Fixed(8), Number])?;
            self.pass_repeated(&[Text, times, Repeated(&[Fixed(16)])])?;
            if tag >= STREAM_5 && self.pass_repeated(&[Fixed(16)])? > 0 {
                reason = Some(NACKED_ENTRIES);
            }
        }
        if tag >= STREAM_4 {
            self.pass(&[Number; 2])?;
            if self.pass_repeated(&[Text, Repeated(&[Text, Number, Number])])? > 0 {
                reason = Some(IDEMPOTENT_PRODUCERS);
            }
            self.pass(&[Number; 2])?;
        }
        Ok(reason)
    }

    /// Passes a module's id and its fields, each of which follows its type.
    /// Returns the name of the module's type, which is in the upper 54 bits of its id.
    fn pass_module(&mut self) -> Result<[u8; 9]> {
        let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let id = self.number()?;
        loop {
            let part = match self.number()? {
                0 => return Ok(core::array::from_fn(|at| alphabet[(id >> (58 - 6 * at)) as usize % 64])),
                1 | 2 => Number,
                3 => Fixed(4),
                4 => Fixed(8),
                5 => Text,
                _ => return Err(Error::Malformed("field of a module")),
            };
            self.pass(&[part])?;
        }
    }
}
