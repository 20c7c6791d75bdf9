//! Compares Quorate's client commands with etcdctl's. Against servers in the same state, the same requests
//! must give the same output.
//!
//! The tests look for etcdctl in `$ETCDCTL_BIN` (paths separated by colons), for etcd in `$ETCD_BIN`, and for
//! both on PATH. If a program is missing, they print a note and skip the comparisons that need it. Ids, ports
//! and times are masked before outputs are compared.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use quorate_harness::cluster::{Cluster, bare};
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::ports::free_pairs;
use quorate_harness::{TIMEOUT, wait_until};
use rustix::process::Signal;

use crate::common::{Process, ok, program, quorate, refused, run, start};
use crate::tls::office::Office;

/// A command, and its standard input. In a command, `LEASE` stands for the id of the lease that was granted
/// last.
type Step = (&'static str, &'static str);

/// Client commands that test keys, leases and maintenance.
const DATA: &[Step] = &[
    ("put k1 v1", ""),
    ("put k1 v2 --prev-kv", ""),
    ("put k2", "from\ninput"),
    ("get k1", ""),
    ("get k1 --hex", ""),
    ("get k --prefix --keys-only", ""),
    ("get k --prefix --order=DESCEND --sort-by=VERSION", ""),
    ("get k1 k2", ""),
    ("get k1 --from-key --limit=1", ""),
    ("get k1 --rev=2 --consistency=s", ""),
    ("get none", ""),
    ("get k1 --rev=1000", ""),
    ("put '' x", ""),
    (
        "txn",
        "val(\"k1\") = \"v2\"\nmod(\"k1\") > \"1\"\n\nput k3 \"a b\"\nget k1\ndel none --prev-kv\n\nget k2\n\n",
    ),
    ("txn", "ver(\"k1\") = \"0\"\n\nget k1\n\nget k2\ndel k3 --prev-kv\n\n"),
    ("txn", "\nput a 1\nput a 2\n\n\n"),
    ("del k1 --prev-kv", ""),
    ("del k --prefix", ""),
    ("del none", ""),
    // Compare the hash before any lease exists: lease ids are random, so the hashes would differ later.
    ("endpoint hashkv", ""),
    ("lease grant 100", ""),
    ("put kl x --lease=LEASE", ""),
    ("lease timetolive LEASE", ""),
    ("lease timetolive LEASE --keys", ""),
    ("lease keep-alive LEASE --once", ""),
    ("lease list", ""),
    ("lease revoke LEASE", ""),
    ("lease timetolive LEASE", ""),
    ("lease revoke LEASE", ""),
    ("compaction 3", ""),
    ("compaction 3", ""),
    ("get k1 --rev=2", ""),
    ("member list", ""),
    ("member remove 1234", ""),
    ("move-leader 1234", ""),
    ("endpoint health", ""),
    ("alarm list", ""),
    ("alarm disarm", ""),
    ("defrag", ""),
    ("lock a echo held", ""),
    ("lock a false", ""),
];

/// Client commands that manage users and roles, enable authentication, use passwords, and disable
/// authentication again.
const ACCESS: &[Step] = &[
    ("user add ann:secret", ""),
    ("user add ann:secret", ""),
    ("user add bob --interactive=false", "secret\n"),
    ("user add cert --no-password", ""),
    ("user list", ""),
    ("user passwd bob --interactive=false", "other\n"),
    ("role add r", ""),
    ("role grant-permission r readwrite a c", ""),
    ("role grant-permission r read p --prefix", ""),
    ("role grant-permission r write q --from-key", ""),
    ("role grant-permission r write w", ""),
    ("role get r", ""),
    ("role get none", ""),
    ("role list", ""),
    ("user grant-role ann r", ""),
    ("user get ann", ""),
    ("role revoke-permission r a c", ""),
    ("role revoke-permission r w", ""),
    ("role revoke-permission r w", ""),
    ("auth status", ""),
    ("auth enable", ""),
    ("user add root:root", ""),
    ("auth enable", ""),
    ("get p", ""),
    ("get p --user=ann:secret", ""),
    ("get a --user=ann:secret", ""),
    ("get p --user=ann:wrong", ""),
    ("put q1 x --user=ann --password=secret", ""),
    ("auth status --user=root:root", ""),
    ("user delete ann --user=root:root", ""),
    ("user revoke-role root root --user=root:root", ""),
    ("auth disable --user=root:root", ""),
    ("user revoke-role root root", ""),
    ("user delete root", ""),
    ("role delete r", ""),
];

/// One side of a comparison: a client program, and the server that only this client uses.
struct Side {
    program: PathBuf,
    endpoint: String,
    /// The CA certificate for verifying the server, if the endpoint uses HTTPS.
    authority: Option<PathBuf>,
    lease: String,
}

impl Side {
    /// Runs one client command with its standard input. Returns standard output, or the error message of a
    /// failure.
    fn step(&mut self, (line, input): Step, format: &str) -> Result<String, String> {
        let mut command = bare(&self.program);
        command.env("ETCDCTL_API", "3").args(["--endpoints", self.endpoint.trim_start_matches("http://")]);
        if let Some(authority) = &self.authority {
            command.env("ETCDCTL_CACERT", authority);
        }
        command.args(line.split(' ').map(|word| word.replace("LEASE", &self.lease).replace("''", "")));
        // `lock` gets no `-w` flag, because it would pass the flag on to the command that it runs.
        if !line.starts_with("lock") {
            command.args(["-w", format]);
        }
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = child.expect("the client starts");
        // A command that reads no input may have exited already.
        let _ = child.stdin.take().expect("a pipe").write_all(input.as_bytes());
        let output = child.wait_with_output().expect("the client runs");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        if !output.status.success() {
            return Err(text(output.stderr));
        }
        let mut out = text(output.stdout);
        // etcdctl 3.4 prints the result of `endpoint health` on standard error.
        if out.is_empty() && line == "endpoint health" {
            out = text(output.stderr);
        }
        if line.starts_with("lease grant") {
            self.lease = match out.split_once("\"ID\"") {
                Some((_, rest)) => {
                    let digits = rest.trim_start_matches([' ', ':']);
                    let digits: String = digits.chars().take_while(char::is_ascii_digit).collect();
                    format!("{:016x}", digits.parse::<i64>().expect("an id"))
                }
                None => out.split(' ').nth(1).expect("an id").to_owned(),
            };
        }
        Ok(self.mask(&out))
    }

    /// Masks the values that differ between two servers with the same data: ids, ports and times.
    fn mask(&self, text: &str) -> String {
        let port = self.endpoint.rsplit(':').next().expect("a port");
        let peer = (port.parse::<u16>().expect("a port") + 1).to_string();
        let text = text.replace("µs", "us");
        let mut out = String::new();
        let mut rest = text.as_str();
        while let Some(first) = rest.chars().next() {
            let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '.').unwrap_or(rest.len());
            let (word, after) = rest.split_at(end.max(first.len_utf8()));
            let is_id = word.len() >= 12 && word.chars().all(|c| c.is_ascii_hexdigit());
            // Times in whole seconds are not masked, because they are lease TTLs.
            let is_seconds = word.contains('.') && word.ends_with('s');
            let is_time = word.starts_with(|c: char| c.is_ascii_digit())
                && (word.ends_with("ms") || word.ends_with("us") || is_seconds);
            out.push_str(if is_id {
                "ID"
            } else if is_time {
                "TIME"
            } else {
                word
            });
            rest = after;
        }
        // Ports are masked after ids, because an id may contain the digits of a port.
        let out = out.replace(&format!(":{port}"), ":PORT").replace(&format!(":{peer}"), ":PEER");
        // Each server is a cluster of one member. Mask the member's name and first term, which differ.
        let out = out.replace("default", "m0").replace("\"raft_term\":2", "\"raft_term\":1");
        // Mask the remaining time of a lease of 100 seconds, with a margin for a busy machine.
        (60..100).fold(out, |out, left| {
            let out = out.replace(&format!("remaining({left}s)"), "remaining(100s)");
            let out = out.replace(&format!("\"TTL\" : {left}\n"), "\"TTL\" : 100\n");
            out.replace(&format!("\"ttl\":{left}"), "\"ttl\":100")
        })
    }
}

/// Runs the commands in `steps` with two clients, each against a server of its own, and compares their
/// outputs.
fn compare(
    authority: Option<&Path>,
    clients: [&Path; 2],
    servers: [String; 2],
    steps: &[Step],
    format: &str,
) {
    let side = |program: &Path, endpoint| Side {
        program: program.into(),
        endpoint,
        authority: authority.map(Path::to_owned),
        lease: String::new(),
    };
    let [theirs, ours] = servers;
    let (mut theirs, mut ours) = (side(clients[0], theirs), side(clients[1], ours));
    let mut differences = Vec::new();
    for &step in steps {
        let (due, got) = (theirs.step(step, format), ours.step(step, format));
        if !is_same(&due, &got, format) {
            differences.push(format!("{}\netcd {due:?}\nours {got:?}\n", step.0));
        }
    }
    assert!(differences.is_empty(), "{} as {format}:\n{}", clients[0].display(), differences.join("\n"));
}

fn is_same(due: &Result<String, String>, got: &Result<String, String>, format: &str) -> bool {
    match (due, got) {
        // An older etcdctl prints its help for a command that it does not have. An older etcd answers
        // "unknown method" to a call that it does not have.
        (Ok(due), _) if due.starts_with("NAME:\n") => true,
        (Err(due), Ok(_)) if due.contains("unknown method") => true,
        // Some etcdctl commands do not support `-w fields`, and one of them crashes on it.
        (Err(due), Ok(_))
            if due.contains("not supported as output format") || due.contains("nil pointer") =>
        {
            true
        }
        (Ok(due), Ok(_)) if format == "fields" && !due.starts_with('"') => true,
        (Ok(due), Ok(got)) if due == got => true,
        (Ok(due), Ok(got)) => {
            // etcdctl 3.4 has other names for the parts of a transaction.
            let names = [("ResponseRange", "response_range"), ("ResponsePut", "response_put")];
            let due = names.iter().fold(due.clone(), |due, (old, new)| due.replace(old, new));
            let due = due.replace("ResponseDeleteRange", "response_delete_range");
            // etcdctl 3.4 and 3.5 do not print `hash_revision`.
            let got = match got.split_once(",\"hash_revision\":") {
                Some((known, _)) => format!("{known}}}}}]\n"),
                None => got.clone(),
            };
            // Some commands of etcdctl lack JSON output.
            due == got || (format == "json" && !due.starts_with(['{', '[']) && got.starts_with('{'))
        }
        (Err(due), Err(got)) => {
            let text = due.trim_end().lines().last().and_then(|line| line.split_once("etcdserver: "));
            text.is_none_or(|(_, text)| got.contains(text.trim_end_matches(')')))
        }
        _ => false,
    }
}

pub fn etcdctls() -> Vec<PathBuf> {
    let named = std::env::var_os("ETCDCTL_BIN").unwrap_or_else(|| "etcdctl".into());
    let works = |program: &PathBuf| bare(program).arg("version").env("ETCDCTL_API", "3").output().is_ok();
    let found: Vec<PathBuf> = std::env::split_paths(&named).filter(works).collect();
    if found.is_empty() {
        quorate_harness::skip("etcdctl is not installed");
    }
    found
}

/// Starts a client command that connects to the first member, and does not wait for it to exit.
fn begin(cluster: &Cluster, words: &[&str]) -> Process {
    Process::start(quorate().args(["--endpoints", &cluster.endpoint(0)]).args(words))
}

#[test]
fn a_lock_passes_from_holder_to_holder_with_a_rising_revision() {
    let one = start(1);
    let holder = |process: &Process| {
        wait_until!(process.output().lines().count() >= 2, TIMEOUT, "{}", process.everything());
        let output = process.output();
        let mut lines = output.lines();
        let key = lines.next().expect("a key").to_owned();
        (key, lines.next().and_then(|line| line.parse::<i64>().ok()).expect("a revision"))
    };
    let mut first = begin(&one, &["lock", "backup"]);
    first.prints("\n");
    let mut second = begin(
        &one,
        &["lock", "backup", "--", "sh", "-c", "echo $ETCD_LOCK_KEY; echo $ETCD_LOCK_REV; exit 7"],
    );
    // Waiters get the lock in the order in which their keys were created.
    let begun = std::time::Instant::now();
    while one.ok(0, &["get", "backup/", "--prefix", "--keys-only"]).matches("backup/").count() < 2 {
        assert!(begun.elapsed().as_secs() < 20, "the second does not queue up: {}", second.everything());
    }
    let mut third = begin(&one, &["lock", "backup"]);
    std::thread::sleep(std::time::Duration::from_millis(500));
    assert_eq!((second.output(), third.output()), (String::new(), String::new()), "two hold the lock");
    first.stop(Signal::INT);
    assert_eq!(second.ends().code(), Some(7), "the exit code is the command's: {}", second.everything());
    third.prints("\n");
    let (first, second, last) = (holder(&first), holder(&second), holder(&third));
    assert!(first.0.starts_with("backup/") && first.0 != second.0, "{first:?} {second:?}");
    assert!(first.1 < second.1 && second.1 < last.1, "{first:?} {second:?} {last:?}");

    // A holder that is killed cannot release the lock. It loses the lock when its lease expires.
    third.signal(Signal::KILL);
    begin(&one, &["lock", "backup", "--ttl", "30", "true"]).ends_with(0, &[]);
    assert_eq!(one.ok(0, &["get", "backup/", "--prefix"]), "");
}

#[test]
fn an_election_is_observed() {
    let one = start(1);
    let mut observer = begin(&one, &["elect", "-l", "boss"]);
    let mut ann = begin(&one, &["elect", "boss", "ann"]);
    ann.prints("\nann\n");
    observer.prints("\nann\n");
    let mut bob = begin(&one, &["elect", "boss", "bob"]);
    std::thread::sleep(std::time::Duration::from_millis(300));
    assert_eq!(bob.output(), "", "two lead");
    ann.stop(Signal::TERM);
    bob.prints("\nbob\n");
    observer.prints("\nbob\n");
    assert_eq!(observer.output(), format!("{}{}", ann.output(), bob.output()));
}

/// etcdctl and `quorate lock` name their lock keys in the same way, so they exclude each other.
#[test]
fn a_lock_is_shared_with_etcdctl() {
    let Some(etcdctl) = etcdctls().pop() else { return };
    let one = start(1);
    let mut theirs = bare(&etcdctl);
    theirs.env("ETCDCTL_API", "3").args(["--endpoints", &one.endpoint(0), "lock", "backup"]);
    let mut theirs = Process::start(&mut theirs);
    theirs.prints("backup/");
    let mut ours = begin(&one, &["lock", "backup"]);
    std::thread::sleep(std::time::Duration::from_millis(300));
    assert_eq!(ours.output(), "", "both hold the lock");
    theirs.signal(Signal::INT);
    theirs.ends();
    ours.prints("backup/");
}

#[test]
fn a_watch_runs_commands() {
    let one = start(1);
    let at = ["--endpoints", &one.endpoint(0)];
    ok(&[&["put", "k", "a \"b\""][..], &at].concat());
    ok(&[&["del", "k"][..], &at].concat());
    let mut watch = begin(
        &one,
        &[
            "watch",
            "k",
            "--rev",
            "2",
            "--",
            "sh",
            "-c",
            "echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE",
        ],
    );
    watch.prints("\"PUT\" \"k\" \"a \\\"b\\\"\"\n\"DELETE\" \"k\" \"\"\n");
}

#[test]
fn exit_codes_tell_scripts_what_to_do() {
    let one = start(1);
    let at = ["--endpoints", &one.endpoint(0)];
    let with = |words: &[&str], code| refused(&[words, &at[..]].concat(), code);
    assert!(with(&["get", "a", "--rev", "1000"], 1).contains("future revision"));
    assert!(with(&["get"], 2).contains("Usage"));
    assert!(with(&["check", "perf"], 2).contains("quorate bench put"));
    one.hang(0, true);
    assert!(with(&["put", "a", "b", "--command-timeout", "2s"], 4).contains("may have happened"));
    assert!(with(&["get", "a", "--command-timeout", "2s"], 1).contains("--command-timeout"));
    one.hang(0, false);
    let free = quorate_harness::ports::free_pairs(1).to_string();
    let nobody = format!("127.0.0.1:{free}");
    assert!(refused(&["put", "a", "b", "--endpoints", &nobody], 3).contains(&nobody));
}

/// The client takes a password from a file, from an environment variable, or from `--user`.
#[test]
fn passwords_come_from_files_and_variables() {
    let Some(binary) = etcd::find().pop() else { return };
    let etcd = Etcd::start(&binary);
    let directory = tempfile::tempdir().expect("directory");
    let file = directory.path().join("password");
    std::fs::write(&file, "geheim\n").expect("written");
    let at = ["--endpoints", &etcd.endpoint()];
    ok(&[&["user", "add", "root:geheim"][..], &at].concat());
    ok(&[&["auth", "enable"][..], &at].concat());
    let said = refused(&[&["get", "a"][..], &at].concat(), 1);
    assert!(said.contains("--user"), "{said}");
    let file = file.to_str().expect("text");
    ok(&[&["put", "a", "b", "--user", "root", "--password-file", file][..], &at].concat());
    let output = quorate()
        .args(["get", "a"])
        .args(at)
        .envs([("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", "geheim")])
        .output();
    assert_eq!(output.expect("the binary runs").stdout, b"a\nb\n");
    let output =
        quorate().args(["get", "a", "--user=root:geheim"]).args(at).env("ETCDCTL_PASSWORD", "x").output();
    assert_eq!(output.expect("the binary runs").stdout, b"a\nb\n", "the flag wins");
    let output = run(&[&["get", "a", "--user", "root:falsch"][..], &at].concat());
    let said = String::from_utf8(output.stderr).expect("text");
    assert!(said.contains("check --user") && !said.contains("falsch"), "{said}");
}

mod long {
    use super::*;

    #[test]
    fn every_command_prints_the_same_at_a_genuine_etcd() {
        let etcds = etcd::find();
        for etcdctl in etcdctls() {
            for binary in &etcds {
                for format in ["simple", "json"] {
                    let pair = [Etcd::start(binary), Etcd::start(binary)];
                    let endpoints = || [pair[0].endpoint(), pair[1].endpoint()];
                    compare(None, [&etcdctl, program().as_ref()], endpoints(), DATA, format);
                    compare(None, [&etcdctl, program().as_ref()], endpoints(), ACCESS, format);
                }
            }
        }
    }

    /// Runs every command with every etcdctl that is found, against etcd and Quorate, and compares the
    /// outputs.
    #[test]
    fn etcdctl_sees_the_same_at_etcd_and_here() {
        for etcdctl in etcdctls() {
            for binary in etcd::find() {
                for format in ["simple", "json"] {
                    let (etcd, one) = (Etcd::start(&binary), start(1));
                    let servers = || [etcd.endpoint(), one.endpoint(0)];
                    // etcd 3.4 lists alarms without a header, so skip that step there.
                    let is_newer = |step: &&Step| step.0 != "alarm list" || !etcd.version.starts_with("3.4.");
                    let data: Vec<Step> = DATA.iter().filter(is_newer).copied().collect();
                    compare(None, [&etcdctl, &etcdctl], servers(), &data, format);
                    compare(None, [&etcdctl, &etcdctl], servers(), ACCESS, format);
                }
            }
        }
    }

    /// etcdctl must print the same for Quorate as for etcd when it connects over TLS. Every command verifies
    /// the server's certificate.
    #[test]
    fn etcdctl_sees_the_same_over_tls() {
        let office = Office::new();
        office.server();
        let flags = office.flags(&[("cert-file", "server.pem"), ("key-file", "server.key")]);
        for etcdctl in etcdctls() {
            for binary in etcd::find() {
                let ports = [free_pairs(1), free_pairs(1)];
                let urls = ports.map(|port| format!("https://127.0.0.1:{port}"));
                let _etcd = office.serve_by(bare(&binary), ports[0], &urls[0], &flags);
                let _ours = office.serve(ports[1], &urls[1], &flags);
                let authority = office.path("ca.pem");
                for steps in [DATA, ACCESS] {
                    compare(Some(&authority), [&etcdctl, &etcdctl], urls.clone(), steps, "simple");
                }
            }
        }
    }

    #[test]
    fn every_command_prints_what_etcdctl_prints() {
        for etcdctl in etcdctls() {
            for format in ["simple", "json", "fields"] {
                let one = || start(1);
                let pair = [one(), one()];
                let servers = || [pair[0].endpoint(0), pair[1].endpoint(0)];
                compare(None, [&etcdctl, program().as_ref()], servers(), DATA, format);
                compare(None, [&etcdctl, program().as_ref()], servers(), ACCESS, format);
            }
        }
    }
}
