//! Replays a script against a broker on this machine.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use quorate_amqp_wire::method::{ChannelOpen, ConnectionClose, ExchangeDelete, QueueDelete};

use super::script::{EXCHANGES, QUEUES, Request, Script, Step, reply_address};
use crate::client::{self, Received, short};

const TIMEOUT: Duration = Duration::from_secs(3);
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

struct Peer {
    stream: TcpStream,
    input: BytesMut,
    /// What has arrived before a step has expected it.
    pending: Vec<Received>,
}

impl Peer {
    fn connect(port: u16) -> Peer {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("the broker listens");
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut peer = Peer { stream, input: BytesMut::new(), pending: Vec::new() };
        for part in client::handshake(0) {
            assert_eq!(peer.call(&part).len(), 1);
        }
        peer
    }

    fn call(&mut self, bytes: &[u8]) -> Vec<Received> {
        // A broker that has closed the socket shows that by its missing answer.
        _ = self.stream.write_all(bytes);
        self.wait_until(|pending| !pending.is_empty());
        std::mem::take(&mut self.pending)
    }

    /// Takes as many answers from each channel as `expected` has.
    fn receive_like(&mut self, expected: &[Received]) -> Vec<Received> {
        let mut answers = Vec::new();
        for channel in expected.iter().map(|answer| answer.channel) {
            let find = |pending: &[Received]| pending.iter().position(|answer| answer.channel == channel);
            self.wait_until(|pending| find(pending).is_some());
            let Some(at) = find(&self.pending) else {
                return [answers, std::mem::take(&mut self.pending)].concat();
            };
            answers.push(self.pending.remove(at));
        }
        answers
    }

    fn wait_until(&mut self, is_done: impl Fn(&[Received]) -> bool) {
        let mut buffer = [0; 1 << 14];
        let start = Instant::now();
        while !is_done(&self.pending) && start.elapsed() < TIMEOUT {
            match self.stream.read(&mut buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => break,
                Ok(len) => self.input.extend_from_slice(&buffer[..len]),
            }
            self.pending.extend(client::parse(&mut self.input));
        }
    }

    fn close(mut self) {
        let mut answers = self.call(&client::method(0, ConnectionClose::default()));
        while answers.last().is_some_and(|answer| answer.channel != 0) {
            answers = self.call(&[]);
        }
    }
}

/// Returns the transcript up to the first step whose answers differ from ours.
pub fn replay(port: u16, script: &Script) -> Vec<String> {
    delete_everything(port);
    let mut peers: [Option<Peer>; 2] = [None, None];
    let mut transcript = Vec::new();
    let mut address = String::new();
    for step in &script.steps {
        let answers = run(port, &mut peers, step, &address);
        address = reply_address(&answers).unwrap_or(address);
        transcript.extend(script.lines(step, &answers));
        if script.lines(step, &answers) != script.lines(step, &step.answers) {
            break;
        }
    }
    peers.into_iter().flatten().for_each(Peer::close);
    transcript
}

fn run(port: u16, peers: &mut [Option<Peer>; 2], step: &Step, address: &str) -> [Vec<Received>; 2] {
    let peer = &mut peers[step.connection];
    match &step.request {
        Request::Connect => *peer = Some(Peer::connect(port)),
        Request::Send(bytes) => _ = peer.as_mut().unwrap().stream.write_all(bytes),
        Request::Reply(request) => _ = peer.as_mut().unwrap().stream.write_all(&request(address)),
        Request::Wait(ms) => std::thread::sleep(Duration::from_millis(*ms)),
        Request::Poll(bytes) => {
            let start = Instant::now();
            let mut answers = [Vec::new(), Vec::new()];
            while answers != step.answers && start.elapsed() < POLL_TIMEOUT {
                answers[step.connection] = peer.as_mut().unwrap().call(bytes);
                if client::names(&answers[step.connection]) != ["queue.declare_ok"] {
                    break;
                }
            }
            return answers;
        }
    }
    [0, 1].map(|at| peers[at].as_mut().map_or(Vec::new(), |it| it.receive_like(&step.answers[at])))
}

/// An exclusive queue can outlive its connection for a moment, so this may have to begin again.
fn delete_everything(port: u16) {
    let queues =
        QUEUES.map(|name| client::method(1, QueueDelete { queue: short(name), ..Default::default() }));
    let exchanges = EXCHANGES
        .map(|name| client::method(1, ExchangeDelete { exchange: short(name), ..Default::default() }));
    for _ in 0..100 {
        let mut peer = Peer::connect(port);
        peer.call(&client::method(1, ChannelOpen::default()));
        let is_done =
            queues.iter().chain(&exchanges).all(|it| client::names(&peer.call(it)) != ["channel.close"]);
        peer.close();
        if is_done {
            return;
        }
    }
    panic!("the broker's queues cannot be deleted");
}
