//! Tests that `quorate-compute mapreduce` behaves like Hadoop Streaming: it sets the same environment
//! variables, supports counters, and runs the map command once for each file.

use std::process::{Command, Output};
use std::time::Instant;

use crate::cluster::Cluster;
use crate::data::{below, folder};
use crate::examples::{compute, printed};

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap()
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort();
    lines
}

#[test]
fn commands_without_lines_do_not_start() {
    let folder = folder(&[("a", b"one\n" as &[u8]), ("empty", b"")]);
    for (map, reduce, expected) in [("cat", "wc -l", "1\n"), ("wc -l", "cat", "1\n"), ("true", "wc -l", "")] {
        let arguments = ["mapreduce", "--input", &below(&folder, ""), "--map", map, "--reduce", reduce];
        assert_eq!(printed(&arguments).replace(' ', ""), expected, "{map} | {reduce}");
    }
}

#[test]
fn a_map_command_starts_for_each_file() {
    let many = "x\n".repeat(100_000);
    let folder = folder(&[("a", b"1\n2\n" as &[u8]), ("b", many.as_bytes()), ("c", b"3\n"), ("d", b"4")]);
    // A map command need not read all its input; the command for the next file starts regardless.
    let map = r#"read first; echo "$mapreduce_map_input_file	$first""#;
    let arguments = ["mapreduce", "--input", &below(&folder, ""), "--map", map, "--reduce", "cat"];
    let expected = ["a\t1", "b\tx", "c\t3", "d\t4"].map(|line| below(&folder, line));
    assert_eq!(sorted(&printed(&arguments)), expected);
    // The map command fails for the second file, `b`.
    let map = r#"cat >/dev/null; case $mapreduce_map_input_file in */b) exit 3; esac"#;
    let output = compute(&["mapreduce", "--input", &below(&folder, ""), "--map", map, "--reduce", "cat"]);
    let error = text(output.stderr);
    assert!(error.contains("ended with exit code 3; the last record it was given: \"x\""), "{error}");
}

#[test]
fn a_file_is_split_only_on_request() {
    let folder = folder(&[("a", b"1\n2\n3\n4\n5\n6\n" as &[u8])]);
    let job = ["mapreduce", "--input", &below(&folder, "a"), "--map", "head -n 1", "--reduce", "cat"];
    assert_eq!(printed(&job), "1\n");
    assert_eq!(sorted(&printed(&[&job[..], &["--split-files"]].concat())), ["1", "3", "5"]);
}

/// A command that prints a task's environment variables, except those that depend on where the task runs.
const VARIABLES: &str = r#"cat >/dev/null
echo "$mapreduce_task_is_map $mapreduce_task_partition ${mapreduce_map_input_file:-none} ${mapreduce_task_id#task_$mapreduce_job_id}""#;

fn variables(run: impl Fn(&[&str]) -> String) {
    let folder = folder(&[("a", b"x\n" as &[u8])]);
    let file = below(&folder, "a");
    let run =
        |map: &str, reduce: &str| run(&["mapreduce", "--input", &file, "--map", map, "--reduce", reduce]);
    assert_eq!(run(VARIABLES, "cat"), format!("true 0 {file} _m_000000\n"));
    let reduce = run("cat", VARIABLES);
    let partition = reduce.split(' ').nth(1).unwrap();
    assert_eq!(reduce, format!("false {partition} none _r_{partition:0>6}\n"));
}

fn assert_counts(output: Output) {
    let error = text(output.stderr);
    assert!(output.status.success(), "{error}");
    for line in ["words.long: 6", "a warning", "reporter:counter:words,many", "words.of, three: 1"] {
        assert!(error.lines().any(|found| found == line), "{line}: {error}");
    }
    assert!(!error.contains("reporter:status") && !error.contains("reporter:counter:words,long"), "{error}");
}

const COUNTS: &str = r#"cat; {
    echo reporter:counter:words,long,3
    echo reporter:status:nearly there
    echo a warning
    echo reporter:counter:words,many
    echo 'reporter:counter:words,of, three,1'
} >&2"#;

#[test]
fn variables_and_counters() {
    variables(|arguments| printed(arguments));
    let folder = folder(&[("a", b"x\n" as &[u8])]);
    let reduce = "cat; printf 'reporter:counter:words,long,3' >&2";
    assert_counts(compute(&[
        "mapreduce",
        "--input",
        &below(&folder, "a"),
        "--map",
        COUNTS,
        "--reduce",
        reduce,
    ]));
}

#[test]
fn variables_and_counters_on_a_cluster() {
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 1);
    variables(|arguments| cluster.printed(&[arguments, &["--cluster"]].concat()));
    let folder = folder(&[("a", b"x\n" as &[u8])]);
    let map = r#"echo "$mapreduce_job_id"; echo reporter:counter:words,long,3 >&2"#;
    let arguments =
        ["mapreduce", "--cluster", "--input", &below(&folder, "a"), "--map", map, "--reduce", "cat"];
    let output = cluster.run(&arguments);
    assert_eq!(text(output.stdout), "mapreduce-3\n");
    let said = text(output.stderr);
    assert!(said.ends_with("words.long: 3\n"), "{said}");
}

/// Checks the progress line, by running jobs on a pseudo-terminal with the Unix tool `script`.
#[test]
fn a_terminal_shows_how_a_job_gets_on() {
    let folder = folder(&[("a", b"x\n" as &[u8])]);
    let program = env!("CARGO_BIN_EXE_quorate-compute");
    let on_terminal = |seconds: &str, rest: &str| {
        let job = format!(
            "{program} mapreduce --input {} --map 'sleep {seconds}; cat' --reduce cat {rest}",
            below(&folder, "a")
        );
        text(Command::new("script").args(["-qec", &job, "/dev/null"]).output().unwrap().stdout)
    };
    // On a busy machine the program may stall. Its progress line then skips a second, or appears even for a
    // short job. So a run with wrong output is repeated, up to four times, if it took an extra second.
    let check = |seconds: f64, is_right: fn(&str) -> bool| {
        for _ in 0..5 {
            let begun = Instant::now();
            let screen = on_terminal(&seconds.to_string(), "");
            if is_right(&screen) {
                return;
            }
            assert!(begun.elapsed().as_secs_f64() >= seconds + 1.0, "{screen:?}");
        }
        panic!("five runs of {seconds} s have shown a wrong screen");
    };
    check(2.5, |long| {
        long.contains("\x1b[K1 s, ") && long.contains("\x1b[K2 s, ") && long.ends_with("\r\x1b[Kx\r\n")
    });
    check(0.0, |short| short == "x\r\n");
    assert_eq!(on_terminal("2", "2>&1 | cat"), "x\r\n");
}

/// Each reduce command prefixes its lines with the number of its partition.
#[test]
fn all_lines_of_a_key_reach_one_reduce_command_in_order() {
    let endings = ["", "\t", "\ta", "\ta\tb", "\tb"];
    let lines_of = |key: usize, repeats| {
        endings.iter().flat_map(move |ending| vec![format!("k{key}{ending}"); repeats]).collect::<Vec<_>>()
    };
    let input: String =
        (0..20).flat_map(|key| lines_of(key, key + 1)).map(|line| line + "\n").rev().collect();
    let folder = folder(&[("a", input.as_bytes()), ("b", input.as_bytes())]);
    let reduce = r#"sed "s/^/$mapreduce_task_partition /""#;
    let files = below(&folder, "");
    let output = printed(&["mapreduce", "--input", &files, "--map", "cat", "--reduce", reduce]);
    let found: Vec<(&str, &str)> = output.lines().map(|line| line.split_once(' ').unwrap()).collect();
    let groups: Vec<_> = found.chunk_by(|a, b| a.1.split('\t').next() == b.1.split('\t').next()).collect();
    assert_eq!(groups.len(), 20, "{output}");
    for group in groups {
        let (partition, key) = group[0];
        let key: usize = key[1..].parse().unwrap();
        let expected = lines_of(key, 2 * (key + 1));
        assert_eq!(group, expected.iter().map(|line| (partition, line.as_str())).collect::<Vec<_>>());
    }
}
