//! Tests that every command is parsed, that invalid uses are refused, and that the table of etcdctl's
//! commands in `docs/etcd/command-line.md` is correct.

use std::process::Command as Process;

use super::*;

fn line(text: &str) -> Result<Cli, clap::Error> {
    parse(text.split_ascii_whitespace().map(OsString::from).collect())
}

#[test]
fn the_command_line_is_sound() {
    Cli::command().debug_assert();
}

#[test]
fn the_version_has_etcds_four_lines() {
    let text = version();
    let lines: Vec<&str> = text.lines().map(|line| line.split(": ").next().unwrap_or("")).collect();
    assert_eq!(lines, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]);
    assert!(text.starts_with("etcd Version: 3.7."));
}

#[test]
fn commands_are_taken_as_etcdctl_takes_them() {
    for text in [
        "quorate get a --prefix --rev 3 --limit 2 --keys-only",
        "quorate get a b --sort-by MODIFY --order DESCEND --consistency s",
        "quorate get a --count-only --endpoints 127.0.0.1:1,http://127.0.0.1:2",
        "quorate --endpoints=https://a:1 --user root:x -w json get a --print-value-only=true",
        "quorate get a --from-key --write-out=fields --hex",
        "quorate put a --lease 1f --prev-kv=false",
        "quorate put a -- -b",
        "quorate put a --ignore-value --lease=0",
        "quorate del a --prefix --prev-kv",
        "quorate txn -i",
        "quorate watch a z --rev 1 --prev-kv -- echo --hello",
        "quorate compaction 7 --physical",
        "quorate lease grant 10",
        "quorate lease keep-alive 1f --once",
        "quorate lease timetolive 694d7a1b2c3d4e5f --keys",
        "quorate lock a --ttl 5 sh -c true",
        "quorate lock a -- sh -c true",
        "quorate elect a me",
        "quorate elect -l a",
        "quorate status --output json",
        "quorate endpoint health --cluster",
        "quorate endpoint --cluster hashkv --rev 3",
        "quorate member list",
        "quorate member add a --peer-urls http://127.0.0.1:1,http://127.0.0.1:2 --learner",
        "quorate member remove 1f --endpoints 127.0.0.1:1",
        "quorate member update 1f --peer-urls http://127.0.0.1:1",
        "quorate member promote 1f",
        "quorate move-leader 1f",
        "quorate snapshot save a.db",
        "quorate snapshot restore s.db --data-dir d --bump-revision 9 --mark-compacted",
        "quorate user add root --interactive=false",
        "quorate user add a --no-password",
        "quorate user get a --detail",
        "quorate role grant-permission a readwrite k --prefix",
        "quorate role revoke-permission a k z",
        "quorate auth enable",
        "quorate downgrade enable 3.6",
        "quorate dev --nodes 5 --client-port 12379 --data-dir /d",
        "quorate bench put --clients 3 --endpoints a:1",
        "quorate completion bash --no-descriptions",
        "quorate get a --prefix --prefix --rev 1 --rev=2 --min-mod-rev=1 --max-create-rev 7",
        "quorate get a --endpoints a:1, --endpoints :1 --keepalive-time 2s --insecure-transport=false",
        "quorate get a --debug -w protobuf --insecure-discovery --max-request-bytes 1 --auth-jwt-token x",
        "quorate del a b --range",
        "quorate watch -i",
        "quorate watch a --progress-notify",
        "quorate member list --consistency=s",
        "quorate snapshot restore s.db --wal-dir w",
        "quorate version -w json",
    ] {
        if let Err(error) = line(text) {
            panic!("{text}: {error}");
        }
    }
}

#[test]
fn mistakes_are_refused() {
    for text in [
        "quorate",
        "quorate frobnicate",
        "quorate get",
        "quorate get a b --prefix",
        "quorate get a --prefix --from-key",
        "quorate get a --rev -1",
        "quorate get a --limit=-1",
        "quorate get a --keys-only --count-only",
        "quorate get a --write-out=xml",
        "quorate get a --hex=maybe",
        "quorate watch",
        "quorate lease grant 10s",
        "quorate put",
        "quorate put a b --lease zz",
        "quorate put a b --ignore-value",
        "quorate elect a",
        "quorate elect -l a me",
        "quorate lease revoke",
        "quorate status --endpoints ftp://a:1",
        "quorate status --command-timeout 5",
        "quorate member",
        "quorate member add a",
        "quorate member remove",
        "quorate move-leader",
        "quorate role grant-permission a execute k",
        "quorate dev --nodes 0",
        "quorate dev --client-port 65535",
        "quorate bench put --endpoints nowhere",
    ] {
        assert!(line(text).is_err(), "{text}");
    }
}

#[test]
fn the_help_of_a_command_is_about_it() {
    let help = |text: &str| line(text).expect_err("help").to_string();
    let dev = help("quorate dev --help");
    assert!(dev.contains("--client-port") && !dev.contains("--endpoints"), "{dev}");
    for text in ["quorate get --help", "quorate member add --help"] {
        let get = help(text);
        let (own, shared) = get.split_once("see quorate --help.").expect(text);
        assert!(
            own.contains("--endpoints") && !get.contains("--cacert") && shared.trim().is_empty(),
            "{get}"
        );
    }
    assert!(help("quorate --help").contains("--cacert"));
}

/// Returns the rows of the table in `docs/etcd/command-line.md`: each has a command of etcdctl and Quorate's
/// counterpart.
fn table() -> Vec<(&'static str, &'static str)> {
    let page = include_str!("../../../../docs/etcd/command-line.md");
    let rows = page.lines().skip_while(|line| !line.starts_with("| etcdctl |")).skip(2);
    let cells = rows.map_while(|line| {
        let mut cells = line.strip_prefix("| ")?.strip_suffix(" |")?.splitn(2, " | ");
        Some((cells.next()?.trim_matches('`'), cells.next()?))
    });
    cells.collect()
}

/// Returns Quorate's counterpart of an etcdctl command, given the two cells of its row in the table. Returns
/// `None` if the row gives advice instead of a command.
fn counterpart(theirs: &str, ours: &str) -> Option<clap::Command> {
    let Some(ours) = ours.strip_prefix("`quorate ").and_then(|rest| rest.split('`').next()) else {
        let word = theirs.split(' ').next_back().unwrap_or("");
        let is_known = INSTEAD.iter().any(|(name, _)| *name == word || theirs.starts_with(name));
        assert!(is_known, "{theirs} has neither a counterpart nor advice");
        return None;
    };
    let mut command = Cli::command();
    for word in ours.split(' ').filter(|word| word.starts_with(|c: char| c.is_ascii_lowercase())) {
        let next = command.find_subcommand(word).cloned();
        command = next.unwrap_or_else(|| panic!("{theirs}: there is no `quorate {ours}`"));
    }
    Some(command)
}

#[test]
fn the_table_of_etcdctls_commands_is_right() {
    let table = table();
    assert!(table.len() > 40, "{table:?}");
    table.iter().for_each(|(theirs, ours)| drop(counterpart(theirs, ours)));
}

/// Runs a test with every etcdctl on this machine. It uses the colon-separated paths in `$ETCDCTL_BIN`, or
/// the etcdctl on `PATH` if that variable is not set. It also uses the etcdctl next to each binary in
/// `$ETCD_BIN`. The test gets a function that returns the help of a command.
fn with_each_etcdctl(test: impl Fn(&dyn Fn(&[&str]) -> String)) {
    let named = std::env::var_os("ETCDCTL_BIN").unwrap_or_else(|| "etcdctl".into());
    let etcds = std::env::var_os("ETCD_BIN").unwrap_or_default();
    let beside = std::env::split_paths(&etcds).filter(|etcd| etcd.parent().is_some());
    let beside = beside.map(|etcd| etcd.with_file_name("etcdctl"));
    for etcdctl in std::env::split_paths(&named).chain(beside) {
        let run = |words: &[&str]| Process::new(&etcdctl).args(words).env("ETCDCTL_API", "3").output();
        if run(&["version"]).is_err() {
            quorate_harness::skip(&format!("{} is not installed", etcdctl.display()));
            continue;
        }
        test(&|words| String::from_utf8_lossy(&run(words).expect("it runs").stdout).into_owned());
    }
}

/// Returns the lines of the section under `heading` in etcdctl's `help` text.
fn section<'a>(help: &'a str, heading: &str) -> impl Iterator<Item = &'a str> {
    let lines = help.lines().skip_while(move |line| *line != heading).skip(1);
    lines.take_while(|line| !line.ends_with(':') || line.starts_with([' ', '\t']))
}

fn commands(help: &str) -> Vec<&str> {
    let names = section(help, "COMMANDS:").filter_map(|line| line.trim().split('\t').next());
    names.map(str::trim).filter(|name| !name.is_empty() && *name != "help").collect()
}

/// Parses one line of etcdctl's help into a flag's name and its one-letter short form, if it has one.
fn flag(line: &str) -> Option<(&str, Option<char>)> {
    let (before, flag) = line.split_once("--")?;
    let end = flag.find(|c: char| c != '-' && !c.is_ascii_alphanumeric())?;
    let letter = before.trim().strip_prefix('-').and_then(|rest| rest.chars().next());
    Some((&flag[..end], letter)).filter(|(name, _)| *name != "help")
}

fn flags(help: &str) -> Vec<(&str, Option<char>)> {
    section(help, "OPTIONS:").filter_map(flag).collect()
}

#[test]
fn no_command_of_etcdctl_is_forgotten() {
    with_each_etcdctl(|help| {
        let (help, table) = (help(&["help"]), table());
        let names = commands(&help);
        assert!(names.len() > 40, "{help}");
        for name in names {
            let is_listed = table.iter().any(|(theirs, _)| *theirs == name);
            assert!(is_listed, "docs/etcd/command-line.md does not have `{name}`");
        }
    });
}

#[test]
fn every_flag_and_variable_of_etcdctl_is_taken() {
    let is_flag = |arg: &clap::Arg, (name, letter): (&str, Option<char>)| {
        arg.get_long() == Some(name) && (letter.is_none() || arg.get_short() == letter)
    };
    with_each_etcdctl(|help| {
        let overview = help(&["help"]);
        let mut missing = Vec::new();
        for flag in flags(&overview) {
            let variable = format!("ETCDCTL_{}", flag.0.to_ascii_uppercase().replace('-', "_"));
            let has = |arg: &clap::Arg| is_flag(arg, flag) && arg.get_env() == Some(variable.as_ref());
            if !Cli::command().get_arguments().any(|arg| arg.is_global_set() && has(arg)) {
                missing.push(format!("--{} or {variable}", flag.0));
            }
        }
        let table = table();
        for name in commands(&overview) {
            let row = table.iter().find(|(theirs, _)| *theirs == name);
            let Some(ours) = row.and_then(|(theirs, ours)| counterpart(theirs, ours)) else { continue };
            let help = help(&name.split(' ').chain(["--help"]).collect::<Vec<_>>());
            for flag in flags(&help) {
                if !ours.get_arguments().any(|arg| is_flag(arg, flag)) {
                    missing.push(format!("{name} --{}", flag.0));
                }
            }
        }
        assert!(missing.is_empty(), "{missing:?}");
    });
}

#[test]
fn there_is_a_man_page_for_each_command() {
    let directory = tempfile::tempdir().expect("a directory");
    let words = ["quorate", "manual", directory.path().to_str().expect("UTF-8")].map(OsString::from);
    assert_eq!(run(parse(words.into()).expect("a command")), 0);
    let page = |name: &str| std::fs::read_to_string(directory.path().join(name)).expect(name);
    assert!(page("quorate.1").contains(r"quorate\-put(1)"));
    assert!(page("quorate-member-add.1").contains(r"\-\-peer\-urls"));
    assert!(page("quorate-serve.1").contains(r"\-\-initial\-cluster\-state"));
}
