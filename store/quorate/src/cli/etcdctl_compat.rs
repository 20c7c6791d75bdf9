//! Command lines that etcdctl accepts and clap does not.
//!
//! | in etcdctl | here |
//! |---|---|
//! | `--flag=true`, `--flag=0` | `--flag`, or no flag |
//! | `--cacert=`, `ETCDCTL_CACERT=` | not set: scripts and compose files leave unused settings empty |
//! | `--rev 1 --rev 2` | the last one counts |
//!
//! An empty `--endpoints`, `--keyspace` or `QUORATE_KEYSPACE` is passed on, so that the client refuses it.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};

use clap::{ArgAction, Command};
use quorate_client::truth;

/// Adapts clap's `command` and the command line, so that clap accepts the etcdctl syntax in this module's
/// documentation. Returns both, ready for parsing.
pub(super) fn apply(command: Command, line: Vec<OsString>) -> (Command, Vec<OsString>) {
    let mut flags = Flags::default();
    flags.collect(&command);
    let (line, off) = flags.translate(line);
    (patched(command, &off), line)
}

fn patched(command: Command, off: &BTreeSet<String>) -> Command {
    let command = command.mut_args(|arg| {
        let is_empty = |name: &OsStr| {
            name != "QUORATE_KEYSPACE" && std::env::var_os(name).is_some_and(|value| value.is_empty())
        };
        let is_off = arg.get_long().is_some_and(|name| off.contains(name));
        let arg = if is_off || arg.get_env().is_some_and(is_empty) { arg.env(None::<&str>) } else { arg };
        match arg.get_action() {
            ArgAction::Set | ArgAction::SetTrue if !arg.is_positional() => {
                let id = arg.get_id().clone();
                arg.overrides_with(id)
            }
            _ => arg,
        }
    });
    command.mut_subcommands(|command| patched(command, off))
}

/// The names of flags, without dashes.
#[derive(Default)]
struct Flags {
    /// The flags that take no value.
    plain: BTreeSet<String>,
    /// The flags that all commands share and that take a value.
    shared: BTreeSet<String>,
}

impl Flags {
    fn collect(&mut self, command: &Command) {
        for arg in command.get_arguments() {
            let names = arg.get_long_and_visible_aliases().unwrap_or_default();
            let into = match arg.get_action() {
                ArgAction::SetTrue => &mut self.plain,
                _ if arg.is_global_set() => &mut self.shared,
                _ => continue,
            };
            into.extend(names.into_iter().map(str::to_owned));
        }
        command.get_subcommands().for_each(|command| self.collect(command));
    }

    /// Translates the command line, up to `--`, into the form that clap accepts. Also returns the flags that
    /// the line turns off. The environment variables of those flags must be ignored.
    fn translate(&self, line: Vec<OsString>) -> (Vec<OsString>, BTreeSet<String>) {
        let (mut out, mut off) = (Vec::new(), BTreeSet::new());
        let mut rest = line.into_iter().peekable();
        while let Some(word) = rest.next() {
            if word == "--" {
                out.push(word);
                break;
            }
            let next_is_empty = rest.peek().is_some_and(|next| next.is_empty());
            match split(&word) {
                Some(("endpoints" | "keyspace", _)) => out.push(word),
                Some((name, Some(""))) if self.shared.contains(name) => {}
                Some((name, None)) if self.shared.contains(name) && next_is_empty => {
                    rest.next();
                }
                Some((name, Some(value))) if self.plain.contains(name) => match truth(value) {
                    Ok(true) => out.push(format!("--{name}").into()),
                    Ok(false) => {
                        out.retain(|word| split(word) != Some((name, None)));
                        off.insert(name.to_owned());
                    }
                    Err(_) => out.push(word),
                },
                _ => out.push(word),
            }
        }
        out.extend(rest);
        (out, off)
    }
}

/// Splits a flag written as `--name=value` or `--name` into its name and optional value. Returns `None` for
/// any other word.
fn split(word: &OsStr) -> Option<(&str, Option<&str>)> {
    let flag = word.to_str()?.strip_prefix("--")?;
    Some(flag.split_once('=').map_or((flag, None), |(name, value)| (name, Some(value))))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    fn translated(text: &str) -> (String, Vec<String>) {
        let line = text.split(' ').map(OsString::from).collect();
        let mut flags = Flags::default();
        flags.collect(&Cli::command());
        let (line, off) = flags.translate(line);
        let line: Vec<&str> = line.iter().filter_map(|word| word.to_str()).collect();
        (line.join(" "), off.into_iter().collect())
    }

    #[test]
    fn truths_are_translated_up_to_the_dashes() {
        let (line, off) = translated("x get --prefix=1 --hex=false --rev=1 --user=true -- --hex=true");
        assert_eq!(
            (line.as_str(), off),
            ("x get --prefix --rev=1 --user=true -- --hex=true", vec!["hex".into()])
        );
        assert_eq!(translated("x get --prefix --prefix=F a").0, "x get a");
        assert_eq!(translated("x get --prefix=maybe").0, "x get --prefix=maybe");
    }

    /// A flag that all commands share is dropped if its value is empty. An empty positional argument, such as
    /// the value of a `put`, is kept.
    #[test]
    fn empty_values_are_left_out_where_all_commands_have_the_flag() {
        assert_eq!(translated("x --cacert= get  --user  --prefix").0, "x get  --prefix");
        assert_eq!(translated("x put a ").0, "x put a ");
    }
}
