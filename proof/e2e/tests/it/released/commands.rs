//! Tests that the commands of the last release work against a member of the current build, and that the
//! current build accepts all their names and flags.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;

use quorate_harness::cluster::bare;
use quorate_harness::{Cluster, Process, process};

use super::archives::{folder, program_of};
use super::{generate_master_key, with_all_services};
use crate::common::{program, run, setup};

/// The shell functions of `commands.txt`.
const FUNCTIONS: &str = r#"q() { "$0" "$@"; }; id_in() { read -r kind id rest <"$1"; echo "$id"; }"#;

/// Collapses all whitespace, so that neither columns nor line breaks matter.
fn collapse(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[test]
fn the_commands_of_release_0_5_work_against_the_current_build() {
    let Some(release) = folder("-0.5") else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let old = program_of(&release, directory.path());
    let cluster = Cluster::start(with_all_services(setup(1), &generate_master_key(&old)).with_amqp());
    let endpoint = cluster.endpoint(0);
    // An earlier release can give the admin token only as a password.
    let root = format!("root:{}", quorate_harness::cluster::ADMIN_TOKEN);
    let variables = [
        ("ETCDCTL_USER", &*root),
        ("ETCDCTL_ENDPOINTS", &*endpoint),
        ("ETCDCTL_DIAL_TIMEOUT", "30s"),
        ("ETCDCTL_COMMAND_TIMEOUT", "30s"),
    ];
    let script = include_str!("commands.txt")
        .replace("$CACHE_PORT", &cluster.cache_port(0).to_string())
        .replace("$SPARE_URL", &cluster.spare_url(0));
    for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (words, expected) = line.split_once(" => ").unwrap_or((line, ""));
        let mut command = bare(Path::new("sh"));
        command.args(["-c", &format!("{FUNCTIONS}; {words}")]).arg(&old).envs(variables);
        let output = process::output(command.current_dir(&directory).stdin(Stdio::null()));
        let said = collapse(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
        assert!(output.status.success() && said.contains(expected), "{line}: {}: {said}", output.status);
    }
    // These commands run until they are interrupted.
    let start = |line: &str| Process::start(bare(&old).args(line.split(' ')).envs(variables));
    start("watch leased --rev 4").prints("PUT\nleased\n1\nDELETE");
    start("elect election candidate").prints("candidate");
}

fn help(program: &Path, command: &[&str]) -> String {
    let output = process::output(bare(program).args(command).arg("--help").stdin(Stdio::null()));
    assert!(output.status.success(), "{}: {command:?}: {output:?}", program.display());
    String::from_utf8(output.stdout).expect("text")
}

fn subcommands(help: &str) -> Vec<&str> {
    let section = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let names = section.map_while(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !matches!(*name, "" | "help")).collect()
}

/// Returns the subcommands, flags, aliases, environment variables and listed values that a help text
/// declares. A flag that is only mentioned in a description does not count.
fn names(help: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::from_iter(subcommands(help).into_iter().map(String::from));
    for line in help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --")) {
        let flags = line.split_whitespace().take_while(|word| word.starts_with('-'));
        names.extend(flags.filter_map(|flag| flag.split([',', '[', '=']).next()).map(String::from));
    }
    for note in collapse(help).split('[').filter_map(|rest| rest.split_once(']')?.0.split_once(": ")) {
        if let ("alias" | "aliases" | "env" | "possible values", list) = note {
            names.extend(list.split(", ").map(|name| name.trim_end_matches('=').to_owned()));
        }
    }
    names
}

/// A flag that has become the default may be missing from the help. If it takes a value, the first `--help`
/// is either taken for that, or refused as such.
fn is_accepted_flag(command: &[&str], name: &str) -> bool {
    name.starts_with("--") && {
        let output = run(&[command, &[name, "--help", "--help"]].concat());
        output.status.success() || String::from_utf8_lossy(&output.stderr).contains("a value is required")
    }
}

/// Compares the help of a command and of all commands below it. Returns how many there are.
fn assert_names_are_kept(old: &Path, command: &[&str]) -> usize {
    let old_help = help(old, command);
    assert!(!names(&old_help).is_empty(), "{old_help}");
    let mut lost = &names(&old_help) - &names(&help(program().as_ref(), command));
    lost.retain(|name| !is_accepted_flag(command, name));
    assert!(lost.is_empty(), "`quorate {}` has lost {lost:?}", command.join(" "));
    let below = |name| assert_names_are_kept(old, &[command, &[name]].concat());
    1 + subcommands(&old_help).into_iter().map(below).sum::<usize>()
}

#[test]
fn every_command_and_flag_of_release_0_5_exists() {
    let Some(release) = folder("-0.5") else { return };
    let directory = tempfile::tempdir().expect("a directory");
    assert_eq!(assert_names_are_kept(&program_of(&release, directory.path()), &[]), 183);
}

#[test]
fn the_loss_of_each_kind_of_name_is_noticed() {
    let help = "\
Commands:
  compact  Remove history [alias:
           compaction]

Options:
  -w, --write-out <FORMAT>  Format [env: WRITE_OUT=] [possible values: table, json]
      --hex[=<BOOL>]
          --hex prints digits
  --name
";
    for name in ["compact", "compaction", "-w", "--write-out", "WRITE_OUT", "json", "--hex", "--name"] {
        let renamed = help.replacen(name, &format!("{name}2"), 1);
        assert_eq!(Vec::from_iter(&names(help) - &names(&renamed)), [name]);
    }
    for (command, flag) in [("get", "--prefix"), ("get", "--limit"), ("serve", "--name")] {
        assert!(is_accepted_flag(&[command], flag) && !is_accepted_flag(&[command], "--gone"), "{flag}");
    }
}
