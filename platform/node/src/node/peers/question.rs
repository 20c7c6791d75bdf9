//! Questions from a process that is not a member yet.
//!
//! The process dials a peer URL, identifies itself as a [stranger](quorate_wire::Hello::stranger), asks one
//! question and hangs up. Every step has a timeout: a host that does not answer must not keep the process
//! from asking the next host.

use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use quorate_protocol::codec::Reader;
use quorate_wire::{FrameDecoder, Hello, Packet, PeerRequest, PeerResponse};

use super::socket::{read_hello, read_some, write_all};
use super::stream::{PeerTls, Stream, split};

const MAX_ANSWER_BYTES: usize = 4 << 20;

/// Sends one request to the member that listens at `address` (see [`split`]), and returns the answer.
///
/// # Errors
/// Fails if no member listens there, or if the member does not answer in time.
pub fn ask(
    tls: &PeerTls,
    protocol: &str,
    address: &str,
    ask: &PeerRequest,
    timeout: Duration,
) -> io::Result<PeerResponse> {
    let (address, host) = split(address);
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the address names no host");
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(socket) => {
                socket.set_nodelay(true)?;
                return exchange(tls.connect(socket, host, timeout)?, protocol, ask, timeout);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn exchange(
    mut socket: Stream,
    protocol: &str,
    ask: &PeerRequest,
    timeout: Duration,
) -> io::Result<PeerResponse> {
    socket.socket().set_write_timeout(Some(timeout))?;
    write_all(&mut socket, &Hello::stranger(protocol, 0).to_frame())?;
    read_hello(&mut socket)?;
    write_all(&mut socket, &Packet::request(1, ask).encode().map_err(io::Error::other)?)?;
    socket.set_read_timeout(Some(timeout))?;
    let mut decoder = FrameDecoder::new(MAX_ANSWER_BYTES);
    let mut chunk = vec![0; 16 << 10];
    loop {
        while let Some(frame) = decoder.next_frame().map_err(io::Error::other)? {
            if let Packet::Response { body, .. } = Packet::decode(frame).map_err(io::Error::other)? {
                return Reader::whole(body).map_err(io::Error::other);
            }
        }
        match read_some(&mut socket, &mut chunk)? {
            0 => return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it hung up without an answer")),
            n => decoder.feed(&chunk[..n]),
        }
    }
}
