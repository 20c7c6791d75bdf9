//! The commands of `quorate_data` as rows of the table of all commands.
//!
//! A [`Command`] can name a function on the engine, which that crate does not know. So it has rows of its
//! own, which are converted at compile time.

use quorate_data::command as source;

use crate::command::{Command, Group, Handler, refused};
use crate::registry::help;

const GROUP_COUNT: usize = quorate_data::GROUPS.len();
const UNSET: Command = refused("", "");

pub(crate) static GROUPS: &[Group] = &CONVERTED_GROUPS;

static CONVERTED_GROUPS: [Group; GROUP_COUNT] = {
    let mut groups: [Group; GROUP_COUNT] = [("", &[]); GROUP_COUNT];
    let mut rest = COMMANDS.as_slice();
    let mut at = 0;
    while at < GROUP_COUNT {
        let (category, commands) = quorate_data::GROUPS[at];
        groups[at] = (category, take(&mut rest, commands.len()));
        at += 1;
    }
    groups
};

static COMMANDS: [Command; count(false)] = convert(false, &SUBCOMMANDS);
static SUBCOMMANDS: [Command; count(true)] = convert(true, &[]);

/// Returns the command at `index` among those of all groups, or else its subcommands.
const fn rows(mut index: usize, is_nested: bool) -> Option<&'static [source::Command]> {
    let mut groups = quorate_data::GROUPS;
    while let [(_, commands), later @ ..] = groups {
        if index < commands.len() {
            return Some(match commands[index].handler {
                _ if !is_nested => core::slice::from_ref(&commands[index]),
                source::Handler::Subcommands(subcommands) => subcommands,
                _ => &[],
            });
        }
        index -= commands.len();
        groups = later;
    }
    None
}

const fn count(is_nested: bool) -> usize {
    let mut count = 0;
    let mut index = 0;
    while let Some(rows) = rows(index, is_nested) {
        count += rows.len();
        index += 1;
    }
    count
}

const fn convert<const N: usize>(is_nested: bool, mut subcommands: &'static [Command]) -> [Command; N] {
    let mut converted = [UNSET; N];
    let mut len = 0;
    let mut index = 0;
    while let Some(mut rows) = rows(index, is_nested) {
        while let [row, later @ ..] = rows {
            let source::Command { name, arity, flags, keys, handler } = *row;
            let handler = match handler {
                source::Handler::Function(run) => Handler::Data(run),
                source::Handler::Subcommands(own) => Handler::Subcommands(take(&mut subcommands, own.len())),
                source::Handler::Help => help(name).handler,
                source::Handler::Refused(reason) => Handler::Refused(reason),
            };
            converted[len] = Command { name, arity, flags, keys, handler };
            len += 1;
            rows = later;
        }
        index += 1;
    }
    converted
}

const fn take(rest: &mut &'static [Command], count: usize) -> &'static [Command] {
    let (taken, later) = rest.split_at(count);
    *rest = later;
    taken
}
