//! Whatever goes wrong, a client command ends within its timeout, and tells the user what to do.

use std::io::Write;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::Signal;

use crate::common::{Process, ok, quorate, refused, run, start};
use crate::tls::office::Office;

/// Commands that wait for a server's answer. Several of them send more than one request.
const SHORT: [&str; 14] = [
    "get a",
    "put a b",
    "del a",
    "endpoint health",
    "endpoint health --cluster",
    "endpoint status --cluster",
    "endpoint hashkv",
    "status",
    "member list",
    "alarm disarm",
    "lease grant 10",
    "move-leader 1",
    "user get root --detail",
    "keyspace in-doubt",
];

#[test]
fn no_command_waits_beyond_its_deadline() {
    let cluster = start(3);
    let endpoints = cluster.endpoints().join(",");
    // Two members do not answer any more, and the third has no majority.
    cluster.hang(0, true);
    cluster.hang(1, true);
    let spawn = |line: &str, flags: &[&str]| Process::start(quorate().args(line.split(' ')).args(flags));
    // The commands' timeout is shorter than the members' request timeout.
    let flags = ["--endpoints", &endpoints, "--command-timeout=6s"];
    let mut commands = SHORT.map(|line| spawn(line, &flags));
    // The timeout of 6 s must apply to a whole command, not to each of its requests. A reference command
    // serves as the clock: it starts last and times out after 10 s. However long processes take to start, a
    // command that waits 6 s ends before the reference, and one that waits 12 s ends after it.
    let hung = cluster.endpoint(0);
    let mut reference = spawn("get a", &["--endpoints", &hung, "--command-timeout=10s"]);
    reference.ends_with(1, &["no answer within 10s"]);
    for (line, command) in SHORT.iter().zip(&mut commands) {
        assert!(command.ended().is_some(), "{line} waited twice: {}", command.everything());
    }
    cluster.hang(0, false);
    cluster.hang(1, false);
}

/// The client tries the next endpoint long before the command's timeout.
#[test]
fn a_member_that_hangs_does_not_keep_reads_from_the_others() {
    let cluster = start(3);
    cluster.ok(0, &["put", "a", "b"]);
    let hung = cluster.endpoints()[0].clone();
    cluster.hang(0, true);
    let endpoints = format!("{hung},{},{}", cluster.endpoint(1), cluster.endpoint(2));
    let got = ok(&["get", "a", "--endpoints", &endpoints, "--command-timeout=30s"]);
    cluster.hang(0, false);
    assert_eq!(got, "a\nb\n");
}

/// A replica cannot finish moving to a member that hangs, so `keyspace move` must give up at its timeout.
#[test]
fn waiting_for_a_move_ends_in_time() {
    let cluster = start(3);
    let endpoint = cluster.endpoint(0);
    let at = ["--endpoints", &endpoint];
    ok(&[&["keyspace", "create", "shop", "--replicas=1"][..], &at].concat());
    let nodes = ok(&[&["node", "list"][..], &at].concat());
    let without_replica = |line: &str| {
        let (index, name) =
            (1..3).map(|index| (index, format!("m{index}"))).find(|(_, name)| line.contains(name))?;
        let mut cells = line.split_whitespace().skip_while(|cell| *cell != name).skip(2);
        (cells.next() == Some("0")).then(|| (index, line.split(' ').next().unwrap_or("").to_owned()))
    };
    let (index, id) = nodes.lines().find_map(without_replica).expect(&nodes);
    cluster.hang(index, true);
    // The hanging member may have been the leader, so wait until a put succeeds.
    assert!((0..10).any(|_| run(&[&["put", "a", "b"][..], &at].concat()).status.success()), "no new leader");
    let said = refused(&[&["keyspace", "move", "shop", &id, "--command-timeout=5s"][..], &at].concat(), 1);
    cluster.hang(index, false);
    assert!(said.contains("is copied to") && said.contains("the members go on with it"), "{said}");
    ok(&[&["keyspace", "move", "shop", &id][..], &at].concat());
}

/// Each case runs many times, because the server's TLS alert races with the client's first request.
#[test]
fn tls_errors_name_the_flag_that_helps() {
    let (office, other) = (Office::new(), Office::new());
    let port = quorate_harness::ports::free_pairs(1);
    office.server();
    let files = [("cert-file", "server.pem"), ("key-file", "server.key"), ("trusted-ca-file", "ca.pem")];
    let flags: Vec<String> = office.flags(&files).into_iter().chain(["--client-cert-auth".into()]).collect();
    let url = format!("https://127.0.0.1:{port}");
    let _member = office.serve(port, &url, &flags);
    let authority = office.path("ca.pem").display().to_string();
    let elsewhere = other.path("ca.pem").display().to_string();
    let (plain, in_the_clear) = (start(1), url.replace("https", "http"));
    let through_tls = plain.endpoint(0).replace("http://", "https://");
    for verb in [&["get", "a"][..], &["put", "a", "b"]].repeat(10) {
        for (endpoint, authority, due) in [
            (&url, &authority, "name one with --cert"),
            (&url, &elsewhere, "--cacert"),
            (&in_the_clear, &authority, "write https://"),
            (&through_tls, &authority, "write http://"),
        ] {
            let said = refused(&[verb, &["--endpoints", endpoint, "--cacert", authority]].concat(), 3);
            assert!(said.contains(due) && !said.contains("is the cluster running"), "{endpoint}: {said}");
        }
    }
}

#[test]
fn a_lost_server_is_reported_once_and_once_when_it_is_back() {
    let mut one = start(1);
    let mut command = quorate();
    command.args(["watch", "a", "--endpoints", &one.endpoint(0)]);
    let mut watch = Process::start(&mut command);
    // The watch is established once it has printed something.
    while !watch.output().contains("PUT") {
        one.ok(0, &["put", "a", "b"]);
    }
    one.kill(0);
    watch.says("trying until a server answers");
    std::thread::sleep(Duration::from_secs(2));
    one.restart(0);
    watch.says("continuing from revision");
    assert_eq!(watch.said().lines().count(), 2, "{}", watch.said());
}

#[test]
fn common_mistakes_are_answered_with_what_to_write() {
    let one = start(1);
    let endpoint = one.endpoint(0);
    // Standard input is empty, as in a script that cron starts.
    let run = |line: &str| {
        let output =
            quorate().args(line.split(' ')).args(["--endpoints", &endpoint]).output().expect("it runs");
        (output.status.code(), String::from_utf8(output.stderr).expect("text"))
    };
    let refused = |line: &str, code, due: &str| {
        let (got, said) = run(line);
        assert!(got == Some(code) && said.contains(due), "{line}: {got:?}, {said}");
    };
    refused("lease grant 10s", 2, "without a unit: 10");
    refused("user add ann", 1, "echo PASSWORD | quorate user add");
    let mut add = quorate();
    add.args(["user", "add", "eve", "--endpoints", &endpoint]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut add = add.spawn().expect("it starts");
    add.stdin.take().expect("a pipe").write_all(b"secret\n").expect("written");
    assert!(add.wait().expect("it ends").success());
    for line in [
        "user add root:x",
        "user add ann:x",
        "role add r",
        "role grant-permission r readwrite /app/ --prefix",
        "user grant-role ann r",
        "auth enable",
    ] {
        assert_eq!(run(line).0, Some(0), "{line}");
    }
    for verb in ["get", "del", "watch"] {
        refused(&format!("{verb} /app --prefix --user=ann:x"), 1, "write /app/");
    }
    assert_eq!(run("get /app/ --prefix --user=ann:x").0, Some(0));
    refused("get a --user=eve:secret", 1, "permission denied");
    refused("get a --user=eve:other", 1, "check --user and the password");
}

#[test]
fn an_interrupt_ends_a_keep_alive_whose_member_hangs() {
    let cluster = start(1);
    let granted = cluster.ok(0, &["lease", "grant", "9"]);
    let lease = granted.split(' ').nth(1).expect("an id");
    let mut keeper =
        Process::start(quorate().args(["lease", "keep-alive", lease, "--endpoints", &cluster.endpoint(0)]));
    keeper.prints("keepalived");
    cluster.hang(0, true);
    // The next renewal begins after a third of the time to live, and gets no answer. Interrupt the command
    // while it waits for that answer.
    std::thread::sleep(Duration::from_secs(4));
    keeper.stop(Signal::INT);
}
