//! The worked examples, run as users run them.

use std::path::Path;
use std::process::{Command, Output};

use crate::data::{below, folder};

pub fn compute(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate-compute"))
        .arg(arguments[0])
        .args(["--partitions", "3"])
        .args(&arguments[1..])
        .env("XDG_STATE_HOME", env!("CARGO_TARGET_TMPDIR"))
        .output()
        .unwrap()
}

#[track_caller]
pub fn printed(arguments: &[&str]) -> String {
    let output = compute(arguments);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the lines of all files in an output folder, sorted.
fn saved(folder: &Path) -> Vec<String> {
    let mut lines = vec![];
    for part in std::fs::read_dir(folder).unwrap() {
        lines.extend(std::fs::read_to_string(part.unwrap().path()).unwrap().lines().map(str::to_owned));
    }
    lines.sort();
    lines
}

const POEMS: [(&str, &[u8]); 2] =
    [("a.txt", b"a rose is a rose\nis  a rose"), ("b.txt", b"the rose\nis red\n")];

#[test]
fn word_count_in_four_ways() {
    let folder = folder(&POEMS);
    let files = below(&folder, "");
    let expected = "rose\t4\na\t3\nis\t3\nred\t1\nthe\t1\n";
    assert_eq!(printed(&["run", "word-count", &files]), expected);
    assert_eq!(printed(&["run", "word-count-sql", &files]), expected);

    let mut sorted: Vec<&str> = expected.lines().collect();
    sorted.sort();
    let out = below(&folder, "out");
    printed(&["run", "word-count-mapreduce", &files, "--output", &out]);
    assert_eq!(saved(Path::new(&out)), sorted);

    let out = below(&folder, "shell");
    printed(&[
        "mapreduce",
        "--input",
        &below(&folder, "*.txt"),
        "--map",
        "tr -s ' ' '\\n'",
        "--reduce",
        "uniq -c | awk '{ print $2 \"\\t\" $1 }'",
        "--output",
        &out,
    ]);
    assert_eq!(saved(Path::new(&out)), sorted);
}

#[test]
fn inverted_index() {
    let folder = folder(&POEMS);
    let (a, b) = (below(&folder, "a.txt"), below(&folder, "b.txt"));
    let output = printed(&["run", "inverted-index", &below(&folder, "")]);
    let mut lines: Vec<&str> = output.lines().collect();
    lines.sort();
    let expected = [
        format!("a\t{a}"),
        format!("is\t{a},{b}"),
        format!("red\t{b}"),
        format!("rose\t{a},{b}"),
        format!("the\t{b}"),
    ];
    assert_eq!(lines, expected);
}

#[test]
fn page_rank() {
    let links = [("a", "b"), ("a", "c"), ("b", "c"), ("c", "a"), ("d", "c")];
    let text: String = links.iter().map(|(page, target)| format!("{page}\t{target}\n")).collect();
    let folder = folder(&[("links.tsv", text.as_bytes())]);
    let output = printed(&["run", "page-rank", &below(&folder, "links.tsv"), "--rounds", "20"]);

    let pages = ["a", "b", "c", "d"];
    let mut ranks = [1.0; 4];
    for _ in 0..20 {
        let mut next = [0.15; 4];
        for (page, target) in links {
            let at = |name| pages.iter().position(|page| *page == name).unwrap();
            let links = links.iter().filter(|(from, _)| *from == page).count();
            next[at(target)] += 0.85 * ranks[at(page)] / links as f64;
        }
        ranks = next;
    }
    let found: Vec<(&str, f64)> = output
        .lines()
        .map(|line| line.split_once('\t').unwrap())
        .map(|(page, rank)| (page, rank.parse().unwrap()))
        .collect();
    assert_eq!(found.iter().map(|(page, _)| *page).collect::<Vec<_>>(), pages);
    assert!(
        found.iter().zip(ranks).all(|((_, rank), expected)| (rank - expected).abs() < 1e-9),
        "{found:?} {ranks:?}"
    );
}

#[test]
fn failures() {
    let requests = b"request,path\n1,/a\n2,/b\n3,/a\n4,/a\n5,/c\n";
    let responses = b"status,request\n500,1\n200,2\n503,3\n404,4\n500,5\n500,6\n";
    let folder = folder(&[("requests.csv", requests), ("responses.csv", responses)]);
    let (requests, responses) = (below(&folder, "requests.csv"), below(&folder, "responses.csv"));
    assert_eq!(printed(&["run", "failures", &requests, &responses]), "/a\t2\n/c\t1\n");
}

#[test]
fn sessions() {
    let folder = folder(&[("log", b"ann\t5000\nbob\t10\nann\t0\nann\t1799\nbob\t1810\nann\t6799\n")]);
    let expected = "ann\t0\t1799\t2\nann\t5000\t6799\t2\nbob\t10\t10\t1\nbob\t1810\t1810\t1\n";
    assert_eq!(printed(&["run", "sessions", &below(&folder, "log")]), expected);
}
