//! Tests that commands are decoded correctly, and that invalid encodings never cause a panic.

mod administration;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use quorate_golden::encodings::{self, Form, variant};
use quorate_golden::strategies::{bytes, samples};
use quorate_golden::strategy;
use quorate_keyspace::request::{
    EncodeError, MAX_DEPTH, Request, decode_request, encode_request, encode_request_by, level_of, peek_origin,
};
use quorate_kv::*;
use quorate_protocol::Levels;
use quorate_protocol::codec::Malformed;

const LEVEL: u32 = Levels::OWN.max;

fn keys() -> impl Strategy<Value = KeyRange> {
    strategy!(KeyRange { key: bytes(), end: bytes() })
}

fn put() -> impl Strategy<Value = Put> {
    strategy!(Put { key: bytes(), value: bytes(), lease, prev_kv, ignore_value, ignore_lease })
}

fn delete() -> impl Strategy<Value = DeleteRange> {
    strategy!(DeleteRange { range: keys(), prev_kv })
}

fn range() -> impl Strategy<Value = Range> {
    let order = prop::sample::select(vec![SortOrder::None, SortOrder::Ascend, SortOrder::Descend]);
    let target = prop::sample::select(vec![
        SortTarget::Key,
        SortTarget::Version,
        SortTarget::Create,
        SortTarget::Mod,
        SortTarget::Value,
    ]);
    (keys(), any::<[i64; 6]>(), order, target, any::<[bool; 3]>()).prop_map(
        |(range, n, order, target, flag)| Range {
            range,
            limit: n[0],
            revision: n[1],
            sort_order: order,
            sort_target: target,
            keys_only: flag[0],
            count_only: flag[1],
            min_mod_revision: n[2],
            max_mod_revision: n[3],
            min_create_revision: n[4],
            max_create_revision: n[5],
            serializable: flag[2],
        },
    )
}

fn compare() -> impl Strategy<Value = Compare> {
    let result = prop::sample::select(vec![
        CompareResult::Equal,
        CompareResult::Greater,
        CompareResult::Less,
        CompareResult::NotEqual,
        CompareResult::Unknown,
    ]);
    let target = prop_oneof![
        any::<i64>().prop_map(CompareTarget::Version),
        any::<i64>().prop_map(CompareTarget::Create),
        any::<i64>().prop_map(CompareTarget::Mod),
        bytes().prop_map(CompareTarget::Value),
        any::<i64>().prop_map(CompareTarget::Lease),
        Just(CompareTarget::Unknown),
    ];
    strategy!(Compare { range: keys(), result: result, target: target })
}

fn txn() -> impl Strategy<Value = Txn> {
    let leaf = prop_oneof![
        range().prop_map(Op::Range),
        put().prop_map(Op::Put),
        delete().prop_map(Op::DeleteRange),
        Just(Op::Empty),
    ];
    let op = leaf.prop_recursive(4, 24, 3, |op| {
        (vec(compare(), 0..2), vec(op.clone(), 0..3), vec(op, 0..3))
            .prop_map(|(compare, success, failure)| Op::Txn(Txn { compare, success, failure }))
    });
    strategy!(Txn { compare: vec(compare(), 0..3), success: vec(op.clone(), 0..4), failure: vec(op, 0..4) })
}

fn member_change() -> impl Strategy<Value = MemberChange> {
    let urls = || vec(".{0,20}", 0..3);
    prop_oneof![
        strategy!(MemberChange::Add { id, is_learner, max_learners, strict, peer_urls: urls() }),
        strategy!(MemberChange::Remove { id, strict }),
        strategy!(MemberChange::Update { id, peer_urls: urls() }),
        strategy!(MemberChange::Promote { id, strict }),
        strategy!(MemberChange::Replace { old, new }),
    ]
}

fn auth_change() -> impl Strategy<Value = AuthChange> {
    let name = || ".{0,9}";
    let secret = || bytes().prop_map(Secret);
    let kind =
        prop::sample::select(vec![PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite]);
    let permission = strategy!(Permission { kind: kind, range: keys() });
    prop_oneof![
        Just(AuthChange::Enable),
        Just(AuthChange::Disable),
        strategy!(AuthChange::UserAdd { name: name(), password: prop::option::of(secret()) }),
        strategy!(AuthChange::UserDelete { name: name() }),
        strategy!(AuthChange::UserChangePassword { name: name(), password: secret() }),
        strategy!(AuthChange::UserGrantRole { user: name(), role: name() }),
        strategy!(AuthChange::UserRevokeRole { user: name(), role: name() }),
        strategy!(AuthChange::RoleAdd { name: name() }),
        strategy!(AuthChange::RoleDelete { name: name() }),
        strategy!(AuthChange::RoleGrantPermission { role: name(), permission: permission }),
        strategy!(AuthChange::RoleRevokePermission { role: name(), range: keys() }),
        strategy!(AuthChange::Authenticate { name: name(), token: secret(), revision }),
    ]
}

fn principal() -> impl Strategy<Value = Principal> {
    prop_oneof![
        Just(Principal::Anonymous),
        Just(Principal::Node),
        strategy!(Principal::User { name: bytes(), revision }),
    ]
}

fn alarm_change() -> impl Strategy<Value = AlarmChange> {
    let kind = prop::sample::select(vec![AlarmKind::NoSpace, AlarmKind::Corrupt]);
    strategy!(AlarmChange { alarm: strategy!(Alarm { kind: kind, member }), raise, automatic })
}

fn keyspace_change() -> impl Strategy<Value = DirectoryChange> {
    let settings = || strategy!(GroupSettings { port, quota_bytes, replicas, writes_per_second });
    let (name, members) = (|| ".{0,9}", || vec(any::<u64>(), 0..4));
    let placed = || vec(strategy!(Placement { id, replicas: members() }), 0..3);
    prop_oneof![
        strategy!(DirectoryChange::Create {
            name: name(),
            settings: settings(),
            write_quorum,
            replicas: members()
        }),
        strategy!(DirectoryChange::Set { name: name(), settings: settings() }),
        strategy!(DirectoryChange::Delete { name: name() }),
        placed().prop_map(DirectoryChange::Place),
        placed().prop_map(DirectoryChange::Settle),
        vec(strategy!(Move { id, generation }), 0..3).prop_map(DirectoryChange::SettleMoves),
        strategy!(DirectoryChange::CreateAll {
            kind: proptest::sample::select(GroupKind::ALL.to_vec()),
            write_quorum,
            groups: vec((name(), members()), 0..3)
        }),
        strategy!(DirectoryChange::Remove { id }),
        strategy!(DirectoryChange::IdentifyStore { id }),
        (0u32..9).prop_map(DirectoryChange::DefaultReplicas),
        any::<(u64, u32, u64, u64)>().prop_map(|(lost, id, member, index)| {
            let rebuilds = [(id, quorate_kv::Rebuild { member, index })].into();
            DirectoryChange::Recover(quorate_kv::Recovery { lost: [lost].into(), rebuilds })
        }),
        any::<bool>().prop_map(DirectoryChange::CloseKeyspaces),
        strategy!(DirectoryChange::CreateGroup {
            kind: Just(GroupKind::Bucket),
            name: name(),
            settings: Just(GroupSettings { replicas: 5, ..GroupSettings::default() }),
            write_quorum,
            replicas
        }),
        strategy!(DirectoryChange::SetReplicas { id, replicas }),
        strategy!(DirectoryChange::Zone { member, zone: name() }),
        strategy!(Placement { id, replicas: members() }).prop_map(DirectoryChange::Pin),
        vec(strategy!(Move { id, generation }), 0..3).prop_map(DirectoryChange::Unpin),
        prop_oneof![
            strategy!(BalancingChange::Switch { is_off }),
            any::<u64>().prop_map(BalancingChange::Rate),
            (any::<(u32, u64)>(), vec(strategy!(Placement { id, replicas: members() }), 0..3))
                .prop_map(|(leader, placed)| BalancingChange::Leaders { leaders: [leader].into(), placed }),
        ]
        .prop_map(DirectoryChange::Balancing),
        Just(DirectoryChange::Initialized),
        strategy!(DirectoryChange::BackedUp { begun_ms }),
        strategy!(DirectoryChange::SetGroup { id, replicas, quota_bytes }),
        administration::trash_change().prop_map(DirectoryChange::Trash),
        (strategy!(Move { id, generation }), vec(any::<u64>(), 0..3))
            .prop_map(|(during, voters)| DirectoryChange::Sources { during, voters }),
        strategy!(DirectoryChange::Node {
            member,
            settings: strategy!(NodeSettings { zone: name(), is_drained })
        }),
    ]
}

fn record() -> impl Strategy<Value = (Revision, Record)> {
    (any::<[i64; 5]>(), bytes(), proptest::option::of(bytes())).prop_map(|(n, key, value)| {
        let [main, sub, create_revision, version, lease] = n;
        let record = match value {
            Some(value) => {
                Record::Put(KeyValue { key, create_revision, mod_revision: main, version, value, lease })
            }
            None => Record::Tombstone { key },
        };
        (Revision { main, sub }, record)
    })
}

/// Generates roles with a few permissions each, and users whose roles are among them.
fn auth() -> impl Strategy<Value = Auth> {
    let role = (".{0,5}", btree_map(keys(), 0..3_usize, 0..3));
    let user = (".{0,5}", proptest::option::of(bytes()), any::<u64>(), any::<bool>());
    (any::<u64>(), vec(role, 0..3), vec(user, 0..3)).prop_map(|(revision, roles, users)| {
        let kinds = [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
        let permissions = |granted: BTreeMap<KeyRange, usize>| {
            granted.into_iter().map(|(range, kind)| Permission { kind: kinds[kind], range }).collect()
        };
        let roles: BTreeMap<Arc<str>, Vec<Permission>> =
            roles.into_iter().map(|(name, granted)| (name.into(), permissions(granted))).collect();
        let users = users.into_iter().map(|(name, password, set_at, has_roles)| {
            let held = roles.keys().filter(|_| has_roles).cloned().collect();
            (name.into(), User::new(password.map(Secret), set_at, held))
        });
        Auth::from_parts(false, revision, users.collect(), roles.clone()).expect("sound")
    })
}

fn load() -> impl Strategy<Value = Load> {
    let loaded = strategy!(Loaded {
        checksum,
        revision,
        compact_revision,
        finished_compaction,
        leases: vec(any::<(i64, i64)>(), 0..3),
        auth: auth().prop_map(Arc::new)
    });
    prop_oneof![
        (any::<(i64, i64)>(), vec(record(), 0..4))
            .prop_map(|((main, sub), records)| Load::Records { after: Revision { main, sub }, records }),
        loaded.prop_map(Load::Finish),
    ]
}

fn command() -> impl Strategy<Value = Command> {
    let publish = strategy!(Publish { member, name: ".{0,12}", client_urls: vec(".{0,20}", 0..3) });
    prop_oneof![
        put().prop_map(Command::Put),
        delete().prop_map(Command::DeleteRange),
        txn().prop_map(|txn| Command::Txn(Box::new(txn))),
        strategy!(Command::Compact { revision }),
        strategy!(Command::LeaseGrant { id, ttl }),
        strategy!(Command::LeaseRevoke { id }),
        publish.prop_map(Command::Publish),
        member_change().prop_map(Command::Member),
        auth_change().prop_map(|change| Command::Auth(Box::new(change))),
        alarm_change().prop_map(Command::Alarm),
        proptest::option::of(".{0,8}").prop_map(Command::Downgrade),
        (0..=LEVEL + 1).prop_map(Command::Level),
        keyspace_change().prop_map(Command::Keyspace),
        administration::command(),
        strategy!(AuthChange::Batch { revision, changes: vec(auth_change(), 1..3) })
            .prop_map(|change| Command::Auth(Box::new(change))),
        load().prop_map(|load| Command::Load(Box::new(load))),
    ]
}

proptest! {
    #[test]
    fn a_request_is_read_back(
        origin: u64, request: u64, principal in principal(), command in command(),
    ) {
        let data = encode_request_by(LEVEL, &principal, origin, request, &command).unwrap();
        prop_assert_eq!(peek_origin(&data), Ok((origin, request)));
        prop_assert_eq!(decode_request(data), Ok(Request { origin, request, principal, command }));
    }

    /// Every truncated request is refused, and so is one with a trailing byte: each value has
    /// exactly one encoding.
    #[test]
    fn a_cut_or_extended_request_is_refused(
        principal in principal(), command in command(), cut: prop::sample::Index, extra: u8,
    ) {
        let data = encode_request_by(LEVEL, &principal, 1, 2, &command).unwrap();
        prop_assert!(decode_request(data.slice(..cut.index(data.len()))).is_err());
        let longer = [&data[..], &[extra]].concat();
        prop_assert!(decode_request(longer.into()).is_err());
    }

    /// Changing one byte gives an error or another request, never a panic. If the changed bytes still decode,
    /// encoding the result gives the same bytes again.
    #[test]
    fn a_damaged_request_never_panics(
        principal in principal(), command in command(), at: prop::sample::Index, byte: u8,
    ) {
        let mut data = encode_request_by(LEVEL, &principal, 1, 2, &command).unwrap().to_vec();
        let at = at.index(data.len());
        data[at] = byte;
        if let Ok(read) = decode_request(data.clone().into()) {
            // The damaged command may require a cluster level that no release has, so encode at the highest
            // possible level.
            let any = u32::MAX;
            let again = encode_request_by(any, &read.principal, read.origin, read.request, &read.command).unwrap();
            prop_assert_eq!(&again[..], &data[..]);
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(mut data in vec(any::<u8>(), 0..200), kind in 0u8..14) {
        let _ = peek_origin(&data);
        let _ = decode_request(data.clone().into());
        // Decode the same bytes again after a valid header, so that they reach the command's decoder.
        data.splice(0..0, [&[1u8; 17][..], &[kind]].concat());
        let _ = decode_request(data.into());
    }
}

fn nested(depth: usize) -> Command {
    let mut txn = Txn::default();
    for _ in 1..depth {
        txn = Txn { success: vec![Op::Txn(txn)], ..Txn::default() };
    }
    Command::Txn(Box::new(txn))
}

#[test]
fn nesting_is_bounded_when_written() {
    assert!(encode_request(LEVEL, 1, 1, &nested(MAX_DEPTH)).is_ok());
    assert_eq!(encode_request(LEVEL, 1, 1, &nested(MAX_DEPTH + 1)), Err(EncodeError::Depth));
}

/// Decodes a megabyte of input with a hundred thousand nested transactions. The input is built by hand, since
/// the encoder refuses such nesting.
#[test]
fn nesting_is_bounded_when_read() {
    let hostile = |levels: usize| {
        let mut data = [&[1u8; 17][..], &[3]].concat();
        for level in 1..=levels {
            data.extend(0u32.to_le_bytes());
            data.extend(u32::from(level < levels).to_le_bytes());
            data.extend((level < levels).then_some(4u8));
        }
        data.extend(std::iter::repeat_n(0u8, levels * 4));
        Bytes::from(data)
    };
    assert_eq!(decode_request(hostile(MAX_DEPTH)).unwrap().command, nested(MAX_DEPTH));
    let refused = Err(Malformed("transaction: nested more than 64 deep"));
    assert_eq!(decode_request(hostile(MAX_DEPTH + 1)), refused);
    assert_eq!(decode_request(hostile(100_000)), refused);
}

#[test]
fn decoding_shares_the_buffer() {
    let value = Bytes::from(vec![7; 100]);
    let put = Command::Put(Put { key: "k".into(), value, ..Put::default() });
    let data = encode_request(LEVEL, 1, 1, &put).unwrap();
    let Command::Put(read) = decode_request(data.clone()).unwrap().command else { panic!("another command") };
    let span = data.as_ptr_range();
    assert!(span.contains(&read.value.as_ptr()), "the value is a slice of the input");
}

/// This layout is stored on disks, so the bytes of format version 1 must never change.
#[test]
fn the_layout_is_frozen() {
    let put = Put { key: "k".into(), value: "vw".into(), lease: -2, prev_kv: true, ..Put::default() };
    let mut expected = vec![1, 3, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0];
    expected.extend([1, 1, 0, 0, 0, b'k', 2, 0, 0, 0, b'v', b'w', 254]);
    expected.extend([255; 7]);
    expected.push(1);
    assert_eq!(&encode_request(LEVEL, 3, 4, &Command::Put(put)).unwrap()[..], &expected[..]);
}

/// The encoding of a request that names its user is stored on disks, so it must never change.
#[test]
fn the_layout_with_a_principal_is_frozen() {
    let user = Principal::User { name: "ab".into(), revision: 7 };
    let data = encode_request_by(LEVEL, &user, 3, 4, &Command::LeaseRevoke { id: 5 }).unwrap();
    let mut expected = vec![2, 3, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0];
    expected.extend([2, 7, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, b'a', b'b']);
    expected.extend([6, 5, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(&data[..], &expected[..]);
    let node = encode_request_by(LEVEL, &Principal::Node, 3, 4, &Command::LeaseRevoke { id: 5 }).unwrap();
    assert_eq!(node[17..], [1, 6, 5, 0, 0, 0, 0, 0, 0, 0]);
}

/// An unknown flag bit must be refused, not ignored, because a later release may give it a meaning.
#[test]
fn unknown_flags_are_refused() {
    let mut data = encode_request(LEVEL, 1, 1, &Command::Put(Put::default())).unwrap().to_vec();
    *data.last_mut().unwrap() = 1 << 3;
    assert_eq!(decode_request(data.into()), Err(Malformed("flags: unknown bit")));
}

/// A command is refused until the cluster has reached the level that the command requires. The exception is
/// the command that raises the level by one.
#[test]
fn a_command_waits_for_its_level() {
    let encode = |level, command: &Command| encode_request(level, 1, 1, command);
    assert!(encode(3, &Command::Compact { revision: 1 }).is_ok());
    assert!(encode(3, &Command::Level(4)).is_ok());
    assert_eq!(encode(3, &Command::Level(5)), Err(EncodeError::Level { needs: 4, level: 3 }));
    let settle = Command::Keyspace(DirectoryChange::SettleMoves(Vec::new()));
    assert_eq!(encode(4, &settle), Err(EncodeError::Level { needs: 5, level: 4 }));
}

/// Compares the encodings of requests with recorded ones. Each cluster level has its own recording.
#[test]
fn an_encoding_never_changes() {
    let kind = |request: &Request| {
        let inner = match &request.command {
            Command::Txn(txn) => {
                let compare = txn.compare.first().map(|compare| variant(&compare.target));
                format!(" {compare:?} {:?}", txn.success.first().map(variant))
            }
            _ => String::new(),
        };
        format!("{} by {}{inner}", variant(&request.command), variant(&request.principal))
    };
    let form = Form {
        kind,
        encode: |request: &Request| {
            let Request { origin, request, principal, command } = request;
            encode_request_by(LEVEL, principal, *origin, *request, command).expect("it was encoded before")
        },
        decode: |bytes| decode_request(bytes).expect("a request"),
    };
    let request = |(principal, command)| Request { origin: 1, request: 2, principal, command };
    let requests = samples((Just(Principal::Anonymous), command()).prop_map(request))
        .filter(|request| (form.encode)(request).len() < 1_000);
    let requests: Vec<Request> = requests.collect();
    for level in Levels::OWN.min..=LEVEL {
        let of_level = requests.iter().filter(|request| level_of(&request.command) == level).cloned();
        encodings::check(&format!("tests/encodings/commands-level-{level}.txt"), &form, of_level);
    }
    let principals = (principal(), Just(Command::Compact { revision: 1 })).prop_map(request);
    encodings::check("tests/encodings/principals-level-3.txt", &form, samples(principals));
}
