//! A selector is a set of commands, with the keys and channels on which they may be used.

use alloc::vec;
use alloc::vec::Vec;

use crate::args::{is, keyword};

/// The kinds of access to a key. A command that looks only at its existence, type or size needs either one.
pub(crate) const READS: u8 = 1;
pub(crate) const WRITES: u8 = 2;
pub(crate) const BOTH: u8 = READS | WRITES;

pub(crate) const CATEGORIES: &str = "keyspace read write set sortedset list hash string bitmap hyperloglog geo \
    stream pubsub admin fast slow blocking dangerous connection transaction scripting";

pub(crate) const BAD_SYNTAX: &str = "Syntax error";
pub(crate) const UNKNOWN_NAME: &str = "Unknown command or category name in ACL";
const AFTER_ALL_KEYS: &str = "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and \
    does not have any effect. Try 'resetkeys' to start with an empty list of patterns";
const AFTER_ALL_CHANNELS: &str = "Adding a pattern after the * pattern (or the 'allchannels' flag) is not \
    valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels";

/// The result of applying an ACL rule. The error says what is wrong with the rule.
pub(crate) type Applied = Result<(), &'static str>;

/// Validates the command name in an ACL rule. The `bool` is true if the rule allows the command.
pub(crate) type NameCheck = fn(&[u8], bool) -> Applied;

pub(crate) fn is_separator(byte: &u8) -> bool {
    matches!(byte, 0 | b'\t'..=b'\r' | b' ')
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Selector {
    /// Whether a command is allowed if no rule matches it.
    pub allows_by_default: bool,
    /// Names such as `@read`, `get` or `config|get`, and whether they are allowed. The last match decides.
    pub commands: Vec<(Vec<u8>, bool)>,
    pub keys: Vec<(Vec<u8>, u8)>,
    pub channels: Vec<Vec<u8>>,
}

impl Selector {
    pub fn unrestricted() -> Self {
        let keys = vec![(b"*".into(), BOTH)];
        Selector { allows_by_default: true, commands: Vec::new(), keys, channels: vec![b"*".into()] }
    }

    pub fn parse(rules: &[u8], check: NameCheck) -> Result<Self, &'static str> {
        let mut selector = Selector::default();
        rules.split(is_separator).try_for_each(|rule| selector.apply(rule, check))?;
        Ok(selector)
    }

    pub fn has_all_keys(&self) -> bool {
        matches!(&self.keys[..], [(pattern, BOTH)] if pattern == b"*")
    }

    pub fn has_all_channels(&self) -> bool {
        self.channels == [b"*"]
    }

    pub fn is_unrestricted(&self) -> bool {
        self.allows_by_default && self.commands.is_empty() && self.has_all_keys() && self.has_all_channels()
    }

    pub fn apply(&mut self, rule: &[u8], check: NameCheck) -> Applied {
        match (&*keyword(rule), rule) {
            _ if rule.iter().any(is_separator) => return Err(BAD_SYNTAX),
            (_, []) => {}
            (b"allkeys" | b"~*", _) => self.keys = vec![(b"*".into(), BOTH)],
            (b"allchannels" | b"&*", _) => self.channels = vec![b"*".into()],
            (b"resetkeys", _) => self.keys.clear(),
            (b"resetchannels", _) => self.channels.clear(),
            (word @ (b"allcommands" | b"+@all" | b"nocommands" | b"-@all"), _) => {
                self.allows_by_default = matches!(word, b"allcommands" | b"+@all");
                self.commands.clear();
            }
            (_, [b'~' | b'%', ..]) if self.has_all_keys() => return Err(AFTER_ALL_KEYS),
            (_, [b'~', pattern @ ..]) => self.add_keys(b"RW", pattern)?,
            (_, [b'%', rest @ ..]) => {
                let mut parts = rest.splitn(2, |byte| *byte == b'~');
                self.add_keys(parts.next().unwrap_or_default(), parts.next().unwrap_or_default())?;
            }
            (_, [b'&', ..]) if self.has_all_channels() => return Err(AFTER_ALL_CHANNELS),
            (_, [b'&', pattern @ ..]) if self.channels.iter().any(|known| known == pattern) => {}
            (_, [b'&', pattern @ ..]) => self.channels.push(pattern.into()),
            (_, [sign @ (b'+' | b'-'), name @ ..]) => self.add_commands(name, *sign == b'+', check)?,
            _ => return Err(BAD_SYNTAX),
        }
        Ok(())
    }

    fn add_keys(&mut self, letters: &[u8], pattern: &[u8]) -> Applied {
        let access = letters.iter().try_fold(0, |access, letter| match letter {
            b'R' | b'r' => Some(access | READS),
            b'W' | b'w' => Some(access | WRITES),
            _ => None,
        });
        let access = access.filter(|access| *access != 0).ok_or(BAD_SYNTAX)?;
        match self.keys.iter_mut().find(|known| known.0 == pattern) {
            // This pattern is written as `~*`, which no other pattern may follow, so it replaces them all.
            known if pattern == b"*" && access | known.as_ref().map_or(0, |known| known.1) == BOTH => {
                self.keys = vec![(pattern.into(), BOTH)];
            }
            Some(known) => known.1 |= access,
            None => self.keys.push((pattern.into(), access)),
        }
        Ok(())
    }

    fn add_commands(&mut self, name: &[u8], is_allowed: bool, check: NameCheck) -> Applied {
        match name.strip_prefix(b"@") {
            Some(category) if CATEGORIES.split(' ').any(|known| is(category, known)) => {}
            Some(_) => return Err(UNKNOWN_NAME),
            None => check(name, is_allowed)?,
        }
        let name = name.to_ascii_lowercase();
        self.commands.retain(|(old, _)| !matches!(old.strip_prefix(&name[..]), Some([] | [b'|', ..])));
        self.commands.push((name, is_allowed));
        Ok(())
    }

    /// Returns the rules for commands, for keys and for channels.
    pub fn parts(&self) -> [Vec<u8>; 3] {
        let rule = |prefix: &str, name: &[u8]| [prefix.as_bytes(), name].concat();
        let sign = |is_allowed| if is_allowed { "+" } else { "-" };
        let prefix = |access| match access {
            READS => "%R~",
            WRITES => "%W~",
            _ => "~",
        };
        let mut commands = vec![rule(sign(self.allows_by_default), b"@all")];
        commands.extend(self.commands.iter().map(|(name, is_allowed)| rule(sign(*is_allowed), name)));
        let keys = self.keys.iter().map(|(pattern, access)| rule(prefix(*access), pattern)).collect();
        let channels = self.channels.iter().map(|pattern| rule("&", pattern)).collect();
        [commands, keys, channels].map(|rules| rules.join(&b' '))
    }

    pub fn text(&self) -> Vec<u8> {
        let [commands, keys, channels] = self.parts();
        let reset = if self.has_all_channels() { "" } else { "resetchannels" };
        let mut parts = vec![keys, reset.into(), channels, commands];
        parts.retain(|part| !part.is_empty());
        parts.join(&b' ')
    }
}
