//! Users, roles and permissions on the state machine.

use quorate_kv::*;

use crate::common::{bytes, get, keys};

/// A state with authentication on and the users `root` and `u`. User `u` has the role `r`, which may read and
/// write keys with the prefix `k/`, read the key `ro`, and write the key `wo`.
struct World {
    state: State<MemoryStorage>,
    index: u64,
}

fn hash(text: &str) -> Secret {
    Secret(bytes(text))
}

fn put(key: &str) -> Put {
    Put { key: bytes(key), ..Put::default() }
}

fn txn(success: Vec<Op>, failure: Vec<Op>) -> Command {
    Command::Txn(Box::new(Txn { compare: Vec::new(), success, failure }))
}

impl World {
    fn empty() -> Self {
        World { state: State::restore(MemoryStorage::new()), index: 0 }
    }

    fn new() -> Self {
        let mut world = World::empty();
        for name in ["root", "u"] {
            world.auth(AuthChange::UserAdd { name: name.into(), password: Some(hash(name)) }).unwrap();
        }
        world.auth(AuthChange::RoleAdd { name: "r".into() }).unwrap();
        world.grant("r", PermissionKind::ReadWrite, "k/", "k0").unwrap();
        world.grant("r", PermissionKind::Read, "ro", "").unwrap();
        world.grant("r", PermissionKind::Write, "wo", "").unwrap();
        for (user, role) in [("root", "root"), ("u", "r")] {
            world.auth(AuthChange::UserGrantRole { user: user.into(), role: role.into() }).unwrap();
        }
        world.auth(AuthChange::Enable).unwrap();
        world
    }

    fn grant(&mut self, role: &str, kind: PermissionKind, key: &str, end: &str) -> Result<Outcome, Error> {
        let permission = Permission { kind, range: keys(key, end) };
        self.auth(AuthChange::RoleGrantPermission { role: role.into(), permission })
    }

    /// Returns a user's principal at the current auth revision.
    fn user(&self, name: &str) -> Principal {
        Principal::User { name: bytes(name), revision: self.state.auth().revision() }
    }

    fn apply(&mut self, by: &Principal, command: Command) -> Result<Outcome, Error> {
        self.index += 1;
        let before = self.state.digest();
        let outcome = self.state.apply_by(by, self.index, (1, 1), &command).outcome;
        if outcome.is_err() {
            assert_eq!(self.state.digest(), before, "{command:?} was refused and left a trace");
        }
        self.state.check().unwrap();
        outcome
    }

    /// Applies a change of users and roles on behalf of a member of the cluster, which may do everything.
    fn auth(&mut self, change: AuthChange) -> Result<Outcome, Error> {
        self.apply(&Principal::Node, Command::Auth(Box::new(change)))
    }
}

#[test]
fn a_command_is_checked_when_it_is_applied() {
    let mut world = World::new();
    let (root, user) = (world.user("root"), world.user("u"));
    assert!(world.apply(&user, Command::Put(put("k/1"))).is_ok());
    assert_eq!(world.apply(&user, Command::Put(put("z"))), Err(Error::PermissionDenied));
    assert_eq!(world.apply(&Principal::Anonymous, Command::Put(put("k/1"))), Err(Error::UserNameEmpty));
    assert!(world.apply(&root, Command::Put(put("z"))).is_ok());
    assert!(world.apply(&Principal::Node, Command::Put(put("z"))).is_ok());
    // Revoke the role after `user` was authenticated. The put follows the revocation in the log, so it fails.
    world.auth(AuthChange::UserRevokeRole { user: "u".into(), role: "r".into() }).unwrap();
    assert_eq!(world.apply(&user, Command::Put(put("k/1"))), Err(Error::AuthRevisionOld));
    assert_eq!(world.apply(&world.user("u"), Command::Put(put("k/1"))), Err(Error::PermissionDenied));
    assert_eq!(world.apply(&world.user("nobody"), Command::Put(put("k/1"))), Err(Error::PermissionDenied));
}

#[test]
fn nothing_is_checked_while_authentication_is_off() {
    let mut world = World::new();
    world.auth(AuthChange::Disable).unwrap();
    let stale = Principal::User { name: "u".into(), revision: 1 };
    for principal in [Principal::Anonymous, stale] {
        assert!(world.apply(&principal, Command::Put(put("z"))).is_ok());
        assert!(world.apply(&principal, Command::Auth(Box::new(AuthChange::Disable))).is_ok());
    }
}

#[test]
fn every_part_of_a_transaction_counts() {
    let mut world = World::new();
    let user = world.user("u");
    let range = |key| Op::Range(get(key, ""));
    let delete = |key, prev_kv| Op::DeleteRange(DeleteRange { range: keys(key, ""), prev_kv });
    let nested = |op| Op::Txn(Txn { failure: vec![op], ..Txn::default() });
    let previous = |key| Op::Put(Put { prev_kv: true, ..put(key) });
    let allowed =
        vec![range("ro"), Op::Put(put("wo")), delete("wo", false), previous("k/1"), delete("k/1", true)];
    for op in allowed {
        assert!(world.apply(&user, txn(vec![nested(op.clone())], vec![])).is_ok(), "{op:?}");
    }
    let denied = vec![
        range("wo"),
        Op::Put(put("ro")),
        delete("ro", false),
        previous("wo"),
        delete("wo", true),
        range("z"),
    ];
    for op in denied {
        for command in [
            txn(vec![op.clone()], vec![]),
            txn(vec![], vec![op.clone()]),
            txn(vec![nested(nested(op.clone()))], vec![]),
        ] {
            assert_eq!(world.apply(&user, command), Err(Error::PermissionDenied), "{op:?}");
        }
    }
    let target = CompareTarget::Version(0);
    let compare =
        |key| Compare { range: keys(key, ""), result: CompareResult::Equal, target: target.clone() };
    let compared = |key| Txn { compare: vec![compare(key)], ..Txn::default() };
    assert!(world.state.txn_read_by(&user, &compared("ro")).is_ok());
    assert_eq!(world.state.txn_read_by(&user, &compared("wo")), Err(Error::PermissionDenied));
    assert_eq!(world.apply(&user, Command::Txn(Box::new(compared("wo")))), Err(Error::PermissionDenied));
}

#[test]
fn reads_are_checked_with_the_state_they_read() {
    let mut world = World::new();
    let user = world.user("u");
    assert!(world.state.range_by(&user, &get("k/", "k0")).is_ok());
    assert_eq!(world.state.range_by(&user, &get("k/", "l")), Err(Error::PermissionDenied));
    assert_eq!(world.state.range_by(&user, &get("k/", "\0")), Err(Error::PermissionDenied));
    assert_eq!(world.state.range_by(&Principal::Anonymous, &get("k/", "")), Err(Error::UserNameEmpty));
    world.auth(AuthChange::RoleAdd { name: "other".into() }).unwrap();
    assert_eq!(world.state.range_by(&user, &get("k/", "")), Err(Error::AuthRevisionOld));
    assert!(world.state.range_by(&world.user("u"), &get("k/", "")).is_ok());
}

#[test]
fn a_lease_is_as_protected_as_its_keys() {
    let mut world = World::new();
    let (root, user) = (world.user("root"), world.user("u"));
    let grant = |id| Command::LeaseGrant { id, ttl: 60 };
    assert_eq!(world.apply(&Principal::Anonymous, grant(5)), Err(Error::UserNameEmpty));
    assert!(world.apply(&user, grant(5)).is_ok());
    assert!(world.apply(&user, Command::Put(Put { lease: 5, ..put("k/1") })).is_ok());
    assert!(
        world.state.check_lease_write(&user, 5).is_ok() && world.state.check_lease_read(&user, 5).is_ok()
    );
    assert!(world.apply(&root, Command::Put(Put { lease: 5, ..put("z") })).is_ok());
    let attach = Put { lease: 5, ..put("k/2") };
    assert_eq!(world.apply(&user, Command::Put(attach.clone())), Err(Error::PermissionDenied));
    assert_eq!(world.apply(&user, txn(vec![], vec![Op::Put(attach)])), Err(Error::PermissionDenied));
    assert_eq!(world.apply(&user, Command::LeaseRevoke { id: 5 }), Err(Error::PermissionDenied));
    assert_eq!(world.state.check_lease_write(&user, 5), Err(Error::PermissionDenied));
    assert_eq!(world.state.check_lease_read(&user, 5), Err(Error::PermissionDenied));
    assert_eq!(world.apply(&Principal::Anonymous, Command::LeaseRevoke { id: 6 }), Err(Error::UserNameEmpty));
    assert_eq!(world.apply(&user, Command::LeaseRevoke { id: 6 }), Err(Error::LeaseNotFound));
    assert!(world.apply(&Principal::Node, Command::LeaseRevoke { id: 5 }).is_ok());
}

#[test]
fn only_root_administers() {
    let mut world = World::new();
    let commands = [
        Command::Compact { revision: 1 },
        Command::Member(MemberChange::Remove { id: 1, strict: false }),
        Command::Auth(Box::new(AuthChange::Enable)),
        Command::Auth(Box::new(AuthChange::UserDelete { name: "u".into() })),
        Command::Auth(Box::new(AuthChange::Disable)),
    ];
    for command in &commands {
        let (user, stranger) = (world.user("u"), world.user("stranger"));
        assert_eq!(world.apply(&user, command.clone()), Err(Error::PermissionDenied), "{command:?}");
        assert_eq!(world.apply(&stranger, command.clone()), Err(Error::UserNotFound), "{command:?}");
        assert_eq!(
            world.apply(&Principal::Anonymous, command.clone()),
            Err(Error::UserNameEmpty),
            "{command:?}"
        );
    }
    // Once authenticated, root can still administer after an unrelated change, such as a new role. After a
    // change of root's password, the earlier authentication is refused.
    let root = world.user("root");
    world.auth(AuthChange::RoleAdd { name: "other".into() }).unwrap();
    assert!(world.apply(&root, commands[2].clone()).is_ok());
    let password = hash("new");
    world.auth(AuthChange::UserChangePassword { name: "root".into(), password }).unwrap();
    assert_eq!(world.apply(&root, commands[2].clone()), Err(Error::AuthRevisionOld));
}

#[test]
fn authentication_needs_a_root_and_keeps_it() {
    let mut world = World::empty();
    let name = || "root".to_owned();
    assert_eq!(world.auth(AuthChange::Enable), Err(Error::RootUserMissing));
    world.auth(AuthChange::UserAdd { name: name(), password: None }).unwrap();
    assert_eq!(world.auth(AuthChange::Enable), Err(Error::RootRoleMissing));
    // The role `root` can be granted without having been created.
    world.auth(AuthChange::UserGrantRole { user: name(), role: name() }).unwrap();
    let revision = world.state.auth().revision();
    assert!(world.auth(AuthChange::Enable).is_ok());
    assert_eq!(world.state.auth().revision(), revision, "turning it on takes no revision");
    world.auth(AuthChange::RoleAdd { name: name() }).unwrap();
    for change in [
        AuthChange::UserDelete { name: name() },
        AuthChange::RoleDelete { name: name() },
        AuthChange::UserRevokeRole { user: name(), role: name() },
    ] {
        assert_eq!(world.auth(change.clone()), Err(Error::InvalidAuthManagement), "{change:?}");
    }
    world.auth(AuthChange::Disable).unwrap();
    assert_eq!(world.state.auth().revision(), revision + 2);
    world.auth(AuthChange::Disable).unwrap();
    assert_eq!(world.state.auth().revision(), revision + 2, "it is off already");
    world.auth(AuthChange::RoleDelete { name: name() }).unwrap();
    assert_eq!(
        world.auth(AuthChange::Enable),
        Err(Error::RootRoleMissing),
        "the role was taken from the user"
    );
}

#[test]
fn a_token_is_given_out_for_the_password_that_was_compared() {
    let mut world = World::new();
    let revision = world.state.auth().revision();
    let authenticate =
        |name: &str, revision| AuthChange::Authenticate { name: name.into(), token: hash("abc"), revision };
    let anyone =
        |world: &mut World, change| world.apply(&Principal::Anonymous, Command::Auth(Box::new(change)));
    let token = hash(&format!("abc.{}", world.index + 1));
    assert_eq!(anyone(&mut world, authenticate("u", revision)), Ok(Outcome::Authenticated { token }));
    assert_eq!(anyone(&mut world, authenticate("nobody", revision)), Err(Error::AuthFailed));
    let password = hash("new");
    world.auth(AuthChange::UserChangePassword { name: "u".into(), password }).unwrap();
    assert_eq!(anyone(&mut world, authenticate("u", revision)), Err(Error::AuthRevisionOld));
    world.auth(AuthChange::Disable).unwrap();
    assert_eq!(anyone(&mut world, authenticate("u", revision + 2)), Err(Error::AuthNotEnabled));
}

/// A permission that covers no key is refused, and a second permission on the same range replaces the first.
#[test]
fn permissions_are_sound() {
    let mut world = World::new();
    for (key, end) in [("", ""), ("", "\0"), ("k", "a"), ("k", "k")] {
        let refused = world.grant("r", PermissionKind::Read, key, end);
        assert_eq!(refused, Err(Error::InvalidAuthManagement), "{key:?} {end:?}");
    }
    let count = world.state.auth().role("r").unwrap().len();
    world.grant("r", PermissionKind::Read, "k/", "k0").unwrap();
    assert_eq!(world.state.auth().role("r").unwrap().len(), count, "it replaces the one before");
    let user = world.user("u");
    assert_eq!(world.apply(&user, Command::Put(put("k/1"))), Err(Error::PermissionDenied));
    let revoke = |end| AuthChange::RoleRevokePermission { role: "r".into(), range: keys("k/", end) };
    assert_eq!(world.auth(revoke("k1")), Err(Error::PermissionNotGranted));
    world.auth(revoke("k0")).unwrap();
    let range = get("k/", "");
    assert_eq!(world.state.range_by(&world.user("u"), &range), Err(Error::PermissionDenied));
}

#[test]
fn secrets_are_not_printed() {
    let change = AuthChange::UserAdd { name: "u".into(), password: Some(hash("hunter2")) };
    assert!(!format!("{change:?}").contains("hunter2"));
}

#[test]
fn verifiers_are_added_only_to_their_own_hash() {
    let mut world = World::new();
    let user = world.user("u");
    let add = |text: &str| AuthChange::UserAddVerifiers { name: "u".into(), password: hash(text) };
    assert_eq!(world.auth(add("earlier\nSCRAM-1")), Err(Error::AuthRevisionOld));
    world.auth(add("u\nSCRAM-1")).unwrap();
    assert_eq!(world.auth(add("u\nSCRAM-2")), Err(Error::AuthRevisionOld));
    assert!(world.apply(&user, Command::Put(put("k/1"))).is_ok(), "the login stays valid");
    let set = |text: &str| AuthChange::UserChangePassword { name: "u".into(), password: hash(text) };
    assert_eq!(["u", "u\nSCRAM-1"].map(|it| Command::Auth(set(it).into()).level()), [3, 7]);
}

#[test]
fn a_batch_is_atomic_and_conditional() {
    let mut world = World::new();
    let revision = world.state.auth().revision();
    let add = |names: [&str; 2]| AuthChange::Batch {
        revision,
        changes: names.map(|it| AuthChange::RoleAdd { name: it.into() }).into(),
    };
    assert_eq!(world.auth(add(["a", "r"])), Err(Error::RoleExists));
    world.auth(add(["a", "b"])).unwrap();
    assert_eq!(world.auth(add(["c", "d"])), Err(Error::AuthRevisionOld));
}

#[test]
fn an_acl_covers_names_but_no_keys() {
    let mut world = World::new();
    let grant = |(key, is_prefixed)| AuthChange::RoleGrantPermission {
        role: "r".into(),
        permission: Permission { kind: PermissionKind::Write, range: KeyRange::acl(bytes(key), is_prefixed) },
    };
    let acls = [("kafka/a", true), ("kafka/ab", false), ("kafka/abc", true), ("kafka/g", false)].map(grant);
    assert_eq!(world.auth(acls[0].clone()), Err(Error::InvalidAuthManagement), "as below level 7");
    let revision = world.state.auth().revision();
    world.auth(AuthChange::Batch { revision, changes: acls.into() }).unwrap();
    world.grant("r", PermissionKind::Read, "kafka/b", "").unwrap();
    let user = world.user("u");
    for (name, is_covered) in
        [("", false), ("a", true), ("abd", true), ("b", false), ("g", true), ("gh", false)]
    {
        let key = format!("kafka/{name}");
        let has = |kind| world.state.auth().has_acl(&user, kind, key.as_bytes());
        assert_eq!([PermissionKind::Read, PermissionKind::Write].map(has), [false, is_covered], "{key}");
        assert_eq!(world.apply(&user, Command::Put(put(&key))), Err(Error::PermissionDenied));
    }
}

#[test]
fn level_8_closes_the_keyspaces_unless_an_operator_has_opened_them() {
    let opening = |nonce, detail: &str| {
        let event = ClusterEvent {
            nonce,
            action: "auth keyspaces".into(),
            detail: detail.into(),
            ..ClusterEvent::default()
        };
        Command::Events(vec![event])
    };
    let set = |is_closed| Command::Keyspace(DirectoryChange::CloseKeyspaces(is_closed));
    for (commands, is_closed) in [
        (vec![], false),
        (vec![Command::Level(8)], true),
        (vec![set(false), opening(1, "open"), Command::Level(8)], false),
        (vec![set(false), opening(1, "open"), set(true), Command::Level(8)], true),
        (vec![Command::Level(8), set(false), Command::Level(8)], false),
        (vec![Command::Level(8), set(false), set(true)], true),
    ] {
        let members = [Member { id: 1, ..Member::default() }];
        let mut state = State::found(MemoryStorage::default(), members, Default::default());
        let changes = [
            AuthChange::UserAdd { name: ROOT.into(), password: None },
            AuthChange::UserGrantRole { user: ROOT.into(), role: ROOT.into() },
            AuthChange::Enable,
        ];
        let enabling = changes.map(|change| Command::Auth(Box::new(change)));
        for command in [Command::Level(7)].iter().chain(&enabling).chain(&commands) {
            let index = state.meta().applied_index + 1;
            state.apply_by(&Principal::Node, index, (1, 1), command).outcome.expect("applied");
        }
        assert_eq!(state.closes_keyspaces(), is_closed, "{commands:?}");
    }
}
