//! Sends the same random requests to a genuine etcd and to Quorate, and expects the same answers. Some
//! requests manage users, roles and permissions. Others try to read and write keys as these users.
//!
//! The test looks for a genuine etcd in `$ETCD_BIN` and on PATH. If there is none, it prints a note and
//! passes. Each sequence of requests is determined by its seed.
//!
//! The requests avoid three cases in which etcd's releases differ and Quorate follows the later ones:
//! permissions that cover no key, the rights of the role `root`, and the requests allowed without a token.

use std::path::Path;

use quorate_api::proto::{authpb, etcdserverpb as pb};
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::raw::{self, Raw};
use quorate_protocol::Random;
use tonic::Status;

use crate::common::start;

const LENGTH: usize = 400;
const SEEDS: u64 = 3;

/// The key ranges that are granted. No two start at the same key, because etcd confuses such permissions.
const GRANTED: [(&str, &str); 5] = [("a", ""), ("b", "d"), ("c", "e"), ("e", "\0"), ("k/", "k0")];

/// The key ranges that the test's requests read, write and delete, as `(key, range_end)`.
const USED: [(&str, &str); 10] = [
    ("a", ""),
    ("b", ""),
    ("d", ""),
    ("e", ""),
    ("b", "e"),
    ("b", "f"),
    ("b", "\0"),
    ("c", "d"),
    ("k/", "k0"),
    ("\0", "\0"),
];

/// The users that send requests; the empty name is a caller without a token. `root` and `u` have passwords,
/// and `u` has whatever roles it was given.
const CALLERS: [&str; 3] = ["root", "u", ""];

#[derive(Clone, Debug)]
enum Op {
    UserAdd(&'static str),
    UserDelete(&'static str),
    UserGet(&'static str),
    UserList,
    GrantRole(&'static str, &'static str),
    RevokeRole(&'static str, &'static str),
    RoleAdd(&'static str),
    RoleDelete(&'static str),
    RoleGet(&'static str),
    RoleList,
    GrantPermission(&'static str, i32, usize),
    RevokePermission(&'static str, usize),
    Enable,
    Disable,
    Range(usize),
    Put(usize),
    DeleteRange(usize),
    /// A transaction that reads the first range. Its failure branch, which is never taken, writes
    /// to the second.
    Txn(usize, usize),
}

struct Side {
    raw: Raw,
    /// The callers' tokens; empty while authentication is off.
    tokens: [String; 3],
}

fn pick<T: Copy>(random: &mut Random, from: &[T]) -> T {
    from[random.below(from.len() as u64) as usize]
}

fn next(random: &mut Random) -> Op {
    let users = ["u", "v", "w", "none"];
    let roles = ["r", "s", "none"];
    let (user, role) = (pick(random, &users), pick(random, &roles));
    let (granted, used) = (random.below(5) as usize, random.below(10) as usize);
    match random.below(36) {
        0 => Op::UserAdd(pick(random, &["v", "w", ""])),
        1 => Op::UserDelete(pick(random, &["v", "w", "none"])),
        2 => Op::UserGet(user),
        3 => Op::UserList,
        4..=6 => Op::GrantRole(user, role),
        7 => Op::RevokeRole(user, role),
        8 => Op::RoleAdd(pick(random, &["r", "s", ""])),
        9 => Op::RoleDelete(role),
        10 => Op::RoleGet(role),
        11 => Op::RoleList,
        12..=15 => Op::GrantPermission(role, random.below(3) as i32, granted),
        16 | 17 => Op::RevokePermission(role, granted),
        18 | 19 => Op::Enable,
        20 => Op::Disable,
        21..=24 => Op::Range(used),
        25..=28 => Op::Put(used),
        29..=31 => Op::DeleteRange(used),
        _ => Op::Txn(used, random.below(10) as usize),
    }
}

fn kv(at: usize) -> (bytes::Bytes, bytes::Bytes) {
    (USED[at].0.into(), USED[at].1.into())
}

fn range(at: usize) -> pb::RangeRequest {
    let (key, range_end) = kv(at);
    pb::RangeRequest { key, range_end, ..Default::default() }
}

fn put(at: usize) -> pb::PutRequest {
    raw::put(kv(at).0, "")
}

/// Formats an answer as text: the revision in its header, and its content.
fn told<T>(
    answer: Result<T, Status>,
    describe: impl FnOnce(T) -> (Option<pb::ResponseHeader>, String),
) -> String {
    match answer {
        Ok(answer) => {
            let (header, text) = describe(answer);
            format!("r={} {text}", header.expect("a header").revision)
        }
        Err(status) => format!("{:?} {}", status.code(), status.message()),
    }
}

/// Describes an answer that has nothing but a header.
macro_rules! plain {
    ($call:expr) => {
        told($call.await, |answer| (answer.header, String::new()))
    };
}

impl Side {
    async fn new(endpoint: &str) -> Side {
        let mut side = Side { raw: raw::at(endpoint), tokens: Default::default() };
        for name in ["root", "u"] {
            let user =
                pb::AuthUserAddRequest { name: name.into(), password: name.into(), ..Default::default() };
            side.raw.call(user).await.expect("a user");
        }
        let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
        side.raw.call(grant).await.expect("a role");
        // Give `u` an initial role.
        side.raw.call(pb::AuthRoleAddRequest { name: "r".into() }).await.expect("a role");
        let permit = Op::GrantPermission("r", 2, 1);
        assert!(side.carry_out(&permit, 0).await.starts_with("r="));
        assert!(side.carry_out(&Op::GrantRole("u", "r"), 0).await.starts_with("r="));
        side
    }

    async fn log_in(&mut self) {
        for (at, name) in CALLERS.into_iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            let request = pb::AuthenticateRequest { name: name.into(), password: name.into() };
            self.tokens[at] = self.raw.call(request).await.expect("a token").token;
        }
    }

    async fn carry_out(&mut self, op: &Op, caller: usize) -> String {
        let raw = self.raw.with_token(&self.tokens[caller]);
        match *op {
            Op::Enable => self.enable(&raw).await,
            Op::Disable => self.disable(&raw).await,
            Op::Range(_) | Op::Put(_) | Op::DeleteRange(_) | Op::Txn(..) => self.use_keys(op, &raw).await,
            Op::RoleAdd(_) | Op::RoleDelete(_) | Op::RoleGet(_) | Op::RoleList => {
                self.change_roles(op, &raw).await
            }
            Op::GrantPermission(..) | Op::RevokePermission(..) => self.change_roles(op, &raw).await,
            _ => self.change_users(op, &raw).await,
        }
    }

    async fn change_users(&mut self, op: &Op, raw: &Raw) -> String {
        match *op {
            Op::UserAdd(name) => {
                let options = Some(authpb::UserAddOptions { no_password: true });
                let user = pb::AuthUserAddRequest { name: name.into(), options, ..Default::default() };
                plain!(raw.call(user))
            }
            Op::UserDelete(name) => {
                plain!(raw.call(pb::AuthUserDeleteRequest { name: name.into() }))
            }
            Op::UserGet(name) => {
                told(raw.call(pb::AuthUserGetRequest { name: name.into() }).await, |answer| {
                    (answer.header, answer.roles.join(" "))
                })
            }
            Op::UserList => told(raw.call(pb::AuthUserListRequest {}).await, |answer| {
                (answer.header, answer.users.join(" "))
            }),
            Op::GrantRole(user, role) => {
                let grant = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
                plain!(raw.call(grant))
            }
            Op::RevokeRole(user, role) => {
                let revoke = pb::AuthUserRevokeRoleRequest { name: user.into(), role: role.into() };
                plain!(raw.call(revoke))
            }
            _ => unreachable!("{op:?} is not about users"),
        }
    }

    async fn change_roles(&mut self, op: &Op, raw: &Raw) -> String {
        match *op {
            Op::RoleAdd(name) => {
                plain!(raw.call(pb::AuthRoleAddRequest { name: name.into() }))
            }
            Op::RoleDelete(role) => {
                plain!(raw.call(pb::AuthRoleDeleteRequest { role: role.into() }))
            }
            Op::RoleGet(role) => {
                told(raw.call(pb::AuthRoleGetRequest { role: role.into() }).await, |answer| {
                    (answer.header, format!("{:?}", answer.perm))
                })
            }
            Op::RoleList => told(raw.call(pb::AuthRoleListRequest {}).await, |answer| {
                (answer.header, answer.roles.join(" "))
            }),
            Op::GrantPermission(role, perm_type, at) => {
                let (key, range_end) = (GRANTED[at].0.into(), GRANTED[at].1.into());
                let perm = Some(authpb::Permission { perm_type, key, range_end });
                let grant = pb::AuthRoleGrantPermissionRequest { name: role.into(), perm };
                plain!(raw.call(grant))
            }
            Op::RevokePermission(role, at) => {
                let (key, range_end) = (GRANTED[at].0.into(), GRANTED[at].1.into());
                let revoke = pb::AuthRoleRevokePermissionRequest { role: role.into(), key, range_end };
                plain!(raw.call(revoke))
            }
            _ => unreachable!("{op:?} is not about roles"),
        }
    }

    async fn enable(&mut self, raw: &Raw) -> String {
        let answer = plain!(raw.call(pb::AuthEnableRequest {}));
        if answer.starts_with("r=") && self.tokens[0].is_empty() {
            self.log_in().await;
        }
        answer
    }

    async fn disable(&mut self, raw: &Raw) -> String {
        let answer = plain!(raw.call(pb::AuthDisableRequest {}));
        if answer.starts_with("r=") {
            self.tokens = Default::default();
        }
        answer
    }

    async fn use_keys(&mut self, op: &Op, raw: &Raw) -> String {
        match *op {
            Op::Range(at) => {
                let answer = raw.call(range(at)).await;
                told(answer, |answer| (answer.header, answer.count.to_string()))
            }
            Op::Put(at) => plain!(raw.call(put(at))),
            Op::DeleteRange(at) => {
                let (key, range_end) = self::kv(at);
                let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: at.is_multiple_of(2) };
                let answer = raw.call(delete).await;
                told(answer, |answer| (answer.header, answer.deleted.to_string()))
            }
            Op::Txn(read, written) => {
                use pb::request_op::Request::{RequestPut, RequestRange};
                let op = |request| vec![pb::RequestOp { request: Some(request) }];
                let (success, failure) = (op(RequestRange(range(read))), op(RequestPut(put(written))));
                let txn = pb::TxnRequest { success, failure, ..Default::default() };
                plain!(raw.call(txn))
            }
            _ => unreachable!("{op:?} is not about keys"),
        }
    }
}

async fn compare(binary: &Path, seed: u64) {
    let etcd = Etcd::start(binary);
    let ours = start(1);
    println!("seed {seed} against etcd {}", etcd.version);
    let (mut left, mut right) = (Side::new(&etcd.endpoint()).await, Side::new(&ours.endpoint(0)).await);
    let mut random = Random::new(seed);
    let (mut trail, mut granted, mut denied) = (Vec::new(), 0, 0);
    for step in 0..LENGTH {
        let (op, caller) = (next(&mut random), pick(&mut random, &[0, 1, 1, 1, 2]));
        let (due, got) = tokio::join!(left.carry_out(&op, caller), right.carry_out(&op, caller));
        trail.push(format!("{:?} {op:?}: {got}", CALLERS[caller]));
        let recent = trail[trail.len().saturating_sub(40)..].join("\n");
        assert_eq!(due, got, "seed {seed}, step {step}, etcd {}, after\n{recent}", etcd.version);
        granted += usize::from(caller == 1 && got.starts_with("r=") && !left.tokens[0].is_empty());
        denied += usize::from(got.contains("permission denied"));
    }
    assert!(granted > 5 && denied > 20, "seed {seed} is worth comparing: {granted} granted, {denied} denied");
}

#[test]
fn users_and_roles_are_those_of_genuine_etcd() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    for binary in etcd::find() {
        for seed in 1..=SEEDS {
            runtime.block_on(compare(&binary, seed));
        }
    }
}
