//! Tests the certificates that members issue: their authority, their renewal, and their end.

use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant};

use quorate_tls::KeyPair;
use quorate_tls::issue::Authority;
use serde_json::json;

use super::application::KINDS;
use super::machine::{CLIENT_PORT, Machine, cluster};
use super::{assert_fails, retry};

/// If this variable is set, certificates last two minutes, and the load lasts ten.
const FULL_RENEWAL: &str = "QUORATE_TEST_FULL_RENEWAL";

/// Returns true if the peer port waits for requests after the hello, instead of closing the connection.
fn is_accepted_as_peer(machine: &Machine, certificate: KeyPair) -> bool {
    let mut stream = machine.port(2380).presenting(certificate).stream();
    stream.write_all(&quorate_wire::Hello::stranger("raft", 0).to_frame().concat()).expect("sent");
    _ = stream.read(&mut [0]);
    stream.sock.set_read_timeout(Some(Duration::from_secs(1))).expect("a timeout");
    stream.read_to_end(&mut Vec::new()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

#[test]
fn an_own_authority_replaces_the_token_and_a_removed_member_is_refused() {
    let folder = tempfile::tempdir().expect("a directory");
    let pair = KeyPair { cert_file: folder.path().join("own.pem"), key_file: folder.path().join("own.key") };
    Authority::new("own").and_then(|it| it.write(&pair)).expect("an authority");
    let flags =
        format!("--authority-cert {} --authority-key {}", pair.cert_file.display(), pair.key_file.display());
    let [first] = cluster(&flags);
    let mut second = Machine::new();
    second.start(&format!("join {} {flags}", first.address));
    second.await_voters(2);
    assert_eq!(second.read("tls/ca.pem"), std::fs::read_to_string(&pair.cert_file).expect("a file"));

    let list_users =
        |certificate| first.port(CLIENT_PORT).presenting(certificate).grpc()?.call("UserList", json!({}));
    list_users(second.certificate("admin")).expect("the certificate is root's on every member");
    assert!(list_users(second.certificate("member")).is_err());
    assert!(is_accepted_as_peer(&first, second.certificate("member")));
    retry(|| first.run(&format!("member remove {}", second.address)));
    second.process().ends_with(0, &["permanently removed"]);
    first.await_voters(1);
    assert_fails(list_users(second.certificate("admin")), "user name is empty");
    assert!(!is_accepted_as_peer(&first, second.certificate("member")));
}

mod long {
    use super::*;

    #[test]
    fn no_request_fails_while_certificates_are_renewed() {
        let (lifetime_seconds, load_seconds) =
            std::env::var_os(FULL_RENEWAL).map_or((10, 30), |_| (120, 600));
        let mut machines = cluster::<3>(&format!("--set certificate-lifetime={lifetime_seconds}s"));
        let shop = machines[0].create_app("shop");
        machines.iter().for_each(|machine| shop.at(machine).write_all("entry"));
        machines[0].await_tolerance(1);
        let mut sessions = KINDS.map(|kind| shop.open(kind).expect("a login"));
        let first = machines[2].read("tls/member.pem");
        let begun = Instant::now();
        for machine in machines.iter().cycle().take_while(|_| begun.elapsed().as_secs() < load_seconds) {
            for (kind, session) in KINDS.into_iter().zip(&mut sessions) {
                assert_eq!(session.write("entry"), Ok(()), "{kind:?} after {:?}", begun.elapsed());
                assert_eq!(shop.at(machine).write(kind, "entry"), Ok(()), "after {:?}", begun.elapsed());
            }
            machine.ok("app list");
            std::thread::sleep(Duration::from_millis(100));
        }
        assert_ne!(machines[2].read("tls/member.pem"), first);

        machines[2].kill();
        std::thread::sleep(Duration::from_secs(lifetime_seconds + 2));
        let port = machines[0].port(CLIENT_PORT).presenting(machines[2].certificate("admin"));
        let list_users = || port.grpc()?.call("UserList", json!({}));
        assert!(list_users().is_err(), "the certificate has not expired");
        shop.write_all("missed");
        machines[2].serve();
        machines[2].await_ready();
        list_users().expect("the certificate is renewed");
        shop.at(&machines[2]).assert_has(&KINDS, &["entry", "missed"]);
    }
}
