//! The library `cjson`. Neither direction recurses.

mod settings;

use rilua::error::{LuaError, runtime_error};
use rilua::vm::state::LuaState;
use rilua::{LuaResult, Val};

use super::Functions;
use super::base::parse_digits;
use super::format::take_while;
use crate::budget::{charge, step};
use crate::conversions::with_precision;
use crate::values::{
    Buffer, TableRef, arg, arg_count, bytes_arg, element, function, new_string, new_table, next, results,
    set, set_field, shape, string, until_nul,
};
pub(crate) use settings::reset_settings;
use settings::{AS_NULL, Setting, Settings};

const FUNCTIONS: Functions = &[("encode", encode), ("decode", decode), ("new", new)];

const NULL: Val = Val::LightUserdata(0);

/// Pairs of a byte and the letter that stands for it after a backslash.
const ESCAPES: [&[u8; 2]; 8] = [b"\"\"", b"\\\\", b"//", b"\x08b", b"\x0cf", b"\nn", b"\rr", b"\tt"];

/// Makes a copy of the library, which keeps its settings in the table `holder`.
pub(super) fn instance(state: &mut LuaState, holder: Val) -> LuaResult<Val> {
    let library = Val::Table(new_table(state)?);
    for (name, run) in FUNCTIONS.iter().chain(settings::FUNCTIONS) {
        let value = function(state, *run, &[holder]);
        set_field(state, library, name, value)?;
    }
    for (name, value) in
        [("null", NULL), ("_NAME", string(state, b"cjson")), ("_VERSION", string(state, b"2.1.0"))]
    {
        set_field(state, library, name, value)?;
    }
    Ok(library)
}

fn new(state: &mut LuaState) -> LuaResult<u32> {
    let holder = new_table(state)?;
    let library = instance(state, Val::Table(holder))?;
    results(state, &[library])
}

fn only_arg(state: &LuaState) -> LuaResult<Val> {
    if arg_count(state) == 1 { Ok(arg(state, 1)) } else { Err(state.arg_error(1, "expected 1 argument")) }
}

/// A table that is being encoded, with the last key written.
enum Open {
    Array { table: TableRef, index: i64, len: i64 },
    Object { table: TableRef, key: Val },
}

impl Open {
    fn begin(
        state: &mut LuaState,
        table: TableRef,
        settings: &Settings,
        out: &mut Buffer,
    ) -> LuaResult<Self> {
        match shape(state, table)? {
            (count, Some(len))
                if settings.is_too_sparse(count, len) && settings[Setting::ConvertsSparse] == 0 =>
            {
                Err(cannot_encode(Val::Table(table), "excessively sparse array"))
            }
            (count, Some(len @ 1..)) if !settings.is_too_sparse(count, len) => {
                out.push(state, b"[").map(|()| Open::Array { table, index: 0, len })
            }
            _ => out.push(state, b"{").map(|()| Open::Object { table, key: Val::Nil }),
        }
    }

    /// Writes all that precedes the next value and returns that value, or writes the closing bracket.
    fn advance(
        &mut self,
        state: &mut LuaState,
        settings: &Settings,
        out: &mut Buffer,
    ) -> LuaResult<Option<Val>> {
        match self {
            Open::Array { index, len, .. } if index == len => out.push(state, b"]").map(|()| None),
            Open::Array { table, index, .. } => {
                out.push(state, if *index == 0 { b"" } else { b"," })?;
                *index += 1;
                Ok(Some(element(state, *table, *index)))
            }
            Open::Object { table, key } => {
                let Some((name, value)) = next(state, *table, *key)? else {
                    return out.push(state, b"}").map(|()| None);
                };
                out.push(state, if key.is_nil() { b"" } else { b"," })?;
                *key = name;
                match name {
                    Val::Str(text) => out.push_quoted(state, text, escape)?,
                    Val::Num(number) => {
                        out.push(state, format!("\"{}\"", digits(number, settings)?).as_bytes())?
                    }
                    _ => return Err(cannot_encode(name, "table key must be a number or string")),
                }
                out.push(state, b":").map(|()| Some(value))
            }
        }
    }
}

fn encode(state: &mut LuaState) -> LuaResult<u32> {
    let mut value = Some(only_arg(state)?);
    let settings = Settings::read(state);
    let mut out = Buffer::default();
    let mut open = Vec::new();
    loop {
        step(state, 4)?;
        match value {
            None => drop(open.pop()),
            Some(Val::Nil | Val::LightUserdata(0)) => out.push(state, b"null")?,
            Some(Val::Bool(flag)) => out.push(state, if flag { b"true" } else { b"false" })?,
            Some(Val::Num(number)) => out.push(state, digits(number, &settings)?.as_bytes())?,
            Some(Val::Str(text)) => out.push_quoted(state, text, escape)?,
            Some(Val::Table(table)) if open.len() < settings[Setting::EncodeDepth] as usize => {
                if open.len() == open.capacity() {
                    charge(state, open.len() * size_of::<Open>())?;
                }
                open.push(Open::begin(state, table, &settings, &mut out)?)
            }
            Some(Val::Table(_)) => {
                return Err(runtime_error(format!(
                    "Cannot serialise, excessive nesting ({})",
                    open.len() + 1
                )));
            }
            Some(other) => return Err(cannot_encode(other, "type not supported")),
        }
        let Some(innermost) = open.last_mut() else { return out.finish(state) };
        value = innermost.advance(state, &settings, &mut out)?;
    }
}

fn cannot_encode(value: Val, reason: &str) -> LuaError {
    runtime_error(format!("Cannot serialise {}: {reason}", value.type_name()))
}

fn digits(number: f64, settings: &Settings) -> LuaResult<String> {
    match settings[Setting::EncodesInvalid] {
        0 if !number.is_finite() => Err(cannot_encode(Val::Num(number), "must not be NaN or Inf")),
        AS_NULL if !number.is_finite() => Ok("null".into()),
        _ if number.is_nan() => Ok("nan".into()),
        _ => Ok(with_precision(number, settings[Setting::Precision] as u32)),
    }
}

fn escape(byte: u8, out: &mut Vec<u8>) {
    if !matches!(byte, 0..32 | 127 | b'"' | b'\\' | b'/') {
        out.push(byte);
    } else if let Some(pair) = ESCAPES.iter().find(|pair| pair[0] == byte) {
        out.extend_from_slice(&[b'\\', pair[1]]);
    } else {
        out.extend_from_slice(format!("\\u{byte:04x}").as_bytes());
    }
}

fn decode(state: &mut LuaState) -> LuaResult<u32> {
    only_arg(state)?;
    let text = bytes_arg(state, 1)?;
    if let [0, _, ..] | [_, 0, ..] = text[..] {
        return Err(runtime_error("JSON parser does not support UTF-16 or UTF-32"));
    }
    let rest = until_nul(&text);
    let settings = Settings::read(state);
    let mut parser = Parser { state, settings, len: rest.len(), rest, token: Token::End, position: 0 };
    parser.advance()?;
    let value = parser.value()?;
    parser.expect(Token::End, "the end")?;
    results(state, &[value])
}

#[derive(Clone, Copy, PartialEq)]
enum Token {
    Punctuation(u8),
    Scalar(Val),
    Invalid(&'static str),
    End,
}

struct Parser<'a> {
    state: &'a mut LuaState,
    settings: Settings,
    len: usize,
    rest: &'a [u8],
    token: Token,
    /// Where the token begins or is invalid, counted from 1.
    position: usize,
}

impl Parser<'_> {
    fn value(&mut self) -> LuaResult<Val> {
        // The unfinished tables, each with the key under which its next value goes. For an array, that is an
        // index.
        let mut open: Vec<(TableRef, Val)> = Vec::new();
        loop {
            let mut value = match self.token {
                Token::Scalar(value) => self.advance().map(|()| value)?,
                Token::Punctuation(b'[' | b'{')
                    if open.len() == self.settings[Setting::DecodeDepth] as usize =>
                {
                    let place = format!("({}) at character {}", open.len() + 1, self.position);
                    return Err(runtime_error(format!("Found too many nested data structures {place}")));
                }
                Token::Punctuation(bracket @ (b'[' | b'{')) => {
                    let table = new_table(self.state)?;
                    self.advance()?;
                    if !self.accept(if bracket == b'[' { b']' } else { b'}' })? {
                        open.push((table, if bracket == b'[' { Val::Num(1.0) } else { self.key()? }));
                        continue;
                    }
                    Val::Table(table)
                }
                _ => return Err(self.unexpected("value")),
            };
            loop {
                let Some((table, key)) = open.pop() else { return Ok(value) };
                set(self.state, Val::Table(table), key, value)?;
                if self.accept(b',')? {
                    open.push((
                        table,
                        if let Val::Num(index) = key { Val::Num(index + 1.0) } else { self.key()? },
                    ));
                    break;
                }
                match key {
                    Val::Num(_) => self.expect(Token::Punctuation(b']'), "comma or array end")?,
                    _ => self.expect(Token::Punctuation(b'}'), "comma or object end")?,
                }
                value = Val::Table(table);
            }
        }
    }

    fn key(&mut self) -> LuaResult<Val> {
        let Token::Scalar(key @ Val::Str(_)) = self.token else {
            return Err(self.unexpected("object key string"));
        };
        self.advance()?;
        self.expect(Token::Punctuation(b':'), "colon").map(|()| key)
    }

    fn accept(&mut self, byte: u8) -> LuaResult<bool> {
        if self.token == Token::Punctuation(byte) { self.advance().map(|()| true) } else { Ok(false) }
    }

    fn expect(&mut self, token: Token, name: &str) -> LuaResult<()> {
        if self.token == token { self.advance() } else { Err(self.unexpected(name)) }
    }

    fn unexpected(&self, expected: &str) -> LuaError {
        let found = match self.token {
            Token::Punctuation(b'{') => "T_OBJ_BEGIN",
            Token::Punctuation(b'}') => "T_OBJ_END",
            Token::Punctuation(b'[') => "T_ARR_BEGIN",
            Token::Punctuation(b']') => "T_ARR_END",
            Token::Punctuation(b':') => "T_COLON",
            Token::Punctuation(_) => "T_COMMA",
            Token::Scalar(Val::Str(_)) => "T_STRING",
            Token::Scalar(Val::Num(_)) => "T_NUMBER",
            Token::Scalar(Val::Bool(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::Invalid(reason) => reason,
            Token::End => "T_END",
        };
        runtime_error(format!("Expected {expected} but found {found} at character {}", self.position))
    }

    fn advance(&mut self) -> LuaResult<()> {
        step(self.state, 4)?;
        take_while(&mut self.rest, |byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
        self.position = self.len - self.rest.len() + 1;
        let (token, len) = match *self.rest {
            [] => (Token::End, 0),
            [byte @ (b'{' | b'}' | b'[' | b']' | b':' | b','), ..] => (Token::Punctuation(byte), 1),
            [b'"', ..] => self.string()?,
            _ if self.rest.starts_with(b"true") => (Token::Scalar(Val::Bool(true)), 4),
            _ if self.rest.starts_with(b"false") => (Token::Scalar(Val::Bool(false)), 5),
            _ if self.rest.starts_with(b"null") => (Token::Scalar(NULL), 4),
            [first, ..] if self.settings[Setting::DecodesInvalid] == 0 && is_extension(self.rest) => (
                Token::Invalid(if matches!(first, b'-' | b'0') { "invalid number" } else { "invalid token" }),
                0,
            ),
            [first, ..] => match leading_number(self.rest) {
                Some((number, len)) if first != b'.' => (Token::Scalar(Val::Num(number)), len),
                _ if matches!(first, b'+' | b'-') => (Token::Invalid("invalid number"), 0),
                _ => (Token::Invalid("invalid token"), 0),
            },
        };
        self.token = token;
        self.rest = &self.rest[len..];
        Ok(())
    }

    fn string(&mut self) -> LuaResult<(Token, usize)> {
        let mut text = Vec::new();
        let mut at = 1;
        let reason = loop {
            match self.rest[at..] {
                [] => break "unexpected end of string",
                [b'"', ..] => return Ok((Token::Scalar(new_string(self.state, &text)?), at + 1)),
                [b'\\', b'u', ..] => {
                    let (escapes, _) = self.rest[at..].as_chunks::<6>();
                    let units = escapes
                        .iter()
                        .map_while(|escape| Some(parse_digits(escape.strip_prefix(b"\\u")?, 16)? as u16));
                    let Some(Ok(letter)) = char::decode_utf16(units).next() else {
                        break "invalid unicode escape code";
                    };
                    text.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
                    at += 6 * letter.len_utf16();
                }
                [b'\\', ..] => {
                    let pair = ESCAPES.iter().find(|pair| pair.last() == self.rest.get(at + 1));
                    let Some(pair) = pair else { break "invalid escape code" };
                    text.push(pair[0]);
                    at += 2;
                }
                [byte, ..] => {
                    text.push(byte);
                    at += 1;
                }
            }
        };
        self.position += at;
        Ok((Token::Invalid(reason), 0))
    }
}

/// Returns true if `text` begins like a number that only `strtod` accepts, and not JSON.
fn is_extension(text: &[u8]) -> bool {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    matches!(unsigned, [b'+' | b'i' | b'I' | b'n' | b'N', ..] | [b'0', b'0'..=b'9' | b'x' | b'X', ..])
}

/// Returns the number that `strtod` would read and its length, but without hexadecimal fractions.
fn leading_number(text: &[u8]) -> Option<(f64, usize)> {
    fn unsigned(text: &[u8]) -> &[u8] {
        if let [b'+' | b'-', rest @ ..] = text { rest } else { text }
    }
    let mut rest = unsigned(text);
    let leads =
        |word: &&str| rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()));
    if let Some(word) = ["infinity", "inf", "nan"].into_iter().find(leads) {
        rest = &rest[word.len()..];
    } else if leads(&"0x") && rest.get(2).is_some_and(u8::is_ascii_hexdigit) {
        rest = &rest[2..];
        let digits = take_while(&mut rest, u8::is_ascii_hexdigit).iter();
        let digits = digits.filter_map(|&digit| char::from(digit).to_digit(16));
        let number = digits.fold(0.0, |number, digit| number * 16.0 + f64::from(digit));
        return Some((if text[0] == b'-' { -number } else { number }, text.len() - rest.len()));
    } else {
        take_while(&mut rest, u8::is_ascii_digit);
        rest = rest.strip_prefix(b".").unwrap_or(rest);
        take_while(&mut rest, u8::is_ascii_digit);
        if let [b'e' | b'E', exponent @ ..] = rest
            && let digits @ [b'0'..=b'9', ..] = unsigned(exponent)
        {
            rest = digits;
            take_while(&mut rest, u8::is_ascii_digit);
        }
    }
    let len = text.len() - rest.len();
    Some((str::from_utf8(&text[..len]).ok()?.parse().ok()?, len))
}
