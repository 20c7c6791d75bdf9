//! Tests that access can be withdrawn: join tokens, certificates, and the authority itself.

use std::io::{ErrorKind, Read};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_api::metadata::ADMIN_TOKEN;
use quorate_harness::s3::Request;
use quorate_tls::KeyPair;
use quorate_tls::authority::ClusterAuthority;
use quorate_tls::issue::{Authority, Subject};
use quorate_tls::rustls::{ClientConnection, StreamOwned};
use serde_json::json;
use tempfile::TempDir;

use super::application::{App, KINDS, Kind};
use super::calls::{Port, encode, method};
use super::machine::{CLIENT_PORT, Machine, cluster, restart, token_of};
use super::{Result, assert_fails, await_failure, describe, items, retry};

const PEER_PORT: u16 = 2380;

/// A copy of a member's secrets, as on a disk that has left the cluster.
struct Disk(TempDir);

impl Disk {
    fn of(machine: &Machine) -> Disk {
        let copy = tempfile::tempdir().expect("a directory");
        for name in
            ["ca", "admin", "member"].iter().flat_map(|it| [format!("{it}.pem"), format!("{it}-key.pem")])
        {
            std::fs::write(copy.path().join(&name), machine.read(&format!("tls/{name}"))).expect("written");
        }
        Disk(copy)
    }

    fn pair(&self, name: &str) -> KeyPair {
        let path = |suffix: &str| self.0.path().join(format!("{name}{suffix}.pem"));
        KeyPair { cert_file: path(""), key_file: path("-key") }
    }

    fn file(&self, name: &str) -> String {
        self.pair(name).cert_file.display().to_string()
    }

    /// Signs a certificate that names no removed member as its issuer.
    fn sign(&self, common_name: &str) -> KeyPair {
        let pair = self.pair(common_name);
        let authority = ClusterAuthority::load(&self.pair("ca")).expect("an authority");
        authority.issue(&Subject::new(common_name, &[]), 0, &pair).expect("issued");
        pair
    }

    fn authority_flags(&self) -> String {
        format!("--authority-cert {} --authority-key {}", self.file("ca"), self.file("ca-key"))
    }
}

fn list_users(machine: &Machine, certificate: KeyPair) -> Result<()> {
    machine.port(CLIENT_PORT).presenting(certificate).grpc()?.call("UserList", json!({})).map(drop)
}

type Connection = StreamOwned<ClientConnection, TcpStream>;

/// Completes a handshake, and sends nothing.
fn connect(port: Port, certificate: &KeyPair) -> Connection {
    let mut stream = port.presenting(certificate.clone()).stream();
    while stream.conn.is_handshaking() || stream.conn.wants_write() {
        stream.conn.complete_io(&mut stream.sock).expect("a handshake");
    }
    stream
}

fn is_open(stream: &mut Connection) -> bool {
    stream.sock.set_read_timeout(Some(Duration::from_millis(300))).expect("a timeout");
    stream.read_to_end(&mut Vec::new()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

fn token_ids(machine: &Machine) -> Vec<String> {
    let listed = machine.json("token list");
    items(&listed["tokens"]).iter().map(|it| it["id"].as_str().expect("an id").into()).collect()
}

#[test]
fn a_rotation_never_adopts_the_key_of_a_forgotten_one() {
    let [machine] = cluster("");
    let forgotten = machine.json("authority rotate")["next"].clone();
    assert!(forgotten.as_str().is_some_and(|it| !it.is_empty()), "{forgotten}");
    assert_fails(machine.run("authority rotate"), "a replacement is unfinished");
    let before = machine.json("authority status")["authority"].clone();
    let now = machine.json("authority rotate --now")["authority"].clone();
    assert!(now != forgotten && now != before, "{now}");
}

#[test]
fn tokens_are_listed_and_revoked() {
    let mut machines = cluster::<1>("");
    let of_init = token_of(&machines[0].process().output());
    let [revoked, kept] = [(); 2].map(|()| machines[0].json("token"));
    let text = |token: &serde_json::Value, field: &str| token[field].as_str().expect(field).to_owned();
    assert_eq!(token_ids(&machines[0]).len(), 3);
    machines[0].ok(&format!("token revoke {}", text(&revoked, "id")));
    machines[0].ok(&format!("token revoke {of_init}"));
    assert_fails(machines[0].run(&format!("token revoke {of_init}")), "not a valid token");
    machines[0].await_event("token revoke", &text(&revoked, "id"));
    assert!(!machines[0].ok("events").contains(&of_init[3..40]));

    restart(&mut machines);
    let [first] = &machines;
    assert_eq!(token_ids(first), [text(&kept, "id")]);
    let second = Machine::new();
    for token in [text(&revoked, "token"), of_init] {
        assert_fails(second.set_up(&format!("join {token}")), "revoked");
    }
    second.set_up(&format!("join {}", text(&kept, "token"))).expect("set up");
    first.await_event("join", &text(&kept, "id"));
    first.ok("token revoke --all");
    assert_fails(Machine::new().set_up(&format!("join {}", text(&kept, "token"))), "revoked");
}

#[test]
fn a_revoked_certificate_loses_its_connections_on_every_port() {
    let [first, second] = cluster("");
    let shop = first.create_app("shop").at(&second);
    shop.write_all("entry");
    let disk = Disk::of(&first);
    let [leaked, other] = [disk.pair("admin"), disk.sign("root")];
    let watch = json!({ "create_request": { "key": encode("secret") } });
    let root = second.port(CLIENT_PORT).presenting(leaked.clone()).grpc().expect("a connection");
    let mut watch = root.begin(method("Watch"), &watch).expect("a stream");
    watch.receive().expect("it is created");
    // The port of S3 asks for no certificate.
    let ports = KINDS.into_iter().filter(|kind| *kind != Kind::Bucket).map(|kind| shop.port(kind));
    let mut open = Vec::from_iter(ports.map(|port| [&leaked, &other].map(|it| connect(port.clone(), it))));

    // This is the command's own certificate, too.
    first.ok(&format!("certificate revoke {}", disk.file("admin")));
    first.ok("put secret new");
    assert!(watch.receive().is_err(), "the watch goes on");
    for [revoked, kept] in &mut open {
        assert!(!is_open(revoked) && is_open(kept), "{:?}", kept.sock.peer_addr());
    }
    assert!([&first, &second].iter().all(|it| list_users(it, leaked.clone()).is_err()));
    assert_fails(first.run(&format!("certificate revoke {}", disk.file("member"))), "member remove");
    assert_fails(first.run(&format!("certificate revoke {}", disk.file("ca"))), "authority rotate");

    let key = first.json("certificate list")["revoked"][0]["key"].as_str().expect("a key").to_owned();
    first.await_event("certificate revoke", &key);
    first.ok(&format!("certificate reinstate {key}"));
    list_users(&second, leaked).expect("it is valid again");
}

#[test]
fn a_removed_members_disk_opens_nothing_once_the_authority_is_replaced() {
    let [first, mut second] = cluster("");
    let disk = Disk::of(&second);
    let [forged_root, forged_member] = ["root", "quorate member"].map(|name| disk.sign(name));
    let token = token_of(&second.ok("token"));
    // The harness gives all members the same one.
    let admin_token = quorate_harness::cluster::ADMIN_TOKEN;
    let own = first.port(CLIENT_PORT).presenting(disk.pair("admin")).grpc().expect("a connection");
    own.call("UserList", json!({})).expect("it is root");
    let remove =
        || quorate_harness::process::output(&mut first.command(&format!("member remove {}", second.address)));
    let removal = retry(|| Some(remove()).filter(|it| it.status.success()).ok_or("refused".into()));
    second.process().ends();
    await_failure(|| own.call("UserList", json!({})));
    assert!(describe(removal).contains("quorate authority rotate"));
    let status = || describe(quorate_harness::process::output(&mut first.command("status")));
    assert!(status().contains("A removed member's disk"), "{}", status());

    let forged = first.port(CLIENT_PORT).presenting(forged_root.clone()).grpc().expect("a connection");
    forged.call("UserChangePassword", json!({ "name": "root", "password": "secret" })).expect("it is root");
    let login = first.port(CLIENT_PORT).grpc().and_then(|it| it.log_in("root", "secret")).expect("a login");
    let watch = json!({ "create_request": { "key": encode("secret") } });
    let mut watch = login.begin(method("Watch"), &watch).expect("a stream");
    watch.receive().expect("it is created");
    first.ok("authority rotate --now");
    first.ok("put secret new");
    assert!(watch.receive().is_err(), "the watch of the login goes on");
    assert!(forged.call("UserList", json!({})).is_err(), "the open connection goes on");
    assert_fails(login.call("UserList", json!({})), "invalid auth token");
    for certificate in [forged_root, disk.pair("admin")] {
        assert!(list_users(&first, certificate).is_err());
    }
    assert!(!is_open(&mut connect(first.port(PEER_PORT), &forged_member)));
    assert!(is_open(&mut connect(first.port(PEER_PORT), &first.certificate("member"))));
    let stranger = first.port(CLIENT_PORT).grpc().expect("a connection");
    assert_fails(stranger.call("Join", json!({ "token": token })), "older than its authority");
    assert_fails(first.port(CLIENT_PORT).grpc().and_then(|it| it.log_in("root", admin_token)), "failed");
    for (header, why) in [("authorization", "invalid auth token"), (ADMIN_TOKEN, "user name is empty")] {
        let holder = first.port(CLIENT_PORT).grpc().expect("a connection").with(header, admin_token);
        assert_fails(holder.call("UserList", json!({})), why);
    }
    let join = format!("join {} {}", first.address, disk.authority_flags());
    assert_fails(Machine::new().set_up(&join), "older than its authority");
    assert!(!status().contains("authority's"), "{}", status());
    first.await_event("authority", "has replaced the old one");
}

#[test]
fn the_status_names_each_secret_on_a_removed_members_disk_until_it_is_replaced() {
    let [first] = cluster("");
    for line in ["app create shop", "app create gone", "app delete gone", "user add ann:a"] {
        first.ok(line);
    }
    first.ok("cache create sessions --port 6379 --memory 16MB");
    first.ok("files key create reports --read reports --id reports-key --secret long-enough");
    let encrypted = Request::new("PUT", "/shop/k").header("x-amz-server-side-encryption", "AES256");
    let answer = App::parse(&first.ok("app env shop")).s3().send(&encrypted).expect("an answer");
    assert_eq!(answer.status, 200);
    let second = Machine::new();
    second.set_up(&format!("join {}", token_of(&first.ok("token")))).expect("set up");
    first.ok(&format!("member remove {}", second.address));
    first.ok("authority rotate --now");
    first.ok("user add later:a");
    let named = |remedy: &str| {
        let status = first.root().and_then(|it| it.call("ClusterStatus", json!({}))).expect("a status");
        let mut warnings = items(&status["warnings"]).iter().filter_map(|it| it.as_str());
        warnings
            .find_map(|it| Some(it.split_once(remedy)?.1.split_once("): ")?.1.to_owned()))
            .unwrap_or_default()
    };
    assert_eq!(named("copy the objects"), "gone, shop.");
    for (remedy, before, steps, after) in [
        ("app rotate", "gone, shop.", &["app rotate shop", "app rotate shop --finish"][..], "gone."),
        ("key delete", "reports-key.", &["files key delete reports"], ""),
        ("user passwd", "ann.", &["user delete ann"], ""),
        ("cache set", "gone, sessions, shop.", &["cache set sessions --new-password"], "gone, shop."),
    ] {
        assert_eq!(named(remedy), before);
        steps.iter().for_each(|line| _ = first.ok(line));
        retry(|| Some(named(remedy)).filter(|it| it == after).ok_or_else(|| named(remedy)));
    }
    assert_ne!(named("master-key"), "");
    first.ok("authority erased");
    assert_eq!(named("master-key"), "");
}

#[test]
fn no_master_key_is_unused_while_the_trash_has_a_bucket() {
    let [first] = cluster("");
    let encrypted = Request::new("PUT", "/shop/k").header("x-amz-server-side-encryption", "AES256");
    assert_eq!(first.create_app("shop").s3().send(&encrypted).expect("an answer").status, 200);
    first.ok("app delete shop");
    first.ok("files master-key status");
    first.ok(&format!("files master-key generate {}", first.path("master.key")));
    // The status fails once the member has read the file, and so has a key that is not the current one.
    await_failure(|| first.run("files master-key status"));
    for action in ["rotate", "status"] {
        assert_fails(first.run(&format!("files master-key {action}")), "shop (of app/shop)");
    }
    let old_state = || first.json("files master-key status")["keys"][1]["state"].clone();
    first.ok("trash restore app/shop");
    retry(|| first.run("files master-key status"));
    assert_eq!(old_state(), "needed");
    first.ok("files master-key rotate");
    assert_eq!(old_state(), "unused");
}

#[test]
fn a_copy_of_a_present_members_disk_opens_nothing_once_the_authority_is_replaced() {
    let [first, second] = cluster("");
    let disk = Disk::of(&second);
    let copied = first.port(CLIENT_PORT).presenting(disk.pair("admin")).grpc().expect("a connection");
    copied.call("UserList", json!({})).expect("it is root");
    first.ok("authority rotate --now");
    assert!(copied.call("UserList", json!({})).is_err(), "the open connection goes on");
    for name in ["member-key", "admin-key"] {
        let old = std::fs::read_to_string(disk.file(name)).expect("a key");
        assert!(second.read(&format!("tls/{name}.pem")) != old, "the copy has the new certificate's {name}");
    }
    second.ok("put greeting hello");
    assert!([first, second].iter().all(|it| !it.log().contains("Peer(")), "a member has lost a connection");
}

#[test]
fn a_restart_brings_no_login_back_that_a_rotation_has_ended() {
    let mut machines = cluster::<1>("");
    let password = json!({ "name": "root", "password": "secret" });
    machines[0].root().and_then(|it| it.call("UserChangePassword", password.clone())).expect("a password");
    let login = machines[0].root().and_then(|it| it.call("Authenticate", password)).expect("a login");
    let list_users = |machine: &Machine| {
        let token = login["token"].as_str().expect("a token");
        machine.port(CLIENT_PORT).grpc()?.with("authorization", token).call("UserList", json!({}))
    };
    list_users(&machines[0]).expect("it is valid");
    machines[0].ok("authority rotate --now");
    restart(&mut machines);
    assert_fails(list_users(&machines[0]), "invalid auth token");
}

#[test]
fn an_own_authority_replaces_another_and_an_erased_disk_needs_none() {
    let [first] = cluster("");
    let second = Machine::new();
    second.set_up(&format!("join {}", token_of(&first.ok("token")))).expect("set up");
    first.ok(&format!("member remove {}", second.address));
    assert_eq!(first.json("authority status")["exposed_disks"], 1);
    assert_eq!(first.json("authority erased")["exposed_disks"], 0);

    let disk = Disk::of(&first);
    assert_fails(first.run(&format!("authority rotate {}", disk.authority_flags())), "already");
    assert_fails(first.run("authority rotate --finish"), "not being replaced");
    Authority::new("own").and_then(|it| it.write(&disk.pair("ca"))).expect("an authority");
    let mismatched =
        format!("--authority-cert {} --authority-key {}", disk.file("ca"), disk.file("admin-key"));
    assert_fails(first.run(&format!("authority rotate {mismatched}")), "cannot be verified");
    first.ok(&format!("authority rotate --now {}", disk.authority_flags()));
    assert_eq!(first.read("tls/ca.pem"), std::fs::read_to_string(disk.file("ca")).expect("a file"));
    Machine::new().set_up(&format!("join {} {}", first.address, disk.authority_flags())).expect("set up");
}

#[test]
fn a_restore_keeps_a_certificate_revoked() {
    let [mut old] = cluster("");
    let disk = Disk::of(&old);
    let leaked = disk.sign("root");
    let backup = disk.0.path().join("backup").display().to_string();
    old.ok(&format!("certificate revoke {}", disk.file("root")));
    old.ok(&format!("backup {backup}"));
    old.kill();
    let [new] = cluster(&disk.authority_flags());
    list_users(&new, leaked.clone()).expect("the new cluster knows of no revocation");
    new.ok(&format!("restore {backup}"));
    assert!(list_users(&new, leaked).is_err());
}

mod long {
    use super::*;
    use crate::released::{folder, program_of};

    #[test]
    fn no_request_fails_while_the_authority_is_replaced() {
        let machines = cluster::<3>("");
        let shop = machines[0].create_app("shop");
        machines.iter().for_each(|machine| shop.at(machine).write_all("entry"));
        machines[0].await_tolerance(1);
        let old = Disk::of(&machines[0]);
        let is_done = AtomicBool::new(false);
        let load = |shop: App| {
            let mut sessions = KINDS.map(|kind| shop.open(kind).expect("a login"));
            while !is_done.load(Ordering::Relaxed) {
                for (kind, session) in KINDS.into_iter().zip(&mut sessions) {
                    // Like etcd's own client, this one logs in again when its token has ended.
                    if let Err(why) = session.write("entry") {
                        assert!(why.contains("invalid auth token"), "{kind:?}: {why}");
                        *session = shop.open(kind).expect("a login");
                    }
                }
                std::thread::sleep(Duration::from_millis(20));
            }
        };
        std::thread::scope(|scope| {
            for machine in &machines {
                let shop = shop.at(machine);
                scope.spawn(move || load(shop));
            }
            let rotated = machines[1].run("authority rotate").and_then(|_| {
                let trusting_old = Port { ca_file: Some(old.file("ca")), ..machines[2].port(CLIENT_PORT) };
                trusting_old.presenting(old.pair("admin")).grpc()?.call("UserList", json!({}))?;
                machines[2].run("authority rotate --finish")
            });
            std::thread::sleep(Duration::from_secs(2));
            is_done.store(true, Ordering::Relaxed);
            rotated.expect("rotated");
        });
        for machine in &machines {
            assert!(!machine.log().contains("Peer("), "a member has lost a connection");
            assert!(list_users(machine, old.pair("admin")).is_err());
            shop.at(machine).write_all("later");
        }
    }

    #[test]
    fn a_rotation_survives_restarts_a_member_that_is_down_and_one_that_joins() {
        let mut machines = cluster::<3>("");
        machines[0].await_tolerance(1);
        let old = Disk::of(&machines[0]);
        let rotate = |machine: &Machine, request: &str| {
            retry(|| machine.root()?.call("AuthorityRotate", json!({ request: true })))
        };
        let await_status = |machine: &Machine, text: String| {
            retry(|| {
                machine.run("authority status").and_then(|it| it.contains(&text).then_some(()).ok_or(it))
            })
        };
        machines[2].kill();
        rotate(&machines[0], "begin");
        await_status(&machines[1], format!("trusting, waiting for {}\n", machines[2].address));
        restart(&mut machines[..2]);
        let mut fourth = Machine::new();
        fourth.start(&format!("join {}", token_of(&retry(|| machines[1].run("token")))));
        assert_eq!(fourth.read("tls/ca.pem"), machines[0].ok("authority bundle"));
        machines[2].serve();
        machines[2].await_ready();
        retry(|| {
            let status = machines[2].json("authority status");
            (status["awaited"] == json!([])).then_some(()).ok_or(status.to_string())
        });
        fourth.await_voters(4);

        machines[1].kill();
        rotate(&machines[0], "finish");
        await_status(&fourth, format!("signing, waiting for {}\n", machines[1].address));
        restart(&mut machines[2..]);
        machines[1].serve();
        machines[1].await_ready();
        let next = retry(|| {
            Some(fourth.json("authority status")).filter(|it| it["next"] == "").ok_or("not done".into())
        });
        restart(&mut machines);
        for machine in machines.iter().chain([&fourth]) {
            retry(|| machine.run("put greeting hello"));
            assert_eq!(machine.json("authority status"), next);
            assert!(
                !machine
                    .read("tls/ca.pem")
                    .contains(&std::fs::read_to_string(old.file("ca")).expect("a file"))
            );
            assert!(list_users(machine, old.sign("root")).is_err());
        }
    }

    #[test]
    fn a_cluster_of_release_0_5_ends_its_tokens_and_replaces_its_authority() {
        let Some(release) = folder("-0.5") else { return };
        let directory = tempfile::tempdir().expect("a directory");
        let program = program_of(&release, directory.path());
        let [mut first, mut second] = [Machine::new(), Machine::new()];
        first.start_release(&program, "init");
        let token = token_of(&first.process().output());
        second.start(&format!("join {token}"));
        second.await_voters(2);
        assert_fails(second.run("authority rotate"), "release 0.6");
        restart(std::slice::from_mut(&mut first));
        retry(|| first.run("token list"));
        assert_fails(Machine::new().set_up(&format!("join {token}")), "never listed");
        let old = Disk::of(&first);
        second.ok("authority rotate --now");
        assert!(list_users(&first, old.sign("root")).is_err());
        first.ok("put greeting hello");
    }
}
