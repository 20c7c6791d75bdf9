//! Matches the patterns of Lua 5.1 by backtracking.
//!
//! The alternatives are on a stack of their own. So a search needs no recursion, and can pause to consult the
//! budget without copying the strings that it borrows from the interpreter.

use std::ops::Range;

use rilua::LuaResult;
use rilua::error::runtime_error;

const MAX_CAPTURES: usize = 32;
const MAX_CHOICES: usize = 1000;
const STEPS_PER_RUN: usize = 1024;

#[derive(Clone)]
pub(super) enum Capture {
    Text(Range<usize>),
    Position(usize),
}

pub(super) enum Progress {
    Found(Range<usize>),
    NotFound,
    Paused,
}

#[derive(Clone, Copy, Default)]
struct Cursor {
    /// The offset in the subject, which is the string being searched.
    at: usize,
    /// The offset in the pattern.
    item: usize,
    /// The number of captures that have begun.
    captures: usize,
    /// A bit for each capture that has not ended.
    open: u32,
}

/// How to go on if the pattern after a repetition does not match.
enum Choice {
    /// A greedy repetition: match one byte fewer, but end no earlier than this offset in the subject.
    Shorter(usize),
    /// A lazy repetition (`-`): match one more byte of the character class at this offset in the pattern.
    Longer(usize),
}

#[derive(Default)]
pub(super) struct Matcher {
    start: usize,
    is_anchored: bool,
    cursor: Cursor,
    /// Where the greedy repetition that is being extended began.
    run_start: Option<usize>,
    choices: Vec<(Cursor, Choice)>,
    captures: Vec<Capture>,
    /// The work of the last `run`.
    pub(super) steps: usize,
}

impl Matcher {
    pub(super) fn begin(&mut self, start: usize, is_anchored: bool) {
        self.start = start;
        self.is_anchored = is_anchored;
        self.cursor = Cursor { at: start, item: is_anchored.into(), ..Cursor::default() };
        self.choices.clear();
    }

    pub(super) fn run(&mut self, subject: &[u8], pattern: &[u8]) -> LuaResult<Progress> {
        self.steps = 1;
        while self.steps < STEPS_PER_RUN {
            self.steps += 1;
            if self.cursor.item == pattern.len() {
                return Ok(Progress::Found(self.start..self.cursor.at));
            }
            if !self.advance(subject, pattern)? && !self.backtrack(subject, pattern) {
                if self.is_anchored || self.start == subject.len() {
                    return Ok(Progress::NotFound);
                }
                self.begin(self.start + 1, false);
            }
        }
        Ok(Progress::Paused)
    }

    pub(super) fn capture_count(&self) -> usize {
        self.cursor.captures
    }

    /// Returns capture `index`. If the pattern has no captures, index 0 is the whole match.
    pub(super) fn capture(&self, index: usize) -> LuaResult<Capture> {
        match self.cursor.captures {
            0 if index == 0 => Ok(Capture::Text(self.start..self.cursor.at)),
            count if index >= count => Err(runtime_error("invalid capture index")),
            _ if self.is_open(index) => Err(runtime_error("unfinished capture")),
            _ => Ok(self.captures[index].clone()),
        }
    }

    fn is_open(&self, index: usize) -> bool {
        self.cursor.open & (1 << index) != 0
    }

    /// Tries the next item of the pattern.
    fn advance(&mut self, subject: &[u8], pattern: &[u8]) -> LuaResult<bool> {
        let Cursor { at, item, .. } = self.cursor;
        let (item_len, taken) = match pattern[item..] {
            [b'(', b')', ..] => self.open(Capture::Position(at)).map(|()| (2, Some(0)))?,
            [b'(', ..] => self.open(Capture::Text(at..at)).map(|()| (1, Some(0)))?,
            [b')', ..] => self.close().map(|()| (1, Some(0)))?,
            [b'$'] => (1, (at == subject.len()).then_some(0)),
            [b'%', b'b', open, close, ..] => (4, self.balanced(&subject[at..], open, close)),
            [b'%', b'b', ..] => return Err(runtime_error("unbalanced pattern")),
            [b'%', b'f', b'[', ..] => {
                let set = first_class(&pattern[item + 2..])?;
                let has = |byte: Option<&u8>| in_class(set, byte.copied().unwrap_or(0));
                self.steps += set.len();
                (2 + set.len(), (!has(subject[..at].last()) && has(subject.get(at))).then_some(0))
            }
            [b'%', b'f', ..] => return Err(runtime_error("missing '[' after '%f' in pattern")),
            [b'%', digit @ b'0'..=b'9', ..] => (2, self.back_reference(subject, digit)?),
            _ => return self.repetition(subject, pattern),
        };
        self.cursor.item += item_len;
        self.cursor.at += taken.unwrap_or(0);
        Ok(taken.is_some())
    }

    fn open(&mut self, capture: Capture) -> LuaResult<()> {
        if self.cursor.captures == MAX_CAPTURES {
            return Err(runtime_error("too many captures"));
        }
        self.cursor.open |= u32::from(matches!(capture, Capture::Text(_))) << self.cursor.captures;
        self.captures.truncate(self.cursor.captures);
        self.captures.push(capture);
        self.cursor.captures += 1;
        Ok(())
    }

    fn close(&mut self) -> LuaResult<()> {
        let index =
            self.cursor.open.checked_ilog2().ok_or_else(|| runtime_error("invalid pattern capture"))?;
        self.cursor.open ^= 1 << index;
        if let Capture::Text(range) = &mut self.captures[index as usize] {
            range.end = self.cursor.at;
        }
        Ok(())
    }

    fn balanced(&mut self, rest: &[u8], open: u8, close: u8) -> Option<usize> {
        let mut depth = 1_i64;
        let inner = rest.strip_prefix(&[open])?.iter().position(|&byte| {
            self.steps += 1;
            depth += if byte == close { -1 } else { i64::from(byte == open) };
            depth == 0
        })?;
        Some(inner + 2)
    }

    fn back_reference(&mut self, subject: &[u8], digit: u8) -> LuaResult<Option<usize>> {
        let index = usize::from(digit.wrapping_sub(b'1'));
        if index >= self.cursor.captures || self.is_open(index) {
            return Err(runtime_error("invalid capture index"));
        }
        let Capture::Text(range) = &self.captures[index] else { return Ok(None) };
        self.steps += range.len() / 64;
        Ok(subject[self.cursor.at..].starts_with(&subject[range.clone()]).then_some(range.len()))
    }

    /// Tries a class of bytes with its quantifier, if it has one.
    fn repetition(&mut self, subject: &[u8], pattern: &[u8]) -> LuaResult<bool> {
        let Cursor { at, item, .. } = self.cursor;
        let class = first_class(&pattern[item..])?;
        let choice = match pattern.get(item + class.len()) {
            Some(b'-') => Choice::Longer(item),
            Some(b'?') => {
                self.take(subject, class);
                Choice::Shorter(at)
            }
            Some(&quantifier @ (b'*' | b'+')) => {
                let start = self.run_start.take().unwrap_or(at);
                while self.take(subject, class) {
                    if self.steps >= STEPS_PER_RUN {
                        self.run_start = Some(start);
                        return Ok(true);
                    }
                }
                let shortest = start + usize::from(quantifier == b'+');
                if self.cursor.at < shortest {
                    return Ok(false);
                }
                Choice::Shorter(shortest)
            }
            _ => {
                self.cursor.item += class.len();
                return Ok(self.take(subject, class));
            }
        };
        if self.choices.len() == MAX_CHOICES {
            return Err(crate::budget::exceed("pattern too complex"));
        }
        self.cursor.item += class.len() + 1;
        self.choices.push((self.cursor, choice));
        Ok(true)
    }

    fn take(&mut self, subject: &[u8], class: &[u8]) -> bool {
        let is_match = subject.get(self.cursor.at).is_some_and(|&byte| in_class(class, byte));
        self.steps += class.len();
        self.cursor.at += usize::from(is_match);
        is_match
    }

    fn backtrack(&mut self, subject: &[u8], pattern: &[u8]) -> bool {
        while let Some((cursor, choice)) = self.choices.pop() {
            self.cursor = cursor;
            match choice {
                Choice::Shorter(shortest) if cursor.at > shortest => self.cursor.at -= 1,
                Choice::Longer(class) if self.take(subject, &pattern[class..cursor.item - 1]) => {}
                _ => continue,
            }
            self.choices.push((self.cursor, choice));
            return true;
        }
        false
    }
}

fn first_class(pattern: &[u8]) -> LuaResult<&[u8]> {
    let mut at = match pattern {
        [b'%'] => return Err(runtime_error("malformed pattern (ends with '%')")),
        [b'%', ..] => return Ok(&pattern[..2]),
        [b'[', b'^', ..] => 2,
        [b'[', ..] => 1,
        _ => return Ok(&pattern[..1]),
    };
    while let Some(&byte) = pattern.get(at) {
        at += 1 + usize::from(byte == b'%');
        if pattern.get(at) == Some(&b']') {
            return Ok(&pattern[..=at]);
        }
    }
    Err(runtime_error("malformed pattern (missing ']')"))
}

fn in_class(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', name] => in_named_class(*name, byte),
        [b'[', b'^', set @ .., _] => !in_set(set, byte),
        [b'[', set @ .., _] => in_set(set, byte),
        _ => class[0] == byte,
    }
}

fn in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_member, len) = match *set {
            [] => return false,
            [b'%', name, ..] => (in_named_class(name, byte), 2),
            [low, b'-', high, ..] => ((low..=high).contains(&byte), 3),
            [single, ..] => (single == byte, 1),
        };
        if is_member {
            return true;
        }
        set = &set[len..];
    }
}

fn in_named_class(name: u8, byte: u8) -> bool {
    let is_member = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_member != name.is_ascii_uppercase()
}
