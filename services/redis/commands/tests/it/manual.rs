//! Compares the manual's table of refused commands with the registry.

use std::iter::once;

use quorate_commands::commands;

const REFERENCE: &str = include_str!("../../../../../docs/redis/reference.md");

/// Commands that count as refused although they have handlers, which only return the error of a Redis outside
/// cluster mode.
const CLUSTER_COMMANDS: [&str; 2] = ["cluster", "asking"];

#[test]
fn the_reference_names_exactly_the_refused_commands() {
    let section = REFERENCE.split("\n## ").find(|it| it.starts_with("Refused commands")).expect("a section");
    let cells = section.lines().filter_map(|row| row.split('|').nth(1));
    let mut named: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    let mut refused: Vec<String> = commands()
        .flat_map(|command| once(command).chain(command.subcommands()))
        .filter(|command| command.refusal().is_some() || CLUSTER_COMMANDS.contains(&command.name))
        .map(|command| command.name.replace('|', " ").to_uppercase())
        .collect();
    named.sort_unstable();
    refused.sort_unstable();
    assert_eq!(named, refused);
}
