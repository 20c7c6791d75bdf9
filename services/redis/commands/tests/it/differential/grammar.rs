//! Reads what a server says about its commands.

use quorate_resp::Frame;

use super::frames::{field, items, text};
use super::request::Request;
use super::servers::Server;
use super::values::KEYS;
use crate::common::{show, show_all};

pub struct Grammar {
    pub name: String,
    pub group: String,
    pub arguments: Vec<Argument>,
}

pub struct Argument {
    pub name: String,
    /// The type, such as `key`, `integer`, `oneof` or `block`.
    pub kind: String,
    pub token: String,
    pub is_optional: bool,
    pub is_repeated: bool,
    pub repeats_token: bool,
    pub parts: Vec<Argument>,
}

impl Grammar {
    /// Returns the commands and subcommands that are on data or that Redis 7.2 has, ordered by name.
    pub fn read_all(server: &mut dyn Server) -> Vec<Grammar> {
        let mut all = grammars(&server.call(0, &Request::new("COMMAND DOCS")));
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Returns true if `name` is the name of this command, of its parent command, or of its group.
    pub fn is_in(&self, name: &str) -> bool {
        self.name == name || self.group == name || self.name.split('|').next() == Some(name)
    }
}

fn grammars(docs: &Frame) -> Vec<Grammar> {
    let read = |pair: &[Frame]| match field(&pair[1], "subcommands") {
        Frame::Null => {
            let group = text(field(&pair[1], "group"));
            vec![Grammar { name: text(&pair[0]), group, arguments: arguments(&pair[1]) }]
        }
        subcommands => grammars(subcommands),
    };
    items(docs)
        .chunks(2)
        .filter(|pair| is_on_data(&pair[1]) || is_old_enough(&pair[1]))
        .flat_map(read)
        .collect()
}

fn arguments(docs: &Frame) -> Vec<Argument> {
    let read = |docs: &Frame| Argument {
        name: text(field(docs, "name")),
        kind: text(field(docs, "type")),
        token: text(field(docs, "token")),
        is_optional: contains(field(docs, "flags"), "optional"),
        is_repeated: contains(field(docs, "flags"), "multiple"),
        repeats_token: contains(field(docs, "flags"), "multiple_token"),
        parts: arguments(docs),
    };
    items(field(docs, "arguments")).iter().map(read).collect()
}

fn is_on_data(docs: &Frame) -> bool {
    let group = text(field(docs, "group"));
    group == "generic" || KEYS.iter().any(|keys| keys.0 == group)
}

fn is_old_enough(docs: &Frame) -> bool {
    text(field(docs, "since")).split('.').map_while(|number| number.parse::<u32>().ok()).lt([7, 3])
}

fn contains(flags: &Frame, flag: &str) -> bool {
    items(flags).iter().any(|it| text(it) == flag)
}

/// Returns the parts of `COMMAND INFO` that must be those of Redis.
pub fn summary(server: &mut dyn Server, name: &str) -> String {
    let reply = server.call(0, &Request::on("COMMAND INFO _", name));
    let Some(info) = items(&reply).first().and_then(|info| items(info).get(..6)) else { return show(&reply) };
    let mut flags = vec!["readonly", "write", "denyoom", "fast", "noscript"];
    flags.retain(|flag| contains(&info[2], flag));
    format!("arity {}, keys {}, {flags:?}", show(&info[1]), show_all(&info[3..]))
}
