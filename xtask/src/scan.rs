//! Just enough of Rust's grammar to tell code from comments and literals, and to find functions.
//!
//! A full parser is not needed: the checks of `verify` only have to know that a brace in a string does not
//! open a block, and that a word in a comment is not a call. [`Source`] classifies every byte as code,
//! comment or literal; each check then searches either the code or the comments, with the rest blanked out.
//!
//! Source: the Rust reference, chapters "Comments" and "Tokens" (string, raw string, byte string, C string
//! and character literals; lifetimes).
//!
//! Caveat: macros are read as if they were ordinary code, which is safe for matching braces, because braces
//! must balance in macros too.

use std::ops::Range;

/// A Rust file, split into code and comments.
pub struct Source {
    /// The code, with comments and literals blanked out. It has the length of the file's text.
    pub code: String,
    /// The comments, with everything else blanked out. It has the length of the file's text.
    pub comments: String,
}

/// A function with a body.
#[derive(Debug, PartialEq, Eq)]
pub struct Function {
    /// The function's name, as written.
    pub name: String,
    /// The number of the line that has the function's `fn`. Lines are numbered from 1.
    pub line: usize,
    /// The number of lines from the function's `fn` to its closing brace, inclusive.
    pub lines: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Comment,
    Literal,
}

impl Source {
    pub fn new(text: &str) -> Source {
        let bytes = text.as_bytes();
        let (mut code, mut comments) = (bytes.to_vec(), blank(bytes));
        let mut at = 0;
        while at < bytes.len() {
            let Some((kind, end)) = opaque(bytes, at) else {
                // Skip a whole word, so that the `r"` in `for"` is not read as the start of a raw string.
                at += if is_word(bytes[at]) { word(bytes, at) } else { 1 };
                continue;
            };
            code[at..end].copy_from_slice(&blank(&bytes[at..end]));
            if kind == Kind::Comment {
                comments[at..end].copy_from_slice(&bytes[at..end]);
            }
            at = end;
        }
        let text = |bytes| String::from_utf8(bytes).expect("whole characters were blanked");
        Source { code: text(code), comments: text(comments) }
    }

    /// Returns the functions with bodies, in the order of their beginnings.
    pub fn functions(&self) -> Vec<Function> {
        let code = self.code.as_str();
        let mut found = Vec::new();
        for at in words(code, "fn") {
            let rest = code[at + 2..].trim_start();
            let name: String = rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            if name.is_empty() {
                continue; // The type `fn(...)`.
            }
            let Some(body) = block(code.as_bytes(), at) else { continue };
            let line = line_of(code, at);
            found.push(Function { name, line, lines: line_of(code, body.end - 1) - line + 1 });
        }
        found
    }

    /// Counts the statements of the form `let (a, b) = (x, y);`. A `let ... else` of that form does not
    /// count, because it needs the tuple to match several patterns at once.
    pub fn tuple_bindings(&self) -> usize {
        let is_binding = |at: &usize| {
            let value = after_parentheses(&self.code[at + "let".len()..]).and_then(|rest| {
                let (annotation, value) = rest.split_once('=')?;
                (annotation.is_empty() || annotation.starts_with(':')).then_some(value)
            });
            value.and_then(after_parentheses).is_some_and(|rest| rest.starts_with(';'))
        };
        words(&self.code, "let").filter(is_binding).count()
    }
}

/// Returns the code after the parenthesised group at the start of `code`, or `None` if there is no such
/// group.
fn after_parentheses(code: &str) -> Option<&str> {
    let inside = code.trim_start().strip_prefix('(')?;
    let mut depth = 1_usize;
    let close = inside.bytes().position(|byte| {
        match byte {
            b'(' => depth += 1,
            b')' => depth -= 1,
            _ => {}
        }
        depth == 0
    })?;
    Some(inside[close + 1..].trim_start())
}

/// Returns the offsets at which `word` occurs as a whole word.
pub fn words<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = usize> + 'a {
    let bytes = text.as_bytes();
    text.match_indices(word).map(|(at, _)| at).filter(move |&at| {
        let before = at.checked_sub(1).is_none_or(|before| !is_word(bytes[before]));
        let after = bytes.get(at + word.len()).is_none_or(|&after| !is_word(after));
        before && after
    })
}

/// Returns the number of the line that contains the byte at offset `at`. Lines are numbered from 1.
pub fn line_of(text: &str, at: usize) -> usize {
    1 + text.as_bytes()[..at].iter().filter(|&&byte| byte == b'\n').count()
}

/// Returns the body of the function or module that is declared at `at`, with its braces.
pub fn block(code: &[u8], at: usize) -> Option<Range<usize>> {
    let mut nested = 0_usize;
    let open = (at..code.len()).find(|&here| {
        match code[here] {
            b'(' | b'[' => nested += 1,
            b')' | b']' => nested = nested.saturating_sub(1),
            b'{' | b';' => return nested == 0,
            _ => {}
        }
        false
    })?;
    if code[open] == b';' {
        return None;
    }
    let mut depth = 0_usize;
    let close = (open..code.len()).find(|&here| {
        match code[here] {
            b'{' => depth += 1,
            b'}' => depth -= 1,
            _ => {}
        }
        depth == 0
    })?;
    Some(open..close + 1)
}

/// Returns the comment or literal that begins at `at`, and where it ends.
fn opaque(bytes: &[u8], at: usize) -> Option<(Kind, usize)> {
    let rest = &bytes[at..];
    if rest.starts_with(b"//") {
        let end = rest.iter().position(|&byte| byte == b'\n').map_or(bytes.len(), |end| at + end);
        return Some((Kind::Comment, end));
    }
    if rest.starts_with(b"/*") {
        return Some((Kind::Comment, block_comment(bytes, at)));
    }
    let prefix = [&b"br"[..], b"cr", b"b", b"c", b"r", b""].into_iter().find(|p| rest.starts_with(p))?;
    let opening = at + prefix.len();
    let raw = prefix.ends_with(b"r");
    let hashes = bytes[opening..].iter().take_while(|&&byte| raw && byte == b'#').count();
    match bytes.get(opening + hashes)? {
        b'"' if raw => Some((Kind::Literal, raw_string(bytes, opening + hashes + 1, hashes))),
        b'"' => Some((Kind::Literal, quoted(bytes, opening + 1, b'"'))),
        b'\'' if prefix == b"b" => Some((Kind::Literal, quoted(bytes, opening + 1, b'\''))),
        b'\'' if prefix.is_empty() => character(bytes, at).map(|end| (Kind::Literal, end)),
        _ => None,
    }
}

fn block_comment(bytes: &[u8], from: usize) -> usize {
    let (mut at, mut depth) = (from, 0);
    while at < bytes.len() {
        if bytes[at..].starts_with(b"/*") {
            (at, depth) = (at + 2, depth + 1);
        } else if bytes[at..].starts_with(b"*/") {
            (at, depth) = (at + 2, depth - 1);
            if depth == 0 {
                break;
            }
        } else {
            at += 1;
        }
    }
    at
}

fn raw_string(bytes: &[u8], from: usize, hashes: usize) -> usize {
    let ends = |&at: &usize| {
        bytes[at] == b'"' && bytes[at + 1..].iter().take_while(|&&byte| byte == b'#').count() >= hashes
    };
    (from..bytes.len()).find(ends).map_or(bytes.len(), |at| at + 1 + hashes)
}

fn quoted(bytes: &[u8], from: usize, quote: u8) -> usize {
    let mut at = from;
    while at < bytes.len() && bytes[at] != quote {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    (at + 1).min(bytes.len())
}

/// Returns the end of the character literal at `at`, or `None` if the quote begins a lifetime.
fn character(bytes: &[u8], at: usize) -> Option<usize> {
    let first = *bytes.get(at + 1)?;
    if first == b'\\' {
        return Some(quoted(bytes, at + 1, b'\''));
    }
    let length = match first {
        0..=0x7f => 1,
        0x80..=0xdf => 2,
        0xe0..=0xef => 3,
        _ => 4,
    };
    (bytes.get(at + 1 + length) == Some(&b'\'')).then_some(at + length + 2)
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80
}

fn word(bytes: &[u8], at: usize) -> usize {
    bytes[at..].iter().take_while(|&&byte| is_word(byte)).count()
}

fn blank(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().map(|&byte| if byte == b'\n' { byte } else { b' ' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(text: &str) -> String {
        let source = Source::new(text);
        assert_eq!((source.code.len(), source.comments.len()), (text.len(), text.len()), "{text}");
        source.code.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn comments_and_literals_are_not_code() {
        assert_eq!(code("a // { b\nc"), "a c");
        assert_eq!(code("a /* { /* } */ b */ c"), "a c");
        assert_eq!(code(r#"a("{ \" }") b"#), "a( ) b");
        assert_eq!(code(r##"a(r#"{ " "#) b"##), "a( ) b");
        assert_eq!(code(r#"a(b"{", c"}", br"\") b"#), "a( , , ) b");
        assert_eq!(code(r"a('{', '\'', b'}', '\u{7d}', '→') b"), "a( , , , , ) b");
        assert_eq!(
            code("fn f<'a>(x: &'a str) -> &'static str { r#type }"),
            "fn f<'a>(x: &'a str) -> &'static str { r#type }"
        );
        assert_eq!(code("\"open to the end {"), "");
    }

    #[test]
    fn comments_are_kept_apart() {
        let source = Source::new("let a = \"// no\"; // yes\n");
        assert_eq!(source.comments.trim(), "// yes");
    }

    #[test]
    fn functions_are_measured_from_name_to_brace() {
        let text = "trait T {\n fn declared(&self);\n}\nfn one() {}\nfn two(f: fn(u8) -> u8,\n a: [u8; { 3 }],\n) {\n let s = \"}\";\n {\n }\n}\n";
        let functions = Source::new(text).functions();
        let found: Vec<(&str, usize, usize)> =
            functions.iter().map(|f| (f.name.as_str(), f.line, f.lines)).collect();
        assert_eq!(found, [("one", 4, 1), ("two", 5, 7)]);
    }

    #[test]
    fn only_tuples_that_are_taken_apart_at_once_are_counted() {
        for text in ["let (a, mut b) =\n (f(\")\"), g());", "let (a, b): (u8, u8) = (1, 2);"] {
            assert_eq!(Source::new(text).tuple_bindings(), 1, "{text}");
        }
        let others = "let (a, b) = f(x, y); let c = (x, y); let (a, b) = (x + y).split(); // let (a, b) = (x, y);\n\
                      let (Some(a), Some(b)) = (x, y) else { return }; if let (1, b) = (x, y) {}";
        assert_eq!(Source::new(others).tuple_bindings(), 0);
    }

    #[test]
    fn words_are_whole() {
        assert_eq!(words("fn fnord _fn fn", "fn").collect::<Vec<_>>(), [0, 13]);
    }
}
