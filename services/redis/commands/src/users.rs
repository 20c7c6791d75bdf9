//! Users and logins.
//!
//! A hash in the hidden database maps each name to lines of text: the user's id, its own rules in the syntax
//! of Redis's ACL, and one line for each further selector. It has only the SHA-256 of passwords. A new cache
//! has no user, so only an operator gets in.
//!
//! A login is the user's name and id. A change that withdraws a way to log in gives the user another id, and
//! so ends all its logins, at every shard and under every later leader. The connection that makes the change
//! stays: the new id contains a digest of it. Giving that connection the new id would not do, since another
//! shard can learn of the change before the connection does.

pub(crate) mod log;
pub(crate) mod selector;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::hint::black_box;

use bytes::Bytes;
use quorate_table::{Edit, Hash, SYSTEM, Table};
use sha2::{Digest, Sha256};

use self::log::Log;
use self::selector::{Applied, NameCheck, Selector, is_separator};
use crate::args::keyword;
use crate::contract::ClientId;
use crate::database::{Database, system_hash};
use crate::session::{Client, Login, Profile};

pub(crate) const DEFAULT_USER: &[u8] = b"default";

pub(crate) const KEY: &[u8] = b"users";

/// The low bits of a user's id count its changes. The others are a [`connection_digest`].
const COUNTER_BITS: u32 = 24;

#[derive(Clone, Debug, Default)]
pub(crate) struct User {
    /// Distinguishes this user from deleted users of the same name, and from itself before its logins were
    /// ended. Clients' sessions may still refer to those.
    id: u64,
    is_enabled: bool,
    needs_no_password: bool,
    /// The ACL flag `skip-sanitize-payload`. It is reported, but has no effect: payloads are always
    /// validated.
    skips_sanitizing: bool,
    pub password_hashes: Vec<String>,
    pub root: Selector,
    pub further: Vec<Selector>,
}

impl User {
    pub fn new(db: &Database) -> Self {
        User { id: db.random() ^ db.conditions.time.now_us, ..User::default() }
    }

    /// Parses a stored user. Returns `None` if any rule cannot be enforced, but accepts unknown command
    /// names.
    fn decode(text: &[u8]) -> Option<User> {
        let any_name: NameCheck = |_, _| Ok(());
        let mut lines = text.split(|byte| *byte == b'\n');
        let mut user = User { id: str::from_utf8(lines.next()?).ok()?.parse().ok()?, ..User::default() };
        lines.next()?.split(is_separator).try_for_each(|rule| user.apply(rule, any_name)).ok()?;
        user.further = lines.map(|line| Selector::parse(line, any_name).ok()).collect::<Option<_>>()?;
        Some(user)
    }

    /// Encodes the user for storage, with one selector per line. Parentheses would be ambiguous, since a
    /// pattern may end with one.
    fn encode(&self) -> Vec<u8> {
        [format!("{}\n", self.id).into_bytes(), self.rules_with(b"\n", b"")].concat()
    }

    pub fn text(&self) -> Vec<u8> {
        self.rules_with(b" (", b")")
    }

    fn rules_with(&self, opening: &[u8], closing: &[u8]) -> Vec<u8> {
        let mut text = (self.flags().join(" ") + " ").into_bytes();
        self.password_hashes.iter().for_each(|hash| text.extend(format!("#{hash} ").bytes()));
        text.extend(self.root.text());
        self.further.iter().for_each(|selector| text.extend([opening, &selector.text(), closing].concat()));
        text
    }

    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = Vec::from([if self.is_enabled { "on" } else { "off" }]);
        flags.extend(self.needs_no_password.then_some("nopass"));
        flags.push(if self.skips_sanitizing { "skip-sanitize-payload" } else { "sanitize-payload" });
        flags
    }

    /// Returns true if anybody can log in as this user.
    pub fn is_open(&self) -> bool {
        self.is_enabled && self.needs_no_password
    }

    pub fn selectors(&self) -> impl Iterator<Item = &Selector> {
        [&self.root].into_iter().chain(&self.further)
    }

    pub fn apply(&mut self, rule: &[u8], check: NameCheck) -> Applied {
        match (&*keyword(rule), rule) {
            (word @ (b"on" | b"off"), _) => self.is_enabled = word == b"on",
            (b"sanitize-payload", _) => self.skips_sanitizing = false,
            (b"skip-sanitize-payload", _) => self.skips_sanitizing = true,
            (word @ (b"nopass" | b"resetpass"), _) => {
                self.needs_no_password = word == b"nopass";
                self.password_hashes.clear();
            }
            (b"reset", _) => *self = User { id: self.id, ..User::default() },
            (b"clearselectors", _) => self.further.clear(),
            (_, [b'>', password @ ..]) => self.add_password(hash_password(password)),
            (_, [b'#', hash @ ..]) => self.add_password(parse_hash(hash)?),
            (_, [b'<', password @ ..]) => self.remove_password(&hash_password(password))?,
            (_, [b'!', hash @ ..]) => self.remove_password(&parse_hash(hash)?)?,
            (_, [b'(', rules @ .., b')']) => self.further.push(Selector::parse(rules, check)?),
            _ => self.root.apply(rule, check)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: String) {
        self.needs_no_password = false;
        if !self.password_hashes.contains(&hash) {
            self.password_hashes.push(hash);
        }
    }

    fn remove_password(&mut self, hash: &str) -> Applied {
        let at = self.password_hashes.iter().position(|known| known == hash);
        let at = at.ok_or("The password you are trying to remove from the user does not exist")?;
        self.password_hashes.remove(at);
        Ok(())
    }

    fn accepts(&self, hash: &str) -> bool {
        self.needs_no_password || self.password_hashes.iter().any(|known| equal_in_constant_time(known, hash))
    }

    /// Returns true if the user is enabled, and accepts every password that `old` accepts.
    fn is_successor_of(&self, old: &User) -> bool {
        let has_all = || old.password_hashes.iter().all(|hash| self.password_hashes.contains(hash));
        self.is_enabled && (self.needs_no_password || !old.needs_no_password && has_all())
    }
}

fn connection_digest(login_id: u64, client: ClientId) -> u64 {
    let digest = Sha256::new().chain_update(login_id.to_be_bytes()).chain_update(client.to_be_bytes());
    digest.finalize().iter().take(8).fold(0, |bits, byte| (bits << 8) | u64::from(*byte)) >> COUNTER_BITS
}

/// Returns the id that ends all logins of the user `name`, except that of `caller`.
fn next_id(id: u64, name: &[u8], caller: &Client) -> u64 {
    let digest = match &caller.profile.user {
        Some(login) if login.name == name => connection_digest(login.id, caller.id),
        _ => connection_digest(id, ClientId::MAX),
    };
    (digest << COUNTER_BITS) | (id.wrapping_add(1) % (1 << COUNTER_BITS))
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}

fn hash_password(password: &[u8]) -> String {
    hex(&Sha256::digest(password))
}

fn parse_hash(word: &[u8]) -> Result<String, &'static str> {
    (word.len() == 64 && word.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')))
        .then(|| String::from_utf8_lossy(word).into())
        .ok_or("The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters")
}

fn equal_in_constant_time(first: &str, second: &str) -> bool {
    let difference = first.bytes().zip(second.bytes()).fold(0, |bits, (a, b)| black_box(bits | (a ^ b)));
    first.len() == second.len() && difference == 0
}

#[derive(Debug, Default)]
pub(crate) struct Users {
    by_name: BTreeMap<Vec<u8>, User>,
    pub log: Log,
    /// The position of the last change in this epoch, or 0.
    pub changed_at: u64,
}

impl Users {
    /// Loads the users from the hidden database. One that cannot be decoded is disabled and has no rights.
    pub fn read(table: &Table) -> Self {
        let stored = system_hash(table, KEY).into_iter().flat_map(Hash::iter);
        let users = stored.map(|(name, text)| (name.into(), User::decode(text).unwrap_or_default()));
        Users { by_name: users.collect(), ..Users::default() }
    }

    pub fn all(&self) -> &BTreeMap<Vec<u8>, User> {
        &self.by_name
    }

    pub fn contains(&self, name: &[u8]) -> bool {
        self.by_name.contains_key(name)
    }

    /// Stores a user. If it is disabled, or has lost a password or `nopass`, only `caller` stays logged in.
    pub fn store(&mut self, db: &mut Database, name: &[u8], mut user: User, caller: &Client) {
        if let Some(old) = self.by_name.get(name).filter(|old| !user.is_successor_of(old)) {
            user.id = next_id(old.id, name, caller);
        }
        db.set_system_field(KEY, name, &user.encode());
        self.changed_at = db.table.position();
        self.by_name.insert(name.into(), user);
    }

    /// Returns true if there was such a user.
    pub fn delete(&mut self, db: &mut Database, name: &[u8]) -> bool {
        let existed = self
            .by_name
            .remove(name)
            .inspect(|_| db.write_in(SYSTEM, KEY, Edit::RemoveField(name)))
            .is_some();
        self.changed_at = db.table.position();
        existed
    }

    /// Replaces the passwords of the default user. An empty one lets everybody in. The first password
    /// creates that user with all rights. Later ones neither enable it nor change its rights.
    pub fn set_default_password(&mut self, db: &mut Database, password: &[u8], caller: &Client) {
        let first = || User { is_enabled: true, root: Selector::unrestricted(), ..User::default() };
        let mut user = self.by_name.get(DEFAULT_USER).cloned().unwrap_or_else(first);
        user.needs_no_password = password.is_empty();
        user.password_hashes = Vec::from_iter((!password.is_empty()).then(|| hash_password(password)));
        self.store(db, DEFAULT_USER, user, caller);
    }

    /// Returns true if the default user has no password.
    pub fn needs_no_password(&self) -> bool {
        self.by_name.get(DEFAULT_USER).is_some_and(|user| user.needs_no_password)
    }

    pub fn log_in_without_password(&self, profile: &mut Profile) {
        if profile.user.is_none() && self.needs_no_password() {
            profile.user = self.authenticate(DEFAULT_USER, b"");
        }
    }

    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Login> {
        let hash = hash_password(password);
        let user = self.by_name.get(name).filter(|user| user.is_enabled && user.accepts(&hash))?;
        Some(Login { name: Bytes::copy_from_slice(name), id: user.id })
    }

    /// Returns the user as which a client has logged in, unless that login has ended.
    pub fn of(&self, client: &Client) -> Option<&User> {
        let login = client.profile.user.as_ref()?;
        let user = self.by_name.get(&login.name[..])?;
        (user.id == login.id || user.id >> COUNTER_BITS == connection_digest(login.id, client.id))
            .then_some(user)
    }

    pub fn is_logged_in(&self, client: &Client) -> bool {
        client.profile.origin.is_operator || self.of(client).is_some()
    }
}
