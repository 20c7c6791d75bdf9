//! The encoding of commands.
//!
//! A request consists of a version byte, the proposing member (`origin`), a number that this member gives the
//! request (`request`), and the command. The command's layout is in `platform/kv/src/layout.rs`. The log
//! contains these bytes. The proposing member finds its waiting client by `(origin, request)`, which
//! [`peek_origin`] reads without decoding the rest.
//!
//! | version | between the request's number and the command |
//! |---|---|
//! | 1 | nothing: the client is anonymous |
//! | 2 | the [`Principal`]: tag 1 for a member, or tag 2 for a user with its auth revision and name |
//! | 3 | not a request, but a [record of atomic commit](quorate_group::commits) |
//!
//! Invariants:
//! 1. `decode_request(encode_request(o, r, c)) == (o, r, c)`.
//! 2. Each value has exactly one encoding: unknown tags and flags, and trailing bytes, are refused.
//! 3. Transactions nest at most [`MAX_DEPTH`] deep, to prevent a stack overflow. Both the encoder and the
//!    decoder check this.
//! 4. A new command has a tag of its own and a [level](quorate_protocol::level). The encoding of a command
//!    never changes.
//!
//! A replica that cannot decode a committed command cannot continue. So the encoder must refuse every command
//! that a replica could not decode; the client then gets an error before anything is proposed.

use bytes::Bytes;
use quorate_kv::{Command, Op, Principal, Txn};
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

pub use quorate_kv::MAX_TXN_DEPTH as MAX_DEPTH;

/// The version byte of a request from an anonymous client.
pub const ANONYMOUS_VERSION: u8 = 1;

/// The version byte of a request that names its caller (a `Principal`).
pub const PRINCIPAL_VERSION: u8 = 2;

/// Why a command cannot be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncodeError {
    /// Transactions are nested deeper than [`MAX_DEPTH`].
    Depth,
    /// The command needs a higher cluster level than the current one, so some members could not decode it.
    Level { needs: u32, level: u32 },
}

/// Returns the lowest cluster level at which members can decode `command`.
pub fn level_of(command: &Command) -> u32 {
    command.level()
}

/// A proposed command, with its caller, the member that proposed it, and that member's request number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The proposing member.
    pub origin: u64,
    /// The proposing member's number for the request.
    pub request: u64,
    pub principal: Principal,
    pub command: Command,
}

/// Encodes a request from an anonymous client.
///
/// # Errors
/// Fails in the same cases as [`encode_request_by`].
pub fn encode_request(
    level: u32,
    origin: u64,
    request: u64,
    command: &Command,
) -> Result<Bytes, EncodeError> {
    encode_request_by(level, &Principal::Anonymous, origin, request, command)
}

/// Encodes a request for a cluster at this level.
///
/// # Errors
/// Returns an [`EncodeError`] if the command needs a higher level, or if its transactions are nested too
/// deeply.
pub fn encode_request_by(
    level: u32,
    principal: &Principal,
    origin: u64,
    request: u64,
    command: &Command,
) -> Result<Bytes, EncodeError> {
    let needs = match command {
        // The command that raises the cluster's level is proposed only once all members support the new
        // level. So it may be encoded while the cluster is still one level lower.
        Command::Level(next) => next.saturating_sub(1),
        command => level_of(command),
    };
    if needs > level {
        return Err(EncodeError::Level { needs, level });
    }
    if matches!(command, Command::Txn(txn) if is_deeper(txn, MAX_DEPTH)) {
        return Err(EncodeError::Depth);
    }
    let mut out = Writer::new();
    let is_anonymous =
        matches!(principal, Principal::Anonymous | Principal::ClusterUser { .. } | Principal::Application(_));
    out.u8(if is_anonymous { ANONYMOUS_VERSION } else { PRINCIPAL_VERSION });
    out.u64(origin);
    out.u64(request);
    put_principal(&mut out, principal);
    command.encode(&mut out);
    Ok(out.into_bytes())
}

/// Decodes a request. Keys and values are slices of `data`.
///
/// # Errors
/// Fails if the bytes are not a valid request.
pub fn decode_request(data: Bytes) -> Result<Request, Malformed> {
    let mut input = Reader::new(data);
    let version = input.u8()?;
    check_version(version)?;
    let (origin, request) = (input.u64()?, input.u64()?);
    let principal = match version {
        PRINCIPAL_VERSION => take_principal(&mut input)?,
        _ => Principal::Anonymous,
    };
    let command = Command::decode(&mut input)?;
    match input.remaining() {
        0 => Ok(Request { origin, request, principal, command }),
        _ => Err(Malformed("request: trailing bytes")),
    }
}

/// Returns the `(origin, request)` of an encoded request, without decoding its command.
///
/// # Errors
/// Fails if the bytes are too short, or if their version byte is not that of a request.
pub fn peek_origin(data: &[u8]) -> Result<(u64, u64), Malformed> {
    let (head, _) = data.split_first_chunk::<17>().ok_or(Malformed("request: end of input"))?;
    check_version(head[0])?;
    let word = |at: usize| u64::from_le_bytes(core::array::from_fn(|i| head[at + i]));
    Ok((word(1), word(9)))
}

fn check_version(version: u8) -> Result<(), Malformed> {
    match version {
        ANONYMOUS_VERSION | PRINCIPAL_VERSION => Ok(()),
        _ => Err(Malformed("request: unknown version")),
    }
}

fn is_deeper(txn: &Txn, depth: usize) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    depth == 0 || ops.any(|op| matches!(op, Op::Txn(inner) if is_deeper(inner, depth - 1)))
}

fn put_principal(out: &mut Writer, principal: &Principal) {
    match principal {
        Principal::Anonymous | Principal::ClusterUser { .. } | Principal::Application(_) => {}
        Principal::Node => out.u8(1),
        Principal::User { name, revision } => {
            out.u8(2);
            out.u64(*revision);
            out.bytes(name);
        }
    }
}

fn take_principal(input: &mut Reader) -> Result<Principal, Malformed> {
    Ok(match input.u8()? {
        1 => Principal::Node,
        2 => Principal::User { revision: input.u64()?, name: input.bytes()? },
        _ => return Err(Malformed("principal: unknown kind")),
    })
}
