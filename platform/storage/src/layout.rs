//! The encoding of records, metadata and keys. A record's key is its revision, which has a `main` and a `sub`
//! part. In the layouts below, `·` separates fields, and numbers in parentheses are sizes in bytes.
//!
//! ```text
//! key       main (i64, sign bit flipped) · sub (likewise), as one big number: order is revision order
//! value     crc32c (4) over key and body · body
//! lease     crc32c (4) over its id and seconds · granted seconds (8), under its id
//! body      1 · create (8) · mod (8) · version (8) · lease (8) · key length (4) · key · value      a put
//!           2 · key                                                                               a deletion
//! ```
//!
//! Everything is little-endian. The checksum covers the revision, so it also detects a record that is stored
//! under the wrong revision.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use quorate_kv::{Auth, Directory, KeyValue, LeaseId, Maintenance, Members, Meta, Record, Revision, User};
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

const PUT: u8 = 1;
const TOMBSTONE: u8 = 2;

pub(crate) const FORMAT: u32 = 2;

/// The format of a file with a paged index. Earlier releases must refuse it: they would not update the pages.
pub(crate) const PAGED_FORMAT: u32 = 3;

/// The bytes that a record takes in addition to its body: 16 for its key and 4 for its checksum.
pub(crate) const RECORD_OVERHEAD: u64 = 16 + 4;

/// The size of a stored lease: its id, its checksum and its granted time to live.
pub(crate) const LEASE_BYTES: u64 = 8 + 4 + 8;

/// No revision is less than this one.
pub(crate) const FIRST: Revision = Revision { main: i64::MIN, sub: i64::MIN };

/// Returns the database key under which the record of `revision` is stored. Keys sort like their revisions.
pub(crate) fn key(revision: Revision) -> u128 {
    let half = |part: i64| u128::from((part as u64) ^ (1 << 63));
    half(revision.main) << 64 | half(revision.sub)
}

/// Converts a database key back into its revision; the inverse of `key`.
pub(crate) fn revision(key: u128) -> Revision {
    let half = |part: u64| (part ^ (1 << 63)) as i64;
    Revision { main: half((key >> 64) as u64), sub: half(key as u64) }
}

/// Returns the length of a record's body: its encoding without the checksum.
pub(crate) fn body_len(record: &Record) -> usize {
    match record {
        Record::Put(kv) => 1 + 4 * 8 + 4 + kv.key.len() + kv.value.len(),
        Record::Tombstone { key } => 1 + key.len(),
    }
}

/// Returns the number of bytes that a record adds to [`Size::in_use`](quorate_kv::Size).
pub(crate) fn record_bytes(record: &Record) -> u64 {
    RECORD_OVERHEAD + body_len(record) as u64
}

/// Like [`record_bytes`], given the record's stored value.
pub(crate) fn stored_bytes(value: &[u8]) -> u64 {
    16 + value.len() as u64
}

/// Appends the body of `record` (its encoding without the checksum) to `out`.
pub(crate) fn put_body(out: &mut Vec<u8>, record: &Record) {
    out.reserve(body_len(record));
    match record {
        Record::Put(kv) => {
            out.push(PUT);
            for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
                out.extend_from_slice(&number.to_le_bytes());
            }
            let key_len = u32::try_from(kv.key.len()).expect("a key is shorter than 4 GiB");
            out.extend_from_slice(&key_len.to_le_bytes());
            out.extend_from_slice(&kv.key);
            out.extend_from_slice(&kv.value);
        }
        Record::Tombstone { key } => {
            out.push(TOMBSTONE);
            out.extend_from_slice(key);
        }
    }
}

/// The fields of a stored record, borrowed from its encoded bytes.
pub(crate) struct Fields<'a> {
    pub(crate) key: &'a [u8],
    /// The create revision, mod revision, version and lease of a put.
    pub(crate) numbers: Option<[i64; 4]>,
    value: &'a [u8],
}

pub(crate) fn fields(body: &[u8]) -> Result<Fields<'_>, Malformed> {
    const SHORT: Malformed = Malformed("end of input");
    match body.split_first().ok_or(SHORT)? {
        (&PUT, rest) => {
            let (numbers, rest) = rest.split_first_chunk::<32>().ok_or(SHORT)?;
            let (key_len, rest) = rest.split_first_chunk().ok_or(SHORT)?;
            let (key, value) = rest.split_at_checked(u32::from_le_bytes(*key_len) as usize).ok_or(SHORT)?;
            let numbers = std::array::from_fn(|at| i64::from_le_bytes(numbers.as_chunks().0[at]));
            Ok(Fields { key, numbers: Some(numbers), value })
        }
        (&TOMBSTONE, key) => Ok(Fields { key, numbers: None, value: &[] }),
        _ => Err(Malformed("record: unknown kind")),
    }
}

/// Decodes a record. Key and value are slices of `body`.
pub(crate) fn take_body(mut body: Bytes) -> Result<Record, Malformed> {
    let Fields { key, numbers, value } = fields(&body)?;
    let key = body.slice_ref(key);
    let Some([create_revision, mod_revision, version, lease]) = numbers else {
        return Ok(Record::Tombstone { key });
    };
    let value_at = body.len() - value.len();
    body.advance(value_at);
    Ok(Record::Put(KeyValue { key, create_revision, mod_revision, version, value: body, lease }))
}

fn checksum(key: u128, body: &[u8]) -> u32 {
    quorate_crc::crc32c_append(quorate_crc::crc32c(&key.to_le_bytes()), body)
}

/// Writes the stored value for `key` to `out` (cleared first): a checksum and the body that `fill` appends.
pub(crate) fn seal(out: &mut Vec<u8>, key: u128, fill: impl FnOnce(&mut Vec<u8>)) {
    out.clear();
    out.extend_from_slice(&[0; 4]);
    fill(out);
    let crc = checksum(key, &out[4..]);
    out[..4].copy_from_slice(&crc.to_le_bytes());
}

/// Returns the body of a stored value, if its checksum matches.
pub(crate) fn unseal(key: u128, value: &[u8]) -> Result<&[u8], Malformed> {
    let (crc, body) = value.split_first_chunk::<4>().ok_or(Malformed("value: too short"))?;
    match u32::from_le_bytes(*crc) == checksum(key, body) {
        true => Ok(body),
        false => Err(Malformed("value: wrong checksum")),
    }
}

/// Returns the checksum of a stored value; 0 if it has none.
pub(crate) fn seal_of(value: &[u8]) -> u32 {
    value.first_chunk::<4>().map_or(0, |crc| u32::from_le_bytes(*crc))
}

/// Widens a lease's id to 128 bits. A lease's checksum covers this number, just as a record's checksum covers
/// the record's key.
pub(crate) fn lease_key(id: LeaseId) -> u128 {
    u128::from(id as u64)
}

pub(crate) fn seal_lease(out: &mut Vec<u8>, id: LeaseId, ttl: i64) {
    seal(out, lease_key(id), |out| out.extend_from_slice(&ttl.to_le_bytes()));
}

/// Decodes a lease's stored value, and returns the granted time to live in seconds.
pub(crate) fn take_lease(id: LeaseId, value: &[u8]) -> Result<i64, Malformed> {
    let body = unseal(lease_key(id), value)?;
    body.try_into().map(i64::from_le_bytes).map_err(|_| Malformed("lease: not eight bytes"))
}

pub(crate) fn take_record(key: u128, value: &[u8]) -> Result<Record, Malformed> {
    take_body(Bytes::copy_from_slice(unseal(key, value)?))
}

/// The tags of the metadata's optional parts. These parts follow the fixed fields, in ascending order of
/// tags. Each is written as its tag and then its content. An unused part is left out, so that releases that
/// do not know it can read the file.
const MAINTENANCE: u8 = 1;
const AUTH: u8 = 2;
const DIRECTORY: u8 = 3;
const TRANSACTIONS: u8 = 4;
const LEVEL: u8 = 5;
const GENERATIONS: u8 = 6;
const STORE_ID: u8 = 7;
const REPLICAS: u8 = 8;
const CLOSED_KEYSPACES: u8 = 9;
const RECOVERY: u8 = 10;
const CACHES: u8 = 11;
const PINS: u8 = 12;
const RECALLS: u8 = 13;
const ADMINISTRATION: u8 = 14;
const TRASH: u8 = 15;
const APPLICATIONS: u8 = 16;
const EVENTS: u8 = 17;
const OPEN_KEYSPACES: u8 = 18;
const LINEAGE: u8 = 80;
const AUTOMATIC_REPLICAS: u8 = 81;
const SHARDING: u8 = 90;
const FIRST_REVISION: u8 = 120;
const VOTING: u8 = 40;
const BALANCING: u8 = 50;
const OUTDATED: u8 = 60;
const ERASURE: u8 = 100;
const TRUST: u8 = 110;

pub(crate) fn encode_meta(meta: &Meta) -> Bytes {
    let mut out = Writer::new();
    out.u64(meta.applied_index);
    out.u64(meta.applied_ballot.0);
    out.u64(meta.applied_ballot.1);
    out.i64(meta.revision);
    out.i64(meta.compact_revision);
    out.i64(meta.finished_compaction);
    out.slice(&meta.membership);
    out.items(meta.members.iter());
    meta.members.removed().encode(&mut out);
    if let Some(maintenance) = &meta.maintenance {
        out.u8(MAINTENANCE);
        (&maintenance.alarms, padded(&maintenance.downgrade)).encode(&mut out);
    }
    if *meta.auth != Auth::default() {
        out.u8(AUTH);
        put_auth(&mut out, &meta.auth);
    }
    if let Some(directory) = &meta.directory {
        out.u8(DIRECTORY);
        put_directory(&mut out, directory);
    }
    if !meta.transactions.is_empty() {
        out.u8(TRANSACTIONS);
        out.slice(&meta.transactions);
    }
    if meta.level > 0 {
        out.u8(LEVEL);
        out.u32(meta.level);
    }
    if let Some(directory) = &meta.directory {
        put_later_parts(&mut out, directory);
    }
    put_access_and_events(&mut out, meta);
    if *meta.members.voting() != Default::default() {
        out.u8(VOTING);
        meta.members.voting().encode(&mut out);
    }
    if let Some(directory) = meta.directory.as_ref().filter(|it| *it.balancing() != Default::default()) {
        out.u8(BALANCING);
        directory.balancing().encode(&mut out);
    }
    meta.directory.iter().for_each(|directory| put_last_parts(&mut out, directory));
    if meta.first_revision != 1 {
        out.u8(FIRST_REVISION);
        out.i64(meta.first_revision);
    }
    out.into_bytes()
}

fn put_access_and_events(out: &mut Writer, meta: &Meta) {
    if !meta.auth.applications().is_empty() {
        out.u8(APPLICATIONS);
        meta.auth.applications().encode(out);
    }
    if let Some(events) = &meta.events {
        out.u8(EVENTS);
        events.encode(out);
    }
    if meta.directory.as_ref().is_some_and(|it| it.has_open_keyspaces()) {
        out.u8(OPEN_KEYSPACES);
    }
}

/// Writes the parts of the directory that were added from level 5 on.
fn put_later_parts(out: &mut Writer, directory: &Directory) {
    let generations: Vec<u64> = directory.iter().map(|(_, keyspace)| keyspace.generation).collect();
    if generations.iter().any(|generation| *generation > 0) {
        out.u8(GENERATIONS);
        out.list(&generations);
    }
    if let Some(id) = directory.store_id() {
        out.u8(STORE_ID);
        out.u64(id);
    }
    if let Some(replicas) = directory.chosen_replicas() {
        out.u8(REPLICAS);
        out.u32(replicas);
    }
    if directory.has_closed_keyspaces() {
        out.u8(CLOSED_KEYSPACES);
    }
    if !directory.recovery().is_empty() {
        out.u8(RECOVERY);
        directory.recovery().encode(out);
    }
    if !directory.caches().is_empty() {
        out.u8(CACHES);
        directory.caches().encode(out);
    }
    if !directory.pins().is_empty() {
        out.u8(PINS);
        directory.pins().encode(out);
    }
    if directory.iter().any(|(_, entry)| !entry.earlier.is_empty()) {
        out.u8(RECALLS);
        directory.iter().for_each(|(_, entry)| entry.earlier.encode(out));
    }
    if directory.administration() != Default::default() {
        out.u8(ADMINISTRATION);
        directory.administration().encode(out);
    }
    if !directory.trash().is_empty() {
        out.u8(TRASH);
        directory.trash().encode(out);
    }
}

/// Writes the parts of the directory from [`LINEAGE`] to [`ERASURE`].
fn put_last_parts(out: &mut Writer, directory: &Directory) {
    if !directory.outdated().is_empty() {
        out.u8(OUTDATED);
        directory.outdated().encode(out);
    }
    if *directory.lineage() != Default::default() {
        out.u8(LINEAGE);
        directory.lineage().encode(out);
    }
    if directory.has_automatic_replicas() {
        out.u8(AUTOMATIC_REPLICAS);
    }
    if !directory.sharding().is_empty() {
        out.u8(SHARDING);
        directory.sharding().encode(out);
    }
    if *directory.erasure() != Default::default() {
        out.u8(ERASURE);
        directory.erasure().encode(out);
    }
    if *directory.trust() != Default::default() {
        out.u8(TRUST);
        directory.trust().encode(out);
    }
}

pub(crate) fn decode_meta(bytes: Bytes) -> Result<Meta, Malformed> {
    // Copy the decoded values: slices of `bytes` would keep a whole block of an image in memory.
    let mut input = Reader::copying(bytes);
    let mut meta = Meta {
        applied_index: input.u64()?,
        applied_ballot: (input.u64()?, input.u64()?),
        revision: input.i64()?,
        compact_revision: input.i64()?,
        finished_compaction: input.i64()?,
        membership: input.bytes()?,
        members: Arc::new(take_members(&mut input)?),
        ..Meta::default()
    };
    let mut last = 0;
    while input.remaining() > 0 {
        let tag = input.u8()?;
        match tag {
            _ if tag <= last => return Err(Malformed("metadata: the parts are out of order")),
            MAINTENANCE => meta.maintenance = Some(Arc::new(take_maintenance(&mut input)?)),
            AUTH => meta.auth = Arc::new(take_auth(&mut input)?),
            TRANSACTIONS => meta.transactions = input.bytes()?,
            LEVEL => meta.level = input.u32()?,
            FIRST_REVISION => meta.first_revision = input.i64()?,
            VOTING => meta.members = Arc::new(take_voting(&mut input, &meta.members)?),
            DIRECTORY => meta.directory = Some(Arc::new(take_directory(&mut input)?)),
            GENERATIONS => take_generations(&mut input, &mut meta)?,
            STORE_ID => directory_of(&mut meta).identify_store(input.u64()?),
            REPLICAS => directory_of(&mut meta).set_default_replicas(input.u32()?),
            CLOSED_KEYSPACES => directory_of(&mut meta).close_keyspaces(true),
            OPEN_KEYSPACES => directory_of(&mut meta).open_keyspaces(),
            RECOVERY => directory_of(&mut meta).set_recovery(Decode::decode(&mut input)?),
            CACHES => directory_of(&mut meta).set_caches(Decode::decode(&mut input)?),
            LINEAGE => directory_of(&mut meta).set_lineage(Decode::decode(&mut input)?),
            AUTOMATIC_REPLICAS => directory_of(&mut meta).mark_replicas_as_automatic(),
            SHARDING => directory_of(&mut meta).set_sharding(Decode::decode(&mut input)?),
            ERASURE => directory_of(&mut meta).set_erasure(Decode::decode(&mut input)?),
            TRUST => directory_of(&mut meta).set_trust(Decode::decode(&mut input)?),
            PINS => directory_of(&mut meta).set_pins(Decode::decode(&mut input)?),
            BALANCING => directory_of(&mut meta).set_balancing(Decode::decode(&mut input)?),
            OUTDATED => directory_of(&mut meta).set_outdated(Decode::decode(&mut input)?),
            RECALLS => {
                for earlier in directory_of(&mut meta).earlier_mut() {
                    *earlier = Decode::decode(&mut input)?;
                }
            }
            ADMINISTRATION => directory_of(&mut meta).set_administration(Decode::decode(&mut input)?),
            TRASH => directory_of(&mut meta).set_trash(Decode::decode(&mut input)?),
            APPLICATIONS => Arc::make_mut(&mut meta.auth).set_applications(Decode::decode(&mut input)?),
            EVENTS => meta.events = Some(Arc::new(Decode::decode(&mut input)?)),
            _ => return Err(Malformed("metadata: unknown part")),
        }
        last = tag;
    }
    Ok(meta)
}

fn directory_of(meta: &mut Meta) -> &mut Directory {
    Arc::make_mut(meta.directory.get_or_insert_default())
}

/// Converts an `Option` to its form in the metadata: a flag and a value. `None` gets the default value.
fn padded<T: Clone + Default>(value: &Option<T>) -> (bool, T) {
    (value.is_some(), value.clone().unwrap_or_default())
}

fn unpadded<T>((is_some, value): (bool, T)) -> Option<T> {
    is_some.then_some(value)
}

fn take_maintenance(input: &mut Reader) -> Result<Maintenance, Malformed> {
    Ok(Maintenance { alarms: BTreeMap::decode(input)?, downgrade: unpadded(Decode::decode(input)?) })
}

fn take_members(input: &mut Reader) -> Result<Members, Malformed> {
    Members::from_parts(input.list()?, BTreeSet::decode(input)?)
        .ok_or(Malformed("metadata: the members are out of order"))
}

fn take_voting(input: &mut Reader, members: &Members) -> Result<Members, Malformed> {
    members.clone().with_voting(Decode::decode(input)?).ok_or(Malformed("metadata: the observers do not fit"))
}

fn put_auth(out: &mut Writer, auth: &Auth) {
    (auth.is_enabled(), auth.revision()).encode(out);
    let password = |user: &User| (padded(&user.password), user.password_revision);
    out.items(auth.users().map(|(name, user)| (name, (password(user), &user.roles))));
    out.items(auth.roles());
}

fn take_auth(input: &mut Reader) -> Result<Auth, Malformed> {
    let is_enabled = input.bool()?;
    let revision = input.u64()?;
    let user = |(name, ((password, set_at), roles))| (name, User::new(unpadded(password), set_at, roles));
    let users = BTreeMap::decode(input)?.into_iter().map(user).collect();
    Auth::from_parts(is_enabled, revision, users, BTreeMap::decode(input)?)
        .ok_or(Malformed("metadata: users and roles do not fit"))
}

fn put_directory(out: &mut Writer, directory: &Directory) {
    out.u32(directory.last_id());
    out.list(&Vec::from_iter(directory.iter()));
    directory.nodes().encode(out);
}

fn take_directory(input: &mut Reader) -> Result<Directory, Malformed> {
    Directory::from_parts(input.u32()?, BTreeMap::decode(input)?, BTreeMap::decode(input)?)
        .ok_or(Malformed("keyspaces: an id is there twice"))
}

/// Reads the `generation` (the counter of moves) of each directory entry, in the directory's order.
fn take_generations(input: &mut Reader, meta: &mut Meta) -> Result<(), Malformed> {
    let generations: Vec<u64> = input.list()?;
    let directory = meta.directory.as_mut().filter(|directory| directory.len() == generations.len());
    let directory = directory.ok_or(Malformed("keyspaces: the generations do not fit"))?;
    Arc::make_mut(directory).generations_mut().zip(generations).for_each(|(own, read)| *own = read);
    Ok(())
}

#[cfg(test)]
mod tests;
