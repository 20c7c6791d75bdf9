//! The encoding of commands.
//!
//! A request consists of a version byte, the proposing node (`origin`), that node's number for the request (`request`),
//! and the command: a tag and the fields of `quorate-kv`'s type in their order. The log contains these bytes. The
//! proposing node finds its waiting client by `(origin, request)`, which [`peek_origin`] reads without decoding the
//! rest.
//!
//! | version | between the request's number and the command |
//! |---|---|
//! | 1 | nothing: the client has not said who it is |
//! | 2 | the [`Principal`]: 1 is a node, 2 a user with its auth revision and name |
//!
//! Invariants:
//! 1. `decode_request(encode_request(o, r, c)) == (o, r, c)`.
//! 2. Each value has exactly one encoding: unknown tags and flags, and trailing bytes, are refused.
//! 3. Transactions nest at most [`MAX_DEPTH`] deep, checked on both sides, to prevent a stack overflow.
//! 4. What is new has a tag of its own and a [level](quorate_protocol::level). The encoding of a command never changes.
//!
//! A replica that cannot decode a committed command cannot continue. So the check by the encoder is the one that
//! matters to clients: every replica can read what it accepts.

use bytes::Bytes;
use quorate_kv::{
    Alarm, AlarmChange, AlarmKind, Command, DeleteRange, KeyRange, MemberChange, Principal, Publish, Put,
    Range, SortOrder, SortTarget,
};
use quorate_protocol::codec::{Malformed, Reader, Writer};

mod auth;
mod keyspace;
mod load;
mod txn;

pub use txn::MAX_DEPTH;
use txn::{put_txn, take_txn};

/// The version of a request whose client has not said who it is.
pub const ANONYMOUS_VERSION: u8 = 1;

/// The version of a request with a principal.
pub const PRINCIPAL_VERSION: u8 = 2;

/// The version of an entry that has no request but a record of atomic commit.
pub const RECORD_VERSION: u8 = 3;

/// Why a command is not encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// Transactions are nested deeper than [`MAX_DEPTH`].
    #[error("a transaction is nested too deep")]
    Depth,
    /// Not all members may be able to read it yet.
    #[error("the command needs level {needs}, and the cluster is at level {level}")]
    Level { needs: u32, level: u32 },
}

/// The lowest level whose releases can read the command.
pub fn level_of(command: &Command) -> u32 {
    match command {
        Command::Level(level) => *level,
        Command::Load(_) => 4,
        _ => 3,
    }
}

/// A command with the origin of its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The proposing node.
    pub origin: u64,
    /// That node's number for the request.
    pub request: u64,
    pub principal: Principal,
    pub command: Command,
}

/// Encode a request of a client that has not said who it is.
///
/// # Errors
/// As [`encode_request_by`].
pub fn encode_request(
    level: u32,
    origin: u64,
    request: u64,
    command: &Command,
) -> Result<Bytes, EncodeError> {
    encode_request_by(level, &Principal::Anonymous, origin, request, command)
}

/// Encode a request for a cluster at this level.
///
/// # Errors
/// See [`EncodeError`].
pub fn encode_request_by(
    level: u32,
    principal: &Principal,
    origin: u64,
    request: u64,
    command: &Command,
) -> Result<Bytes, EncodeError> {
    let needs = match command {
        // It is proposed once all members can read it, and not before.
        Command::Level(next) => next.saturating_sub(1),
        command => level_of(command),
    };
    if needs > level {
        return Err(EncodeError::Level { needs, level });
    }
    let mut out = Writer::new();
    let is_anonymous = *principal == Principal::Anonymous;
    out.u8(if is_anonymous { ANONYMOUS_VERSION } else { PRINCIPAL_VERSION });
    out.u64(origin);
    out.u64(request);
    auth::put_principal(&mut out, principal);
    put_command(&mut out, command).map_err(|_| EncodeError::Depth)?;
    Ok(out.into_bytes())
}

/// Decode a request. Keys and values are slices of `data`.
///
/// # Errors
/// The bytes are not a valid request.
pub fn decode_request(data: Bytes) -> Result<Request, Malformed> {
    let mut input = Reader::new(data);
    let version = input.u8()?;
    check_version(version)?;
    let (origin, request) = (input.u64()?, input.u64()?);
    let principal = match version {
        PRINCIPAL_VERSION => auth::take_principal(&mut input)?,
        _ => Principal::Anonymous,
    };
    let command = take_command(&mut input)?;
    match input.remaining() {
        0 => Ok(Request { origin, request, principal, command }),
        _ => Err(Malformed("request: trailing bytes")),
    }
}

/// Encode an entry of the log that has a record of atomic commit instead of a command. The record is opaque here.
pub fn encode_record(record: &[u8]) -> Bytes {
    let mut out = Writer::new();
    out.u8(RECORD_VERSION);
    out.slice(record);
    out.into_bytes()
}

/// The record in an entry, if it has one.
pub fn decode_record(entry: &Bytes) -> Option<Bytes> {
    let mut input = Reader::new(entry.clone());
    let is_record = input.u8().is_ok_and(|version| version == RECORD_VERSION);
    input.bytes().ok().filter(|_| is_record && input.remaining() == 0)
}

/// The `(origin, request)` of an encoded request, without decoding its command.
///
/// # Errors
/// The bytes are too short or of another version.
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

/// The first byte of a command.
fn tag(command: &Command) -> u8 {
    match command {
        Command::Put(_) => 1,
        Command::DeleteRange(_) => 2,
        Command::Txn(_) => 3,
        Command::Compact { .. } => 4,
        Command::LeaseGrant { .. } => 5,
        Command::LeaseRevoke { .. } => 6,
        Command::Publish(_) => 7,
        Command::Member(_) => 8,
        Command::Auth(_) => 9,
        Command::Alarm(_) => 10,
        Command::Downgrade(_) => 11,
        Command::Keyspace(_) => 12,
        Command::Level(_) => 13,
        Command::Load(_) => 14,
    }
}

fn put_command(out: &mut Writer, command: &Command) -> Result<(), Malformed> {
    out.u8(tag(command));
    match command {
        Command::Put(put) => put_put(out, put),
        Command::DeleteRange(delete) => put_delete(out, delete),
        Command::Txn(txn) => put_txn(out, txn, 1)?,
        Command::Compact { revision } => out.i64(*revision),
        Command::LeaseGrant { id, ttl } => {
            out.i64(*id);
            out.i64(*ttl);
        }
        Command::LeaseRevoke { id } => out.i64(*id),
        Command::Publish(publish) => put_publish(out, publish),
        Command::Member(change) => put_member_change(out, change),
        Command::Auth(change) => auth::put_change(out, change),
        Command::Alarm(change) => put_alarm_change(out, change),
        Command::Downgrade(target) => put_strings(out, target.as_slice()),
        Command::Keyspace(change) => keyspace::put_change(out, change),
        Command::Level(level) => out.u32(*level),
        Command::Load(load) => load::put_load(out, load),
    }
    Ok(())
}

fn take_command(input: &mut Reader) -> Result<Command, Malformed> {
    Ok(match input.u8()? {
        1 => Command::Put(take_put(input)?),
        2 => Command::DeleteRange(take_delete(input)?),
        3 => Command::Txn(Box::new(take_txn(input, 1)?)),
        4 => Command::Compact { revision: input.i64()? },
        5 => Command::LeaseGrant { id: input.i64()?, ttl: input.i64()? },
        6 => Command::LeaseRevoke { id: input.i64()? },
        7 => Command::Publish(take_publish(input)?),
        8 => Command::Member(take_member_change(input)?),
        9 => Command::Auth(Box::new(auth::take_change(input)?)),
        10 => Command::Alarm(take_alarm_change(input)?),
        11 => Command::Downgrade(take_downgrade(input)?),
        12 => Command::Keyspace(keyspace::take_change(input)?),
        13 => Command::Level(input.u32()?),
        14 => Command::Load(Box::new(load::take_load(input)?)),
        _ => return Err(Malformed("command: unknown kind")),
    })
}

/// Encode up to eight booleans in a byte, the first in the lowest bit.
fn put_flags<const N: usize>(out: &mut Writer, flags: [bool; N]) {
    out.u8(flags.iter().enumerate().fold(0, |byte, (bit, flag)| byte | (u8::from(*flag) << bit)));
}

fn take_flags<const N: usize>(input: &mut Reader) -> Result<[bool; N], Malformed> {
    let byte = input.u8()?;
    if u32::from(byte) >> N != 0 {
        return Err(Malformed("flags: unknown bit"));
    }
    Ok(core::array::from_fn(|bit| byte & (1 << bit) != 0))
}

fn put_keys(out: &mut Writer, keys: &KeyRange) {
    out.bytes(&keys.key);
    out.bytes(&keys.end);
}

fn take_keys(input: &mut Reader) -> Result<KeyRange, Malformed> {
    Ok(KeyRange { key: input.bytes()?, end: input.bytes()? })
}

fn put_put(out: &mut Writer, put: &Put) {
    out.bytes(&put.key);
    out.bytes(&put.value);
    out.i64(put.lease);
    put_flags(out, [put.prev_kv, put.ignore_value, put.ignore_lease]);
}

fn take_put(input: &mut Reader) -> Result<Put, Malformed> {
    let (key, value, lease) = (input.bytes()?, input.bytes()?, input.i64()?);
    let [prev_kv, ignore_value, ignore_lease] = take_flags(input)?;
    Ok(Put { key, value, lease, prev_kv, ignore_value, ignore_lease })
}

fn put_delete(out: &mut Writer, delete: &DeleteRange) {
    put_keys(out, &delete.range);
    put_flags(out, [delete.prev_kv]);
}

fn take_delete(input: &mut Reader) -> Result<DeleteRange, Malformed> {
    let range = take_keys(input)?;
    let [prev_kv] = take_flags(input)?;
    Ok(DeleteRange { range, prev_kv })
}

fn put_range(out: &mut Writer, range: &Range) {
    put_keys(out, &range.range);
    out.i64(range.limit);
    out.i64(range.revision);
    out.u8(match range.sort_order {
        SortOrder::None => 0,
        SortOrder::Ascend => 1,
        SortOrder::Descend => 2,
    });
    out.u8(match range.sort_target {
        SortTarget::Key => 0,
        SortTarget::Version => 1,
        SortTarget::Create => 2,
        SortTarget::Mod => 3,
        SortTarget::Value => 4,
    });
    out.i64(range.min_mod_revision);
    out.i64(range.max_mod_revision);
    out.i64(range.min_create_revision);
    out.i64(range.max_create_revision);
    put_flags(out, [range.keys_only, range.count_only, range.serializable]);
}

fn take_range(input: &mut Reader) -> Result<Range, Malformed> {
    let range = take_keys(input)?;
    let (limit, revision) = (input.i64()?, input.i64()?);
    let sort_order = match input.u8()? {
        0 => SortOrder::None,
        1 => SortOrder::Ascend,
        2 => SortOrder::Descend,
        _ => return Err(Malformed("range: unknown sort order")),
    };
    let sort_target = match input.u8()? {
        0 => SortTarget::Key,
        1 => SortTarget::Version,
        2 => SortTarget::Create,
        3 => SortTarget::Mod,
        4 => SortTarget::Value,
        _ => return Err(Malformed("range: unknown sort target")),
    };
    let (min_mod_revision, max_mod_revision) = (input.i64()?, input.i64()?);
    let (min_create_revision, max_create_revision) = (input.i64()?, input.i64()?);
    let [keys_only, count_only, serializable] = take_flags(input)?;
    Ok(Range {
        range,
        limit,
        revision,
        sort_order,
        sort_target,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
        serializable,
    })
}

fn put_publish(out: &mut Writer, publish: &Publish) {
    out.u64(publish.member);
    out.slice(publish.name.as_bytes());
    put_strings(out, &publish.client_urls);
}

fn take_publish(input: &mut Reader) -> Result<Publish, Malformed> {
    Ok(Publish { member: input.u64()?, name: take_string(input)?, client_urls: take_strings(input)? })
}

fn put_member_change(out: &mut Writer, change: &MemberChange) {
    match change {
        MemberChange::Add { id, peer_urls, is_learner, max_learners, strict } => {
            out.u8(1);
            out.u64(*id);
            put_strings(out, peer_urls);
            out.u32(*max_learners);
            put_flags(out, [*is_learner, *strict]);
        }
        MemberChange::Remove { id, strict } => {
            out.u8(2);
            out.u64(*id);
            put_flags(out, [*strict]);
        }
        MemberChange::Update { id, peer_urls } => {
            out.u8(3);
            out.u64(*id);
            put_strings(out, peer_urls);
        }
        MemberChange::Promote { id, strict } => {
            out.u8(4);
            out.u64(*id);
            put_flags(out, [*strict]);
        }
        MemberChange::Replace { old, new } => {
            out.u8(5);
            out.u64(*old);
            out.u64(*new);
        }
    }
}

fn take_member_change(input: &mut Reader) -> Result<MemberChange, Malformed> {
    let (kind, id) = (input.u8()?, input.u64()?);
    Ok(match kind {
        1 => {
            let (peer_urls, max_learners) = (take_strings(input)?, input.u32()?);
            let [is_learner, strict] = take_flags(input)?;
            MemberChange::Add { id, peer_urls, is_learner, max_learners, strict }
        }
        2 => MemberChange::Remove { id, strict: take_flags::<1>(input)?[0] },
        3 => MemberChange::Update { id, peer_urls: take_strings(input)? },
        4 => MemberChange::Promote { id, strict: take_flags::<1>(input)?[0] },
        5 => MemberChange::Replace { old: id, new: input.u64()? },
        _ => return Err(Malformed("member change: unknown kind")),
    })
}

fn put_alarm_change(out: &mut Writer, change: &AlarmChange) {
    out.u64(change.alarm.member);
    put_flags(out, [change.alarm.kind == AlarmKind::Corrupt, change.raise, change.automatic]);
}

fn take_alarm_change(input: &mut Reader) -> Result<AlarmChange, Malformed> {
    let member = input.u64()?;
    let [is_corrupt, raise, automatic] = take_flags(input)?;
    let kind = if is_corrupt { AlarmKind::Corrupt } else { AlarmKind::NoSpace };
    Ok(AlarmChange { alarm: Alarm { kind, member }, raise, automatic })
}

/// None or one version.
fn take_downgrade(input: &mut Reader) -> Result<Option<String>, Malformed> {
    let mut versions = take_strings(input)?;
    match versions.len() {
        0 | 1 => Ok(versions.pop()),
        _ => Err(Malformed("downgrade: several versions")),
    }
}

/// A list of texts, such as URLs.
pub(crate) fn put_strings(out: &mut Writer, texts: &[String]) {
    put_count(out, texts.len());
    texts.iter().for_each(|text| out.slice(text.as_bytes()));
}

pub(crate) fn take_strings(input: &mut Reader) -> Result<Vec<String>, Malformed> {
    take_list(input, take_string)
}

pub(crate) fn put_count(out: &mut Writer, count: usize) {
    out.u32(u32::try_from(count).expect("a list is shorter than 2^32"));
}

/// A count and its items. The count is not trusted: every item takes at least a byte of input, and memory is reserved
/// for only a few at first.
pub(crate) fn take_list<T>(
    input: &mut Reader,
    mut item: impl FnMut(&mut Reader) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let count = input.u32()? as usize;
    if count > input.remaining() {
        return Err(Malformed("count"));
    }
    let mut items = Vec::with_capacity(count.min(64));
    for _ in 0..count {
        items.push(item(input)?);
    }
    Ok(items)
}

/// Text, checked to be UTF-8.
pub(crate) fn take_string(input: &mut Reader) -> Result<String, Malformed> {
    String::from_utf8(input.bytes()?.into()).map_err(|_| Malformed("text: not UTF-8"))
}
