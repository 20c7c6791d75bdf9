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

use bytes::Bytes;
use quorate_kv::{Auth, Directory, KeyValue, LeaseId, Maintenance, Members, Meta, Record, Revision, User};
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

const PUT: u8 = 1;
const TOMBSTONE: u8 = 2;

pub(crate) const FORMAT: u32 = 2;

/// The bytes that a record takes in addition to its body: 16 for its key and 4 for its checksum.
pub(crate) const RECORD_OVERHEAD: u64 = 16 + 4;

/// The size of a stored lease: its id, its checksum and its granted seconds.
pub(crate) const LEASE_BYTES: u64 = 8 + 4 + 8;

/// Returns the key of a revision. Keys sort in the same order as revisions.
pub(crate) fn key(revision: Revision) -> u128 {
    let half = |part: i64| u128::from((part as u64) ^ (1 << 63));
    half(revision.main) << 64 | half(revision.sub)
}

/// Returns the revision of a key.
pub(crate) fn revision(key: u128) -> Revision {
    let half = |part: u64| (part ^ (1 << 63)) as i64;
    Revision { main: half((key >> 64) as u64), sub: half(key as u64) }
}

/// Returns the length of a record's body.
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

/// Appends a record's body.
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

/// Decodes a record. Key and value are slices of `body`.
pub(crate) fn take_body(body: Bytes) -> Result<Record, Malformed> {
    let mut input = Reader::new(body.clone());
    match input.u8()? {
        PUT => {
            let (create_revision, mod_revision) = (input.i64()?, input.i64()?);
            let (version, lease) = (input.i64()?, input.i64()?);
            let key = input.bytes()?;
            let value = body.slice(body.len() - input.remaining()..);
            Ok(Record::Put(KeyValue { key, create_revision, mod_revision, version, value, lease }))
        }
        TOMBSTONE => Ok(Record::Tombstone { key: body.slice(1..) }),
        _ => Err(Malformed("record: unknown kind")),
    }
}

fn checksum(key: u128, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&key.to_le_bytes()), body)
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

/// Returns the granted seconds in a lease's stored value.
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
    let keyspaces = meta.directory.iter().flat_map(|directory| directory.iter());
    let generations: Vec<u64> = keyspaces.map(|(_, keyspace)| keyspace.generation).collect();
    if generations.iter().any(|generation| *generation > 0) {
        out.u8(GENERATIONS);
        out.list(&generations);
    }
    if let Some(id) = meta.directory.as_ref().and_then(|directory| directory.store_id()) {
        out.u8(STORE_ID);
        out.u64(id);
    }
    if let Some(replicas) = meta.directory.as_ref().and_then(|directory| directory.chosen_replicas()) {
        out.u8(REPLICAS);
        out.u32(replicas);
    }
    if meta.directory.as_ref().is_some_and(|directory| directory.has_closed_keyspaces()) {
        out.u8(CLOSED_KEYSPACES);
    }
    if let Some(recovery) = meta.directory.as_deref().map(Directory::recovery).filter(|it| !it.is_empty()) {
        out.u8(RECOVERY);
        recovery.encode(&mut out);
    }
    if let Some(caches) = meta.directory.as_deref().map(Directory::caches).filter(|it| !it.is_empty()) {
        out.u8(CACHES);
        caches.encode(&mut out);
    }
    out.into_bytes()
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
            DIRECTORY => meta.directory = Some(Arc::new(take_directory(&mut input)?)),
            GENERATIONS => take_generations(&mut input, &mut meta)?,
            STORE_ID => Arc::make_mut(meta.directory.get_or_insert_default()).identify_store(input.u64()?),
            REPLICAS => {
                Arc::make_mut(meta.directory.get_or_insert_default()).set_default_replicas(input.u32()?)
            }
            CLOSED_KEYSPACES => Arc::make_mut(meta.directory.get_or_insert_default()).close_keyspaces(true),
            RECOVERY => Arc::make_mut(meta.directory.get_or_insert_default())
                .set_recovery(Decode::decode(&mut input)?),
            CACHES => {
                Arc::make_mut(meta.directory.get_or_insert_default()).set_caches(Decode::decode(&mut input)?)
            }
            _ => return Err(Malformed("metadata: unknown part")),
        }
        last = tag;
    }
    Ok(meta)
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

fn put_auth(out: &mut Writer, auth: &Auth) {
    (auth.is_enabled(), auth.revision()).encode(out);
    let password = |user: &User| (padded(&user.password), user.password_revision);
    out.items(auth.users().map(|(name, user)| (name, (password(user), &user.roles))));
    out.items(auth.roles());
}

fn take_auth(input: &mut Reader) -> Result<Auth, Malformed> {
    let (is_enabled, revision) = (input.bool()?, input.u64()?);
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
mod tests {
    use super::*;
    use proptest::prelude::*;
    use quorate_golden::strategy;
    use quorate_kv::*;

    fn text() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(any::<u8>(), 0..30).prop_map(Bytes::from)
    }

    fn member() -> impl Strategy<Value = Member> {
        let urls = || proptest::collection::vec(".{0,9}", 0..3);
        strategy!(Member {
            id: 4u64..,
            name: ".{0,9}",
            peer_urls: urls(),
            client_urls: urls(),
            is_learner,
            is_returning
        })
    }

    fn auth() -> impl Strategy<Value = Auth> {
        let kinds = [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
        let range = (text(), text()).prop_map(|(key, end)| KeyRange { key, end });
        let permissions = proptest::collection::btree_map(range, prop::sample::select(kinds.to_vec()), 0..4);
        let user = (prop::option::of(text()), any::<u64>(), any::<bool>());
        let users = proptest::collection::btree_map(".{0,9}", user, 0..4);
        let roles = proptest::collection::btree_map(".{0,9}", permissions, 0..4);
        (any::<bool>(), any::<u64>(), users, roles).prop_map(|(enabled, revision, users, roles)| {
            let user = |(password, revision, has_roles): (Option<Bytes>, u64, bool)| {
                let held = roles.keys().filter(|_| has_roles).map(|name| Arc::from(name.as_str()));
                User::new(password.map(Secret), revision, held.collect())
            };
            let mut users: BTreeMap<Arc<str>, User> =
                users.into_iter().map(|(name, parts)| (name.into(), user(parts))).collect();
            let root = User::new(None, 2, BTreeSet::from([Arc::from(ROOT)]));
            users.insert(ROOT.into(), root);
            let role = |permissions: BTreeMap<KeyRange, PermissionKind>| {
                permissions.into_iter().map(|(range, kind)| Permission { kind, range }).collect()
            };
            let roles =
                roles.into_iter().map(|(name, permissions)| (name.into(), role(permissions))).collect();
            Auth::from_parts(enabled, revision, users, roles).expect("sound parts")
        })
    }

    fn maintenance(alarms: BTreeMap<(bool, u64), bool>, downgrade: Option<String>) -> Option<Maintenance> {
        let kind = |is_corrupt| if is_corrupt { AlarmKind::Corrupt } else { AlarmKind::NoSpace };
        let alarm = |((is_corrupt, member), automatic)| (Alarm { kind: kind(is_corrupt), member }, automatic);
        let all = Maintenance { alarms: alarms.into_iter().map(alarm).collect(), downgrade };
        (!all.is_empty()).then_some(all)
    }

    /// Metadata with no `maintenance` value is encoded as in the releases that had no alarms, so that those
    /// releases can read it.
    #[test]
    fn metadata_without_maintenance_keeps_its_layout() {
        let meta = Meta { applied_index: 7, ..Meta::default() };
        let numbers = [7i64, 0, 0, 1, -1, -1].iter().flat_map(|number| number.to_le_bytes());
        let bytes: Bytes = numbers.chain([0; 12]).collect();
        assert_eq!(encode_meta(&meta), bytes);
        assert_eq!(decode_meta(bytes), Ok(meta));
    }

    #[test]
    fn keyspaces_are_read_back() {
        let settings = GroupSettings { port: 4000, quota_bytes: 1 << 40, replicas: 5, writes_per_second: 6 };
        let keyspace = |id, founders: &[u64]| DirectoryEntry {
            id,
            founders: founders.to_vec(),
            write_quorum: 2,
            settings,
            replicas: vec![8, 9],
            joining: vec![9],
            leaving: founders.to_vec(),
            ..DirectoryEntry::default()
        };
        let keyspaces =
            BTreeMap::from([("a".to_owned(), keyspace(3, &[7, 8])), ("b".to_owned(), keyspace(2, &[]))]);
        let nodes = BTreeMap::from([(8, NodeSettings { zone: "z".to_owned(), is_drained: true })]);
        let directory = Directory::from_parts(5, keyspaces, nodes).expect("two ids");
        let transactions = Bytes::from_static(b"t");
        let meta = Meta { directory: Some(Arc::new(directory)), transactions, ..Meta::default() };
        let data = encode_meta(&meta);
        assert_eq!(decode_meta(data.clone()), Ok(meta));
        // Truncated metadata must fail to decode, unless the cut falls between two of its parts. `whole`
        // lists the positions of those boundaries. The last part has 6 bytes: a tag, a length and "t".
        let whole = [encode_meta(&Meta::default()).len(), data.len() - 6];
        for len in (0..data.len()).filter(|len| !whole.contains(len)) {
            assert!(decode_meta(data.slice(..len)).is_err(), "{len} bytes");
        }
    }

    #[test]
    fn the_settings_of_level_6_are_parts_of_their_own() {
        let meta =
            |directory: &Directory| Meta { directory: Some(directory.clone().into()), ..Meta::default() };
        let mut directory = Directory::default();
        let before = encode_meta(&meta(&directory));
        directory.identify_store(9);
        let data = encode_meta(&meta(&directory));
        assert_eq!(data, [&before[..], &[7, 9, 0, 0, 0, 0, 0, 0, 0]].concat());
        assert_eq!(decode_meta(data.clone()), Ok(meta(&directory)));
        directory.set_default_replicas(5);
        let with_replicas = encode_meta(&meta(&directory));
        assert_eq!(with_replicas, [&data[..], &[8, 5, 0, 0, 0]].concat());
        assert_eq!(decode_meta(with_replicas.clone()), Ok(meta(&directory)));
        directory.close_keyspaces(true);
        let closed = encode_meta(&meta(&directory));
        assert_eq!(closed, [&with_replicas[..], &[9]].concat());
        assert_eq!(decode_meta(closed), Ok(meta(&directory)));
    }

    proptest! {
        #[test]
        fn keys_keep_the_order_of_revisions(a: (i64, i64), b: (i64, i64)) {
            let a = Revision { main: a.0, sub: a.1 };
            let b = Revision { main: b.0, sub: b.1 };
            prop_assert_eq!(key(a).cmp(&key(b)), a.cmp(&b));
            prop_assert_eq!(revision(key(a)), a);
        }

        #[test]
        fn a_record_is_decoded_and_a_flipped_bit_detected(
            place: u128, numbers: [i64; 4], name in text(), value in text(),
            at: prop::sample::Index, bit in 0u32..8,
        ) {
            let [create_revision, mod_revision, version, lease] = numbers;
            let kv = KeyValue { key: name.clone(), create_revision, mod_revision, version, value, lease };
            for record in [Record::Put(kv.clone()), Record::Tombstone { key: name.clone() }] {
                let mut stored = Vec::new();
                seal(&mut stored, place, |out| put_body(out, &record));
                prop_assert_eq!(stored.len() as u64 + 16, record_bytes(&record));
                prop_assert_eq!(take_record(place, &stored), Ok(record));
                prop_assert!(take_record(place ^ 1, &stored).is_err(), "the place is part of the checksum");
                let at = at.index(stored.len());
                stored[at] ^= 1 << bit;
                prop_assert!(take_record(place, &stored).is_err());
            }
        }

        #[test]
        fn metadata_is_read_back(
            numbers: (u64, u64, u64), revisions: [i64; 3], at: prop::sample::Index,
            membership in text(), members in proptest::collection::vec(member(), 0..4),
            removed in proptest::collection::btree_set(0..4u64, 0..3),
            alarms in proptest::collection::btree_map(any::<(bool, u64)>(), any::<bool>(), 0..3),
            downgrade in proptest::option::of(".{0,5}"),
        ) {
            let list = Members::founding(members).iter().cloned().collect();
            let members = Arc::new(Members::from_parts(list, removed).expect("small ids are not drawn"));
            let meta = Meta {
                applied_index: numbers.0,
                applied_ballot: (numbers.1, numbers.2),
                revision: revisions[0],
                compact_revision: revisions[1],
                finished_compaction: revisions[2],
                members,
                membership,
                auth: Arc::default(),
                maintenance: maintenance(alarms, downgrade).map(Arc::new),
                directory: None,
                transactions: Bytes::new(),
                level: revisions[0].unsigned_abs() as u32,
            };
            prop_assert_eq!(decode_meta(encode_meta(&meta)), Ok(meta.clone()));
            let cut = encode_meta(&meta);
            let cut = cut.slice(..at.index(cut.len()));
            prop_assert_ne!(decode_meta(cut), Ok(meta));
        }

        /// Users and roles are the last part of this metadata. If the encoding is cut exactly before that
        /// part, it must decode as metadata without users and roles. If it is cut anywhere else, it must fail
        /// to decode.
        #[test]
        fn users_and_roles_are_read_back(auth in auth(), at: prop::sample::Index) {
            let meta = Meta { auth: Arc::new(auth), ..Meta::default() };
            let (data, before) = (encode_meta(&meta), encode_meta(&Meta::default()).len());
            prop_assert_eq!(decode_meta(data.clone()), Ok(meta.clone()));
            let len = at.index(data.len());
            let cut = decode_meta(data.slice(..len));
            prop_assert!(if len == before { cut == Ok(Meta::default()) } else { cut.is_err() }, "{len} {before}");
        }

        #[test]
        fn arbitrary_bytes_never_panic(place: u128, data in proptest::collection::vec(any::<u8>(), 0..120)) {
            let _ = take_record(place, &data);
            let _ = take_body(data.clone().into());
            let _ = decode_meta(data.into());
        }
    }
}
