//! Runs jobs of all kinds on a cluster, and tests how they complete, fail and are cancelled.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::cluster::{Cluster, Gate, stages, wait_for_output, wait_until};
use crate::data::{below, folder, names};

fn program() -> PathBuf {
    env!("CARGO_BIN_EXE_quorate-compute").into()
}

#[test]
fn examples_run_as_in_one_process() {
    let cluster = Cluster::start(program(), 2);
    let folder = folder(&[
        ("a.txt", b"a rose is a rose\nis  a rose" as &[u8]),
        ("b.txt", b"the rose\nis red\n"),
        ("links", b"a\tb\na\tc\nb\tc\nc\ta\nd\tc\n"),
        ("log", b"ann\t5000\nbob\t10\nann\t0\nann\t1799\nbob\t1810\nann\t6799\n"),
        ("requests.csv", b"request,path\n1,/a\n2,/b\n3,/a\n4,/a\n5,/c\n"),
        ("responses.csv", b"status,request\n500,1\n200,2\n503,3\n404,4\n500,5\n500,6\n"),
    ]);
    let path = |name: &str| below(&folder, name);
    let examples = [
        vec!["word-count", &path("*.txt")].into_iter().map(str::to_owned).collect::<Vec<_>>(),
        vec!["word-count-sql".into(), path("*.txt")],
        vec!["inverted-index".into(), path("*.txt")],
        vec!["page-rank".into(), path("links"), "--rounds".into(), "2".into()],
        vec!["sessions".into(), path("log")],
        vec!["failures".into(), path("requests.csv"), path("responses.csv")],
    ];
    for example in examples {
        let arguments: Vec<&str> = ["run"].into_iter().chain(example.iter().map(String::as_str)).collect();
        let here = cluster.printed(&[&arguments[..], &["--partitions", "3"]].concat());
        let there = cluster.printed(&[&arguments[..], &["--partitions", "3", "--cluster"]].concat());
        assert_eq!(there, here);
        assert!(!here.is_empty());
    }
    let query = "SELECT request, status FROM t WHERE status < 500 ORDER BY request";
    let table = format!("t={}", path("responses.csv"));
    assert_eq!(cluster.printed(&["sql", query, "--table", &table, "--cluster"]), "2\t200\n4\t404\n");
}

#[test]
fn every_step_gives_what_it_gives_in_one_process() {
    let cluster = Cluster::start(stages(), 2);
    // The inputs cover few keys, many keys, one frequent key, a record of more than a mebibyte, both kinds of
    // line ending, and a last line without a line ending.
    let many: String = (0..2000).map(|number| format!("{} {number}\n", number % 90)).collect();
    let all = [&*many, &"same\n".repeat(500), &"a long line ".repeat(100_000), "\na\r\nb\n\nc"].concat();
    // The input `one` has a single line, so most of its partitions are empty.
    let data = [("one", "x"), ("all", &*all)];
    let folder = folder(&data.map(|(name, text)| (name, text.as_bytes())));
    for (name, _) in data {
        let files = json!(folder.path().join(name)).to_string();
        let run = |more: &[&str]| {
            let printed = cluster.printed(&[&["run", "steps", &files, "--partitions", "4"], more].concat());
            let mut lines: Vec<String> = printed.lines().map(str::to_owned).collect();
            lines.sort();
            lines
        };
        assert!(run(&["--cluster"]) == run(&[]), "{name}");
    }
}

#[test]
fn errors_say_what_they_say_in_one_process() {
    let cluster = Cluster::start(stages(), 1);
    let folder = folder(&[("numbers", b"1\n2\nthree\n" as &[u8])]);
    for files in [below(&folder, "numbers"), below(&folder, "missing")] {
        let parameters = json!(files).to_string();
        let here = cluster.error(&["run", "broken", &parameters]);
        let there = cluster.error(&["run", "broken", &parameters, "--cluster"]);
        assert_eq!(there, here);
        assert!(here.contains("stages.rs:"), "{here}");
    }
    let output = below(&folder, "numbers");
    let error = cluster.error(&["run", "broken", "\"\"", "--cluster", "--output", &output]);
    assert!(error.ends_with("it exists already"), "{error}");
    let error = cluster.error(&["run", "unknown", "--cluster"]);
    assert!(error.contains("there is no job \"unknown\""), "{error}");
    assert_eq!(names(folder.path()), ["numbers"]);
}

#[test]
fn executors_run_commands_only_if_they_are_allowed_to() {
    let mut cluster = Cluster::start(program(), 0);
    cluster.add_executor(&[]);
    let folder = folder(&[("in", b"x\n" as &[u8])]);
    let (input, output) = (below(&folder, "in"), below(&folder, "out"));
    let error = cluster.error(&[
        "mapreduce",
        "--cluster",
        "--input",
        &input,
        "--map",
        "cat",
        "--reduce",
        "cat",
        "--output",
        &output,
    ]);
    assert!(error.contains("an executor runs no commands unless it has --allow-commands"), "{error}");
    assert_eq!(names(folder.path()), ["in"]);
}

/// Different builds of the program must refuse to work together: they might divide the same job into
/// different stages.
#[test]
fn different_builds_do_not_meet() {
    let mut cluster = Cluster::start(program(), 0);
    let folder = folder(&[("in", b"x\n" as &[u8])]);
    let other = folder.path().join("other-build");
    // Copy the program in a subprocess. If this process wrote the copy, a child forked by another test could
    // inherit the open file, and running the copy would fail with "text file busy".
    let mut copy = Command::new("sh");
    copy.args(["-c", r#"cp "$0" "$1" && printf ! >>"$1""#]).arg(program()).arg(&other);
    assert!(copy.status().unwrap().success());
    let scheduler = std::mem::replace(&mut cluster.program, other);
    let input = below(&folder, "in");
    let error = cluster.error(&["run", "word-count", &input, "--cluster"]);
    assert!(error.contains("the cluster runs another build of this program"), "{error}");

    let error = cluster.start_executor(&[]);
    wait_until("the executor says why it does not serve", || cluster.says(&error, "is another build"));
    cluster.program = scheduler;
    cluster.add_executor(&[]);
    assert_eq!(cluster.printed(&["run", "word-count", &input, "--cluster"]), "x\t1\n");
}

#[test]
fn a_cancelled_job_leaves_nothing() {
    let cluster = Cluster::start(stages(), 1);
    let (folder, gate) = (folder(&[("in", b"x\n" as &[u8])]), Gate::new());
    let parameters = |command: &str| {
        json!({ "files": folder.path().join("in"), "commands": [command, "cat", "cat"] }).to_string()
    };
    let output = below(&folder, "out");
    let mut command = cluster.command(&["run", "lengths", &parameters(&gate.command(0)), "--cluster"]);
    let client = command.args(["--output", &output]).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("the job runs", || gate.has(1, 0));
    cluster.printed(&["cancel", "lengths-1"]);
    let result = client.wait_with_output().unwrap();
    assert!(String::from_utf8(result.stderr).unwrap().ends_with("cancelled\n"));
    assert!(cluster.error(&["cancel", "lengths-1"]).contains("has ended already"));

    // Cancelling has freed the executor's only processor, so another job can run.
    let printed = cluster.printed(&["run", "lengths", &parameters("cat"), "--cluster", "--partitions", "1"]);
    assert_eq!(printed, "1\t1\t1\n");
    wait_until("the partial output is gone", || names(folder.path()) == ["in"]);
    assert!(cluster.printed(&["jobs"]).contains("lengths-1\tcancelled"));
}

#[test]
fn cancelling_a_job_kills_its_commands() {
    let cluster = Cluster::start(program(), 1);
    let folder = folder(&[("in", b"x\n" as &[u8])]);
    let (input, id) = (below(&folder, "in"), below(&folder, "id"));
    // The command loops only while its id file exists, so it cannot outlive the test's folder.
    let map = format!("echo $$ >{id}.new; mv {id}.new {id}; while [ -e {id} ]; do sleep 0.1; done");
    let mut job =
        cluster.command(&["mapreduce", "--cluster", "--input", &input, "--map", &map, "--reduce", "cat"]);
    let mut client = job.stderr(Stdio::null()).spawn().unwrap();
    wait_until("the command runs", || Path::new(&id).exists());
    let process = Path::new("/proc").join(fs::read_to_string(&id).unwrap().trim());
    assert!(process.exists());
    cluster.printed(&["cancel", "mapreduce-1"]);
    wait_until("the command has ended", || !process.exists());
    assert!(!client.wait().unwrap().success());
}

/// Simulates a scheduler that died after a job's output files were written. In one case it had renamed none
/// of the files yet, and in the other case only the first.
#[test]
fn the_next_scheduler_completes_an_output() {
    let cluster = Cluster::without_secret(program(), 1);
    let folder = folder(&[("in", b"x\n" as &[u8])]);
    cluster.printed(&["run", "word-count", &below(&folder, "in"), "--cluster"]);
    let stored = cluster.store(&["get", "/compute/jobs/word-count-1", "--print-value-only"]);
    let record: Value = serde_json::from_str(&stored).unwrap();

    for (at, was_renamed) in [false, true].into_iter().enumerate() {
        let (partial, output) =
            (folder.path().join(format!(".{at}")), folder.path().join(format!("out{at}")));
        fs::create_dir_all(partial.join("complete")).unwrap();
        fs::write(partial.join("task-of-a-failed-attempt"), "y\n").unwrap();
        fs::write(partial.join("task-b"), "b\n").unwrap();
        let first = if was_renamed { "complete/part-00000" } else { "task-a" };
        fs::write(partial.join(first), "a\n").unwrap();
        let files = json!({
            "folder": partial, "parts": [[0, "task-a", 1], [1, "task-b", 1]], "counters": {}, "lineage": "",
        });
        let mut record = record.clone();
        record["output"] = json!(output);
        record["state"] = json!({ "committing": files });
        cluster.store(&["put", &format!("/compute/jobs/by-hand-{at}"), &record.to_string()]);
        wait_until("the job is done", || {
            cluster.printed(&["jobs"]).contains(&format!("by-hand-{at}\tdone: 2 records"))
        });
        assert_eq!(names(&output), ["part-00000", "part-00001"]);
        assert_eq!(fs::read_to_string(output.join("part-00000")).unwrap(), "a\n");
        assert!(!Path::new(&partial).exists());
    }
}

#[test]
fn keys_are_read_at_one_revision_and_written() {
    let cluster = Cluster::start(program(), 1);
    for (key, value) in [("/in/a", "x y"), ("/in/b", "y"), ("/other", "z")] {
        cluster.store(&["put", key, value]);
    }
    let count = "SELECT word, count(*) FROM (SELECT unnest(string_to_array(value, ' ')) AS word FROM t) GROUP BY word";
    for place in [&["--partitions", "3"][..], &["--cluster"]] {
        let query = ["sql", count, "--table", "t=keys:/in/", "--output-keys", "/out/"];
        cluster.printed(&[&query[..], place].concat());
        assert_eq!(cluster.store(&["get", "--prefix", "/out/"]), "/out/x\n1\n/out/y\n2\n");
        assert!(cluster.error(&[&query[..], place].concat()).contains("/out/ has keys already"));
        cluster.printed(&[&query[..], place, &["--merge-keys"]].concat());
        cluster.store(&["del", "--prefix", "/out/"]);
        let twice =
            ["sql", "SELECT value % 150, value FROM generate_series(1, 151)", "--output-keys", "/out/"];
        assert!(cluster.error(&[&twice[..], place].concat()).contains("the key \"1\" twice"));
        assert_eq!(cluster.store(&["get", "--prefix", "/out/"]), "");
        let copy = ["mapreduce", "--input", "keys:/in/", "--map", "cat", "--reduce", "cat"];
        let mut lines: Vec<String> =
            cluster.printed(&[&copy[..], place].concat()).lines().map(str::to_owned).collect();
        lines.sort();
        assert_eq!(lines, ["/in/a\tx y", "/in/b\ty"]);
    }
    // Together, these values exceed the size limit of a transaction.
    let large = "v".repeat(900_000);
    let folder = folder(&[("large", format!("a\t{large}\nb\t{large}\n").as_bytes())]);
    let copy = ["mapreduce", "--input", &below(&folder, "large"), "--map", "cat", "--reduce", "cat"];
    cluster.printed(&[&copy[..], &["--partitions", "1", "--output-keys", "/large/"]].concat());
    assert_eq!(cluster.store(&["get", "--prefix", "/large/", "--keys-only"]).split_whitespace().count(), 2);
    // Compact the store, so that revision 1 can no longer be read.
    cluster.store(&["compact", "2"]);
    let error = cluster.error(&["sql", "SELECT key FROM t", "--table", "t=keys@1:/in/", "--cluster"]);
    assert!(error.contains("required revision has been compacted"), "{error}");
}

#[test]
fn keys_are_not_taken_from_another_keyspace() {
    let mut cluster = Cluster::without_processes(program());
    for name in ["tenant", ""] {
        cluster.variables = vec![("QUORATE_KEYSPACE", name.into())];
        for keys in [["--table", "t=keys:/in/"], ["--output-keys", "/out/"]] {
            let error = cluster.error(&[&["sql", "SELECT 'a', 1"][..], &keys].concat());
            assert!(error.contains("QUORATE_KEYSPACE is set"), "{error}");
        }
        assert!(cluster.printed(&["sql", "SELECT 6 * 7"]).contains("42"));
    }
}

#[test]
fn keys_that_are_not_one_line_do_not_reach_a_command() {
    let cluster = Cluster::without_processes(program());
    for (key, value) in [("/1/a", "x\ny"), ("/2/a", "x\r"), ("/3/a\nb", "x"), ("/4/a\tb", "x")] {
        cluster.store(&["put", key, value]);
        let input = format!("keys:{}", &key[..3]);
        let output = cluster.run(&["mapreduce", "--input", &input, "--map", "cat", "--reduce", "cat"]);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(&format!("the key {key:?} has a")), "{errors}");
    }
}

#[test]
fn a_result_is_not_mixed_with_keys_that_appear_while_its_job_runs() {
    let cluster = Cluster::start(program(), 1);
    let folder = folder(&[("in", b"a\t1\n" as &[u8])]);
    let input = below(&folder, "in");
    for place in [&[][..], &["--cluster"]] {
        let gate = Gate::new();
        let map = gate.command(0);
        let job =
            ["mapreduce", "--input", &input, "--map", &map, "--reduce", "cat", "--output-keys", "/out/"];
        let client = cluster.command(&job).args(place).stderr(Stdio::piped()).spawn().unwrap();
        wait_until("the job runs", || gate.has(1, 0));
        cluster.store(&["put", "/out/b", "2"]);
        gate.open();
        let errors = String::from_utf8(wait_for_output(client).stderr).unwrap();
        assert!(errors.contains("/out/ has keys already"), "{errors}");
        assert_eq!(cluster.store(&["get", "--prefix", "/out/"]), "/out/b\n2\n");
        cluster.store(&["del", "/out/b"]);
    }
}

/// Simulates a scheduler that died after it had written the first keys of a result.
#[test]
fn the_next_scheduler_completes_the_keys_of_a_job() {
    let mut cluster = Cluster::without_secret(program(), 1);
    let folder = folder(&[("task", b"a\t1\nb\t2\n" as &[u8])]);
    cluster.printed(&["sql", "SELECT 'a', 1", "--cluster", "--output-keys", "/out/"]);
    let key = "/compute/jobs/sql-1";
    let mut record: Value =
        serde_json::from_str(&cluster.store(&["get", key, "--print-value-only"])).unwrap();
    let files = json!({ "folder": folder.path(), "parts": [[0, "task", 2]], "counters": {}, "lineage": "" });
    record["state"] = json!({ "committing": files });
    cluster.schedulers.clear();
    cluster.store(&["put", key, &record.to_string()]);
    assert!(cluster.error(&["cancel", "sql-1"]).contains("can no longer be cancelled"));
    cluster.add_scheduler();
    wait_until("the job is done", || cluster.printed(&["jobs"]).contains("sql-1\tdone: 2 records"));
    assert_eq!(cluster.store(&["get", "--prefix", "/out/"]), "/out/a\n1\n/out/b\n2\n");
}

#[test]
fn one_command_starts_a_cluster_and_ends_it() {
    let mut cluster = Cluster::start(program(), 0);
    cluster.schedulers.clear();
    let folder = folder(&[("in", b"x\n" as &[u8])]);
    let mut command = cluster.command(&["cluster", "--executors", "2", "--cores", "1"]);
    let mut all =
        command.env("TMPDIR", folder.path()).stderr(Stdio::null()).stdout(Stdio::null()).spawn().unwrap();
    assert_eq!(cluster.printed(&["run", "word-count", &below(&folder, "in"), "--cluster"]), "x\t1\n");
    assert!(Command::new("kill").args(["-s", "INT", &all.id().to_string()]).status().unwrap().success());
    assert!(all.wait().unwrap().success());
    assert_eq!(names(folder.path()), ["in"]);
}
