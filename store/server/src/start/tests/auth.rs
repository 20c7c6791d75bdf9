//! Users, roles and permissions, through the services of a running member.

mod denied;
mod recorded;

use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use quorate_api::proto::etcdserverpb as pb;
use quorate_client::Raw;
use quorate_kv::{AuthChange, Command, KeyRange, Permission, PermissionKind, Put};
use tonic::Status;

use super::{await_founding, config, free_ports, wait_until};
use crate::start::running::Node;
use quorate_config::Config;
use quorate_etcd_host::grpc;
use quorate_etcd_host::keyspace::KeyspaceReplica;

/// A cluster of one member.
struct Single {
    node: Node,
    _directory: tempfile::TempDir,
}

impl Single {
    fn start(change: impl FnOnce(&mut Config)) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let mut config = config(0, &free_ports(2), directory.path());
        config.bcrypt_cost = 4;
        change(&mut config);
        let node = Node::start(config).expect("a node");
        await_founding([&node]);
        Single { node, _directory: directory }
    }

    fn group(&self) -> Arc<KeyspaceReplica> {
        self.node.first()
    }

    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.node.node.runtime.block_on(future)
    }

    fn client(&self) -> Raw<Router> {
        Raw::new(grpc::routes(&self.group()))
    }

    /// Proposes a command with the member's own rights, not those of a user, and waits until it is applied.
    fn apply(&self, command: Command) {
        let applied = self.block_on(self.group().propose_as_node(&command)).expect("applied");
        applied.outcome.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    }

    fn change(&self, change: AuthChange) {
        self.apply(Command::Auth(Box::new(change)));
    }

    /// Adds the users `root` and `u`, whose passwords are their names, and gives `u` the role `r`, which may
    /// read and write `k/`.
    fn add_users(&self) {
        for name in ["root", "u"] {
            let hash = self.block_on(self.group().authenticator.passwords.hash(name, name.into()));
            self.change(AuthChange::UserAdd { name: name.into(), password: Some(hash.expect("a hash")) });
        }
        self.change(AuthChange::RoleAdd { name: "r".into() });
        let range = KeyRange { key: "k/".into(), end: "k0".into() };
        let permission = Permission { kind: PermissionKind::ReadWrite, range };
        self.change(AuthChange::RoleGrantPermission { role: "r".into(), permission });
        for (user, role) in [("root", "root"), ("u", "r")] {
            self.change(AuthChange::UserGrantRole { user: user.into(), role: role.into() });
        }
    }

    fn token(&self, name: &str) -> String {
        let request = pb::AuthenticateRequest { name: name.into(), password: name.into() };
        let answer = self.block_on(self.client().call(request)).expect("a token");
        answer.token
    }
}

fn put(key: &str) -> pb::PutRequest {
    pb::PutRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..Default::default() }
}

/// After the log entry that turns authentication on, no anonymous write succeeds, whether it was already in
/// flight or comes later.
#[test]
fn authentication_is_turned_on_under_load() {
    let single = Single::start(|_| {});
    single.add_users();
    let writer = |at: usize| {
        let kv = single.client();
        async move {
            let mut last = 0;
            for _ in 0..100_000 {
                match kv.call(put(&format!("k/{at}"))).await {
                    Ok(answer) => last = answer.header.expect("a header").revision,
                    Err(status) => return (last, status),
                }
            }
            panic!("never refused")
        }
    };
    let writers: Vec<_> = (0..32).map(|at| single.node.node.runtime.spawn(writer(at))).collect();
    wait_until("there is load", || single.group().revision() > 100);
    let enabled = single.block_on(single.client().call(pb::AuthEnableRequest {})).expect("enabled");
    let revision = enabled.header.expect("a header").revision;
    for writer in writers {
        let (last, status) = single.block_on(writer).expect("a writer");
        assert_eq!(status.message(), "etcdserver: user name is empty");
        assert!(last <= revision, "{last} was written after {revision}");
    }
    assert_eq!(single.group().revision(), revision, "nothing was written after it");
    let token = single.token("u");
    single.block_on(single.client().with_token(&token).call(put("k/1"))).expect("a user may");
    single.node.shutdown();
}

/// A token survives unrelated changes. It is invalidated when its user's password changes or authentication
/// is turned off.
#[test]
fn a_token_ends_with_its_password() {
    let single = Single::start(|_| {});
    single.add_users();
    single.change(AuthChange::Enable);
    let (first, second) = (single.token("u"), single.token("u"));
    let write = |token: &str| single.block_on(single.client().with_token(token).call(put("k/1")));
    let refusal =
        |answer: Result<_, Status>| answer.map(|_: pb::PutResponse| ()).map_err(|s| s.message().to_owned());
    assert!(write(&first).is_ok() && write(&second).is_ok());
    single.change(AuthChange::RoleAdd { name: "other".into() });
    assert!(write(&first).is_ok());
    single.change(AuthChange::UserRevokeRole { user: "u".into(), role: "r".into() });
    assert_eq!(refusal(write(&first)), Err("etcdserver: permission denied".into()));
    let hash = single.block_on(single.group().authenticator.passwords.hash("u", "u".into())).expect("a hash");
    single.change(AuthChange::UserChangePassword { name: "u".into(), password: hash });
    for token in [&first, &second] {
        assert_eq!(refusal(write(token)), Err("etcdserver: invalid auth token".into()));
    }
    let root = single.token("root");
    assert!(write(&root).is_ok());
    single.change(AuthChange::Disable);
    assert!(write("forged").is_ok(), "tokens do not matter while authentication is off");
    single.change(AuthChange::Enable);
    assert_eq!(
        refusal(write(&root)),
        Err("etcdserver: invalid auth token".into()),
        "it ended when that was turned off"
    );
    single.node.shutdown();
}

/// Signed tokens carry the auth revision, so after any change of users or roles they are refused for
/// access to keys.
#[test]
fn signed_tokens_are_as_good_as_simple_ones() {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "for this test").expect("a file");
    let options = format!("jwt,priv-key={},sign-method=HS256,ttl=1m", secret.display());
    let single = Single::start(|config| config.auth_token = options.parse().expect("options"));
    single.add_users();
    single.change(AuthChange::Enable);
    let token = single.token("u");
    assert_eq!(token.split('.').count(), 3);
    let write = |token: &str, key: &str| {
        let answer = single.block_on(single.client().with_token(token).call(put(key)));
        answer.map(|_| ()).map_err(|status| status.message().to_owned())
    };
    assert_eq!(write(&token, "k/1"), Ok(()));
    assert_eq!(write(&token, "z"), Err("etcdserver: permission denied".into()));
    assert_eq!(write(&format!("{token}A"), "k/1"), Err("etcdserver: invalid auth token".into()));
    single.apply(Command::Put(Put { key: "k/2".into(), ..Put::default() }));
    single.change(AuthChange::RoleAdd { name: "other".into() });
    assert_eq!(write(&token, "k/1"), Err("etcdserver: revision of auth store is old".into()));
    assert_eq!(write(&single.token("u"), "k/1"), Ok(()));
    single.node.shutdown();
}
