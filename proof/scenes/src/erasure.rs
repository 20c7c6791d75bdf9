//! Erasure coding: one block as a stripe on disks, which can lose or corrupt their fragments.
//!
//! The block is a picture, so that the page can draw any fragment. It has a byte for each pixel, column by
//! column, and so each part of it is a vertical strip.
//!
//! A read goes as in `platform/volumes/src/member/reading.rs`: it takes the first `k` fragments, and one more
//! after each mismatch. The disks here have no checksums of their own, so only the block's finds a wrong one.

use quorate_erasure::{Code, DecodeError, Fragments, TRAILER_BYTES, decode, encode, locate};
use serde_json::{Value, json};

use crate::{Scene, number};

const WIDTH: usize = 96;
const HEIGHT: usize = 32;

/// Each corrupt fragment multiplies the subsets that a read tries, and the work of a request is bounded.
const MAX_CORRUPT: usize = 1;

pub struct Erasure {
    code: Code,
    block: Vec<u8>,
    /// The fragments as they were written; empty before that. Reads and rebuilds never use them.
    written: Fragments,
    disks: Fragments,
    last: Last,
}

/// The last act, if it has an outcome to show.
enum Last {
    Other,
    /// It changes nothing, so it is carried out only when the state is asked for.
    Read,
    Rebuild(u8, Read),
}

struct Read {
    /// The fragments that were fetched.
    fetched: Fragments,
    /// Whether the first `k` of them failed the checksum.
    has_mismatch: bool,
    result: Result<Vec<u8>, DecodeError>,
}

/// Returns the colour of a pixel of a landscape, with three bits of red, three of green and two of blue.
fn pixel(x: usize, y: usize) -> u8 {
    let is_within = |centre_x: usize, centre_y: usize, stretch: usize, radius: usize| {
        (x.abs_diff(centre_x) / stretch).pow(2) + y.abs_diff(centre_y).pow(2) < radius.pow(2) + radius
    };
    let is_below = |peak_x: usize, peak_y: usize| y >= peak_y + x.abs_diff(peak_x) * 4 / 5;
    let is_tree = |top_x: usize, top_y: usize| (top_y + 2 * x.abs_diff(top_x)..29).contains(&y);
    let (red, green, blue) = match y {
        _ if is_tree(6, 16) || is_tree(15, 20) || is_tree(89, 18) => (0, 3, 1),
        27.. => (3, 5, 1),
        _ if is_below(58, 11) => (3, 3, 2),
        ..10 if is_below(35, 4) => (7, 7, 3),
        _ if is_below(35, 4) => (2, 2, 2),
        _ if is_within(81, 9, 1, 5) => (7, 6, 0),
        _ if is_within(13, 7, 3, 2) || is_within(60, 4, 4, 1) => (7, 7, 3),
        ..12 => (3, 5, 3),
        _ => (5, 6, 3),
    };
    red << 5 | green << 2 | blue
}

impl Erasure {
    pub fn new() -> Self {
        Erasure::with_code(Code::new(4, 2).expect("4+2 is a code"))
    }

    fn with_code(code: Code) -> Self {
        let block = (0..WIDTH * HEIGHT).map(|at| pixel(at / HEIGHT, at % HEIGHT)).collect();
        Erasure { code, block, written: Fragments::new(), disks: Fragments::new(), last: Last::Other }
    }

    fn stripe(&self, block: &[u8]) -> Fragments {
        (0..self.code.width()).zip(encode(self.code, block)).collect()
    }

    /// Returns the position of a disk, if the block has been written. Disks count from 1.
    fn position(&self, disk: &str) -> Option<u8> {
        Some(number(disk, 1..=self.written.len())? as u8 - 1)
    }

    fn condition(&self, position: u8) -> &'static str {
        match (self.written.get(&position), self.disks.get(&position)) {
            (None, _) => "empty",
            (_, None) => "lost",
            (written, stored) if written == stored => "sound",
            _ => "corrupt",
        }
    }

    fn can_corrupt(&self) -> bool {
        self.disks.keys().filter(|position| self.condition(**position) == "corrupt").count() < MAX_CORRUPT
    }

    /// Inverts some rows of a fragment's pixels, and leaves its trailer as it is.
    fn corrupt(&mut self, position: u8) -> Option<()> {
        let mut bytes = self.disks.get(&position).filter(|_| self.can_corrupt())?.to_vec();
        for column in bytes.as_chunks_mut::<HEIGHT>().0 {
            column[13..18].iter_mut().for_each(|byte| *byte = !*byte);
        }
        self.disks.insert(position, bytes.into());
        Some(())
    }

    fn read(&self) -> Read {
        let mut untried = self.disks.clone().into_iter();
        let mut fetched = Fragments::from_iter(untried.by_ref().take(self.code.data().into()));
        let mut result = decode(self.code, &fetched);
        let has_mismatch = result == Err(DecodeError::Mismatch);
        while result.is_err()
            && let Some((position, fragment)) = untried.next()
        {
            fetched.insert(position, fragment);
            result = decode(self.code, &fetched);
        }
        Read { fetched, has_mismatch, result: result.map(Vec::from) }
    }

    /// Replaces a disk's fragment if the block can be read, and otherwise changes nothing.
    fn rebuild(&mut self, position: u8) -> Read {
        let read = self.read();
        let right = read.result.as_ref().ok().and_then(|block| self.stripe(block).remove(&position));
        self.disks.extend(right.map(|fragment| (position, fragment)));
        read
    }

    fn describe(&self, read: &Read, target: Option<u8>) -> Value {
        let right = read.result.as_ref().map(|block| self.stripe(block)).ok();
        let is_wrong = |at: &u8| right.as_ref().is_some_and(|right| right.get(at) != read.fetched.get(at));
        let is_used = |at: &u8| read.fetched.contains_key(at) && !is_wrong(at);
        let disks = |positions: Vec<u8>| Value::from_iter(positions.into_iter().map(|at| at + 1));
        let fetched = || read.fetched.keys().copied();
        json!({
            "result": match read.result {
                Ok(_) => "read",
                Err(DecodeError::TooFewFragments) => "tooFew",
                Err(DecodeError::Mismatch) => "mismatch",
            },
            "block": read.result.as_ref().ok(),
            "hasMismatch": read.has_mismatch,
            "fetched": disks(fetched().collect()),
            "rejected": disks(fetched().filter(is_wrong).collect()),
            "computed": disks((0..self.code.data()).filter(|at| right.is_some() && !is_used(at)).collect()),
            "target": target.map(|position| position + 1),
        })
    }
}

impl Scene for Erasure {
    fn act(&mut self, words: &[&str]) -> Option<()> {
        self.last = Last::Other;
        match *words {
            ["data", k] => *self = Erasure::with_code(Code::new(k.parse().ok()?, self.code.parity())?),
            ["parity", m] => *self = Erasure::with_code(Code::new(self.code.data(), m.parse().ok()?)?),
            ["write"] => {
                self.written = self.stripe(&self.block);
                self.disks.clone_from(&self.written);
            }
            ["read"] if !self.written.is_empty() => self.last = Last::Read,
            ["lose", disk] => _ = self.disks.remove(&self.position(disk)?)?,
            ["corrupt", disk] => self.corrupt(self.position(disk)?)?,
            ["rebuild", disk] => {
                let position = self.position(disk).filter(|at| self.condition(*at) != "sound")?;
                self.last = Last::Rebuild(position, self.rebuild(position));
            }
            _ => return None,
        }
        Some(())
    }

    fn state(&self) -> Value {
        let size = self.block.len();
        let disk = |position| {
            let pixels = self.disks.get(&position).map(|bytes| &bytes[..bytes.len() - TRAILER_BYTES]);
            json!({ "condition": self.condition(position), "pixels": pixels })
        };
        json!({
            "data": self.code.data(), "parity": self.code.parity(),
            "space": self.code.space_percent(), "spaceOfCopies": 100 * (u32::from(self.code.parity()) + 1),
            "block": self.block, "height": HEIGHT,
            "parts": Value::from_iter(locate(self.code, size, 0..size).map(|(_, range)| range.len())),
            "disks": Value::from_iter((0..self.code.width()).map(disk)),
            "isWritten": !self.written.is_empty(), "canCorrupt": self.can_corrupt(),
            "outcome": match &self.last {
                Last::Other => Value::Null,
                Last::Read => self.describe(&self.read(), None),
                Last::Rebuild(position, read) => self.describe(read, Some(*position)),
            },
        })
    }
}
