//! Runs the commands and programs of the user documentation exactly as they are written there.
//!
//! The commands of each page run in a network namespace of their own, so that they can use exactly the ports
//! and addresses given on the page. The script [`TERMINAL`] stands in for the other terminals that a reader
//! would open. If a page has prerequisites, its test sets them up with a few extra commands.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::common::program;

/// A wrapper script that is installed as `quorate` on the `PATH`. Some commands never exit: `serve`, `watch`,
/// `mirror`, and `dev` unless a command follows `--`. The script runs these in the background, as if in
/// another terminal, and waits until a server is ready. It also answers password prompts.
const TERMINAL: &str = r#"#!/bin/bash
case "$*" in
    dev*' -- '* | 'mirror status'*) exec "$QUORATE" "$@" ;;
    dev* | serve*) ready='Ctrl-C ends it|ready to serve client requests' ;;
    mirror*) ready='^ready$' ;;
    watch*) "$QUORATE" "$@" & exit ;;
    txn* | *--password-stdin) exec "$QUORATE" "$@" ;;
    *--user*) export ETCDCTL_PASSWORD=secret ;;&
    *) exec "$QUORATE" "$@" <<<secret ;;
esac
output=$(mktemp -p "$HOME")
"$QUORATE" "$@" >"$output" 2>&1 </dev/null &
echo "$! $*" >>"$HOME/servers"
for _ in $(seq 600); do
    sleep 0.1
    ! grep -qE "$ready" "$output" || exit 0
    kill -0 $! 2>/dev/null || break
done
cat "$output" >&2
exit 1
"#;

/// The time limit for the commands of a page, as an argument of `timeout`. After it they are killed, and the
/// test fails.
const PAGE_TIMEOUT: &str = "600s";

/// The beginning of the shell script for each documentation page. It needs no cleanup: the shell is the first
/// process of a PID namespace, so all other processes end with it.
const BEGINNING: &str = r#"
set -euo pipefail
export QUORATE_ADMIN_TOKEN_FILE=$HOME/admin.token
echo the-admin-token-of-the-manual >"$QUORATE_ADMIN_TOKEN_FILE"
ip link set lo up
for host in 1 2 3; do ip address add 10.0.0.$host/32 dev lo; done
set -x
"#;

struct Block {
    line: usize,
    language: String,
    text: String,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the fenced code blocks of the Markdown file `page`.
fn blocks(page: &str) -> Vec<Block> {
    let text = fs::read_to_string(root().join(page)).expect(page);
    let mut blocks: Vec<Block> = Vec::new();
    let mut is_inside = false;
    for (number, line) in text.lines().enumerate() {
        match line.strip_prefix("```") {
            Some(_) if is_inside => is_inside = false,
            Some(language) => {
                is_inside = true;
                blocks.push(Block { line: number + 2, language: language.into(), text: String::new() });
            }
            None if is_inside => {
                let text = &mut blocks.last_mut().expect("inside of one").text;
                text.push_str(line);
                text.push('\n');
            }
            None => {}
        }
    }
    blocks
}

/// Returns a command that runs its arguments in new network and PID namespaces. If the system does not allow
/// that, prints the reason and returns `None`.
pub fn isolated() -> Option<Command> {
    let unshare = |flags: &[&str]| {
        // `timeout` runs outside the new PID namespace. The first process in that namespace must be the
        // shell, which reaps orphans.
        let mut command = Command::new("timeout");
        command.args(["--verbose", "--foreground", "--signal=KILL", PAGE_TIMEOUT, "unshare"]);
        command.args(["--net", "--pid", "--mount-proc", "--fork", "--kill-child"]).args(flags);
        command
    };
    for flags in [&[][..], &["--map-root-user"]] {
        let tried = unshare(flags).args(["ip", "link", "set", "lo", "up"]).output();
        if tried.is_ok_and(|output| output.status.success()) {
            return Some(unshare(flags));
        }
    }
    quorate_harness::skip("a network namespace needs `unshare`, `ip`, and the right to use them");
    None
}

/// Runs a script in an empty home directory, with `quorate` on the `PATH` as after a fresh installation.
/// Returns the script's standard output, or `None` if the system does not allow Linux namespaces.
fn read_along(script: &str) -> Option<String> {
    let home = tempfile::tempdir().expect("a directory");
    let (path, programs) = (home.path(), home.path().join("bin"));
    fs::create_dir(&programs).expect("a directory");
    let terminal = programs.join("quorate");
    fs::write(&terminal, TERMINAL).expect("a script");
    fs::set_permissions(&terminal, fs::Permissions::from_mode(0o755)).expect("a script");
    if quorate_harness::etcd::find().is_empty() {
        symlink(program(), programs.join("etcdctl")).expect("a link");
    }
    let file = path.join("page.sh");
    fs::write(&file, format!("{BEGINNING}{script}")).expect("a script");
    let mut command = isolated()?;
    let others = std::env::var("PATH").unwrap_or_default();
    command.arg("bash").arg(&file).current_dir(path).stdin(Stdio::null());
    command.env("PATH", format!("{}:{others}", programs.display())).env("HOME", path);
    command.env("QUORATE", program()).env("ETCDCTL_API", "3").env_remove("XDG_CACHE_HOME");
    let output = command.stdout(Stdio::piped()).stderr(Stdio::piped()).output().expect("bash runs");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}\n{printed}\n{said}", output.status);
    Some(printed)
}

/// Runs all shell commands of a page. Each entry of `meanwhile` is a text to look for, and extra commands to
/// run before the code block that contains this text.
pub fn run_page(page: &str, meanwhile: &[(&str, &str)]) {
    run_pages(&[page], meanwhile);
}

/// Works like [`run_page`], but runs several pages in a row, in one shell.
fn run_pages(pages: &[&str], meanwhile: &[(&str, &str)]) {
    let blocks = pages.iter().flat_map(|page| blocks(page).into_iter().map(move |block| (page, block)));
    let mut script = String::new();
    let mut done = 0;
    for (page, Block { line, text, .. }) in blocks.filter(|(_, block)| block.language == "sh") {
        for (_, before) in meanwhile.iter().filter(|(part, _)| text.contains(part)) {
            script += &format!("\n{before}\n");
            done += 1;
        }
        // Replace `cargo run` by the binary under test. Drop the other Cargo commands, which would
        // build this workspace.
        let text = text.replace("cargo run -- ", "quorate ");
        let text: Vec<&str> = text.lines().filter(|line| !line.starts_with("cargo ")).collect();
        // `wait` lets the block's background commands finish before the next block begins.
        script += &format!("\n: {page}:{line}\n{}\nwait\n", text.join("\n"));
    }
    assert_eq!(done, meanwhile.len(), "{pages:?} have other commands now");
    read_along(&script);
}

#[test]
fn readme() {
    run_page("README.md", &[]);
}

/// The README's table of uses has commands for readers to paste. Each of them must also be on the page that
/// its row links to.
#[test]
fn uses() {
    let readme = fs::read_to_string(root().join("README.md")).expect("README.md");
    let rows: Vec<&str> = readme.lines().filter(|line| line.contains("`<br>`")).collect();
    assert!(!rows.is_empty(), "README.md has no table of uses");
    for row in rows {
        let (_, link) = row.split_once("](").expect("a link");
        let (page, cells) = link.split_once(')').expect("a link");
        let blocks = blocks(page);
        for command in cells.split('`').skip(1).step_by(2) {
            assert!(blocks.iter().any(|block| block.text.contains(command)), "{page} has no `{command}`");
        }
    }
}

#[test]
fn first_key() {
    run_page("docs/etcd/README.md", &[]);
}

#[test]
fn read_levels() {
    run_page("docs/etcd/consistency.md", &[("--consistency", "quorate dev\nquorate put greeting hello")]);
}

/// The installation guide shows only the settings of the first machine. The test derives the settings of the
/// other two machines from these.
#[test]
fn install() {
    let blocks = blocks("docs/operate/install.md");
    let settings = &blocks.iter().find(|block| block.text.contains("ETCD_NAME=a")).expect("settings").text;
    let packaged = fs::read_to_string(root().join("packaging/debian/default")).expect("settings");
    for line in settings.lines() {
        assert!(packaged.contains(&format!("\n#{line}\n")), "packaging/debian/default has no {line}");
    }
    let mut script = String::new();
    for (name, host) in [("a", "10.0.0.1"), ("b", "10.0.0.2"), ("c", "10.0.0.3")] {
        let own = |line: &str| match line.split_once('=') {
            Some(("ETCD_INITIAL_CLUSTER", _)) => line.to_owned(),
            // All three members run on this machine, so they cannot each listen on 127.0.0.1:2379.
            _ => line
                .replace("=a", &format!("={name}"))
                .replace("10.0.0.1", host)
                .replace(",http://127.0.0.1:2379", ""),
        };
        let lines: Vec<String> = settings.lines().map(own).collect();
        script += &format!("(set -a\n{}\nexec quorate serve --data-dir {name}) &\n", lines.join("\n"));
    }
    read_along(&format!("{script}wait\nquorate endpoint health --cluster --endpoints 10.0.0.2:2379\n"));
}

#[test]
fn backups() {
    let before = "
        quorate dev
        quorate keyspace create tenant-7
        quorate put greeting hello --keyspace tenant-7
        quorate files bucket create photos
    ";
    run_page("docs/operate/backups.md", &[("quorate backup backups", before)]);
}

#[test]
fn client() {
    let before = r#"
        printf '#!/bin/sh\n' >backup.sh
        chmod +x backup.sh
        quorate dev
    "#;
    let folders = "mkdir -p ~/.local/share/bash-completion/completions ~/.zfunc ~/.config/fish/completions";
    run_page("docs/etcd/command-line.md", &[("put greeting hello", before), ("completions bash", folders)]);
}

#[test]
fn operating() {
    let lose_disk = r#"
        lost=$(grep -- '--name b ' ~/servers | cut -d ' ' -f 1)
        kill -9 "$lost"
        while kill -0 "$lost" 2>/dev/null; do sleep 0.1; done
        rm -r data/b
    "#;
    let pages = ["docs/operate/README.md", "docs/operate/troubleshooting.md"];
    run_pages(&pages, &[("--replace-lost-disk", lose_disk)]);
}

#[test]
fn runbook() {
    let before = "
        quorate dev
        quorate keyspace create tenant-7
        quorate files bucket create backups
        quorate mirror --store 5001
        quorate put greeting hello
    ";
    run_page("docs/operate/runbook.md", &[("export ETCDCTL_ENDPOINTS", before)]);
}

/// The runbook has exactly one section for each alert, and every such section contains commands.
#[test]
fn the_runbook_has_every_alert() {
    let read = |file: &str| fs::read_to_string(root().join(file)).expect(file);
    let rules = read("packaging/monitoring/alerts.yaml");
    let runbook = read("docs/operate/runbook.md");
    let mut alerts: Vec<&str> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let mut described = Vec::new();
    for section in runbook.split("\n### ").skip(1) {
        let (alert, text) = section.split_once('\n').expect("a heading");
        assert!(text.contains("```sh\n"), "{alert} has no command");
        described.push(alert);
    }
    alerts.sort_unstable();
    described.sort_unstable();
    assert!(!alerts.is_empty());
    assert_eq!(described, alerts);
}

#[test]
fn recovery() {
    let lose_two = r#"
        members=a=http://127.0.0.1:2380,b=http://127.0.0.1:2390,c=http://127.0.0.1:2400
        members+=,d=http://127.0.0.1:2410,e=http://127.0.0.1:2420
        start() {
            quorate serve --name "$1" --data-dir "data/$1" --initial-cluster "$members" \
                --listen-client-urls "http://127.0.0.1:$2" --advertise-client-urls "http://127.0.0.1:$2" \
                --listen-peer-urls "http://127.0.0.1:$(($2 + 1))" \
                --initial-advertise-peer-urls "http://127.0.0.1:$(($2 + 1))" "${@:3}" &
        }
        lose() {
            for name in "$@"; do
                pid=$(grep -- "--name $name " ~/servers | tail -1 | cut -d ' ' -f 1)
                kill -9 "$pid"
                while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
            done
        }
        five() {
            start a 2379 "$@"; start b 2389; start c 2399; start d 2409; start e 2419; wait
            until quorate replicas 3; do sleep 0.1; done
            quorate keyspace create orders
            quorate keyspace move orders b d e
            quorate put --keyspace orders apples 5
            quorate get --keyspace orders apples --endpoints 127.0.0.1:2389
            quorate endpoint health --cluster
        }
        five
        lose d e
        until quorate put leader elected; do sleep 0.1; done
    "#;
    let lose_three = r#"
        [ "$(quorate get --keyspace orders apples --print-value-only)" = 5 ]
        lose a b c
        rm -r data
        # A leader logs events when it loses members, so the page's `a` must lead to have the latest log.
        five --election-priority 1
        until curl --silent 127.0.0.1:2379/metrics | grep -x 'etcd_server_is_leader 1'; do sleep 0.1; done
        lose c d e
        until curl --silent 127.0.0.1:2389/metrics | grep -x 'etcd_server_has_leader 0'; do sleep 0.1; done
        lose a
    "#;
    let meanwhile = [("recover d e\n", lose_two), ("--surviving-members", lose_three)];
    run_page("docs/operate/recovery.md", &meanwhile);
}

#[test]
fn keyspaces() {
    run_page("docs/etcd/keyspaces.md", &[]);
}

/// Returns true if a command succeeds, which shows that a program or library is installed.
pub fn has(words: &[&str]) -> bool {
    Command::new(words[0]).args(&words[1..]).output().is_ok_and(|it| it.status.success())
}

#[test]
fn queues() {
    if !has(&["sh", "-c", "command -v amqp-get"]) {
        return quorate_harness::skip("amqp-tools is not installed");
    }
    run_page("docs/amqp/README.md", &[]);
}

#[test]
fn topics() {
    if !has(&["kcat", "-V"]) || !has(&["python3", "-c", "import confluent_kafka"]) {
        return quorate_harness::skip("kcat or Python's confluent-kafka is not installed");
    }
    let page = "docs/kafka/README.md";
    let program = blocks(page).into_iter().find(|block| block.language == "python").expect("a program").text;
    let script = format!("cat >program <<'END'\n{program}END\ntest \"$(python3 program)\" = hello");
    run_page(page, &[("kcat", &script)]);
    if std::env::var_os("QUORATE_TEST_DOWNLOADS").is_some() {
        programs_with_downloads(page);
    }
}

/// Runs a page's Java and Go programs, each with the commands that follow it on the page. These commands
/// download client libraries, so they run outside a network namespace, and use another port.
fn programs_with_downloads(page: &str) {
    let blocks = blocks(page);
    for (language, file) in [("java", "Greetings.java"), ("go", "main.go")] {
        let at = blocks.iter().position(|block| block.language == language).expect(language);
        let cluster = quorate_harness::Cluster::start(crate::common::setup(1).with_kafka());
        let folder = tempfile::tempdir().expect("a directory");
        let program = blocks[at].text.replace("9092", &cluster.kafka_port(0).to_string());
        fs::write(folder.path().join(file), program).expect("a program");
        let mut command = Command::new("timeout");
        command.args([PAGE_TIMEOUT, "bash", "-ec", &blocks[at + 1].text]).current_dir(&folder);
        let output = command.output().expect("bash runs");
        assert!(output.status.success() && output.stdout.ends_with(b"hello\n"), "{output:?}");
    }
}

#[test]
fn files() {
    if !has(&["rclone", "version"]) {
        return quorate_harness::skip("rclone is not installed");
    }
    let own_settings = "unset ${!AWS_*} ${!RCLONE_*} XDG_CONFIG_HOME; export AWS_EC2_METADATA_DISABLED=true";
    run_pages(&["docs/s3/README.md", "docs/s3/operating.md"], &[("rclone config create q", own_settings)]);
}

#[test]
fn transactions() {
    let before = "
        quorate dev
        quorate keyspace create orders
        quorate keyspace create stock
        quorate --keyspace stock put apples 5
    ";
    run_page("docs/etcd/transactions.md", &[("@stock", before)]);
}

#[test]
fn security() {
    run_page("docs/operate/security.md", &[("user add root", "quorate dev")]);
}

/// The expected output of each example program in `docs/etcd/README.md`.
const GREETINGS: &str = "hello\nhello again\none at a time\n";

/// For each example program: its language, a command that succeeds if the client library is installed, and
/// the command that runs the program.
///
/// Debian ships release 3.4 of etcd's Go client, which has the same functions under another import path.
const LANGUAGES: &[[&str; 3]] = &[
    ["python", "python3 -c 'import etcd3gw'", "python3 program"],
    ["js", "node -e 'require(\"etcd3\")'", "node program"],
    [
        "go",
        "GO111MODULE=off GOPATH=/usr/share/gocode go list go.etcd.io/etcd/clientv3",
        "sed 's,etcd/client/v3,etcd/clientv3,' program >first.go; GO111MODULE=off GOPATH=/usr/share/gocode go run first.go",
    ],
    ["rust", "test -x \"$EXAMPLE\"", "\"$EXAMPLE\""],
];

mod long {
    use super::*;

    #[test]
    fn caches() {
        let has_queues = has(&["rq", "--help"])
            && has(&["node", "-e", "require('bullmq')"])
            && has(&["sidekiq", "--version"]);
        if !has_queues || !has(&["redis-cli", "--version"]) {
            return quorate_harness::skip("redis-cli, RQ, BullMQ or Sidekiq is not installed");
        }
        let pages = ["docs/redis/README.md", "docs/redis/operating.md", "docs/redis/resharding.md"];
        let blocks = blocks(pages[0]);
        let mut script = String::from("unset REDIS_URL\ntest \"$(redis-cli get greeting)\" = hello\n");
        for (language, file) in [("python", "welcome.py"), ("js", "welcome.cjs"), ("ruby", "welcome.rb")] {
            let at = blocks.iter().position(|block| block.language == language).expect(language);
            script += &format!("cat >{file} <<'END'\n{}END\n", blocks[at].text);
            script += &format!("({}) | grep -x 'Welcome, ada'\n", blocks[at + 1].text);
        }
        run_pages(&pages, &[("cache create jobs", &script)]);
    }

    #[test]
    fn first_programs() {
        let blocks = blocks("docs/etcd/README.md");
        // The Rust program is an example of this package. `cargo test` builds it, but `cargo test --test it`
        // does not.
        let example =
            std::path::Path::new(env!("CARGO_BIN_EXE_quorate-e2e")).with_file_name("examples").join("first");
        for [language, is_installed, run] in LANGUAGES {
            let program = blocks.iter().find(|block| block.language == *language).expect(language);
            if *language == "rust" {
                let (_, example) =
                    include_str!("../../examples/first.rs").split_once("\n\n").expect("a heading");
                assert_eq!(program.text, example, "docs/etcd/README.md");
            }
            let script = format!(
                "EXAMPLE='{}'\nif ! ( {is_installed} ) >/dev/null; then echo missing; exit; fi\n\
             cat >program <<'END'\n{}END\nquorate dev\n{run}\n",
                example.display(),
                program.text
            );
            match read_along(&script).as_deref() {
                None => return,
                Some("missing\n") => {
                    quorate_harness::skip(&format!("{language} or its client library is missing"))
                }
                Some(printed) => assert_eq!(printed, GREETINGS, "{language}"),
            }
        }
    }
}
