//! Decides which requests a user may make. One of the user's selectors must allow the whole request.

mod keys;
mod names;

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_algorithms::glob;

use self::keys::needed_access;
pub(crate) use self::keys::reports_miss;
pub(crate) use self::names::key_in_channel;
use self::names::listed_prefixes;
use crate::args::is;
use crate::channels::Topic;
use crate::command::flags::NO_AUTH;
use crate::command::{Args, Command};
use crate::database::Database;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::registry::{by_full_name, categories};
use crate::server::clients::{describe, user_of};
use crate::session::Client;
use crate::users::User;
use crate::users::log::Incident;
use crate::users::selector::Selector;

const MAX_LOGGED_BYTES: usize = 1024;

const CHANGED_MEANWHILE: &[u8] =
    b"NOPERM ACLs rules changed between the moment the transaction was accumulated \
    and the EXEC call. This command is no longer allowed for the following reason: no permission to ";

/// Where a request comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Client,
    Exec,
    Script,
}

/// The forbidden part of a request, with its position. If all selectors deny a request, the denial that sorts
/// last is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Denial {
    Command,
    /// The request could show the names of keys that the user may not read.
    Names,
    Key(usize),
    Channel(usize),
}

impl Denial {
    /// Returns the kind and the name of what is forbidden.
    fn object<'a>(self, command: &Command, args: Args<'a>) -> (&'static str, &'a [u8]) {
        match self {
            Denial::Command | Denial::Names => ("command", command.name.as_bytes()),
            Denial::Key(at) => ("key", args[at]),
            Denial::Channel(at) => ("channel", args[at]),
        }
    }

    pub fn explain(self, user: &[u8], command: &Command, args: Args) -> Vec<u8> {
        if self == Denial::Names {
            let rest =
                b" has no permissions to read all keys that this could list; name a prefix that it may read";
            return [b"User ", user, rest].concat();
        }
        let (kind, name) = self.object(command, args);
        let verb: &[u8] = if self == Denial::Command { b"run" } else { b"access" };
        [b"User ", user, b" has no permissions to ", verb, b" the '", name, b"' ", kind.as_bytes()].concat()
    }

    fn error(self, user: &[u8], command: &Command, args: Args, source: Source) -> Error {
        let prefix: &[u8] = match source {
            Source::Client => b"NOPERM ",
            Source::Exec => CHANGED_MEANWHILE,
            Source::Script => b"ERR ACL failure in script: ",
        };
        let reason: &[u8] = match (source, self) {
            (Source::Exec, Denial::Command) => b"execute the command or subcommand",
            (Source::Exec, Denial::Names | Denial::Key(_)) => b"touch the specified keys",
            (Source::Exec, Denial::Channel(_)) => b"access one of the channels used as arguments",
            (_, Denial::Command | Denial::Names) => &self.explain(user, command, args),
            (_, Denial::Key(_)) => b"No permissions to access a key",
            (_, Denial::Channel(_)) => b"No permissions to access a channel",
        };
        Error::joined(&[prefix, reason])
    }
}

/// Returns true if an ACL `pattern` matches a key or channel `name`, and false if matching is too costly. As
/// in Redis, even `*` does not match the empty name.
fn covers(pattern: &[u8], name: &[u8]) -> bool {
    name.is_empty() == pattern.is_empty() && glob::matches(pattern, name, &mut 0) == Ok(true)
}

impl Selector {
    fn allows_command(&self, command: &Command, args: Args) -> bool {
        let container = command.name.split('|').next().unwrap_or_default().as_bytes();
        let applies = |name: &[u8]| match (name, name.strip_prefix(container)) {
            ([b'@', category @ ..], _) => categories(command).any(|own| is(category, own)),
            (_, Some([b'|', first @ ..])) => args.get(1).is_some_and(|word| word.eq_ignore_ascii_case(first)),
            _ => name == container,
        };
        let rule = self.commands.iter().rfind(|rule| applies(&rule.0));
        command.has(NO_AUTH) || rule.map_or(self.allows_by_default, |rule| rule.1)
    }

    fn allows_key(&self, key: &[u8], needed: u8) -> bool {
        self.keys.iter().any(|(pattern, access)| access & needed == needed && covers(pattern, key))
    }

    /// Returns true if the selector allows the channel `name`. If `name` is itself a pattern, it must equal
    /// one of the selector's patterns, unless all channels are allowed.
    fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.has_all_channels()
            || self.channels.iter().any(|own| if is_pattern { own == name } else { covers(own, name) })
    }

    fn denial(&self, db: &Database, command: &Command, args: Args) -> Result<Option<Denial>> {
        let spend = |patterns: usize, at: usize| db.spend(patterns.saturating_mul(1 + args[at].len() / 16));
        db.spend(1 + self.commands.len() / 4)?;
        if !self.allows_command(command, args) {
            return Ok(Some(Denial::Command));
        }
        for prefix in listed_prefixes(command, args) {
            db.spend(self.keys.len().saturating_mul(1 + prefix.len() / 16))?;
            if !self.can_read_prefix(prefix) {
                return Ok(Some(Denial::Names));
            }
        }
        let mut outcome = Ok(None);
        command.for_each_key(args, &mut |at| {
            // A script may ask for the rights of a request that is too short to have this key.
            if at < args.len() && matches!(outcome, Ok(None)) && !self.has_all_keys() {
                let is_allowed = || self.allows_key(args[at], needed_access(command, args, at));
                outcome = spend(self.keys.len(), at).map(|()| (!is_allowed()).then_some(Denial::Key(at)));
            }
        });
        let channels = match command.name {
            "publish" | "spublish" => 1..args.len().min(2),
            "subscribe" | "ssubscribe" | "psubscribe" => 1..args.len(),
            _ => return outcome,
        };
        for at in channels {
            spend(self.channels.len(), at)?;
            if !self.allows_channel(args[at], command.name == "psubscribe") {
                return Ok(Some(Denial::Channel(at)));
            }
        }
        outcome
    }
}

impl User {
    /// Returns why the user may not make a request. Fails only with [`Error::Slow`].
    pub fn denial(&self, db: &Database, command: &Command, args: Args) -> Result<Option<Denial>> {
        let mut greatest = Denial::Command;
        for selector in self.selectors() {
            let Some(denial) = selector.denial(db, command, args)? else { return Ok(None) };
            greatest = greatest.max(denial);
        }
        Ok(Some(greatest))
    }

    /// Returns true if one selector allows both the command `name`, with this first argument, and `the_rest`.
    fn can_run(&self, name: &[u8], first: &[u8], the_rest: impl Fn(&Selector) -> bool) -> bool {
        by_full_name(name).is_some_and(|command| {
            self.selectors().any(|it| it.allows_command(command, &[name, first]) && the_rest(it))
        })
    }

    /// Returns true if the user could begin all that a client receives without asking.
    fn can_keep_streams(&self, client: &Client) -> bool {
        let can_subscribe = |(topic, name): (Topic, Bytes)| match topic {
            Topic::Channel => self.can_run(b"subscribe", &name, |it| it.allows_channel(&name, false)),
            Topic::Pattern => self.can_run(b"psubscribe", &name, |it| it.allows_channel(&name, true)),
            Topic::ShardChannel => self.can_run(b"ssubscribe", &name, |it| it.allows_channel(&name, false)),
            Topic::Monitor => self.can_run(b"monitor", b"", |_| true),
        };
        let can_track =
            |keys: &dyn Fn(&Selector) -> bool| self.can_run(b"client|tracking", b"tracking", keys);
        client.all_subscriptions().all(can_subscribe)
            && client.tracking.as_ref().is_none_or(|tracking| {
                can_track(&|_| true)
                    && tracking.prefixes.iter().all(|prefix| can_track(&|it| it.can_read_prefix(prefix)))
            })
    }
}

impl Engine {
    /// Checks that a client may make a request, and logs it if not.
    pub(crate) fn authorize(
        &mut self,
        client: &Client,
        command: &Command,
        args: Args,
        source: Source,
    ) -> Result {
        let Some(denial) = self.denial(client, command, args)? else { return Ok(()) };
        self.log_denial(client, user_of(client), denial.object(command, args), source)?;
        Err(denial.error(user_of(client), command, args, source))
    }

    /// Returns why a client may not make a request. Fails if it has not logged in.
    pub(crate) fn denial(&self, client: &Client, command: &Command, args: Args) -> Result<Option<Denial>> {
        match self.users.of(client) {
            _ if client.profile.origin.is_operator || command.has(NO_AUTH) => Ok(None),
            Some(user) if user.root.is_unrestricted() => Ok(None),
            Some(user) => user.denial(&self.db, command, args),
            None => Err("NOAUTH Authentication required.".into()),
        }
    }

    /// Returns true if a request may also read keys that it does not name.
    pub(crate) fn may_read_all_keys(&self, client: &Client, command: &Command, args: Args) -> Result<bool> {
        for selector in self.users.of(client).into_iter().flat_map(User::selectors) {
            if selector.can_read_prefix(b"") && selector.denial(&self.db, command, args)?.is_none() {
                return Ok(true);
            }
        }
        Ok(client.profile.origin.is_operator)
    }

    /// Returns true if a client must be closed, because its login has ended, or because its user has lost the
    /// right to one of its subscriptions, its `MONITOR` or its tracking.
    pub(crate) fn is_revoked(&self, client: &Client) -> bool {
        match self.users.of(client) {
            _ if client.profile.origin.is_operator => false,
            Some(user) => !user.root.is_unrestricted() && !user.can_keep_streams(client),
            None => client.profile.user.is_some(),
        }
    }

    /// Logs a client in. `command` is the name of the command that does so.
    pub(crate) fn log_in(
        &mut self,
        client: &mut Client,
        command: &[u8],
        name: &[u8],
        password: &[u8],
    ) -> Result {
        let Some(login) = self.users.authenticate(name, password) else {
            self.log_denial(client, name, ("auth", command), Source::Client)?;
            return Err("WRONGPASS invalid username-password pair or user is disabled.".into());
        };
        client.profile.user = Some(login);
        // Check the subscriptions against the new user. Otherwise a subscriber could keep a channel forever
        // by logging in as a user that never had the right to it.
        client.closes |= self.is_revoked(client);
        Ok(())
    }

    fn log_denial(
        &mut self,
        client: &Client,
        user: &[u8],
        denied: (&'static str, &[u8]),
        source: Source,
    ) -> Result {
        let context = match source {
            Source::Script => "lua",
            _ if client.profile.is_in_transaction => "multi",
            _ => "toplevel",
        };
        let cut = |name: &[u8]| name[..name.len().min(MAX_LOGGED_BYTES)].to_vec();
        let incident = Incident { reason: denied.0, context, object: cut(denied.1), user: cut(user) };
        let client = describe(self, client)?.trim_end().into();
        self.users.log.add(incident, client, self.db.now_ms());
        self.users.log.entries.truncate(self.settings.diagnostics.acl_log_entries);
        *self.statistics.denials.entry(denied.0).or_default() += 1;
        Ok(())
    }
}
