//! Tests AMQP connections with TLS that a member relays, and the management API on open connections.

use std::io::{Read, Write};

use super::application::App;
use super::calls::encode;
use super::machine::{CLIENT_PORT, cluster};

/// Sends a request to the management API, and keeps the connection.
fn ask(stream: &mut impl Write, app: &App, path: &str) {
    let login = encode(&format!("{}:{}", app.login, app.secret));
    write!(stream, "HEAD {path} HTTP/1.1\r\nHost: quorate\r\nAuthorization: Basic {login}\r\n\r\n")
        .expect("sent");
    stream.flush().expect("sent");
}

fn status(stream: &mut impl Read) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).expect("a response");
        head.extend(byte);
    }
    String::from_utf8_lossy(&head[9..12]).into()
}

#[test]
fn the_management_api_counts_an_applications_connections() {
    let [machine] = cluster("");
    let shop = machine.create_app("shop");
    machine.ok("app set shop --connections 1");
    let mut streams = [(); 2].map(|()| machine.port(CLIENT_PORT).stream());
    let statuses = [0, 1, 0].map(|at| {
        ask(&mut streams[at], &shop, "/api/overview");
        status(&mut streams[at])
    });
    assert_eq!(statuses, ["200", "429", "200"]);
}

mod long {
    use rustix::process::Signal;

    use super::*;
    use crate::production::retry;

    #[test]
    fn a_member_that_has_missed_a_revocation_shows_no_queues() {
        let mut machines = cluster::<3>("");
        let guest = machines[0].create_app("guest");
        machines[0].ok("vhost create shop");
        machines[0].ok("app grant guest read vhost/shop");
        let mut stream = machines[2].port(CLIENT_PORT).stream();
        retry(|| {
            ask(&mut stream, &guest, "/api/queues/shop");
            Some(status(&mut stream)).filter(|status| status == "200").ok_or_else(|| "refused".to_owned())
        });
        machines[2].process().signal(Signal::STOP);
        retry(|| machines[0].run("app revoke guest vhost/shop"));
        ask(&mut stream, &guest, "/api/queues/shop");
        machines[2].process().signal(Signal::CONT);
        assert_ne!(status(&mut stream), "200");
    }

    /// The client closes its socket without `connection.close`, and without TLS's `close_notify`.
    #[test]
    fn the_last_acknowledgement_before_an_abrupt_close_takes_effect() {
        const ROUNDS: usize = 30;
        let machines = cluster::<2>("");
        let shop = machines[0].create_app("shop");
        machines[0].ok("vhost create shop --replicas 1");
        for machine in &machines {
            let mut publisher = retry(|| shop.at(machine).amqp());
            publisher.declare("work").expect("a queue");
            (0..ROUNDS).for_each(|_| publisher.put("work", "task").expect("confirmed"));
            for _ in 0..ROUNDS {
                let mut worker = shop.at(machine).amqp().expect("a login");
                let task = worker.get("work").expect("an answer").expect("a message");
                assert!(!task.is_redelivered, "an acknowledgement through {} is lost", machine.address);
                worker.ack(task.tag).expect("sent");
            }
            retry(|| {
                let queue = machine.json("queue show work --vhost shop");
                (queue["ready"] == 0 && queue["unacknowledged"] == 0).then_some(()).ok_or(queue.to_string())
            });
        }
    }
}
