//! Parses the XML of requests. No content is silently ignored: a document is read completely, or refused.
//!
//! The XML parser of the S3 library `s3s` silently drops parts of a document. That is dangerous: a lifecycle
//! rule that has lost its prefix empties a bucket. So `s3s` never sees the XML as the client has sent it. The
//! document is checked against its [`schema`] and rewritten, with nothing but known elements, text, `&amp;`
//! and `&lt;`.
//!
//! | in a request | `s3s` would | here |
//! |---|---|---|
//! | CDATA | skip it | read as text |
//! | text beside elements, or outside the root | skip it | refused, unless it is white space |
//! | an unknown element in a root or a list | skip it | refused, as is a name with a namespace prefix |
//! | a number with something after it | read its first digits | refused |
//! | attributes | skip them | refused, except namespace and schema declarations, and a grantee's type |
//! | a document type, a processing instruction | skip it | refused: a document type can define content, and a processing instruction suggests an unexpanded template |
//! | an encoding other than UTF-8 | read it as UTF-8 | refused, unless the whole document is ASCII |
//! | a character reference (`&#…;`) to a control character or an emoji | refuse it | read as that character |
//! | a comment | skip it | skipped, too |
//!
//! Text is not trimmed. Unlike in XML 1.0, control characters are allowed, and a carriage return is
//! not turned into a line feed. Object keys may contain these characters. If one of them were changed, a
//! request could delete the wrong object.

pub mod schema;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesDecl, BytesStart, Event};
use s3s::xml::{Deserialize, Deserializer};
use s3s::{S3Result, s3_error};

use schema::{Content, Element};

/// The size limit of a document after it has been rewritten for `s3s`. Rewriting escapes the text of CDATA
/// sections, which makes it longer. The limit leaves room for 1,000 keys that consist only of `&`.
const MAX_REWRITTEN_BYTES: usize = 6 << 20;

const MAX_ATTRIBUTES: usize = 8;

/// The prefix that identifies the error message for an [unsupported](Content::Unsupported) element.
const UNSUPPORTED: &str = "this server does not support the element ";

const WHITE_SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// A type that is read from the XML body of a request. `ROOT` is the schema of the document's root element.
pub trait Document: for<'a> Deserialize<'a> {
    const ROOT: Element;
}

pub fn read<T: Document>(body: &[u8]) -> S3Result<T> {
    if body.is_empty() {
        return Err(s3_error!(MissingRequestBodyError, "the request needs a body with <{}>", T::ROOT.name));
    }
    let text = rewrite(body, &T::ROOT).map_err(|why| match why.starts_with(UNSUPPORTED) {
        true => s3_error!(NotImplemented, "{why}"),
        false => s3_error!(MalformedXML, "{why}"),
    })?;
    T::deserialize(&mut Deserializer::new(text.as_bytes()))
        .map_err(|why| s3_error!(MalformedXML, "<{}> cannot be read: {why}", T::ROOT.name))
}

/// Reads a document. Returns `None` for an empty body.
pub fn read_optional<T: Document>(body: &[u8]) -> S3Result<Option<T>> {
    (!body.is_empty()).then(|| read(body)).transpose()
}

/// Checks a document against its schema, and returns it in a form that `s3s` can read safely.
///
/// # Errors
/// Fails if the document is malformed or does not match the schema. The error says what is wrong.
fn rewrite(body: &[u8], root: &Element) -> Result<String, String> {
    let text = str::from_utf8(body).map_err(|_| "the XML is not UTF-8")?;
    let mut reader = Reader::from_str(text.strip_prefix('\u{feff}').unwrap_or(text));
    reader.config_mut().expand_empty_elements = true;
    let mut rewriter = Rewriter { reader, is_ascii: text.is_ascii(), output: String::new() };
    rewriter.children("the document", std::slice::from_ref(root))?;
    match rewriter.output.is_empty() {
        true => Err(format!("the document has no <{}>", root.name)),
        false => Ok(rewriter.output),
    }
}

struct Rewriter<'a> {
    reader: Reader<&'a [u8]>,
    is_ascii: bool,
    output: String,
}

enum Item<'a> {
    Start(BytesStart<'a>),
    Text(Cow<'a, str>),
    /// The end of an element. The reader has checked that the names match.
    End,
    EndOfDocument,
}

impl<'a> Rewriter<'a> {
    fn next(&mut self) -> Result<Item<'a>, String> {
        loop {
            return Ok(match self.reader.read_event().map_err(ill_formed)? {
                Event::Start(start) | Event::Empty(start) => Item::Start(start),
                Event::End(_) => Item::End,
                Event::Eof => Item::EndOfDocument,
                Event::Text(text) => Item::Text(text.into_inner()),
                Event::CData(text) => Item::Text(text.into_inner()),
                Event::GeneralRef(name) => Item::Text(resolve(&name)?),
                Event::Comment(_) => continue,
                Event::Decl(declaration) if self.output.is_empty() => {
                    self.check_encoding(&declaration)?;
                    continue;
                }
                Event::Decl(_) | Event::PI(_) => return Err("the XML has a processing instruction".into()),
                Event::DocType(_) => return Err("the XML has a document type".into()),
            });
        }
    }

    fn check_encoding(&self, declaration: &BytesDecl) -> Result<(), String> {
        let is_utf8 = |name: &str| name.eq_ignore_ascii_case("UTF-8") || name.eq_ignore_ascii_case("UTF8");
        match declaration.encoding().transpose().map_err(ill_formed)? {
            Some(name) if !is_utf8(&name) && !self.is_ascii => {
                Err(format!("the XML has the encoding {}: send UTF-8", quoted(&name)))
            }
            _ => Ok(()),
        }
    }

    /// Rewrites the child elements up to the end of their parent. The schema bounds the depth of the
    /// recursion.
    fn children(&mut self, parent: &str, known: &[Element]) -> Result<(), String> {
        let (is_document, mut counts) = (self.output.is_empty(), vec![0; known.len()]);
        loop {
            let start = match self.next()? {
                Item::Start(start) => start,
                Item::Text(text) if text.trim_matches(WHITE_SPACE).is_empty() => continue,
                Item::Text(text) => {
                    return Err(format!("{parent} has elements, and not the text {}", quoted(&text)));
                }
                Item::EndOfDocument if !is_document => return Err(format!("{parent} has no end")),
                Item::End | Item::EndOfDocument => return Ok(()),
            };
            let name = start.name().into_inner();
            let found = known.iter().zip(&mut counts).find(|(element, _)| element.is_called(name));
            let (element, count) =
                found.ok_or_else(|| format!("{parent} has no element {}", quoted(name)))?;
            *count += 1;
            if *count > element.most {
                return Err(format!("{parent} has at most {} of {}", element.most, element.name));
            }
            self.element(element, &start)?;
        }
    }

    fn element(&mut self, element: &Element, start: &BytesStart) -> Result<(), String> {
        let name = element.name;
        let before = self.output.len();
        self.output.extend(["<", name, &attributes(element, start)?, ">"]);
        match element.content {
            Content::Elements(known) => self.children(name, known)?,
            Content::Unsupported => return Err(format!("{UNSUPPORTED}{name}")),
            Content::Redundant => {
                self.output.truncate(before);
                return self.text(name).map(drop);
            }
            Content::Text => {
                let text = self.text(name)?;
                self.write(&text)?;
            }
            Content::Token | Content::Integer => {
                let text = self.text(name)?;
                let token = text.trim_matches(WHITE_SPACE);
                if matches!(element.content, Content::Integer) && token.parse::<i64>().is_err() {
                    return Err(format!("{name} is a whole number, and not {}", quoted(token)));
                }
                self.write(token)?;
            }
        }
        self.output.extend(["</", name, ">"]);
        Ok(())
    }

    fn text(&mut self, name: &str) -> Result<String, String> {
        let mut text = String::new();
        loop {
            match self.next()? {
                Item::Text(piece) => text.push_str(&piece),
                Item::End => return Ok(text),
                Item::Start(_) => return Err(format!("{name} has text, and no elements")),
                Item::EndOfDocument => return Err(format!("{name} has no end")),
            }
        }
    }

    fn write(&mut self, text: &str) -> Result<(), String> {
        for character in text.chars() {
            match character {
                '&' => self.output.push_str("&amp;"),
                '<' => self.output.push_str("&lt;"),
                _ => self.output.push(character),
            }
            if self.output.len() > MAX_REWRITTEN_BYTES {
                return Err(format!("the XML has more than {MAX_REWRITTEN_BYTES} bytes once it is escaped"));
            }
        }
        Ok(())
    }
}

/// Checks an element's attributes. Returns the attributes that `s3s` needs, formatted as XML so that they can
/// be appended to the element's name.
fn attributes(element: &Element, start: &BytesStart) -> Result<String, String> {
    let mut kept = String::new();
    for (at, attribute) in start.attributes().enumerate() {
        let attribute = attribute.map_err(ill_formed)?;
        let (name, value) = (attribute.key.into_inner(), attribute.value);
        match name {
            _ if at == MAX_ATTRIBUTES => return Err(format!("{} has too many attributes", element.name)),
            _ if name == "xmlns" || name.starts_with("xmlns:") => {}
            "xsi:schemaLocation" | "xsi:noNamespaceSchemaLocation" => {}
            "xsi:type" if element.name == "Grantee" && value.chars().all(|it| it.is_ascii_alphabetic()) => {
                kept = format!(" xsi:type=\"{value}\"");
            }
            _ => return Err(format!("{} has no attribute {}", element.name, quoted(name))),
        }
    }
    Ok(kept)
}

/// Resolves an XML entity or character reference, such as `&amp;`. `name` is the text between `&` and `;`.
fn resolve(name: &str) -> Result<Cow<'static, str>, String> {
    let character = || {
        let number = name.strip_prefix('#')?;
        let (digits, radix) = number.strip_prefix('x').map_or((number, 10), |digits| (digits, 16));
        let code = u32::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
        Some(Cow::Owned(char::from_u32(code)?.into()))
    };
    let resolved = resolve_xml_entity(name).map(Cow::Borrowed).or_else(character);
    resolved.ok_or_else(|| format!("the XML refers to {}, which is not a character", quoted(name)))
}

/// Describes a syntax error. The parser's message is truncated to 200 characters, because it may quote a name
/// of any length.
fn ill_formed(error: impl std::fmt::Display) -> String {
    format!("the XML is not well-formed: {:.200}", error.to_string())
}

/// Quotes the first 64 bytes of a client's text, for an error message.
fn quoted(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(64)])
}
