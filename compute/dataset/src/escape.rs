//! Escapes tabs and line breaks so that text fits into one field of a line, as in the text format of
//! PostgreSQL's `COPY`.

use std::borrow::Cow;

const ESCAPES: [(char, char); 4] = [('\\', '\\'), ('\t', 't'), ('\n', 'n'), ('\r', 'r')];

/// Replaces tabs, line feeds, carriage returns and backslashes with `\t`, `\n`, `\r` and `\\`.
pub fn escape(text: &str) -> Cow<'_, str> {
    if !text.contains(ESCAPES.map(|(plain, _)| plain)) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        match ESCAPES.iter().find(|(plain, _)| *plain == char) {
            Some((_, code)) => escaped.extend(['\\', *code]),
            None => escaped.push(char),
        }
    }
    escaped.into()
}

/// Reverses [`escape`].
pub fn unescape(escaped: &str) -> Cow<'_, str> {
    if !escaped.contains('\\') {
        return escaped.into();
    }
    let (mut text, mut chars) = (String::with_capacity(escaped.len()), escaped.chars());
    while let Some(char) = chars.next() {
        let code = if char == '\\' { chars.next() } else { None };
        text.push(code.map_or(char, |code| {
            ESCAPES.iter().find(|(_, known)| *known == code).map_or(code, |(plain, _)| *plain)
        }));
    }
    text.into()
}
