//! Tests of the stored layouts.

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
        let roles = roles.into_iter().map(|(name, permissions)| (name.into(), role(permissions))).collect();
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
    let meta = |directory: &Directory| Meta { directory: Some(directory.clone().into()), ..Meta::default() };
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

#[test]
fn pins_are_a_part_of_their_own() {
    let meta = |directory: &Directory| Meta { directory: Some(directory.clone().into()), ..Meta::default() };
    let mut directory = Directory::default();
    let before = encode_meta(&meta(&directory));
    directory.set_pins([5].into());
    let data = encode_meta(&meta(&directory));
    assert_eq!(data, [&before[..], &[12, 1, 0, 0, 0, 5, 0, 0, 0]].concat());
    assert_eq!(decode_meta(data), Ok(meta(&directory)));
}

#[test]
fn balancing_is_a_part_of_its_own() {
    let meta = |directory: &Directory| Meta { directory: Some(directory.clone().into()), ..Meta::default() };
    let mut directory = Directory::default();
    let before = encode_meta(&meta(&directory));
    directory.set_balancing(quorate_kv::Balancing {
        is_off: true,
        chosen_rate_bytes: 2,
        leaders: [(3, 4)].into(),
    });
    let data = encode_meta(&meta(&directory));
    let part = [50, 1, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!(data, [&before[..], &part].concat());
    assert_eq!(decode_meta(data), Ok(meta(&directory)));
}

#[test]
fn recalls_are_a_part_of_their_own() {
    let meta = |earlier| {
        let entries = [("a".to_owned(), DirectoryEntry { id: 2, earlier, ..DirectoryEntry::default() })];
        let directory = Directory::from_parts(2, entries.into(), BTreeMap::new());
        Meta { directory: directory.map(Arc::new), ..Meta::default() }
    };
    let recalled = meta(vec![vec![], vec![7]]);
    let data = encode_meta(&recalled);
    let part = [13, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!(data, [&encode_meta(&meta(vec![]))[..], &part].concat());
    assert_eq!(decode_meta(data), Ok(recalled));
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
            first_revision: revisions[1].max(1),
            compact_revision: revisions[1],
            finished_compaction: revisions[2],
            members,
            membership,
            auth: Arc::default(),
            maintenance: maintenance(alarms, downgrade).map(Arc::new),
            directory: None,
            transactions: Bytes::new(),
            level: revisions[0].unsigned_abs() as u32,
            events: None,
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

#[test]
fn outdated_members_are_stored() {
    let mut directory = Directory::default();
    directory.change(&DirectoryChange::Outdated { members: vec![2], index: 9 }, &[]).expect("a valid change");
    let meta = Meta { directory: Some(directory.into()), ..Meta::default() };
    let bytes = encode_meta(&meta);
    assert!(bytes.ends_with(&[60, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0]));
    assert_eq!(decode_meta(bytes), Ok(meta));
}

#[test]
fn observers_are_stored() {
    let members = Members::founding([1, 2].map(|id| Member { id, ..Member::default() }));
    let voting = Voting { policy: VoterPolicy::Five, observers: [2].into() };
    let meta = Meta { members: members.with_voting(voting).expect("one votes").into(), ..Meta::default() };
    let mut bytes = encode_meta(&meta).to_vec();
    assert!(bytes.ends_with(&[40, 1, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]));
    assert_eq!(decode_meta(bytes.clone().into()), Ok(meta));
    *bytes.last_mut().expect("an id") = 1;
    assert_eq!(decode_meta(bytes.into()), Err(Malformed("metadata: the observers do not fit")));
}

#[test]
fn applications_the_trash_and_events_are_stored() {
    use application::{Application, ApplicationChange, Credential};
    let credentials = vec![Credential { login: "app.shop.1".into(), secret: Secret("secret".into()) }];
    let shop = Application { id: 1, name: "shop".into(), credentials, ..Application::default() };
    let deletion = Deletion { deleted_ms: 1, expires_ms: 2, application: 0 };
    let directory = [
        DirectoryChange::CloseKeyspaces(true),
        DirectoryChange::Initialized,
        DirectoryChange::Trust(quorate_kv::trust::TrustChange::Erased { removals: 1 }),
        DirectoryChange::Create {
            name: "a".into(),
            settings: Default::default(),
            write_quorum: 0,
            replicas: vec![],
        },
        DirectoryChange::Trash(TrashChange::Delete { id: 2, deletion }),
        DirectoryChange::Sharding(quorate_kv::ShardingChange::Create {
            name: "b".into(),
            spec: quorate_kv::CacheSpec {
                options: quorate_kv::CacheOptions { shards: 2, is_proxy: true, memcached_port: 11211 },
                ..Default::default()
            },
            write_quorum: 0,
            placed: vec![vec![]; 2],
        }),
    ];
    let auth = [
        AuthChange::UserAdd { name: ROOT.into(), password: None },
        AuthChange::UserGrantRole { user: ROOT.into(), role: ROOT.into() },
        AuthChange::Enable,
        AuthChange::Application(ApplicationChange::Create(shop)),
    ];
    let identity = quorate_kv::LineageChange::Identify { cluster: 7, trash_retention_ms: 9 };
    let of_level_8 = [DirectoryChange::Lineage(identity), DirectoryChange::AutomaticReplicas(5)];
    let commands = of_level_8
        .into_iter()
        .chain(directory)
        .map(Command::Keyspace)
        .chain(auth.map(|it| Command::Auth(it.into())));
    let mut state = State::restore(MemoryStorage::default());
    for (command, index) in commands.chain([Command::Events(vec![ClusterEvent::default()])]).zip(1..) {
        state.apply_by(&Principal::Node, index, (1, 1), &command).outcome.expect("it is allowed");
        assert_eq!(decode_meta(encode_meta(state.meta())).as_ref(), Ok(state.meta()));
    }
}
