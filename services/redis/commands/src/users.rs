//! Users and logins.
//!
//! A hash in the hidden database maps each name to its rules, in the syntax of Redis's ACL. It has only the
//! SHA-256 of passwords. A new cache has no user, so only an operator gets in.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::hint::black_box;

use bytes::Bytes;
use quorate_table::{Hash, Table};
use sha2::{Digest, Sha256};

use crate::command::flags::NO_AUTH;
use crate::command::{Args, Command};
use crate::database::{Database, system_hash};
use crate::error::{Error, Result};
use crate::session::Profile;

pub(crate) const DEFAULT_USER: &[u8] = b"default";

const KEY: &[u8] = b"users";
const ALL_RIGHTS: &str = "~* &* +@all";

#[derive(Debug, Default)]
struct User {
    needs_no_password: bool,
    password_hashes: Vec<String>,
}

impl User {
    /// Returns `None` for any rule that cannot be enforced, so that such a user gets no rights at all.
    fn parse(rules: &[u8]) -> Option<User> {
        let mut user = User::default();
        for rule in
            str::from_utf8(rules).ok()?.strip_prefix("on ")?.strip_suffix(ALL_RIGHTS)?.split_whitespace()
        {
            match rule {
                "nopass" => user.needs_no_password = true,
                _ => user.password_hashes.push(rule.strip_prefix('#')?.into()),
            }
        }
        Some(user)
    }

    fn accepts(&self, hash: &str) -> bool {
        self.needs_no_password || self.password_hashes.iter().any(|known| equal_in_constant_time(known, hash))
    }
}

fn hash_password(password: &[u8]) -> String {
    let nibbles = Sha256::digest(password).into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}

fn equal_in_constant_time(first: &str, second: &str) -> bool {
    let difference = first.bytes().zip(second.bytes()).fold(0, |bits, (a, b)| black_box(bits | (a ^ b)));
    first.len() == second.len() && difference == 0
}

/// Stores the password of the default user. An empty one lets everybody in.
pub(crate) fn set_default_password(db: &mut Database, password: &[u8]) {
    let login = if password.is_empty() { "nopass".into() } else { format!("#{}", hash_password(password)) };
    db.set_system_field(KEY, DEFAULT_USER, format!("on {login} {ALL_RIGHTS}").as_bytes());
}

#[derive(Debug, Default)]
pub(crate) struct Users(BTreeMap<Vec<u8>, User>);

impl Users {
    pub fn read(table: &Table) -> Self {
        let stored = system_hash(table, KEY).into_iter().flat_map(Hash::iter);
        Users(stored.filter_map(|(name, rules)| Some((name.into(), User::parse(rules)?))).collect())
    }

    pub fn contains(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    /// Returns true if the default user has no password.
    pub fn needs_no_password(&self) -> bool {
        self.0.get(DEFAULT_USER).is_some_and(|user| user.needs_no_password)
    }

    pub fn log_in_without_password(&self, profile: &mut Profile) {
        if profile.user.is_none() && self.needs_no_password() {
            profile.user = Some(Bytes::from_static(DEFAULT_USER));
        }
    }

    pub fn log_in(&self, profile: &mut Profile, name: &[u8], password: &[u8]) -> Result {
        let hash = hash_password(password);
        if !self.0.get(name).is_some_and(|user| user.accepts(&hash)) {
            return Err("WRONGPASS invalid username-password pair or user is disabled.".into());
        }
        profile.user = Some(Bytes::copy_from_slice(name));
        Ok(())
    }

    pub fn is_logged_in(&self, profile: &Profile) -> bool {
        profile.origin.is_operator || profile.user.as_ref().is_some_and(|name| self.contains(name))
    }

    /// Checks that a client may make a request.
    pub fn check(&self, profile: &Profile, command: &Command, _: Args) -> Result {
        let is_allowed = command.has(NO_AUTH) || self.is_logged_in(profile);
        is_allowed.then_some(()).ok_or(Error::text("NOAUTH Authentication required."))
    }
}
