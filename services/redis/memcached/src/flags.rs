//! The flags of meta commands. Each is a word that begins with a letter.

use crate::words::{BAD_FORMAT, Parsed, Words, number};

const BAD_TOKEN: &str = "CLIENT_ERROR bad token in command line format";

/// The options of a request. The classic commands set those that they imply, and have no words.
#[derive(Clone, Debug, Default)]
pub struct Flags<'a> {
    /// The reply follows their order.
    pub words: Words<'a>,
    /// A bit for each letter that occurs.
    letters: u128,
    pub exptime: Option<i64>,
    /// The time of expiry of an item that is created after a miss.
    pub vivify: Option<i64>,
    /// One client is told to recompute an item that expires before this time.
    pub recache: Option<i64>,
    pub client_flags: u32,
    pub cas: Option<u64>,
    /// The CAS number that a write gives the item, instead of the next one.
    pub new_cas: Option<u64>,
    pub mode: Option<u8>,
    pub initial: u64,
    pub delta: Option<u64>,
}

impl<'a> Flags<'a> {
    pub fn parse(words: Words<'a>) -> Parsed<Self> {
        let mut flags = Flags { words: words.clone(), ..Flags::default() };
        for (&letter, token) in words.filter_map(<[u8]>::split_first) {
            if letter >= 127 || flags.has(letter) {
                return Err("CLIENT_ERROR duplicate flag");
            }
            flags.letters |= 1 << letter;
            flags.set(letter, token)?;
        }
        Ok(flags)
    }

    fn set(&mut self, letter: u8, token: &[u8]) -> Parsed<()> {
        match letter {
            b'T' => self.exptime = Some(number(token).ok_or(BAD_TOKEN)?),
            b'N' => self.vivify = Some(number(token).ok_or(BAD_TOKEN)?),
            b'R' => self.recache = Some(number(token).ok_or(BAD_TOKEN)?),
            b'C' => self.cas = Some(number(token).ok_or(BAD_TOKEN)?),
            b'E' => self.new_cas = Some(number(token).ok_or(BAD_TOKEN)?),
            b'F' => self.client_flags = number(token).ok_or(BAD_FORMAT)?,
            b'J' => self.initial = number(token).ok_or("CLIENT_ERROR invalid numeric initial value")?,
            b'D' => self.delta = Some(number(token).ok_or("CLIENT_ERROR invalid numeric delta value")?),
            b'M' if token.len() == 1 => self.mode = Some(token[0]),
            b'M' => return Err("CLIENT_ERROR incorrect length for M token"),
            _ if b"bcfhklqstuvxILOP".contains(&letter) => {}
            _ => return Err("CLIENT_ERROR invalid flag"),
        }
        Ok(())
    }

    pub fn has(&self, letter: u8) -> bool {
        self.letters & (1 << letter) != 0
    }

    /// Returns true if a read is recorded in the item. Recording all reads would turn them into writes.
    pub fn records_access(&self) -> bool {
        (self.has(b'h') || self.has(b'l')) && !self.has(b'u')
    }
}
