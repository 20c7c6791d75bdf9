//! Finds the user of this machine who owns the other end of a connection over loopback.
//!
//! TCP has no `SO_PEERCRED`, so the kernel is asked for that one socket, by sock_diag(7). Reading
//! `/proc/net/tcp` would take time in proportion to all sockets, and can miss some while others close.

use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr, TcpStream};

use socket2::{Domain, Protocol, Socket, Type};

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;

/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;

/// The offsets of the message's type, and of `idiag_dport`, `idiag_uid` and `idiag_inode`, in an answer.
const TYPE_AT: usize = 4;
const REMOTE_PORT_AT: usize = 22;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;

const ROOT: u32 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Accepted,
    Dialled,
}

/// Checks that the other end belongs to this process's user or to root, if either end is on loopback.
///
/// # Errors
/// Fails if it belongs to another user, or if the kernel does not name one.
pub(crate) fn check(socket: &TcpStream, direction: Direction) -> io::Result<()> {
    check_ends(socket.local_addr()?, socket.peer_addr()?, direction)
}

fn check_ends(ours: SocketAddr, theirs: SocketAddr, direction: Direction) -> io::Result<()> {
    // A process can dial loopback from any address of its machine.
    if ![ours, theirs].iter().any(|end| end.ip().to_canonical().is_loopback()) {
        return Ok(());
    }
    // A dialled socket has no owner until it is accepted. No connection has port 0, so the kernel finds the
    // listener instead.
    let remote = if direction == Direction::Accepted { ours } else { SocketAddr::new(ours.ip(), 0) };
    let why = match owner(theirs, remote).and_then(|user| Ok((user, owner(ours, theirs)?))) {
        Ok((user, own)) if user == own || user == ROOT => return Ok(()),
        Ok((user, _)) => format!("it belongs to another user of this machine, {user}"),
        Err(error) => format!("its user is not known ({error})"),
    };
    Err(io::Error::other(format!("{why}: see --private-peer-network")))
}

/// Returns the id of the user who owns the socket with these ends.
fn owner(local: SocketAddr, remote: SocketAddr) -> io::Result<u32> {
    let mut kernel =
        Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, Some(Protocol::from(NETLINK_SOCK_DIAG)))?;
    kernel.set_nonblocking(true)?;
    // The kernel has answered when this call returns.
    kernel.send(&request(local, remote))?;
    let mut answer = [0; 512];
    let length = kernel.read(&mut answer)?;
    let answer = &answer[..length];
    let number = |at: usize| answer.get(at..)?.first_chunk().copied().map(u32::from_ne_bytes);
    let has = |at: usize, bytes: [u8; 2]| answer.get(at..).is_some_and(|it| it.starts_with(&bytes));
    // Without such a connection, the kernel answers with a listener at `local`.
    let is_found =
        has(TYPE_AT, SOCK_DIAG_BY_FAMILY.to_ne_bytes()) && has(REMOTE_PORT_AT, remote.port().to_be_bytes());
    // A socket that was closed has no inode, and would count as root's.
    let is_open = number(INODE_AT).is_some_and(|inode| inode != 0);
    number(USER_AT).filter(|_| is_found && is_open).ok_or_else(|| io::ErrorKind::NotFound.into())
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let octets = |address: SocketAddr| match address.ip().to_canonical() {
        IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let family = if local.ip().to_canonical().is_ipv4() { AF_INET } else { AF_INET6 };
    let sequence_and_sender = [0; 8];
    let all_states = [0xff; 4];
    let any_interface = [0; 4];
    let no_cookie = [0xff; 8];
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_sender,
        &[family, IPPROTO_TCP, 0, 0],
        &all_states,
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &octets(local),
        &octets(remote),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn both_ends_of_one_user_pass_but_not_a_socket_that_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let dialled = TcpStream::connect(listener.local_addr().expect("an address")).expect("a connection");
        check(&dialled, Direction::Dialled).expect("the listener is ours");
        let (accepted, _) = listener.accept().expect("a connection");
        check(&accepted, Direction::Accepted).expect("the dialler is ours");
        drop(dialled);
        assert!(check(&accepted, Direction::Accepted).is_err());
    }

    #[test]
    fn an_end_that_is_not_found_fails_whatever_its_address() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
        let [ours, other] = listeners.each_ref().map(|it| it.local_addr().expect("an address"));
        // These are only looked up. Nothing is sent to them.
        for theirs in [SocketAddr::from(([192, 0, 2, 1], other.port())), other] {
            assert!(check_ends(ours, theirs, Direction::Accepted).is_err(), "{theirs}");
        }
    }
}
