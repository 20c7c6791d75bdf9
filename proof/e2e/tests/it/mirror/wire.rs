//! What members send each other. The test runs itself again in a network namespace of its own, and captures
//! the packets there.

use std::process::Command;

use quorate_harness::Process;

use super::node::{Node, ring};
use super::origin::Origin;
use super::rings::share;
use super::security::TOKEN;
use crate::documents::{has, isolated};

const IS_ISOLATED: &str = "QUORATE_TEST_IS_ISOLATED";

/// A script that prints each packet's protocol and ports, and whether the packet contains the script's
/// argument.
const CAPTURE: &str = r#"
import socket, struct, sys
capture = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
capture.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
capture.bind(("lo", 0x0800))
print("ready")
while packet := capture.recv(1 << 17):
    print({6: "tcp", 17: "udp"}.get(packet[9]), *struct.unpack("!HH", packet[20:24]), sys.argv[1].encode() in packet)
"#;

#[test]
fn no_packet_between_members_shows_a_token_or_a_file() {
    if std::env::var_os(IS_ISOLATED).is_some() {
        return capture_a_download();
    }
    if !has(&["python3", "--version"]) {
        return quorate_harness::skip("Python is not installed");
    }
    let Some(mut again) = isolated() else { return };
    again.args(["sh", "-ec", "ip link set lo up; \"$0\" no_packet_between_members"]);
    let output = again.arg(std::env::current_exe().expect("a path")).env(IS_ISOLATED, "1").output();
    let printed = String::from_utf8_lossy(&output.as_ref().expect("it runs").stdout);
    assert!(printed.contains("ok. 1 passed"), "{output:?}");
}

fn capture_a_download() {
    let file = TOKEN.repeat(2000).into_bytes();
    let origin = Origin::private(&file, TOKEN);
    let nodes = ring(2, &[&origin.flag()]);
    let mut capture = Process::start(Command::new("python3").args(["-uc", CAPTURE, TOKEN]));
    capture.prints("ready");
    share(&nodes, &origin, &file, &[&format!("Authorization: Bearer {TOKEN}")]);
    // Send the token in a plain datagram. This marks the end of the capture, and proves that the capture
    // would detect a leaked token.
    let marker = std::net::UdpSocket::bind("127.0.0.1:7").expect("a port");
    let has_ended = || {
        marker.send_to(TOKEN.as_bytes(), "127.0.0.1:7").expect("sent");
        capture.output().contains("udp 7 7 True")
    };
    quorate_harness::wait_until!(has_ended(), quorate_harness::TIMEOUT, "{}", capture.everything());
    let ports: Vec<String> =
        nodes.iter().map(Node::peer_address).map(|it| it.replace("127.0.0.1:", "")).collect();
    let packets = capture.output();
    let is_between_members = |line: &&str| ports.iter().any(|port| line.contains(&format!(" {port} ")));
    let between: String = packets.lines().filter(is_between_members).collect();
    assert!(between.contains("udp") && between.contains("tcp") && !between.contains("True"), "{packets}");
}
