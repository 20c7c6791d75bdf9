//! `string.format`, with the conversions of C's `printf`.

use rilua::LuaResult;
use rilua::error::runtime_error;
use rilua::vm::state::LuaState;

use super::Functions;
use crate::budget::step;
use crate::conversions::{float, to_signed, to_unsigned};
use crate::values::{Buffer, arg_count, bytes, bytes_arg, integer_arg, number_arg, string_arg, until_nul};

pub(super) const FUNCTIONS: Functions = &[("format", format)];

fn format(state: &mut LuaState) -> LuaResult<u32> {
    let template = bytes_arg(state, 1)?;
    let mut rest = &template[..];
    let mut out = Buffer::default();
    let mut n = 1;
    loop {
        step(state, 8)?;
        out.push(state, take_while(&mut rest, |byte| *byte != b'%'))?;
        match rest {
            [] => return out.finish(state),
            [_, b'%', after @ ..] => {
                rest = after;
                out.push(state, b"%")?;
            }
            _ if n == arg_count(state) => return Err(state.arg_error(n + 1, "no value")),
            [_, after @ ..] => {
                rest = after;
                n += 1;
                Conversion::parse(&mut rest)?.write(state, n, &mut out)?;
            }
        }
    }
}

pub(super) fn take_while<'a>(rest: &mut &'a [u8], accepts: fn(&u8) -> bool) -> &'a [u8] {
    let (taken, after) = rest.split_at(rest.iter().take_while(|byte| accepts(byte)).count());
    *rest = after;
    taken
}

fn two_digits(rest: &mut &[u8]) -> LuaResult<usize> {
    match take_while(rest, u8::is_ascii_digit) {
        [_, _, _, ..] => Err(runtime_error("invalid format (width or precision too long)")),
        digits => Ok(digits.iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0'))),
    }
}

struct Conversion<'a> {
    flags: &'a [u8],
    width: usize,
    precision: Option<usize>,
    letter: u8,
}

impl<'a> Conversion<'a> {
    fn parse(rest: &mut &'a [u8]) -> LuaResult<Self> {
        let flags = take_while(rest, |byte| b"-+ #0".contains(byte));
        if flags.len() > 5 {
            return Err(runtime_error("invalid format (repeated flags)"));
        }
        let width = two_digits(rest)?;
        let mut precision = None;
        if let Some(after) = rest.strip_prefix(b".") {
            *rest = after;
            precision = Some(two_digits(rest)?);
        }
        Ok(Conversion { flags, width, precision, letter: rest.split_off_first().copied().unwrap_or(0) })
    }

    fn has(&self, flag: u8) -> bool {
        self.flags.contains(&flag)
    }

    fn write(&self, state: &mut LuaState, n: usize, out: &mut Buffer) -> LuaResult<()> {
        let mut text = match self.letter {
            b'c' => self.pad("", &[i32::try_from(integer_arg(state, n)?).unwrap_or(0) as u8], false),
            b'd' | b'i' | b'o' | b'u' | b'x' | b'X' => self.integer(number_arg(state, n)?),
            b'e' | b'E' | b'f' | b'g' | b'G' => self.float(number_arg(state, n)?),
            b'q' => return string_arg(state, n).and_then(|text| out.push_quoted(state, text, escape)),
            b's' => {
                let text = string_arg(state, n)?;
                let len = bytes(state, text).len();
                // Lua 5.1 keeps a long string whole, and ends a short one at its first zero byte.
                if self.precision.is_none() && len >= 100 {
                    return out.push_string(state, text);
                }
                self.pad("", until_nul(&bytes(state, text)[..len.min(self.precision.unwrap_or(len))]), false)
            }
            other => {
                let letter = until_nul(&[other]).escape_ascii().to_string();
                return Err(runtime_error(format!("invalid option '%{letter}' to 'format'")));
            }
        };
        if self.letter.is_ascii_uppercase() {
            text.make_ascii_uppercase();
        }
        out.push(state, until_nul(&text))
    }

    fn sign(&self, is_negative: bool) -> &'static str {
        match is_negative {
            true => "-",
            false if self.has(b'+') => "+",
            false if self.has(b' ') => " ",
            false => "",
        }
    }

    fn integer(&self, number: f64) -> Vec<u8> {
        let bits = to_unsigned(number);
        let (prefix, digits) = match self.letter {
            b'd' | b'i' => (self.sign(to_signed(number) < 0), to_signed(number).unsigned_abs().to_string()),
            b'u' => ("", bits.to_string()),
            b'o' => ("", format!("{bits:o}")),
            _ => (if self.has(b'#') && bits != 0 { "0x" } else { "" }, format!("{bits:x}")),
        };
        let digits = digits.trim_start_matches('0');
        let needed = digits.len() + usize::from(self.letter == b'o' && self.has(b'#'));
        let len = self.precision.unwrap_or(1).max(needed);
        self.pad(prefix, format!("{digits:0>len$}").as_bytes(), self.precision.is_none())
    }

    fn float(&self, number: f64) -> Vec<u8> {
        let precision = self.precision.unwrap_or(6);
        let digits = float(number.abs(), self.letter.to_ascii_lowercase(), precision, self.has(b'#'));
        self.pad(self.sign(number.is_sign_negative()), digits.as_bytes(), number.is_finite())
    }

    fn pad(&self, prefix: &str, body: &[u8], allows_zeros: bool) -> Vec<u8> {
        let missing = self.width.saturating_sub(prefix.len() + body.len());
        if self.has(b'-') {
            [prefix.as_bytes(), body, &b" ".repeat(missing)].concat()
        } else if self.has(b'0') && allows_zeros {
            [prefix.as_bytes(), &b"0".repeat(missing), body].concat()
        } else {
            [&b" ".repeat(missing), prefix.as_bytes(), body].concat()
        }
    }
}

fn escape(byte: u8, out: &mut Vec<u8>) {
    match byte {
        b'"' | b'\\' | b'\n' => out.extend_from_slice(&[b'\\', byte]),
        b'\r' => out.extend_from_slice(b"\\r"),
        0 => out.extend_from_slice(b"\\000"),
        _ => out.push(byte),
    }
}
