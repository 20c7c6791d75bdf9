//! Tests that scripts and runbooks can call Quorate's client as they call etcdctl. Such scripts write
//! addresses in the forms that etcdctl accepts, pass empty variables and flags, and search the output for
//! text that etcdctl prints.

use std::io::Write;
use std::process::{Command, Stdio};

use quorate_harness::Cluster;

use crate::common::{Process, ok, program, quorate, refused, run, setup, start};
use crate::tls::office::Office;

#[test]
fn addresses_are_written_in_many_ways() {
    let one = start(1);
    let port = one.client_port(0);
    for endpoints in [
        format!(":{port}"),
        format!("http://:{port}"),
        format!("HTTP://127.0.0.1:{port}/"),
        format!("127.0.0.1:{port},"),
        format!("127.0.0.1:{port} , http://127.0.0.1:{port}"),
    ] {
        assert_eq!(ok(&["put", "a", "b", "--endpoints", &endpoints]), "OK\n", "{endpoints}");
        let output = quorate().args(["get", "a"]).env("ETCDCTL_ENDPOINTS", &endpoints).output();
        assert_eq!(output.expect("it runs").stdout, b"a\nb\n", "{endpoints}");
    }
}

#[test]
fn an_address_may_be_in_brackets() {
    let (office, port) = (Office::new(), quorate_harness::ports::free_pairs(1));
    if std::net::TcpListener::bind(("::1", port)).is_err() {
        return quorate_harness::skip("this machine has no IPv6");
    }
    office.issue("server", &quorate_tls::issue::Subject::new("server", &["::1"]));
    let url = format!("https://[::1]:{port}");
    let flags = office.flags(&[("cert-file", "server.pem"), ("key-file", "server.key")]);
    let _member = office.serve(port, &url, &flags);
    let authority = office.path("ca.pem");
    let authority = authority.to_str().expect("text");
    for endpoint in [&url, url.trim_start_matches("https://")] {
        assert_eq!(
            ok(&["put", "a", "b", "--cacert", authority, "--endpoints", endpoint]),
            "OK\n",
            "{endpoint}"
        );
    }
}

#[test]
fn an_empty_keyspace_or_list_of_endpoints_is_refused() {
    let one = start(1);
    let endpoint = one.endpoint(0);
    one.ok(0, &["put", "a", "b"]);
    let is_refused = |words: &[&str], variables: &[(&str, &str)]| {
        let mut command = quorate();
        command.args(words).env("ETCDCTL_ENDPOINTS", &endpoint).envs(variables.iter().copied());
        let output = quorate_harness::process::output(&mut command);
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(" is empty: name")
    };
    for flag in [&["--keyspace", ""][..], &["--keyspace="], &["--endpoints", ""], &["--endpoints="]] {
        assert!(is_refused(&[&["del", "a", "--prefix"], flag].concat(), &[]), "{flag:?}");
    }
    assert!(is_refused(&["del", "a", "--prefix"], &[("QUORATE_KEYSPACE", "")]));
    for flag in ["--from-keyspace=", "--to-keyspace="] {
        assert!(is_refused(&["follow", "--from", &endpoint, "--to", &endpoint, flag], &[]), "{flag}");
    }
    assert_eq!(one.ok(0, &["get", "a", "--keyspace=default"]), "a\nb\n");
}

/// Docker Compose files and scripts often set a variable or a flag to an empty value when they have no value
/// for it.
#[test]
fn empty_variables_and_flags_count_as_unset() {
    let one = start(1);
    let endpoint = one.endpoint(0);
    // The help's lines may be wrapped anywhere.
    let help = ok(&["--help"]).split_whitespace().collect::<Vec<_>>().join(" ");
    let mut variables: Vec<&str> =
        help.split("[env: ").skip(1).filter_map(|rest| rest.split(['=', ']']).next()).collect();
    assert!(variables.len() > 20, "{variables:?}");
    variables.retain(|name| !["ETCDCTL_ENDPOINTS", "QUORATE_KEYSPACE"].contains(name));
    let mut command = quorate();
    command.envs(variables.iter().map(|name| (name, ""))).env("ETCDCTL_ENDPOINTS", &endpoint);
    let output = command.args(["put", "a", "b"]).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    ok(&["get", "a", "--endpoints", &endpoint, "--cacert=", "--cert", "", "--user="]);
    let skips =
        [("ETCDCTL_INSECURE_SKIP_TLS_VERIFY", "1"), ("ETCDCTL_ENDPOINTS", &endpoint), ("ETCDCTL_HEX", "0")];
    let output = quorate().args(["get", "a"]).envs(skips).output().expect("it runs");
    assert_eq!(output.stdout, b"a\nb\n", "{output:?}");
    // Scripts set `--insecure-skip-tls-verify` for all clusters, even for those without TLS.
    let bare = endpoint.trim_start_matches("http://");
    assert_eq!(ok(&["get", "a", "--endpoints", bare, "--insecure-skip-tls-verify"]), "a\nb\n");
}

#[test]
fn what_has_no_object_here_says_so() {
    let one = start(1);
    let at = ["get", "a", "--endpoints", &one.endpoint(0)];
    let said = |flags: &[&str]| String::from_utf8(run(&[&at[..], flags].concat()).stderr).expect("text");
    assert_eq!(said(&["--keepalive-time=2s", "--keepalive-timeout=6s", "--insecure-transport"]), "");
    for flag in ["--insecure-discovery", "--discovery-srv-name=x"] {
        let said = said(&[flag]);
        assert!(said.contains("has no effect") && said.lines().count() == 1, "{said}");
    }
    assert!(said(&["--discovery-srv=example.com"]).contains("--endpoints"));
    assert!(refused(&["defrag", "--data-dir", "/nowhere"], 1).contains("endpoint"));
    assert!(said(&["--debug"]).contains("/etcdserverpb.KV/Range: Ok"));
    ok(&["put", "a", &"x".repeat(100), at[2], at[3]]);
    for flag in ["--max-request-bytes=2", "--max-recv-bytes=50"] {
        assert!(said(&[flag]).contains("see --max-re"), "{flag}");
    }
}

#[test]
fn the_version_is_what_scripts_look_for() {
    let version = ok(&["version"]);
    assert!(version.starts_with(&ok(&["--version"])) && version.starts_with("etcd Version: 3."), "{version}");
    let line = |name: &str| version.lines().find_map(|line| line.strip_prefix(name)).expect(name);
    assert!(line("etcdctl version: ").starts_with(&format!("{}.", line("API version: "))), "{version}");
}

#[test]
fn reads_are_limited_to_revisions() {
    let one = start(1);
    let at = ["--endpoints", &one.endpoint(0)];
    for key in ["k1", "k2", "k3", "k1"] {
        ok(&[&["put", key, "x"][..], &at].concat());
    }
    let keys = |flags: &[&str]| {
        let line = [&["get", "k", "--prefix", "--keys-only"][..], flags, &at].concat();
        ok(&line).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(keys(&["--min-mod-rev=4"]), "k1 k3");
    assert_eq!(keys(&["--max-mod-rev=3"]), "k2");
    assert_eq!(keys(&["--min-create-rev=3"]), "k2 k3");
    assert_eq!(keys(&["--max-create-rev=3"]), "k1 k2");
    assert_eq!(ok(&[&["del", "k1", "k3", "--range"][..], &at].concat()), "2\n");
}

#[test]
fn watches_are_asked_for_on_standard_input() {
    let one = start(1);
    let at = ["--endpoints", &one.endpoint(0)];
    ok(&[&["put", "a", "1"][..], &at].concat());
    ok(&[&["put", "b", "2"][..], &at].concat());
    ok(&[&["compact", "2"][..], &at].concat());
    let mut command = quorate();
    command
        .args(["watch", "-i"])
        .args(at)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    let mut input = child.stdin.take().expect("a pipe");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(child.stdout.take().expect("a pipe")));
    let mut next =
        |count| (0..count).map(|_| lines.next().expect("a line").expect("text")).collect::<Vec<_>>();
    input.write_all(b"watch a --rev 2\n").expect("written");
    assert_eq!(next(3), ["PUT", "a", "1"]);
    input.write_all(b"nonsense\nwatch a --rev=1\nwatch b --rev=3\n").expect("written");
    assert_eq!(next(3), ["PUT", "b", "2"]);
    // The watches are independent, so the refusal of one may follow the events of the next.
    let mut errors = std::io::BufRead::lines(std::io::BufReader::new(child.stderr.take().expect("a pipe")));
    for expected in ["`nonsense`: write `watch KEY`", "required revision has been compacted"] {
        let said = errors.next().expect("a line").expect("text");
        assert!(said.contains(expected), "{said}");
    }
    input.write_all(b"progress\n").expect("written");
    assert_eq!(next(2), ["progress notify: 3", "progress notify: 3"]);
    drop(input);
    assert!(child.wait().expect("it ends with its input").success());
}

#[test]
fn a_watch_tells_its_progress() {
    let setup = setup(1).flag("--watch-progress-notify-interval=300ms");
    let one = Cluster::start(setup);
    let mut command = quorate();
    command.args(["watch", "a", "--progress-notify", "--endpoints", &one.endpoint(0)]);
    Process::start(&mut command).prints("progress notify: 1\n");
}

#[test]
fn completions_exist_for_every_shell() {
    for shell in ["bash", "zsh", "fish"] {
        let script = ok(&["completions", shell]);
        assert!(script.contains("keep-alive") && script.contains("endpoints"), "{shell}");
    }
    // `bash -n` reports any syntax error in the script.
    let binary = program();
    let bash = Command::new("bash").args(["-c", "\"$0\" completions bash | bash -n", binary]).output();
    assert!(
        bash.as_ref().is_ok_and(|output| output.status.success() && output.stderr.is_empty()),
        "{bash:?}"
    );
}

/// The help fits into 80 columns. To stay short, the help of a command leaves out the shared flags.
#[test]
fn help_fits_a_terminal() {
    let help = |words: &[&str]| {
        let output = quorate().args(words).arg("--help").env("COLUMNS", "80").output().expect("it runs");
        let text = String::from_utf8(output.stdout).expect("text");
        let long: Vec<&str> = text.lines().filter(|line| line.chars().count() > 80).collect();
        assert!(long.is_empty(), "{words:?}: {long:?}");
        text
    };
    let overview = help(&[]);
    let commands = overview.lines().skip_while(|line| *line != "Commands:").skip(1);
    let names = commands.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    let names: Vec<&str> = names.filter_map(|line| line.split_whitespace().next()).collect();
    assert!(names.len() > 25, "{names:?}");
    for name in names.iter().filter(|name| !["help", "serve"].contains(name)) {
        let own = help(&[name]);
        let lists = |flag: &str| own.lines().any(|line| line.trim_start().starts_with(flag));
        assert!(!lists("--cacert"), "{own}");
    }
}

#[test]
fn help_lists_the_flags_that_a_command_shares_with_its_subcommands() {
    for (words, flag) in [
        (&["queue"][..], "--vhost"),
        (&["queue", "list"], "--vhost"),
        (&["endpoint"], "--cluster"),
        (&["endpoint", "status"], "--cluster"),
    ] {
        let output = quorate().args(words).arg("--help").output().expect("it runs");
        let help = String::from_utf8(output.stdout).expect("text");
        let lists = |flag: &str| help.lines().any(|line| line.trim_start().starts_with(flag));
        assert!(lists(flag) && !lists("--cacert"), "{words:?}: {help}");
    }
}
