//! Tests that the program `quorate-web` answers the page's requests on its standard input and output.

use std::io::Write;
use std::process::{Command, Stdio};

/// Runs `quorate-web` with `lines` as its standard input, and returns its answers.
fn answers(lines: &str) -> Vec<String> {
    let mut program = Command::new(env!("CARGO_BIN_EXE_quorate-web"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("started");
    program.stdin.take().expect("piped").write_all(lines.as_bytes()).expect("written");
    let output = program.wait_with_output().expect("ended");
    assert!(output.status.success());
    let text = String::from_utf8(output.stdout).expect("text");
    text.split("\n\n").map(str::to_owned).filter(|answer| !answer.is_empty()).collect()
}

#[test]
fn a_world_is_run_and_acted_on() {
    let lines = "new --seed 1 --nodes 3\nrun 400000\ndo crash 2\nhash\n";
    let answers = answers(lines);
    assert_eq!(answers.len(), 4, "{answers:?}");
    assert!(answers[0].starts_with("{\"kind\":\"header\""), "{}", answers[0]);
    assert!(answers[1].contains("\"kind\":\"start\""), "{}", answers[1]);
    assert!(answers[2].contains("\"kind\":\"crash\""), "{}", answers[2]);
    assert!(answers[3].starts_with("{\"events\":"), "{}", answers[3]);
}

#[test]
fn a_mistake_is_answered_and_the_program_goes_on() {
    let mistakes = "run 1\nnew --seed\nnew --seed x\nnew --nodes 99\nnew --plant nought\nnew --protocol raft --bogus 1\ndance\n\n";
    let answers = answers(&format!("{mistakes}new --seed 1\ndo crash 99\ndo fly 1\nrun soon\nhash\n"));
    let errors = answers.iter().filter(|answer| answer.contains("\"kind\":\"error\"")).count();
    assert_eq!((answers.len(), errors), (13, 11), "{answers:#?}");
}
