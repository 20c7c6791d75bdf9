//! The conversion of permissions below `kafka/` into ACLs.

use quorate_kv::*;

use crate::common::{bytes, keys};

/// The first group of a cluster at level 7.
struct World(State<MemoryStorage>);

impl World {
    fn empty() -> Self {
        let mut storage = MemoryStorage::new();
        storage.set_meta(&Meta::founding([Member { id: 1, ..Member::default() }], Default::default()));
        let mut world = World(State::restore(storage));
        world.apply(Command::Level(7));
        world
    }

    /// Adds the user `u` with the role `r`, which may write these ranges.
    fn new(ranges: &[(&str, &str)]) -> Self {
        let mut world = World::empty();
        world.change(AuthChange::RoleAdd { name: "r".into() });
        for (user, role) in [("root", "root"), ("u", "r")] {
            world.change(AuthChange::UserAdd { name: user.into(), password: None });
            world.change(AuthChange::UserGrantRole { user: user.into(), role: role.into() });
        }
        world.change(AuthChange::Enable);
        ranges.iter().for_each(|(key, end)| world.grant(keys(key, end)));
        world
    }

    fn apply(&mut self, command: Command) {
        let index = self.0.meta().applied_index + 1;
        self.0.apply_by(&Principal::Node, index, (1, 1), &command).outcome.unwrap();
    }

    fn change(&mut self, change: AuthChange) {
        self.apply(Command::Auth(Box::new(change)));
    }

    fn grant(&mut self, range: KeyRange) {
        let permission = Permission { kind: PermissionKind::Write, range };
        self.change(AuthChange::RoleGrantPermission { role: "r".into(), permission });
    }

    fn load(&mut self, from: &World) {
        self.apply(Command::Load(Box::new(Load::Finish(Loaded {
            checksum: Checksum::default().finish(),
            revision: 1,
            compact_revision: -1,
            finished_compaction: -1,
            leases: Vec::new(),
            auth: from.0.auth().clone(),
        }))));
    }

    /// Returns whether `u` may write the resource, and whether it may write the key.
    fn rights(&self, key: &str) -> (bool, bool) {
        let auth = self.0.auth();
        let user = Principal::User { name: bytes("u"), revision: auth.revision() };
        assert!(!auth.has_acl(&user, PermissionKind::Read, key.as_bytes()));
        let has_key = auth.access(&user).unwrap().write(&keys(key, "")).is_ok();
        (auth.has_acl(&user, PermissionKind::Write, key.as_bytes()), has_key)
    }
}

#[test]
fn a_range_below_the_folder_becomes_acls_for_the_same_names() {
    let names = ["a", "ab", "abc", "ac", "b", "m", "m-", "z"];
    let all =
        ["group", "topic", "transaction"].map(|folder| names.map(|name| format!("kafka/{folder}/{name}")));
    let bounds = [
        "kafka/",
        "kafka/group/a",
        "kafka/group/abd",
        "kafka/to",
        "kafka/topic/ab",
        "kafka/topic/m",
        "kafka0",
    ];
    for (at, key) in bounds[..6].iter().enumerate() {
        for end in bounds[at + 1..].iter().chain(key.contains("/topic/").then_some(&"")) {
            let mut world = World::new(&[(key, end)]);
            let is_covered = |name: &str| keys(key, end).contains(name.as_bytes());
            all.as_flattened()
                .iter()
                .for_each(|it| assert_eq!(world.rights(it), (is_covered(it), is_covered(it))));
            world.apply(Command::Level(8));
            for name in all.as_flattened() {
                assert_eq!(world.rights(name), (is_covered(name), false), "{name} in [{key}, {end})");
            }
        }
    }
}

#[test]
fn a_prefix_becomes_one_acl() {
    let mut world = World::new(&[("kafka/group/é", "kafka/group/ê")]);
    world.apply(Command::Level(8));
    let range = KeyRange::acl(bytes("kafka/group/é"), true);
    assert_eq!(world.0.auth().role("r"), Some(&[Permission { kind: PermissionKind::Write, range }][..]));
}

#[test]
fn other_ranges_count_only_for_keys() {
    for range in [("k", "l"), ("\0", "\0"), ("kafka/topic/", "\0"), ("kafka/", "kafka1")] {
        let mut world = World::new(&[range, ("kafka/config/", "kafka/config0")]);
        let before = world.0.auth().clone();
        assert_eq!(world.rights("kafka/topic/t"), (false, true));
        world.apply(Command::Level(8));
        assert_eq!(*world.0.auth(), before);
    }
}

#[test]
fn a_snapshot_is_converted_only_if_its_grants_predate_level_8() {
    let old = World::new(&[("kafka/", "kafka0")]);
    let mut new = World::new(&[]);
    new.apply(Command::Level(8));
    new.grant(keys("kafka/", "kafka0"));
    new.grant(KeyRange::acl(bytes("kafka/topic/u"), false));
    assert_eq!(new.rights("kafka/topic/u"), (true, true));
    for (source, expected) in [(&old, (true, false)), (&new, (false, true))] {
        for level in [7, 8] {
            let mut target = World::empty();
            target.apply(Command::Level(level));
            target.load(source);
            (level..8).for_each(|_| target.apply(Command::Level(8)));
            assert_eq!(target.rights("kafka/topic/t"), expected);
        }
    }
}
