//! `quorate-compute` itself: SQL, errors, and signals.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::data::{below, folder, names};
use crate::examples::{compute, printed};

#[test]
fn sql_over_files_of_any_kind() {
    let folder = folder(&[
        ("a.csv", b"id,name\n1,one\n2,two\n"),
        ("b.json", b"{\"id\":2}\n{\"id\":3}\n"),
        ("c.txt", b"x\ny\nz"),
    ]);
    let table = |name: &str, file: &str| format!("{name}={}", below(&folder, file));
    let (a, b, c) = (table("a", "*.csv"), table("b", "b.json"), table("c", "c.txt"));
    let query =
        "SELECT name, lines FROM a JOIN b ON a.id = b.id CROSS JOIN (SELECT count(line) AS lines FROM c)";
    let output = printed(&["sql", query, "--table", &a, "--table", &b, "--table", &c]);
    assert!(output.contains("| two  | 3     |"), "{output}");

    let output = compute(&["sql", "SELECT 1 FROM a", "--table", &a, "--table", &a]);
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "quorate-compute: two tables are named a\n");
}

#[test]
fn sql_from_the_standard_input() {
    let folder = folder(&[("a.csv", b"id,name\n1,one\n2,two\n")]);
    let answer = |queries: &str| {
        let mut program = Command::new(env!("CARGO_BIN_EXE_quorate-compute"))
            .args(["sql", "--table", &format!("a={}", below(&folder, "a.csv"))])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        program.stdin.take().unwrap().write_all(queries.as_bytes()).unwrap();
        let output = program.wait_with_output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    // The last query needs no semicolon, and several can share a line.
    let (code, printed, errors) = answer(
        "SELECT name\nFROM a WHERE id = 2; SELECT 'a;\nb' AS text;\n-- ; \nSELECT count(*) AS n FROM a",
    );
    assert_eq!((code, errors.as_str()), (Some(0), ""), "{printed}");
    assert!(["| two  |", "| a;", "| 2 |"].iter().all(|part| printed.contains(part)), "{printed}");

    // If one query fails, the others are still answered, and the exit code shows the failure.
    let (code, printed, errors) = answer("SELECT nothing FROM a;\nSELECT count(*) AS n FROM a;\n");
    assert!(code == Some(1) && printed.contains("| 2 |"), "{printed}");
    assert!(
        errors.contains("nothing") && errors.ends_with("quorate-compute: 1 of the queries failed\n"),
        "{errors}"
    );
}

/// The answer is larger than a pipe's buffer, so `head` closes the pipe before all of it is written.
#[test]
fn who_reads_the_answer_may_stop() {
    let folder = folder(&[("a.csv", ("n\n".to_owned() + &"1\n".repeat(100_000)).as_bytes())]);
    let (program, file) = (env!("CARGO_BIN_EXE_quorate-compute"), below(&folder, "a.csv"));
    let script = format!("{program} sql 'SELECT n FROM a' --table a={file} | head -n 4");
    let output = Command::new("sh").args(["-c", &script]).output().unwrap();
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
    assert_eq!(String::from_utf8(output.stdout).unwrap().lines().count(), 4);
}

#[test]
fn a_closed_output_does_not_hide_an_earlier_failure() {
    let mut program = Command::new(env!("CARGO_BIN_EXE_quorate-compute"))
        .arg("sql")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(program.stdout.take());
    program.stdin.take().unwrap().write_all(b"SELECT early;\nSELECT 1;\nSELECT late;\n").unwrap();
    let output = program.wait_with_output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.ends_with("quorate-compute: 1 of the queries failed\n"), "{errors}");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn errors_are_one_line_and_an_exit_code() {
    let folder = folder(&[]);
    let output = compute(&["run", "word-count", &below(&folder, "*.txt")]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(error.starts_with("quorate-compute: text_file (") && error.lines().count() == 1, "{error}");

    let output = compute(&["run", "word-count", "x", "--cluster", "--endpoints", "http://127.0.0.1:1"]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(error, "quorate-compute: no store answers at http://127.0.0.1:1\n");
}

/// A limit on the size of files simulates a full disk: both make a write fail.
#[test]
fn a_full_disk_leaves_no_output() {
    let folder = folder(&[("in", "some line\n".repeat(100_000).as_bytes())]);
    let program = env!("CARGO_BIN_EXE_quorate-compute");
    let (input, output) = (below(&folder, "in"), below(&folder, "out"));
    let script = format!(
        "trap '' XFSZ; ulimit -f 100; exec {program} mapreduce --input {input} --map cat --reduce cat --output {output}"
    );
    let result = Command::new("sh").arg("-c").arg(script).output().unwrap();
    let error = String::from_utf8(result.stderr).unwrap();
    assert_eq!(result.status.code(), Some(1), "{error}");
    assert!(error.contains("save_as_text (") && error.contains("File too large"), "{error}");
    assert_eq!(names(folder.path()), ["in"]);
}

#[test]
fn a_signal_ends_everything() {
    let folder = folder(&[("in", b"x\n")]);
    let (started, output) = (below(&folder, "started"), below(&folder, "out"));
    let map = format!("echo $$ >{started}.new; mv {started}.new {started}; sleep 1000");
    let mut program = Command::new(env!("CARGO_BIN_EXE_quorate-compute"))
        .args(["mapreduce", "--partitions", "1", "--input", &below(&folder, "in"), "--map", &map])
        .args(["--reduce", "cat", "--output", &output])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let begun = Instant::now();
    while !Path::new(&started).exists() {
        assert!(begun.elapsed() < Duration::from_secs(60) && program.try_wait().unwrap().is_none());
        std::thread::sleep(Duration::from_millis(5));
    }
    let command = std::fs::read_to_string(&started).unwrap();
    assert!(Command::new("kill").arg(program.id().to_string()).status().unwrap().success());
    let result = program.wait_with_output().unwrap();
    assert_eq!(String::from_utf8(result.stderr).unwrap(), "quorate-compute: cancelled\n");
    assert!(!Path::new("/proc").join(command.trim()).exists());
    assert_eq!(names(folder.path()), ["in", "started"]);
}
