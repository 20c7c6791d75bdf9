//! Tests of the directory.

use alloc::vec;

use super::*;

fn create(directory: &mut Directory, name: &str, port: u16) -> Result<(), Error> {
    let settings = GroupSettings { port, ..GroupSettings::default() };
    let (name, replicas) = (name.into(), Vec::new());
    directory.change(&DirectoryChange::Create { name, settings, write_quorum: 3, replicas }, &[7, 8])
}

#[test]
fn ids_are_never_used_again() {
    let mut directory = Directory::default();
    assert_eq!(create(&mut directory, "a", 0), Ok(()));
    assert_eq!(create(&mut directory, "a", 0), Err(Error::Exists));
    assert_eq!(create(&mut directory, DEFAULT_KEYSPACE, 0), Err(Error::Exists));
    let delete = DirectoryChange::Delete { name: "a".into() };
    assert_eq!(directory.change(&delete, &[]), Ok(()));
    assert_eq!(directory.change(&delete, &[]), Err(Error::NotFound));
    assert_eq!(create(&mut directory, "a", 0), Ok(()));
    let keyspace = directory.get("a").expect("it was created");
    assert_eq!((keyspace.id, &*keyspace.founders, keyspace.write_quorum), (3, &[7, 8][..], 2));
    let rebuilt = |last_id| Directory::from_parts(last_id, directory.keyspaces.clone(), BTreeMap::new());
    assert_eq!((rebuilt(directory.last_id), rebuilt(2)), (Some(directory.clone()), None));
}

#[test]
fn a_port_leads_to_one_keyspace() {
    let mut directory = Directory::default();
    assert_eq!([create(&mut directory, "a", 9), create(&mut directory, "b", 0)], [Ok(()), Ok(())]);
    assert_eq!(create(&mut directory, "c", 9), Err(Error::PortTaken));
    let mut set = |name: &str, port| {
        let settings = GroupSettings { port, quota_bytes: 5, ..GroupSettings::default() };
        directory.change(&DirectoryChange::Set { name: name.into(), settings }, &[])
    };
    assert_eq!(set("b", 9), Err(Error::PortTaken));
    assert_eq!((set("a", 9), set("a", 10), set("b", 9)), (Ok(()), Ok(()), Ok(())));
}

#[test]
fn names_are_labels_of_host_names() {
    for name in ["a", "tenant-7", "0", &"x".repeat(63)] {
        assert_eq!(validate_name(name), Ok(()), "{name}");
    }
    for name in ["", "A", "a.b", "-a", "a-", "ä", &"x".repeat(64)] {
        assert_eq!(validate_name(name), Err(Error::BadName), "{name}");
    }
}
/// Returns four lists of members for the keyspace `a`: those with replicas, those joining, those leaving, and
/// those that serve clients.
fn whereabouts(directory: &Directory) -> [Vec<u64>; 4] {
    let keyspace = directory.get("a").expect("it is there");
    let DirectoryEntry { replicas, joining, leaving, .. } = keyspace.clone();
    [replicas, joining, leaving, keyspace.serving().collect()]
}

#[test]
fn a_replica_leaves_when_the_others_are_complete() {
    let mut directory = Directory::default();
    let (name, settings) = (String::from("a"), GroupSettings::default());
    let create = DirectoryChange::Create { name, settings, write_quorum: 0, replicas: vec![3, 1, 2, 9] };
    let voters = [1, 2, 3, 4, 5];
    assert_eq!(directory.change(&create, &voters), Ok(()));
    assert_eq!(whereabouts(&directory), [vec![1, 2, 3], vec![], vec![], vec![1, 2, 3]]);
    let placed = |replicas: &[u64]| vec![Placement { id: 2, replicas: replicas.to_vec() }];
    let mut change = |change: DirectoryChange| {
        let changed = directory.change(&change, &voters);
        changed.map(|()| whereabouts(&directory))
    };
    let moving = change(DirectoryChange::Place(placed(&[4, 3, 2])));
    assert_eq!(moving, Ok([vec![2, 3, 4], vec![4], vec![1], vec![2, 3]]));
    let again = change(DirectoryChange::Place(placed(&[4, 5])));
    assert_eq!(again, Ok([vec![4, 5], vec![4, 5], vec![1, 2, 3], vec![1, 2, 3]]), "none is complete");
    let outdated = change(DirectoryChange::Settle(placed(&[2, 3, 4])));
    assert_eq!(outdated, again);
    let back = change(DirectoryChange::Place(placed(&[1, 5])));
    assert_eq!(back, Ok([vec![1, 5], vec![1, 5], vec![2, 3, 4], vec![1, 2, 3]]), "4 may be empty");
    let settled = change(DirectoryChange::Settle(placed(&[1, 5])));
    assert_eq!(settled, Ok([vec![1, 5], vec![], vec![], vec![1, 5]]));
    for nowhere in [&[][..], &[1, 9]] {
        assert_eq!(change(DirectoryChange::Place(placed(nowhere))), Err(Error::MemberNotFound));
    }
}

#[test]
fn replicas_follow_the_members() {
    let mut directory = Directory::default();
    assert_eq!(create(&mut directory, "a", 0), Ok(()));
    assert!(!directory.depends_on(7));
    let settings = NodeSettings { zone: "z".into(), is_drained: true };
    let node = |member| DirectoryChange::Node { member, settings: settings.clone() };
    assert_eq!(directory.change(&node(7), &[7, 8]), Ok(()));
    assert_eq!(directory.change(&node(8), &[7, 8]), Err(Error::LastReplica), "nowhere to go");
    assert_eq!(directory.change(&node(9), &[7, 8]), Err(Error::MemberNotFound));
    directory.replace_member(7, 9);
    assert_eq!(whereabouts(&directory), [vec![8, 9], vec![9], vec![], vec![8]]);
    assert_eq!(directory.nodes(), &BTreeMap::from([(9, settings)]));
    assert!(directory.depends_on(8), "the other has nothing yet");
    directory.remove_member(9);
    assert_eq!(whereabouts(&directory), [vec![8], vec![], vec![], vec![8]]);
    assert!(directory.nodes().is_empty() && !directory.depends_on(9));
    assert_eq!(create(&mut directory, "b", 0), Ok(()));
    assert_eq!(directory.reduce_to(3, |id| id == 2), ["b"]);
    assert_eq!(whereabouts(&directory), [vec![3], vec![], vec![], vec![3]]);
}

#[test]
fn each_kind_has_names_of_its_own() {
    let mut directory = Directory::default();
    let all = |kind, names: &[&str]| DirectoryChange::CreateAll {
        kind,
        write_quorum: 0,
        groups: names.iter().map(|name| (String::from(*name), vec![7])).collect(),
    };
    assert_eq!(create(&mut directory, "logs", 0), Ok(()));
    assert_eq!(directory.change(&all(GroupKind::Bucket, &["logs", "a.b"]), &[7, 8]), Ok(()));
    assert_eq!(directory.change(&all(GroupKind::Volume, &["0"]), &[7, 8]), Ok(()));
    assert_eq!(directory.change(&all(GroupKind::Shard, &["0"]), &[7, 8]), Ok(()));
    assert_eq!(directory.change(&all(GroupKind::VirtualHost, &["logs"]), &[7, 8]), Ok(()));
    assert_eq!(directory.change(&all(GroupKind::Bucket, &["logs"]), &[7, 8]), Err(Error::Exists));
    assert_eq!(directory.change(&all(GroupKind::Keyspace, &["bucket/x"]), &[7]), Err(Error::BadName));
    let ids =
        |directory: &Directory, kind| Vec::from_iter(directory.of_kind(kind).map(|(_, group)| group.id));
    assert_eq!(
        GroupKind::ALL.map(|kind| ids(&directory, kind)),
        [vec![2], vec![4, 3], vec![5], vec![6], vec![], vec![7]]
    );

    // A client of the keyspace API can pass any name to `Set` and `Delete`, so these changes must never match
    // a bucket.
    let (name, settings) = (GroupKind::Bucket.name("logs"), GroupSettings::default());
    for change in [DirectoryChange::Set { name: name.clone(), settings }, DirectoryChange::Delete { name }] {
        assert_eq!(directory.change(&change, &[]), Err(Error::NotFound));
    }
    assert_eq!(directory.change(&DirectoryChange::Remove { id: 3 }, &[]), Ok(()));
    assert_eq!(ids(&directory, GroupKind::Bucket), [4]);
    let lost = directory.reduce_to(8, |_| false);
    assert_eq!(lost, ["bucket/a.b", "logs", "shard/0", "vhost/logs"], "a volume has no group to lose");
}

#[test]
fn the_object_store_keeps_its_first_id_also_when_a_member_goes_on_alone() {
    let mut directory = Directory::default();
    for id in [5, 6] {
        assert_eq!(directory.change(&DirectoryChange::IdentifyStore { id }, &[7]), Ok(()));
    }
    directory.reduce_to(7, |_| false);
    assert_eq!(directory.store_id(), Some(5));
}

#[test]
fn caches_stay_within_the_memory_of_their_members() {
    let mut directory = Directory::default();
    let mut change = |change| {
        let mut changed = directory.clone();
        changed.change(&change, &[7, 8]).map(|()| directory = changed)
    };
    let cache = CacheSettings { is_volatile: true, ..CacheSettings::default() };
    let settings = |quota_bytes| GroupSettings { quota_bytes, ..GroupSettings::default() };
    let create = |name: &str, bytes| DirectoryChange::CreateCache {
        name: name.into(),
        settings: settings(bytes),
        cache,
        write_quorum: 0,
        replicas: vec![7, 8],
    };
    let set = |id, bytes| DirectoryChange::SetCache { id, settings: settings(bytes), cache };
    assert_eq!(change(DirectoryChange::CacheMemory { member: 8, bytes: 100 }), Ok(()));
    assert_eq!(change(create("default", 60)), Ok(()));
    assert_eq!(change(create(".b", 1)), Err(Error::BadName));
    assert_eq!(change(create("b", u64::MAX)), Err(Error::NoCacheMemory));
    assert_eq!(change(create("b", 40)), Ok(()));
    assert_eq!(change(set(2, 61)), Err(Error::NoCacheMemory));
    assert_eq!(change(DirectoryChange::CacheMemory { member: 8, bytes: 10 }), Ok(()));
    assert_eq!(change(set(2, 50)), Ok(()));
    assert_eq!(change(DirectoryChange::Remove { id: 3 }), Ok(()));
    assert_eq!(change(set(3, 1)), Err(Error::NotFound));
    assert_eq!(directory.caches().settings, BTreeMap::from([(2, cache)]));
    directory.replace_member(8, 9);
    assert_eq!(directory.caches().memory, BTreeMap::from([(9, 10)]));
}

#[test]
fn the_encodings_of_caches_never_change() {
    use quorate_protocol::codec::{Decode, Encode, Reader, Writer};
    fn check<T: Encode + Decode + PartialEq + core::fmt::Debug>(value: T, parts: &[&[u8]]) {
        let mut out = Writer::new();
        value.encode(&mut out);
        let bytes = out.into_bytes();
        assert_eq!(bytes, parts.concat());
        assert_eq!(T::decode(&mut Reader::new(bytes)), Ok(value));
    }
    let cache = CacheSettings { copies: 2, is_volatile: true, is_complete: false };
    let of_cache = &[2, 0, 0, 0, 1, 0];
    let settings = GroupSettings::default();
    let [one, three] = &[1u32, 3].map(u32::to_le_bytes);
    let [seven, nine] = &[7u64, 9].map(u64::to_le_bytes);
    check(
        DirectoryChange::CreateCache {
            name: "a".into(),
            settings,
            cache,
            write_quorum: 3,
            replicas: vec![7],
        },
        &[&[16], one, b"a", &[0; 20], of_cache, three, one, seven],
    );
    check(DirectoryChange::SetCache { id: 3, settings, cache }, &[&[17], three, &[0; 20], of_cache]);
    check(DirectoryChange::CacheMemory { member: 7, bytes: 9 }, &[&[18], seven, nine]);
    check(
        Caches { settings: [(3, cache)].into(), memory: [(7, 9)].into() },
        &[one, three, of_cache, one, seven, nine],
    );
}
