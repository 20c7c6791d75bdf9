//! A cluster with a secret refuses clients that lack it.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use ballista_core::client::BallistaClient;
use ballista_core::serde::protobuf::PollWorkParams;
use ballista_core::serde::protobuf::scheduler_grpc_client::SchedulerGrpcClient;
use ballista_core::serde::scheduler::PartitionId;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, Gate, Process, wait_until};
use crate::data::names;
use crate::shell::Shell;

const VARIABLE: &str = "QUORATE_COMPUTE_SECRET_FILE";

fn files() -> Shell {
    Shell::new(&[
        ("ours", "the secret of this cluster\n"),
        ("other", "the secret of another one"),
        ("short", "1234"),
        ("in", "a b a\n"),
    ])
}

fn path(files: &Shell, name: &str) -> String {
    files.path(name).to_str().unwrap().to_owned()
}

/// Starts a cluster. If `secret` names a file, the scheduler and the executors get it. Clients that the test
/// starts later do not inherit it.
fn start(secret: Option<String>, executors: usize) -> Cluster {
    let mut cluster = Cluster::without_processes(env!("CARGO_BIN_EXE_quorate-compute").into());
    cluster.variables.extend(secret.map(|path| (VARIABLE, path)));
    cluster.add_scheduler();
    (0..executors).for_each(|_| cluster.add_executor(&["--allow-commands"]));
    cluster.variables.clear();
    cluster
}

#[test]
fn only_who_has_the_secret_submits_a_job() {
    let files = files();
    let (ours, other, input) = (path(&files, "ours"), path(&files, "other"), path(&files, "in"));
    let cluster = start(Some(ours.clone()), 2);
    let map = format!("echo >>{}; tr ' ' '\\n'", path(&files, "runs"));
    let job = [
        "mapreduce",
        "--cluster",
        "--input",
        &input,
        "--map",
        &map,
        "--reduce",
        "wc -l",
        "--partitions",
        "1",
    ];
    for flags in [&[][..], &["--secret-file", &other]] {
        let error = cluster.error(&[&job[..], flags].concat());
        assert!(error.contains("only jobs of clients that have its secret"), "{error}");
    }
    assert!(!files.path("runs").exists());
    assert_eq!(cluster.printed(&[&job[..], &["--secret-file", &ours]].concat()).trim(), "3");
    // This job has a shuffle, so the executors must also connect to each other with the secret.
    let count = ["run", "word-count", &input, "--cluster", "--partitions", "6", "--secret-file", &ours];
    assert_eq!(cluster.printed(&count), "a\t2\nb\t1\n");
    assert!(
        cluster
            .error(&[&job[..], &["--secret-file", &path(&files, "short")]].concat())
            .contains("at least 16 bytes")
    );

    // A replay attack: write back the signed record that the client submitted. The job must not run again.
    let key = "/compute/jobs/mapreduce-3";
    let stored: Value = serde_json::from_str(&cluster.store(&["get", key, "--write-out", "json"])).unwrap();
    let submitted = (stored["kvs"][0]["create_revision"].as_i64().unwrap() + 1).to_string();
    let queued = cluster.store(&["get", key, "--rev", &submitted, "--print-value-only"]);
    assert!(queued.contains("queued") && queued.contains("signature"), "{queued}");
    cluster.store(&["del", key]);
    for _ in 0..2 {
        cluster.store(&["put", key, queued.trim_end()]);
        wait_until("the copy is refused", || cluster.store(&["get", key]).contains("only jobs of clients"));
    }
    assert_eq!(files.read("runs"), "\n");
}

#[test]
fn a_job_does_not_run_in_another_store_with_the_same_cluster_id() {
    const KEY: &str = "/compute/jobs/sql-1";
    let mut cluster = Cluster::without_processes(env!("CARGO_BIN_EXE_quorate-compute").into());
    let stored = |cluster: &Cluster| {
        let answer: Value =
            serde_json::from_str(&cluster.store(&["get", KEY, "--write-out", "json"])).unwrap();
        (answer["header"]["cluster_id"].clone(), answer["kvs"].clone())
    };
    let files = files();
    let mut command = cluster.command(&["sql", "SELECT 1", "--cluster", "--output", &path(&files, "out")]);
    let client = Process(command.stderr(Stdio::null()).spawn().unwrap());
    wait_until("the job is signed", || cluster.store(&["get", KEY]).contains("signature"));
    drop(client);
    let original = stored(&cluster);
    let value = cluster.store(&["get", KEY, "--print-value-only"]);

    cluster.replace_store();
    for _ in 0..2 {
        cluster.store(&["put", KEY, value.trim_end()]);
    }
    assert_eq!(stored(&cluster), original);
    cluster.add_scheduler();
    cluster.add_executor(&[]);
    let has_ended = |jobs: String| jobs.contains("done") || jobs.contains("failed");
    wait_until("the job has ended", || has_ended(cluster.printed(&["jobs"])));
    let jobs = cluster.printed(&["jobs"]);
    assert!(jobs.contains("only jobs of clients that have its secret"), "{jobs}");
}

/// Without the secret, asks the scheduler for work and an executor for a shuffle file. Returns both answers.
fn ask_as_stranger(cluster: &Cluster) -> [String; 2] {
    let address = cluster.store(&["get", "--prefix", "/compute/scheduler", "--print-value-only"]);
    let scheduler = format!("http://127.0.0.1:{}", serde_json::from_str::<Value>(&address).unwrap()["port"]);
    let executor = cluster.port(0).parse().unwrap();
    let work = async {
        let mut client = SchedulerGrpcClient::connect(scheduler).await.map_err(|error| error.to_string())?;
        client.poll_work(PollWorkParams::default()).await.map(drop).map_err(|status| status.to_string())
    };
    let data = async {
        let mut client =
            BallistaClient::try_new("127.0.0.1", executor, 1 << 20, false, None, 1, 0, 0, 0).await?;
        let partition = PartitionId { job_id: "job".to_owned().into(), stage_id: 1, partition_id: 0 };
        client.fetch_partition("executor", &partition, None, Default::default(), true).await.map(drop)
    };
    Runtime::new().unwrap().block_on(async { [work.await.unwrap_err(), data.await.unwrap_err().to_string()] })
}

#[test]
fn the_ports_answer_no_stranger() {
    // If the cluster has no secret, both requests reach their services, which reject them as invalid.
    let [work, data] =
        ask_as_stranger(&Cluster::without_secret(env!("CARGO_BIN_EXE_quorate-compute").into(), 1));
    assert!(work.contains("metadata") && data.contains("No such file"), "{work}\n{data}");
    let files = files();
    let mut cluster = start(Some(path(&files, "ours")), 1);
    let [work, data] = ask_as_stranger(&cluster);
    assert!(!work.contains("metadata") && !data.contains("No such file"), "{work}\n{data}");
    for flags in [&[][..], &["--secret-file", &path(&files, "other")]] {
        let log = cluster.start_executor(flags);
        wait_until("the executor says why it does not serve", || {
            cluster.says(&log, "do not have the same --secret-file")
        });
    }
    assert_eq!(
        cluster.store(&["get", "--prefix", "/compute/executors/", "--keys-only"]).split_whitespace().count(),
        1
    );
}

#[test]
fn by_default_a_cluster_serves_only_its_own_user() {
    let files = files();
    let mut cluster = start(None, 1);
    let [work, data] = ask_as_stranger(&cluster);
    assert!(!work.contains("metadata") && !data.contains("No such file"), "{work}\n{data}");
    let job = ["sql", "SELECT 1", "--cluster"];
    assert_eq!(cluster.printed(&job), "1\n");
    cluster.variables.push(("XDG_STATE_HOME", path(&files, "stranger")));
    for flags in [&[][..], &["--no-secret"]] {
        assert!(
            cluster.error(&[&job[..], flags].concat()).contains("only jobs of clients that have its secret")
        );
    }
    let file = files.path("stranger/quorate/compute-secret").metadata().unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
}

#[test]
fn a_server_without_logins_answers_only_its_own_user() {
    const NOBODY: u32 = 65534;
    let curl = |user: Option<u32>, arguments: &[&str]| {
        let mut command = Command::new("/usr/bin/curl");
        command.args(["--disable", "--noproxy", "*", "--silent"]).args(arguments).current_dir("/");
        if let Some(user) = user {
            command.uid(user);
        }
        command.output().map(|output| String::from_utf8_lossy(&output.stdout).into_owned())
    };
    if curl(Some(NOBODY), &["--version"]).is_err() {
        return crate::skip::skip("only root can run curl as another user");
    }
    let mut server = Command::new(env!("CARGO_BIN_EXE_quorate-compute"));
    let mut server = server.args(["serve", "--port", "0"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(server.stdout.take().unwrap());
    let _server = Process(server);
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    let address = line.trim_end().split_once("grpc://").unwrap().1;
    let url = format!("http://{address}/arrow.flight.protocol.FlightService/ListActions");
    let call = ["--http2-prior-knowledge", "--head", "--header", "content-type: application/grpc", &url];
    let [own, other] = [None, Some(NOBODY)].map(|user| curl(user, &call).unwrap());
    assert!(own.contains("grpc-status") && !own.contains("--users-file"), "{own}");
    assert!(other.contains("grpc-status: 7") && other.contains("--users-file"), "{other}");
}

#[test]
fn beyond_loopback_a_secret_is_required() {
    let files = files();
    for role in ["scheduler", "executor"] {
        // The missing certificate ends a process that is not refused, before it listens or connects.
        let is_refused = |flags: &[&str]| {
            let said = files.run(&[&[role, "--cacert", "missing"], flags].concat());
            assert_ne!(
                said.errors.contains("give --secret-file"),
                said.errors.contains("missing"),
                "{said:?}"
            );
            said.errors.contains("give --secret-file")
        };
        let store = ["--endpoints", "http://0.0.0.0:1"];
        assert!(is_refused(&["--host", "0.0.0.0"]) && is_refused(&store));
        assert!(!is_refused(&[]) && !is_refused(&["--host", "0.0.0.0", "--secret-file", "ours"]));
        assert!(!is_refused(&[&store[..], &["--user", "ada:password"]].concat()));
    }
}

#[test]
fn the_temporary_folders_of_a_job_are_private_and_those_of_a_killed_client_are_removed() {
    let files = files();
    files.write("scratch/other", "");
    let scratch = path(&files, "scratch");
    let mut cluster = Cluster::without_processes(env!("CARGO_BIN_EXE_quorate-compute").into());
    cluster.start_scheduler(&["--folder", &scratch]);
    cluster.add_executor(&["--allow-commands"]);
    let gate = Gate::new();
    let input = path(&files, "in");
    let job =
        ["mapreduce", "--cluster", "--input", &input, "--reduce", "cat", "--scratch", &scratch, "--map"];
    let mut client = cluster.command(&job).arg(gate.command(0)).stderr(Stdio::null()).spawn().unwrap();
    wait_until("the job runs", || gate.has(1, 0));
    client.kill().and_then(|()| client.wait()).unwrap();
    let folders = || Vec::from_iter(names(scratch.as_ref()).into_iter().filter(|name| name != "other"));
    assert_eq!(folders().len(), 2);
    for name in folders() {
        let mode = files.path("scratch").join(&name).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }
    gate.open();
    wait_until("the job is done", || cluster.printed(&["jobs"]).contains("done"));
    assert_eq!(cluster.printed(&[&job[..], &["cat"]].concat()), "a b a\n");
    assert_eq!(folders(), [""; 0]);
}
