//! A writer for the JSON of trace files: one object per line, with its keys in the order in which they are
//! added.

use std::fmt::Write;

pub struct Object {
    text: String,
}

impl Default for Object {
    fn default() -> Self {
        Object::new()
    }
}

impl Object {
    pub fn new() -> Self {
        Object { text: "{".into() }
    }

    fn key(&mut self, key: &str) {
        if self.text.len() > 1 {
            self.text.push(',');
        }
        quote(key, &mut self.text);
        self.text.push(':');
    }

    pub fn number(&mut self, key: &str, number: u64) -> &mut Self {
        self.key(key);
        let _ = write!(self.text, "{number}");
        self
    }

    pub fn text(&mut self, key: &str, text: &str) -> &mut Self {
        self.key(key);
        quote(text, &mut self.text);
        self
    }

    /// Adds a value that is JSON already.
    pub fn raw(&mut self, key: &str, json: &str) -> &mut Self {
        self.key(key);
        self.text.push_str(json);
        self
    }

    pub fn end(mut self) -> String {
        self.text.push('}');
        self.text
    }
}

/// Formats a JSON array. Each item must already be JSON text.
pub fn array(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", items.into_iter().collect::<Vec<_>>().join(","))
}

fn quote(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            c if c.is_control() => {
                // Control characters are below U+10000, so four digits suffice.
                let _ = write!(out, "\\u{:04x}", c as u32);
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_order_and_strings_are_escaped() {
        let mut object = Object::new();
        object.text("b", "say \"é→\\\n\"").number("a", u64::MAX).raw("c", &array(["1".into(), "[2]".into()]));
        let expected = r#"{"b":"say \"é→\\\u000a\"","a":18446744073709551615,"c":[1,[2]]}"#;
        assert_eq!(object.end(), expected);
        assert_eq!(Object::new().end(), "{}");
    }
}
