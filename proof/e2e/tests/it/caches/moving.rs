//! Tests moving data into a cache from real Redis and Valkey servers. The environment variables
//! `REDIS_SERVER` and `VALKEY_SERVER` name their binaries.

mod shards;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use quorate_harness::{Cluster, Setup, TIMEOUT, skip, wait_until};
use quorate_resp::Frame;
use rustix::process::Signal;
use tempfile::TempDir;

use super::backups::LOAD_LIBRARY;
use super::client::{Redis, retry, text};
use super::{assert_refused, create, json, leader, setup, start};
use crate::common::{Process, free_ports, quorate};
use crate::released::{folder, program_of};

struct Source {
    _process: Process,
    folder: TempDir,
    port: u16,
    redis: Redis,
}

impl Source {
    fn start(variable: &str, flags: &str) -> Option<Source> {
        let Some(program) = std::env::var_os(variable) else {
            skip(&format!("{variable} is not set"));
            return None;
        };
        let folder = TempDir::new().expect("a folder");
        let port = free_ports(2);
        let flags = format!(
            "--bind 127.0.0.1 --port {port} --cluster-port {} --requirepass p@ss --rdbcompression no \
             --repl-diskless-sync-delay 0 {flags}",
            port + 1
        );
        let mut process =
            Process::start(Command::new(program).args(flags.split_whitespace()).current_dir(&folder));
        process.prints("Ready to accept");
        let mut source =
            Source { _process: process, folder, port, redis: Redis::connect(port).expect("a connection") };
        source.run("AUTH p@ss");
        Some(source)
    }

    fn run(&mut self, lines: &str) {
        for line in lines.split("; ") {
            let reply = self.redis.call(line);
            assert!(!reply.starts_with('-'), "{reply}");
        }
    }

    /// Writes a value of each type. Each of these values is too large to be copied in a single request.
    fn fill(&mut self) {
        let large = "x".repeat(1_700_000);
        let pairs = String::from_iter((0..1700).map(|at| format!(" {at}.1 {at:01000}")));
        self.run(&format!(
            "SET text {large} EX 9000; RPUSH list{pairs} {large}; EXPIRE list 9000; HSET hash{pairs}; \
             SADD set{pairs}; ZADD sorted{pairs} -inf low; XADD stream * field {large}; \
             SELECT 15; SETEX small 9000 value; SELECT 0; {LOAD_LIBRARY}"
        ));
    }

    fn line(&self) -> String {
        let url = format!("redis://:p%40ss@127.0.0.1:{}", self.port);
        format!("cache follow jobs --accept-open-target --switch --quiet-seconds 3 --from {url}")
    }

    /// Starts `quorate cache follow`, and keeps writing to the source until `work` returns. Returns the
    /// command's process.
    fn follow(&mut self, endpoints: &str, work: impl FnOnce(&mut Source, &Process) + Send) -> Process {
        let mut writer = Redis::connect(self.port).expect("a connection");
        writer.call("AUTH p@ss");
        let mut process =
            Process::start(quorate().args(self.line().split(' ')).args(["--endpoints", endpoints]));
        std::thread::scope(|scope| {
            let worker = scope.spawn(|| {
                process.says("Following");
                work(self, &process);
            });
            while !worker.is_finished() {
                ["MULTI", "INCR left", "INCR right", "EXEC"].iter().for_each(|line| _ = writer.call(line));
                std::thread::sleep(std::time::Duration::from_millis(2));
            }
        });
        process
    }

    fn assert_copied(&mut self, cluster: &Cluster, at: usize) {
        assert_eq!(digest(&mut Redis::at(cluster, at)), digest(&mut self.redis));
        assert_eq!(Redis::at(cluster, at).call("FCALL seven 0"), "7");
    }
}

fn elements(redis: &mut Redis, line: &str) -> Vec<Frame> {
    redis.send(line).expect("sent");
    match redis.receive_frame().expect("a reply") {
        Frame::Array(elements) => elements,
        other => panic!("{line}: {}", text(&other)),
    }
}

fn hash_into(frame: &Frame, hasher: &mut DefaultHasher) {
    match frame {
        Frame::Array(elements) => elements.iter().for_each(|element| hash_into(element, hasher)),
        other => text(other).hash(hasher),
    }
}

/// Returns each key with its database, its time of expiry and a hash of its value.
fn digest(redis: &mut Redis) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for db in (0..16).rev() {
        assert_eq!(redis.call(&format!("SELECT {db}")), "OK");
        for key in elements(redis, "KEYS *").iter().map(text) {
            let kind = redis.call(&format!("TYPE {key}"));
            let line = match &*kind {
                "string" => format!("MGET {key}"),
                "list" => format!("LRANGE {key} 0 -1"),
                "hash" => format!("HGETALL {key}"),
                "set" => format!("SMEMBERS {key}"),
                "zset" => format!("ZRANGE {key} 0 -1"),
                _ => format!("XRANGE {key} - +"),
            };
            let mut value = elements(redis, &line);
            match &*kind {
                "hash" => value.as_chunks_mut::<2>().0.sort(),
                "set" => value.sort(),
                _ => {}
            }
            let mut hasher = DefaultHasher::new();
            hash_into(&Frame::Array(value), &mut hasher);
            all.insert(format!(
                "{db} {key} {} {}",
                redis.call(&format!("PEXPIRETIME {key}")),
                hasher.finish()
            ));
        }
    }
    all
}

#[test]
fn each_write_is_applied_once_across_a_failover() {
    let Some(mut source) = Source::start("REDIS_SERVER", "--repl-diskless-sync no") else { return };
    let mut cluster = start(setup(3), "--durability async");
    source.fill();
    let first = leader(&cluster);
    let other = (first + 1) % 3;
    let mut process = source.follow(&cluster.endpoints_of(&[first, other]), |source, _| {
        cluster.kill(first);
        source.fill();
        source.run("SELECT 7; SET done 1; SELECT 0");
        wait_until!(
            retry(&cluster, other, "INFO keyspace").contains("db7:"),
            TIMEOUT,
            "the writes do not arrive"
        );
        assert!(Redis::at(&cluster, other).call("INCR left").starts_with("-LOADING"));
    });
    process.ends_with(0, &["Lag: "]);
    source.assert_copied(&cluster, other);
}

#[test]
fn a_pause_of_the_writers_is_no_switch() {
    let Some(mut source) = Source::start("VALKEY_SERVER", "") else { return };
    let cluster = start(setup(1), "");
    source.fill();
    let line = source.line().replace("--switch --quiet-seconds 3", "--quiet-seconds 1");
    let mut process =
        Process::start(quorate().args(line.split(' ')).args(["--endpoints", &cluster.endpoint(0)]));
    process.says("Following");
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(Redis::at(&cluster, 0).call("GET late").starts_with("-LOADING"), "it has ended by itself");
    source.run("SET late 1");
    assert_refused(&cluster, &format!("{} --switch", line.replace("127.0.0.1", "localhost")), "follows 127.");
    assert_eq!(json(&cluster, 0, &format!("{line} --switch"))["keys"], 8);
    process.ends_with(0, &[]);
    source.assert_copied(&cluster, 0);
}

#[test]
fn hsetex_with_keepttl_is_translated_for_release_0_4() {
    let Some(release) = folder("-0.4") else { return };
    let Some(mut source) = Source::start("VALKEY_SERVER", "") else { return };
    let directory = TempDir::new().expect("a folder");
    let old = Setup { level: Some(6), ..Setup::new(program_of(&release, directory.path()), 1) };
    let cluster = start(old.with_caches(), "");
    let mut process =
        source.follow(&cluster.endpoints_of(&[0]), |source, _| source.run("HSETEX h KEEPTTL FIELDS 1 a 1"));
    process.ends_with(0, &[]);
    assert_eq!(retry(&cluster, 0, "HGET h a"), source.redis.call("HGET h a"));
}

#[test]
fn newer_commands_are_translated_and_only_the_source_expires_keys() {
    let Some(mut source) = Source::start("VALKEY_SERVER", "--databases 32") else { return };
    let cluster = start(setup(1), "");
    source.run("SET flushed 1; ACL SETUSER theirs on >word");
    retry(&cluster, 0, "ACL SETUSER ours on >word");
    let mut process = source.follow(&cluster.endpoints_of(&[0]), |source, process| {
        source.run(
            "FLUSHALL; SET a 1; SET a 2 IFEQ 1 EX 9000; SET b 1; DELIFEQ b 1; MSETEX 2 c 1 d 2 NX EX 9000",
        );
        source.run("HSETEX h FIELDS 2 1 2 3 4; HGETDEL h FIELDS 1 1; SWAPDB 0 15; INCRBYFLOAT f 0.5");
        source.run("XADD s MAXLEN ~ 5 * a b; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >");
        source.run("HSETEX e EX 9000 FIELDS 3 a 1 b 2 c 3; HPERSIST e FIELDS 1 b; HINCRBY e a 1");
        source.run("HEXPIRE e 7000 NX FIELDS 2 a b; HSETEX e KEEPTTL FIELDS 1 b 4; HPEXPIRE e 9 FIELDS 1 c");
        source.run(LOAD_LIBRARY);
        process.signal(Signal::STOP);
        source.run("MULTI; SET kept 1 PX 300; SET gone 1 PX 1500; PERSIST kept; EXEC");
        wait_until!(source.redis.call("EXISTS gone") == "0", TIMEOUT, "the key does not expire");
        process.signal(Signal::CONT);
    });
    process.ends_with(0, &[]);
    source.assert_copied(&cluster, 0);
    for line in ["XPENDING s g", "HPEXPIRETIME e FIELDS 3 a b c"] {
        assert_eq!(retry(&cluster, 0, line), source.redis.call(line));
    }
    assert_eq!(retry(&cluster, 0, "AUTH ours word"), "OK");
    assert!(Redis::at(&cluster, 0).call("AUTH theirs word").starts_with("-WRONGPASS"));
    assert_refused(&cluster, &source.line(), "not empty");

    retry(&cluster, 0, "FLUSHALL");
    retry(&cluster, 0, "FUNCTION FLUSH");
    let mut process =
        source.follow(&cluster.endpoints_of(&[0]), |source, _| source.run("SET odd 1; MOVE odd 17"));
    process.ends_with(1, &["MOVE \"odd\"", "incomplete"]);
    assert_refused(&cluster, &format!("{} --replace", source.line()), "database 17");
    assert!(super::said(&cluster.run(&[0], &["cache", "list"])).contains("unfinished"));
    assert_eq!(json(&cluster, 0, "cache list")["caches"][0]["importing"], true);
    assert!(Redis::at(&cluster, 0).call("GET a").starts_with("-LOADING"));
    let path = cluster.home().join("saved").display().to_string();
    assert_refused(&cluster, &format!("cache save jobs {path}"), "jobs is unfinished");
    assert!(super::said(&cluster.run(&[0], &["backup", &path])).contains("jobs has an unfinished import"));
}

#[test]
fn a_source_that_forbids_replicas_is_scanned_and_a_partial_cluster_is_refused() {
    let Some(mut source) = Source::start("REDIS_SERVER", "") else { return };
    let cluster = start(setup(1), "");
    source.fill();
    source.run("ACL SETUSER default -psync");
    retry(&cluster, 0, "SET old 1");
    let line = format!("{} --replace", source.line());
    for wrong in [line.replace("p%40ss", "secret"), line.replace("redis://:p%40ss", "http://:secret")] {
        let output = cluster.run(&[0], &Vec::from_iter(wrong.split(' ')));
        assert!(!output.status.success() && !format!("{output:?}").contains("secret"), "{output:?}");
    }
    let shard = Source::start("REDIS_SERVER", "--cluster-enabled yes").expect("a server");
    assert_refused(&cluster, &format!("{} --replace", shard.line()), "cluster mode");
    let mut wide = Source::start("REDIS_SERVER", "--databases 32").expect("a server");
    wide.run("SELECT 17; SET far 1");
    assert_refused(&cluster, &format!("{} --replace", wide.line()), "database 17");
    assert_refused(&cluster, &line.replace(" --switch", ""), "add --switch");
    assert_eq!(retry(&cluster, 0, "GET old"), "1");
    assert_eq!(json(&cluster, 0, &line)["keys"], 7);
    source.assert_copied(&cluster, 0);
}

#[test]
fn a_source_with_a_password_is_copied_only_into_a_cache_with_one() {
    let Some(mut source) = Source::start("REDIS_SERVER", "") else { return };
    let cluster = start(setup(1), "");
    source.run("SET secret 1");
    let line = source.line().replace(" --accept-open-target", "");
    assert_refused(&cluster, &line, "--accept-open-target");
    assert_eq!(retry(&cluster, 0, "DBSIZE"), "0");
    json(&cluster, 0, "cache set jobs --new-password");
    assert_eq!(json(&cluster, 0, &line)["keys"], 1);
}

#[test]
fn a_cache_is_complete_only_with_all_of_its_file() {
    let Some(mut source) = Source::start("VALKEY_SERVER", "") else { return };
    let cluster = Cluster::start(setup(1));
    source.fill();
    source.run("SAVE");
    let [whole, cut] =
        ["dump.rdb", "cut.rdb"].map(|name| source.folder.path().join(name).display().to_string());
    std::fs::write(&cut, &std::fs::read(&whole).expect("a file")[..3_000_000]).expect("written");
    let line = format!(
        "cache create jobs --port {} --no-password --memory 8MB --eviction allkeys-lru",
        cluster.cache_port(0)
    );
    assert_refused(&cluster, &format!("{line} --rdb {whole}"), "does not fit");
    assert_refused(&cluster, &format!("{line} --rdb {cut}"), "cannot be read");
    assert_refused(&cluster, &line, "incomplete");
    assert_eq!(json(&cluster, 0, "cache list")["caches"][0]["complete"], false);
    create(&cluster, &format!("--no-password --rdb {whole}"));
    source.assert_copied(&cluster, 0);
    assert_refused(&cluster, &format!("{line} --rdb {whole}"), "exists");
}

/// Relays the two connections that `quorate cache follow` opens to the source. Runs the commands in `lines`
/// at the source just before forwarding a `SCAN`.
fn relay(listener: &TcpListener, source: &mut Source, lines: &str) {
    let port = source.port;
    let source = &std::sync::Mutex::new(source);
    std::thread::scope(|scope| {
        for mut near in listener.incoming().flatten().take(2) {
            let mut far = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
            let [mut from, mut to] = [&far, &near].map(|it| it.try_clone().expect("a socket"));
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            scope.spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(len @ 1..) = near.read(&mut buffer) {
                    if buffer[..len].windows(4).any(|word| word == b"SCAN") {
                        source.lock().expect("no panic").run(lines);
                    }
                    far.write_all(&buffer[..len]).expect("sent");
                }
            });
        }
    });
}

#[test]
fn a_save_at_a_scanned_source_hides_no_write() {
    let Some(mut source) = Source::start("REDIS_SERVER", "") else { return };
    let cluster = start(setup(1), "");
    source.run("SET n 1; SAVE; ACL SETUSER default -psync");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("redis://:p%40ss@{}", listener.local_addr().expect("an address"));
    let line = format!("cache follow jobs --accept-open-target --replace --switch --from {url}");
    let relays = std::thread::spawn(move || {
        relay(&listener, &mut source, "SET n 2; SAVE");
        relay(&listener, &mut source, "GET n; SAVE");
    });
    assert_refused(&cluster, &line, "stop its writers first");
    assert_eq!(json(&cluster, 0, &line)["keys"], 1);
    relays.join().expect("no panic");
}
