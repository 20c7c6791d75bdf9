//! Tests of bad input and failing steps. The error must name the step and the record, and no file or process
//! may be left behind.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_dataset::{Context, Dataset, Error, Text};

use crate::data::{CONTEXTS, below, folder, names, with_partitions};

/// Returns the error with which computing a dataset fails. Also checks that a failed save leaves no files.
fn error_of(data: &Dataset<Text>) -> String {
    let folder = folder(&[]);
    let saved = data.save_as_text(below(&folder, "out")).unwrap_err();
    assert_eq!(names(folder.path()), [""; 0]);
    let collected = data.collect().unwrap_err().to_string();
    // Compare only the beginnings of the messages: a different partition may fail first in each run.
    assert_eq!(saved.to_string().split(':').next(), collected.split(':').next());
    collected
}

#[track_caller]
fn assert_tells(error: &str, step: &str, line: u32, parts: &[&str]) {
    let place = format!("{step} ({}:{line}:", file!());
    assert!(error.starts_with(&place) && parts.iter().all(|part| error.contains(part)), "{error}");
}

#[test]
fn missing_files() {
    for cx in &*CONTEXTS {
        let line = line!() + 1;
        let error = error_of(&cx.text_file("/nowhere/*.txt"));
        assert_tells(&error, "text_file", line, &["no file matches /nowhere/*.txt"]);
    }
}

/// Reads two files one after the other, and changes the second while the first is read. Returns the error,
/// and the source line of the step that reads them.
fn changed(change: fn(&Path)) -> (String, u32) {
    let folder = folder(&[("a", b"first"), ("b", b"second\nthird")]);
    let (cx, second) = (with_partitions(1), folder.path().join("b"));
    let line = line!() + 1;
    let lines = cx.text_file(&below(&folder, "[ab]")).map(move |line| {
        if line == "first" {
            change(&second);
        }
        line
    });
    (lines.collect().unwrap_err().to_string(), line)
}

#[test]
fn files_that_vanish_or_change() {
    let (error, line) = changed(|file| std::fs::remove_file(file).unwrap());
    assert_tells(&error, "text_file", line, &["/b: No such file"]);
    let shorten = |file: &Path| std::fs::write(file, "se").unwrap();
    let lengthen = |file: &Path| std::fs::write(file, "another\nlonger text").unwrap();
    for change in [shorten, lengthen] {
        let (error, line) = changed(change);
        assert_tells(&error, "text_file", line, &["/b: it was changed while it was read"]);
    }
}

#[test]
fn invalid_utf_8() {
    let folder = folder(&[("a", b"good\nb\xffd\ngood")]);
    for cx in &*CONTEXTS {
        let line = line!() + 1;
        let error = error_of(&cx.text_file(&below(&folder, "a")));
        assert_tells(&error, "text_file", line, &["/a: the line at byte 5 is not valid UTF-8", "b\u{fffd}d"]);
    }
}

#[test]
fn closures_that_panic() {
    let folder = folder(&[("a", format!("1\n2\nthree {}\n4", "x".repeat(100)).as_bytes())]);
    for cx in &*CONTEXTS {
        let numbers = cx.text_file(&below(&folder, "a"));
        let line = line!() + 1;
        let parsed = numbers.map(|line| line.parse::<u64>().expect("a number")).filter(|_| true);
        let error = parsed.count().unwrap_err().to_string();
        assert_tells(&error, "map", line, &["panicked: a number", "at the record \"three xxx", "…"]);

        // Errors in the steps after a shuffle name their step, too.
        let line = line!() + 1;
        let summed = cx.parallelize([(7u64, 1u64), (7, 2)]).group_by_key().map(|(key, _)| 100 / (key - 7));
        assert_tells(&summed.collect().unwrap_err().to_string(), "map", line, &["divide by zero"]);
        let line = line!() + 1;
        let reduced = cx.parallelize([(7u64, 1u64), (7, 2)]).reduce_by_key(|_, _| panic!("no sum"));
        assert_tells(
            &reduced.collect().unwrap_err().to_string(),
            "reduce_by_key",
            line,
            &["panicked: no sum"],
        );
    }
}

#[test]
fn commands_that_fail() {
    for cx in &*CONTEXTS {
        let lines = cx.parallelize(["one", "two"].map(Text::new));
        for (command, problem) in [
            ("cat; exit 3", "ended with exit code 3"),
            ("no-such-command 2>&1", "was not found"),
            ("kill -9 $$", "was ended by a signal: 9"),
            ("printf '\\377\\n'", "wrote no valid UTF-8"),
        ] {
            let line = line!() + 1;
            let error = error_of(&lines.pipe(command));
            assert_tells(&error, "pipe", line, &[command, problem]);
        }
    }
}

fn is_running(pid: &str) -> bool {
    // A zombie still has a status file, but does not count as running.
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    !status.is_empty() && !status.contains("State:\tZ")
}

/// Waits until a shell command has written process ids to `file`, one per line, and returns them.
fn read_ids(file: &Path) -> Vec<String> {
    let start = Instant::now();
    loop {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        if text.ends_with('\n') {
            return text.lines().map(str::to_owned).collect();
        }
        assert!(start.elapsed() < Duration::from_secs(60), "the command never wrote its ids");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Asserts that the processes end soon. It has to poll: a command's children are killed with the command, but
/// the job cannot wait for them, and the system may take a moment to end them.
#[track_caller]
fn assert_ended(pids: &[String]) {
    let start = Instant::now();
    while pids.iter().any(|pid| is_running(pid)) {
        // Processes that were not killed sleep for 1,000 seconds, far beyond this limit.
        assert!(start.elapsed() < Duration::from_secs(20), "{pids:?} are still running");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns a dataset with a long-running command that also starts a long-running child.
fn long_command(cx: &Context, file: &str) -> Dataset<Text> {
    let command =
        format!("sleep 1000 & echo \"$$ $!\" | tr ' ' '\\n' >{file}.new; mv {file}.new {file}; sleep 1000");
    cx.parallelize([Text::new("x")]).pipe(&command)
}

#[test]
fn no_process_stays_behind() {
    let cx = with_partitions(1);
    let folder = folder(&[]);
    // Another task fails while the command runs.
    let ids = folder.path().join("failed");
    let awaited = ids.clone();
    let fails = cx.parallelize([Text::new("y")]).map(move |_| {
        read_ids(&awaited);
        panic!("enough")
    });
    let error = long_command(&cx, ids.to_str().unwrap()).union(&fails).collect().unwrap_err();
    assert!(error.to_string().contains("panicked: enough"), "{error}");
    assert_ended(&read_ids(&ids));

    // Another thread cancels the job while the command runs.
    let ids = folder.path().join("cancelled");
    let (file, canceller) = (ids.clone(), cx.clone());
    let cancel = std::thread::spawn(move || {
        let started = read_ids(&file);
        assert!(started.len() == 2 && started.iter().all(|pid| is_running(pid)));
        canceller.cancel();
    });
    let error = long_command(&cx, ids.to_str().unwrap()).save_as_text(below(&folder, "out")).unwrap_err();
    cancel.join().unwrap();
    assert!(matches!(error, Error::Cancelled), "{error}");
    assert_ended(&read_ids(&ids));
    assert_eq!(names(folder.path()), ["cancelled", "failed"]);
}

#[test]
fn a_command_need_not_read_everything() {
    for cx in &*CONTEXTS {
        let lines = cx.parallelize((0..200_000u64).map(|number| Text::from(number.to_string())));
        assert_eq!(lines.pipe("head -n 1").take(1).unwrap(), ["0"]);
        assert_eq!(lines.pipe("cat").count().unwrap(), 200_000);
        // `take` needs only the first record, so it must not wait for the command to exit.
        assert_eq!(lines.pipe("cat; sleep 1000").take(1).unwrap(), ["0"]);
    }
}

#[test]
fn an_output_is_never_replaced() {
    let folder = folder(&[("out", b"precious")]);
    let error = CONTEXTS[1].parallelize([1u64]).save_as_text(below(&folder, "out")).unwrap_err();
    assert!(error.to_string().contains("it exists already"), "{error}");
    assert_eq!(std::fs::read(folder.path().join("out")).unwrap(), b"precious");
}
