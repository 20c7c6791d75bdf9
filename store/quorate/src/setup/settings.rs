//! The settings of a new member, and the commented file that holds them.

use std::fmt::Write;

use quorate_server::Config;

use super::Result;
use crate::flags::{self, Parsed};

#[derive(Clone, Default)]
pub struct Settings {
    /// The comment that begins a paragraph, if any; a flag; and its value.
    lines: Vec<(&'static str, String, String)>,
}

impl Settings {
    /// Sets a flag. A comment begins a new paragraph, unless the flag is set already.
    pub fn set(&mut self, comment: &'static str, flag: &str, value: impl ToString) {
        match self.lines.iter_mut().find(|(_, known, _)| known == flag) {
            Some((.., known)) => *known = value.to_string(),
            None => self.lines.push((comment, flag.into(), value.to_string())),
        }
    }

    /// Validates the settings as `quorate serve` does.
    pub fn resolve(&self) -> Result<Config> {
        let words = Vec::from_iter(self.lines.iter().map(|(_, flag, value)| format!("--{flag}={value}")));
        let Parsed::Values(values) = flags::parse(&words, [])? else {
            return Err("--set names no setting".into());
        };
        Ok(values.resolve()?.config)
    }

    pub fn to_yaml(&self) -> String {
        let mut text =
            "# The keys are the flags of `quorate serve`. A change takes effect at the next start.\n"
                .to_owned();
        for (comment, flag, value) in &self.lines {
            if !comment.is_empty() {
                _ = writeln!(text, "\n# {comment}");
            }
            // A JSON string is a YAML string.
            _ = writeln!(text, "{flag}: {}", serde_json::Value::from(value.as_str()));
        }
        text
    }
}
