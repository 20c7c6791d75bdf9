//! The removal of temporary files after a query has succeeded, has been cancelled, or has been killed.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_dataset::{Context, Settings};

use crate::data::{folder, names};

/// Starts a query with little memory. Its table `piped` is the standard input.
fn start(scratch: &Path, query: &str) -> Child {
    let table: &[&str] = if query.contains("piped") { &["--table", "piped=/dev/stdin"] } else { &[] };
    Command::new(env!("CARGO_BIN_EXE_quorate-compute"))
        .args(["sql", query, "--memory", "2", "--partitions", "2", "--format", "csv", "--scratch"])
        .arg(scratch)
        .args(table)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

fn start_sort(scratch: &Path, numbers: u64) -> Child {
    start(scratch, &format!("SELECT value FROM generate_series(1, {numbers}) ORDER BY value % 1000"))
}

/// Starts a query that copies its standard input until that is closed, and waits for its temporary folder.
/// A second statement follows, which fails if it is run.
fn start_copying(scratch: &Path) -> Child {
    let old_names = names(scratch);
    let is_complete = |name: String| names(&scratch.join(name)).iter().any(|entry| !entry.ends_with("lock"));
    let mut program = start(scratch, "SELECT * FROM piped; SELECT missing_column");
    let new_name = || names(scratch).into_iter().find(|name| !old_names.contains(name));
    wait_until(&mut program, || new_name().is_some_and(is_complete));
    program
}

fn wait_until(program: &mut Child, is_done: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < Duration::from_secs(60) && program.try_wait().unwrap().is_none());
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Sends SIGTERM, and keeps the standard input open until the program has exited.
fn cancel(mut program: Child) {
    let _input = program.stdin.take();
    assert!(Command::new("kill").arg(program.id().to_string()).status().unwrap().success());
    let begun = Instant::now();
    while program.try_wait().unwrap().is_none() {
        assert!(begun.elapsed() < Duration::from_secs(60), "the program does not exit");
        std::thread::sleep(Duration::from_millis(5));
    }
    assert_eq!(program.wait().unwrap().code(), Some(1));
}

#[test]
fn a_finished_query_leaves_no_spill_folder() {
    let scratch = folder(&[]);
    let modified = || scratch.path().metadata().unwrap().modified().unwrap();
    let created = modified();
    assert!(start_sort(scratch.path(), 300_000).wait_with_output().unwrap().status.success());
    assert_ne!(modified(), created, "the query has not spilled");
    assert_eq!(names(scratch.path()), [""; 0]);
}

#[test]
fn a_cancelled_query_leaves_no_spill_files() {
    let scratch = folder(&[]);
    let mut program = start_sort(scratch.path(), 100_000_000);
    wait_until(&mut program, || !names(scratch.path()).is_empty());
    cancel(program);
    assert_eq!(names(scratch.path()), [""; 0]);
}

#[test]
fn a_query_that_is_cancelled_while_it_waits_for_a_pipe_leaves_no_copy() {
    let scratch = folder(&[]);
    cancel(start_copying(scratch.path()));
    assert_eq!(names(scratch.path()), [""; 0]);
}

#[test]
fn a_query_whose_output_is_closed_runs_no_more_statements_and_leaves_no_files() {
    let scratch = folder(&[]);
    let mut program = start_copying(scratch.path());
    drop(program.stdout.take());
    program.stdin.take().unwrap().write_all(b"line\n").unwrap();
    assert!(program.wait().unwrap().success());
    assert_eq!(names(scratch.path()), [""; 0]);
}

#[test]
fn the_next_query_removes_the_files_of_a_killed_one_and_keeps_those_of_a_running_one() {
    let scratch = folder(&[]);
    let running = start_copying(scratch.path());
    let in_use = names(scratch.path());
    let mut killed = start_copying(scratch.path());
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert_eq!(names(scratch.path()).len(), 2);
    assert!(start_sort(scratch.path(), 300_000).wait_with_output().unwrap().status.success());
    assert_eq!(names(scratch.path()), in_use);
    cancel(running);
}

#[test]
fn other_users_cannot_read_the_copy_of_a_pipe() {
    let scratch = folder(&[]);
    let program = start_copying(scratch.path());
    let folder = scratch.path().join(&names(scratch.path())[0]);
    assert_eq!(folder.metadata().unwrap().permissions().mode() & 0o077, 0);
    cancel(program);
}

#[test]
fn a_session_that_outlives_its_context_spills_unless_the_files_are_removed_on_drop() {
    let scratch = folder(&[]);
    let settings = Settings { partitions: 2, memory_bytes: 2 << 20, scratch: Some(scratch.path().into()) };
    let sort_after_dropping = |cx: Context| {
        let session = cx.session().clone();
        drop(cx);
        let query = "SELECT value FROM generate_series(1, 300000) ORDER BY value % 1000";
        Context::local().wait(async move { session.sql(query).await?.collect().await.map(drop) })
    };
    sort_after_dropping(Context::with(&settings)).unwrap();

    let cx = Context::with(&settings);
    cx.remove_files_on_drop();
    let error = sort_after_dropping(cx).unwrap_err().to_string();
    assert!(error.contains("the context has been closed"), "{error}");
}

#[test]
fn the_error_names_a_missing_scratch_folder() {
    let parent = folder(&[]);
    let missing = parent.path().join("missing");
    let cx = Context::with(&Settings { scratch: Some(missing.clone()), ..Settings::default() });
    let error = cx.temporary_folder().map(drop).unwrap_err().to_string();
    assert!(error.contains(&format!("the scratch folder {}: No such file", missing.display())), "{error}");
}
