//! Inputs and outputs in a bucket of the store. The results must equal those on a disk.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::process::Stdio;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use tempfile::TempDir;

use crate::bucket::{Bucket, Fault, disturb};
use crate::cluster::{Cluster, Gate, wait_for_output, wait_until};
use crate::data::{below, folder, names, with_partitions};

fn start() -> (Cluster, Bucket) {
    let mut cluster = Cluster::without_processes(env!("CARGO_BIN_EXE_quorate-compute").into());
    let bucket = Bucket::create(&mut cluster);
    (cluster, bucket)
}

/// Starts a scheduler and executors. Their `TMPDIR` is a path that cannot exist, so that they cannot exchange
/// data through a local temporary folder.
fn add_processes(cluster: &mut Cluster, scheduler_flags: &[&str], executors: usize) {
    cluster.variables.push(("TMPDIR", "/dev/null/none".into()));
    cluster.start_scheduler(scheduler_flags);
    for _ in 0..executors {
        cluster.add_executor(&["--allow-commands"]);
    }
}

/// Writes the same files below `s3://data/in` and into a local folder. Returns that folder.
fn put_both(bucket: &Bucket, files: &[(&str, &[u8])]) -> TempDir {
    let folder = folder(&[]);
    for (name, content) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
        bucket.put(&format!("in/{name}"), content);
    }
    folder
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(vec![], Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn parquet<T: quorate_dataset::Row>(values: Vec<T>) -> Vec<u8> {
    let folder = folder(&[]);
    with_partitions(1).parallelize(values).save_as_parquet(below(&folder, "out"), &["n"]).unwrap();
    fs::read(below(&folder, "out/part-00000.parquet")).unwrap()
}

/// Returns all lines, sorted, because their order in an output file depends on the shuffle.
fn sorted<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    let mut lines: Vec<&str> = texts.into_iter().flat_map(|text| text.lines()).collect();
    lines.sort_unstable();
    lines
}

#[test]
fn words_are_counted_from_a_bucket_into_a_bucket() {
    let (cluster, bucket) = start();
    let long: String = (0..20_000).map(|number| format!("line {} of a long text\n", number % 97)).collect();
    let files =
        [("a", long.as_bytes()), ("b.gz", &gzip("a rose\nis a rose")), ("empty", b""), ("ü %41+#.txt", b"x")];
    let folder = put_both(&bucket, &files);
    let count = |input: &str, output: &str| {
        cluster.printed(&["run", "word-count", input, "--partitions", "3", "--output", output])
    };
    count(&below(&folder, ""), &below(&folder, "out"));
    count("s3://data/in", "s3://data/out/wörds 100%/");
    let parts = names(&folder.path().join("out"));
    let expected: Vec<String> =
        parts.iter().map(|name| fs::read_to_string(folder.path().join("out").join(name)).unwrap()).collect();
    assert!(sorted(&expected).contains(&"line\t20000") && sorted(&expected).contains(&"rose\t2"));
    let found = bucket.texts("out");
    assert_eq!(sorted(found.values()), sorted(&expected));
    assert_eq!(
        bucket.names("out"),
        parts.iter().map(|name| format!("wörds 100%/{name}")).collect::<Vec<_>>()
    );
}

#[test]
fn a_large_object_is_read_in_pieces_and_written_in_parts() {
    let (cluster, bucket) = start();
    let text: String = (0..2000).map(|number| format!("{number:05}").repeat(2000) + "\n").collect();
    bucket.put("in", &text);
    let query = ["sql", "SELECT line FROM t", "--table", "t=s3://data/in", "--format", "csv"];
    cluster.printed(&[&query[..], &["--partitions", "1", "--output", "s3://data/out"]].concat());
    assert!(bucket.texts("out") == BTreeMap::from([("part-00000.csv".into(), format!("line\n{text}"))]));
}

#[test]
fn patterns_mean_what_they_mean_on_a_disk() {
    let (cluster, bucket) = start();
    let files = [
        "a.txt",
        "b.log",
        "_SUCCESS",
        ".keep",
        "[x]",
        "x",
        "d/c.txt",
        "d/e/f.txt",
        "d/_metadata",
        ".git/i.txt",
        "j/k/l",
    ];
    let lines = files.map(|name| format!("{name}\n"));
    let folder = put_both(&bucket, &std::array::from_fn::<_, 11, _>(|at| (files[at], lines[at].as_bytes())));
    let read = |root: &str, pattern: &str| {
        let output = cluster.run(&["run", "word-count", &format!("{root}/{pattern}")]);
        let error = String::from_utf8(output.stderr).unwrap().replace(root, "");
        (sorted([&String::from_utf8(output.stdout).unwrap()]).join(" "), error)
    };
    let patterns = [
        "", "d", "a.txt", "*", "*/", "?.*", "[ab].txt", "[x]", "*/c.txt", "*/e", "**/*.txt", "**", "j", "no*",
    ];
    for pattern in patterns {
        assert_eq!(
            read("s3://data/in", pattern),
            read(folder.path().to_str().unwrap(), pattern),
            "{pattern}"
        );
    }
    let other = put_both(&bucket, &[("p/_src=a/b", b"b\n" as &[u8]), ("q/_c", b"c\n"), ("q/d", b"d\n")]);
    for root in ["s3://data/in", other.path().to_str().unwrap()] {
        assert_eq!(read(root, "p").0, "b\t1");
        assert!(read(root, "q").1.contains("/q/_c has a hidden name"));
    }
    // The pattern matches the file twice, directly and through its folder, but the file is read once.
    for root in ["s3://data/in", folder.path().to_str().unwrap()] {
        assert_eq!(read(root, "j/**/*").0, "j/k/l\t1");
    }
}

#[test]
fn tables_are_read_in_one_process_and_on_a_cluster() {
    let (mut cluster, bucket) = start();
    let long: String = (0..40_000).map(|number| format!("{number};name {number}\n")).collect();
    let files = [
        ("csv/a.csv", format!("n;name\n{long}").into_bytes()),
        ("csv/b.csv.gz", gzip("name,n\nlast,5\n")),
        ("a.json", b"[{\"n\": 1}, {\"n\": 2}]".to_vec()),
        ("parquet/[a] 1%.parquet", parquet(vec![1i64, 2])),
        ("parquet/b.parquet", parquet(vec![0.5f64])),
    ];
    put_both(&bucket, &files.each_ref().map(|(name, content)| (*name, &content[..])));
    let external =
        "CREATE EXTERNAL TABLE t STORED AS CSV LOCATION 's3://data/in/csv/*.gz'; SELECT name FROM t";
    assert!(cluster.printed(&["sql", external, "--format", "csv"]).ends_with("name\nlast\n"));
    assert!(cluster.printed(&["schema", "s3://data/in/csv"]).contains("s3://data/in/csv/b.csv.gz: "));
    add_processes(&mut cluster, &["--folder", "s3://data/tmp"], 1);
    for (table, answer) in [("csv", "40001,799980005"), ("*.json", "2,3"), ("parquet", "3,3.5")] {
        let table = format!("t=s3://data/in/{table}");
        let query =
            ["sql", "SELECT count(*) AS rows, sum(n) AS sum FROM t", "--table", &table, "--format", "csv"];
        for place in [&["--partitions", "3"][..], &["--cluster", "--scratch", "s3://data/tmp"]] {
            assert_eq!(cluster.printed(&[&query[..], place].concat()), format!("rows,sum\n{answer}\n"));
        }
    }
    let keys = ["sql", "SELECT n, n + 1 FROM t", "--table", "t=s3://data/in/a.json", "--output-keys", "/n/"];
    cluster.printed(&[&keys[..], &["--cluster", "--scratch", "s3://data/tmp"]].concat());
    assert_eq!(cluster.store(&["get", "--prefix", "/n/"]), "/n/1\n2\n/n/2\n3\n");
    wait_until("nothing temporary is left", || bucket.names("tmp").is_empty());
}

#[test]
fn a_cluster_needs_no_common_folder() {
    let (mut cluster, bucket) = start();
    bucket.put("links", "a\tb\na\tc\nb\tc\nc\ta\nd\tc\n");
    // PageRank calls `persist` on its links, so the job needs temporary files.
    let job = ["run", "page-rank", "s3://data/links", "--rounds", "2", "--partitions", "3"];
    let expected = cluster.printed(&job);
    add_processes(&mut cluster, &[], 2);
    cluster.printed(&[&job[..], &["--cluster", "--output", "s3://data/out/ranks"]].concat());
    let found = bucket.texts("out");
    assert!(found.keys().all(|name| name.starts_with("ranks/part-")), "{found:?}");
    assert_eq!(sorted(found.values()), sorted([&expected]));
    assert!(!expected.is_empty());
}

/// While a job's task is blocked by the test, another writer creates a folder with the name of the job's
/// output. The job must then fail, and leave that folder as it is.
#[test]
fn an_output_is_hidden_until_the_end_and_replaces_nothing() {
    for fault in [None, Some(Fault::AnswersRenames("501 Not Implemented"))] {
        let (mut cluster, bucket) = start();
        if let Some(fault) = fault {
            disturb(&mut cluster, fault);
        }
        bucket.put("in", "a\nb\n");
        let gate = Gate::new();
        let job = ["mapreduce", "--input", "s3://data/in", "--map", "cat", "--reduce", &gate.command(0)];
        let job = [&job[..], &["--partitions", "1", "--output", "s3://data/out/x"]].concat();
        std::thread::scope(|scope| {
            let error = scope.spawn(|| cluster.error(&job));
            wait_until("the task waits", || gate.has(1, 0) || error.is_finished());
            let seen = bucket.names("out/x");
            bucket.put("out/x/other", "other");
            gate.open();
            assert!(error.join().unwrap().ends_with("cannot write s3://data/out/x: it exists already"));
            assert!(seen.is_empty());
        });
        assert_eq!(bucket.names("out"), ["x/other"]);
    }
}

/// Sets up the state that a scheduler leaves if it dies while publishing an output. One task has run twice,
/// and has left two files.
#[test]
fn the_next_scheduler_completes_an_output() {
    for is_copied in [false, true] {
        let (mut cluster, bucket) = start();
        cluster.variables.push(("QUORATE_COMPUTE_NO_SECRET", "true".into()));
        let mut expected = vec![("x/part-00000", "a\n"), ("x/part-00001", "b\n")];
        bucket.put("out/.x.partial/task-b", "b\n");
        bucket.put("out/.x.partial/task-b-again", "b\n");
        if is_copied {
            disturb(&mut cluster, Fault::AnswersRenames("501 Not Implemented"));
            bucket.put("out/.x.partial/task-a", "a\n");
            bucket.put("out/x/.started", ".x.partial");
            bucket.put("out/x/part-00000", "a\n");
            expected.extend([("x/.started", ".x.partial"), ("x/_SUCCESS", "")]);
        } else {
            bucket.put("out/.x.partial/complete/part-00000", "a\n");
        }
        add_processes(&mut cluster, &[], 0);
        let parts = json!([[0, "task-a", 1], [1, "task-b", 1]]);
        let files =
            json!({"folder": "s3://data/out/.x.partial", "parts": parts, "counters": {}, "lineage": ""});
        let record = json!({
            "name": "x", "parameters": null, "output": "s3://data/out/x", "build": "", "attempts": 1,
            "state": {"committing": files},
        });
        let expected: BTreeMap<String, String> =
            expected.into_iter().map(|(name, text)| (name.into(), text.into())).collect();
        // The loop's second iteration simulates a scheduler that died after publishing the output, but before
        // updating the job's record. It uses a new job id, because this scheduler remembers the first job.
        for key in ["/compute/jobs/x-1", "/compute/jobs/x-2"] {
            cluster.store(&["put", key, &record.to_string()]);
            let job = || cluster.store(&["get", key]);
            wait_until("the job ends", || !job().contains("committing"));
            assert!(job().contains("done"), "{}", job());
            assert_eq!(bucket.texts("out"), expected);
        }
    }
}

#[test]
fn a_rename_whose_answer_is_lost_has_succeeded() {
    let (mut cluster, bucket) = start();
    bucket.put("in", "a a\n");
    for (output, request) in [("one", "/part-00000?renameObject"), ("two", "/two/x/?renameObject")] {
        let has_occurred = disturb(&mut cluster, Fault::LosesAnswerTo(request));
        let path = format!("s3://data/{output}/x");
        cluster.printed(&["run", "word-count", "s3://data/in", "--partitions", "1", "--output", &path]);
        assert!(has_occurred.load(Ordering::SeqCst));
        assert_eq!(bucket.texts(output), BTreeMap::from([("x/part-00000".into(), "a\t2\n".into())]));
    }
}

#[test]
fn without_renames_an_output_is_read_only_with_its_mark() {
    let (mut cluster, bucket) = start();
    bucket.put("in", "a a\n");
    // Simulate a server that ignores the query string, and so answers a rename with 200 without renaming.
    disturb(&mut cluster, Fault::AnswersRenames("200 OK"));
    let query = ["sql", "SELECT line FROM t", "--format", "csv", "--partitions", "1", "--table"];
    cluster.printed(&[&query[..], &["t=s3://data/in", "--output", "s3://data/out/x"]].concat());
    assert_eq!(bucket.names("out"), ["x/.started", "x/_SUCCESS", "x/part-00000.csv"]);
    let tables = ["t=s3://data/out/x", "t=s3://data/out/x/*", "t=s3://data/out/*/part-*"];
    for table in tables {
        assert_eq!(cluster.printed(&[&query[..], &[table]].concat()), "line\na a\n");
    }
    bucket.delete("out/x/_SUCCESS");
    for table in tables {
        let error = cluster.error(&[&query[..], &[table]].concat());
        assert!(error.contains("s3://data/out/x is an output that is not complete"), "{error}");
    }
}

#[test]
fn errors_name_their_cause() {
    let (mut cluster, bucket) = start();
    bucket.put("in/a", "a\n");
    let check = |cluster: &Cluster, arguments: &[&str], cause: &str| {
        let error = cluster.error(&[&["run", "word-count"], arguments].concat());
        assert!(error.contains(cause), "{error}");
    };
    let endpoint = format!("http://127.0.0.1:{}", cluster.s3_port);
    check(&cluster, &["s3://none/in"], &format!("cannot read s3://none/in: {endpoint} has no such bucket"));
    check(&cluster, &["s3://data/none"], "no file matches s3://data/none");
    check(&cluster, &["s3://data/in//a"], "no parts that are empty");
    check(&cluster, &["s3://*/in"], "\"*\" is not a bucket name");
    check(&cluster, &["s3://data/in", "--scratch", "s3://data/tmp"], "--scratch must be a folder on a disk");
    for (output, cause) in [
        ("s3://none/out", "has no such bucket"),
        ("s3://data", "name a folder in the bucket"),
        ("s3://data/in", "cannot write s3://data/in: it exists already"),
        ("s3://data/in/a", "it exists already"),
    ] {
        check(&cluster, &["s3://data/in", "--output", output], cause);
    }
    check(&cluster, &["s3://data/in", "--output", "s3://data/in/", "--cluster"], "it exists already");
    // A failed job leaves no files, although some of its tasks may have written theirs.
    let job = ["mapreduce", "--input", "s3://data/in", "--map", "cat", "--reduce", "exit 3"];
    cluster.error(&[&job[..], &["--output", "s3://data/in/out"]].concat());
    assert_eq!(bucket.names("in"), ["a"]);
    for (name, value, cause) in [
        (
            "AWS_SECRET_ACCESS_KEY",
            "wrong",
            "refuses the secret of the key quorate: check AWS_SECRET_ACCESS_KEY",
        ),
        ("AWS_ACCESS_KEY_ID", "wrong", "does not know the key wrong: check AWS_ACCESS_KEY_ID"),
        ("AWS_ACCESS_KEY_ID", "", "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
    ] {
        cluster.variables.push((name, value.into()));
        check(&cluster, &["s3://data/in"], cause);
        check(&cluster, &["/dev/null", "--output", "s3://data/out"], cause);
    }
}

/// Covers a race. The scheduler writes that a job is done, and its watch may report that change before the
/// write has returned. The job's temporary files must still be removed.
#[test]
fn jobs_that_write_keys_leave_no_files() {
    let (mut cluster, bucket) = start();
    add_processes(&mut cluster, &[], 1);
    for round in 0..10 {
        let job = ["sql", "SELECT 1, 2", "--output-keys", &format!("/{round}/"), "--partitions", "1"];
        cluster.printed(&[&job[..], &["--cluster", "--scratch", "s3://data/tmp"]].concat());
    }
    wait_until("nothing temporary is left", || bucket.names("tmp").is_empty());
}

#[test]
fn odd_keys_fail_only_a_job_that_should_read_them() {
    let (cluster, bucket) = start();
    for key in ["m/a.csv", "dbl/a.csv", "deep/a.csv", "deep/y=1/b.csv"] {
        bucket.put(key, "x\n1\n");
    }
    ["m/sub_%24folder%24", "deep/y=1", "dbl//b.csv", "dbl/tab%09.log"]
        .into_iter()
        .for_each(|key| bucket.put_odd(key));
    let error = cluster.error(&["sql", "SELECT sum(x) FROM t", "--table", "t=s3://data/dbl"]);
    assert!(error.contains("s3://data/dbl/") && error.contains("is not a valid path"), "{error}");
    for (pattern, sum) in [("m", 1), ("dbl/a*.csv", 1), ("deep", 2)] {
        let table = format!("t=s3://data/{pattern}");
        let output = cluster.run(&["sql", "SELECT sum(x) AS x FROM t", "--table", &table, "--format", "csv"]);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(String::from_utf8_lossy(&output.stdout), format!("x\n{sum}\n"), "{errors}");
        assert!(errors.is_empty(), "{errors}");
    }
}

#[test]
fn one_file_is_written_with_and_without_renames() {
    for fault in [
        None,
        Some(Fault::AnswersRenames("501 Not Implemented")),
        Some(Fault::LosesAnswerTo("a.csv?renameObject")),
    ] {
        let (mut cluster, bucket) = start();
        fault.map(|fault| disturb(&mut cluster, fault));
        let job = ["sql", "SELECT 1 AS x", "--output", "s3://data/out/a.csv"];
        cluster.printed(&job);
        assert!(cluster.error(&job).contains("it exists already"));
        assert!(
            cluster.error(&["sql", "COPY (SELECT 2) TO 's3://data/out/a.csv'"]).contains("it exists already")
        );
        assert_eq!(bucket.texts("out"), BTreeMap::from([("a.csv".into(), "x\n1\n".into())]));
    }
}

#[test]
fn copy_writes_files_and_folders_with_and_without_renames() {
    for fault in [None, Some(Fault::AnswersRenames("501 Not Implemented"))] {
        let (mut cluster, bucket) = start();
        fault.map(|fault| disturb(&mut cluster, fault));
        let script = "COPY (SELECT 1 AS x) TO 's3://data/one/a.csv'; \
            COPY (SELECT 2 AS x) TO 's3://data/one/a.csv' OPTIONS ('overwrite' 'true'); \
            COPY (SELECT 1 AS x, 1 AS y) TO 's3://data/all/' STORED AS CSV PARTITIONED BY (y); \
            COPY (SELECT 2 AS x, 2 AS y) TO 's3://data/all/' STORED AS CSV PARTITIONED BY (y) OPTIONS ('append' 'true')";
        cluster.printed(&["sql", script]);
        assert_eq!(bucket.texts("one"), BTreeMap::from([("a.csv".into(), "x\n2\n".into())]));
        let query = ["sql", "SELECT sum(x * y) AS s FROM t", "--table", "t=s3://data/all", "--format", "csv"];
        assert_eq!(cluster.printed(&query), "s\n5\n");
    }
}

#[test]
fn a_job_does_not_read_two_versions_of_an_object() {
    let (mut cluster, bucket) = start();
    add_processes(&mut cluster, &[], 1);
    bucket.put("in", "old\n".repeat(1000));
    let gate = Gate::new();
    let mut job = cluster.command(&["mapreduce", "--cluster", "--input", "s3://data/in", "--reduce", "cat"]);
    job.args(["--split-files", "--partitions", "2", "--output", "s3://data/out", "--map", &gate.command(0)]);
    let client = job.stderr(Stdio::piped()).spawn().unwrap();
    // The executor runs one task at a time.
    wait_until("the first task has read its half", || gate.has(1, 0));
    bucket.put("in", "new\n".repeat(1000));
    gate.open();
    let errors = String::from_utf8(wait_for_output(client).stderr).unwrap();
    assert!(errors.contains("s3://data/in: it was changed while it was read"), "{errors}");
}

#[test]
fn a_copy_that_fails_after_its_200_fails_the_job() {
    let (mut cluster, bucket) = start();
    bucket.put("in", "a\n");
    disturb(&mut cluster, Fault::FailsCopies);
    let error = cluster.error(&["run", "word-count", "s3://data/in", "--output", "s3://data/out"]);
    assert!(error.contains("the server has not made the copy"), "{error}");
    assert_eq!(bucket.names("out"), [".started"]);
}

#[test]
fn a_server_that_ignores_conditions_gets_no_output() {
    let (mut cluster, bucket) = start();
    disturb(&mut cluster, Fault::IgnoresConditions);
    for output in ["s3://data/out/a", "s3://data/out/a.csv"] {
        let error = cluster.error(&["sql", "SELECT 1", "--output", output]);
        assert!(error.contains("ignores If-None-Match"), "{error}");
    }
    assert!(bucket.names("out").iter().all(|name| name.starts_with('.')));
}

#[test]
fn one_object_needs_no_right_to_list() {
    let (mut cluster, bucket) = start();
    bucket.put("in/a", "a\n");
    disturb(&mut cluster, Fault::DeniesListings);
    assert_eq!(cluster.printed(&["run", "word-count", "s3://data/in/a"]), "a\t1\n");
    assert!(cluster.error(&["run", "word-count", "s3://data/in"]).contains("AccessDenied"));
}

#[test]
fn a_busy_server_is_waited_for() {
    let (mut cluster, bucket) = start();
    bucket.put("in", "a\n");
    let has_occurred = disturb(&mut cluster, Fault::IsBusyUntil(Instant::now() + Duration::from_secs(20)));
    assert_eq!(cluster.printed(&["run", "word-count", "s3://data/in"]), "a\t1\n");
    assert!(has_occurred.load(Ordering::SeqCst));
}
