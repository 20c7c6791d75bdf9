//! Labels for traces. A label has the name and the most important fields of a message, a request or a reply.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Number(u64),
    Flag(bool),
    Text(String),
    Numbers(Vec<u64>),
    /// Network links, each as a sender and a receiver.
    Pairs(Vec<(u64, u64)>),
    Label(Label),
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Value::Number(number)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Value::Flag(flag)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Value::Text(text)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Value::Text(text.into())
    }
}

/// Describes a message, a request or a reply in a trace; see the [module](self).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// The message's name in the protocol's paper or in etcd's API.
    pub name: String,
    /// The most important fields, in a fixed order.
    pub fields: Vec<(&'static str, Value)>,
    /// The name and fields as human-readable text.
    pub text: String,
    /// True for background messages, which diagrams omit: heartbeats and their replies, progress
    /// notifications.
    pub background: bool,
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Label {
    pub fn new(name: &str, fields: Vec<(&'static str, Value)>, detail: fmt::Arguments<'_>) -> Self {
        let detail = detail.to_string();
        let text = if detail.is_empty() { name.to_owned() } else { format!("{name} {detail}") };
        Label { name: name.into(), fields, text, background: false }
    }

    /// Creates a label whose name is the first word of the value's `Debug` output, such as its enum variant.
    pub fn of_debug(what: &impl fmt::Debug) -> Self {
        let text = format!("{what:?}");
        let name = text.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        Label::new(name, Vec::new(), format_args!(""))
    }
}
