//! The encoding of commands and of the state's tables. Members store these tables and send them to each
//! other.
//!
//! Logs and checkpoints contain these bytes, so a layout never changes: a new variant gets a new tag. The
//! tests of `quorate-keyspace` and `quorate-storage` compare the encodings with recorded bytes. Passwords
//! occur as hashes only.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::*;

/// The maximum nesting of transactions; the outermost has depth 1. No request over gRPC reaches this limit:
/// protobuf decoders usually allow 100 levels of nested messages, and each nested transaction takes two
/// levels.
pub const MAX_TXN_DEPTH: usize = 64;

layout!(enum Command "command: unknown kind" {
    1 => Put(put),
    2 => DeleteRange(delete),
    3 => Txn(txn),
    4 => Compact { revision },
    5 => LeaseGrant { id, ttl },
    6 => LeaseRevoke { id },
    7 => Publish(publish),
    8 => Member(change),
    9 => Auth(change),
    10 => Alarm(change),
    11 => Downgrade(version in optional_version),
    12 => Keyspace(change),
    13 => Level(level),
    14 => Load(load),
    15 => Events(events),
    80 => SkipRevisions { below, to },
});

// Keys and transactions.

layout!(struct KeyRange { key, end });
layout!(struct Put { key, value, lease; flags prev_kv, ignore_value, ignore_lease });
layout!(struct DeleteRange { range; flags prev_kv });
layout!(struct Range {
    range, limit, revision, sort_order, sort_target,
    min_mod_revision, max_mod_revision, min_create_revision, max_create_revision;
    flags keys_only, count_only, serializable
});
layout!(enum SortOrder "range: unknown sort order" { 0 => None, 1 => Ascend, 2 => Descend });
layout!(enum SortTarget "range: unknown sort target" { 0 => Key, 1 => Version, 2 => Create, 3 => Mod, 4 => Value });
layout!(struct Txn { compare, success, failure });
layout!(struct Compare { range, result, target });
layout!(enum CompareResult "compare: unknown relation" {
    0 => Equal,
    1 => Greater,
    2 => Less,
    3 => NotEqual,
    255 => Unknown,
});
layout!(enum CompareTarget "compare: unknown target" {
    0 => Version(operand),
    1 => Create(operand),
    2 => Mod(operand),
    3 => Value(operand),
    4 => Lease(operand),
    255 => Unknown,
});
layout!(enum Op "operation: unknown kind" {
    1 => Range(range),
    2 => Put(put),
    3 => DeleteRange(delete),
    4 => Txn(txn <- decode_nested),
    5 => Empty,
});

fn decode_nested<T: Decode>(input: &mut Reader) -> Result<T, Malformed> {
    input.nested(MAX_TXN_DEPTH - 1, Malformed("transaction: nested more than 64 deep"))
}

// The results of a transaction. They need an encoding because a keyspace stores them.

layout!(struct TxnOutcome { succeeded, responses });
layout!(struct OpOutcome { revision, outcome });
layout!(enum OpResult "result: unknown kind" {
    1 => Range(found),
    2 => Put(previous),
    3 => DeleteRange { deleted, prev_kvs },
    4 => Txn(outcome <- decode_nested),
});
layout!(struct RangeOutcome { kvs, more, count });
layout!(struct KeyValue { key, create_revision, mod_revision, version, value, lease });

// Members and maintenance.

layout!(struct Member { id, name, peer_urls, client_urls, is_learner, is_returning });
layout!(struct Publish { member, name, client_urls });
layout!(enum MemberChange "member change: unknown kind" {
    1 => Add { id, peer_urls, max_learners; flags is_learner, strict },
    2 => Remove { id; flags strict },
    3 => Update { id, peer_urls },
    4 => Promote { id; flags strict },
    5 => Replace { old, new },
    6 => Join { id, name, peer_urls },
    40 => Voters { before, after },
    41 => Policy(policy),
});
layout!(struct Alarm { kind, member });
layout!(enum AlarmKind "alarm: unknown kind" { 0 => NoSpace, 1 => Corrupt });

impl Encode for AlarmChange {
    fn encode(&self, out: &mut Writer) {
        out.u64(self.alarm.member);
        out.flags([self.alarm.kind == AlarmKind::Corrupt, self.raise, self.automatic]);
    }
}

impl Decode for AlarmChange {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let (member, [is_corrupt, raise, automatic]) = (input.u64()?, input.flags()?);
        let kind = if is_corrupt { AlarmKind::Corrupt } else { AlarmKind::NoSpace };
        Ok(AlarmChange { alarm: Alarm { kind, member }, raise, automatic })
    }
}

/// Encodes an optional release version (the target of a downgrade) as a list of at most one element.
mod optional_version {
    use super::*;

    pub fn encode(version: &Option<String>, out: &mut Writer) {
        out.list(version.as_slice());
    }

    pub fn decode(input: &mut Reader) -> Result<Option<String>, Malformed> {
        let mut versions = input.list()?;
        if versions.len() > 1 { Err(Malformed("downgrade: several versions")) } else { Ok(versions.pop()) }
    }
}

// Users and roles.

layout!(struct Secret { 0 });
layout!(struct Permission { kind, range });
layout!(enum PermissionKind "permission: unknown kind" { 0 => Read, 1 => Write, 2 => ReadWrite });
layout!(enum AuthChange "users and roles: unknown change" {
    1 => Enable,
    2 => Disable,
    3 => UserAdd { name, password },
    4 => UserDelete { name },
    5 => UserChangePassword { name, password },
    6 => UserGrantRole { user, role },
    7 => UserRevokeRole { user, role },
    8 => RoleAdd { name },
    9 => RoleDelete { name },
    10 => RoleGrantPermission { role, permission },
    11 => RoleRevokePermission { role, range },
    12 => Authenticate { name, token, revision },
    30 => LogOut { token },
    13 => Application(change),
    14 => UserAddVerifiers { name, password },
    15 => Batch { revision, changes in batched_changes },
});

mod batched_changes {
    use super::*;

    pub fn encode(changes: &[AuthChange], out: &mut Writer) {
        out.list(changes);
    }

    pub fn decode(input: &mut Reader) -> Result<Vec<AuthChange>, Malformed> {
        input.nested(1, Malformed("users and roles: a batch within a batch"))
    }
}

// The commands that load a snapshot. They encode records and users differently than checkpoints do. So those
// two types have no `Encode` impls, and the modules below encode them.

layout!(struct Revision { main, sub });
layout!(enum Load "load: unknown kind" { 1 => Records { after, records in loaded_records }, 2 => Finish(loaded) });
layout!(struct Loaded { checksum, revision, compact_revision, finished_compaction, leases, auth in loaded_auth });

/// Encodes the key-value records of a snapshot that is being loaded. A put's `mod_revision` is omitted: it
/// equals the main revision that is encoded before the record.
mod loaded_records {
    use super::*;

    pub fn encode(records: &[(Revision, Record)], out: &mut Writer) {
        out.u32(u32::try_from(records.len()).expect("a list is shorter than 2^32"));
        for (revision, record) in records {
            revision.encode(out);
            out.u8(if matches!(record, Record::Put(_)) { 1 } else { 2 });
            out.bytes(record.key());
            if let Record::Put(kv) = record {
                [kv.create_revision, kv.version, kv.lease].into_iter().for_each(|number| out.i64(number));
                out.bytes(&kv.value);
            }
        }
    }

    pub fn decode(input: &mut Reader) -> Result<Vec<(Revision, Record)>, Malformed> {
        (0..input.u32()?).map(|_| decode_one(input)).collect()
    }

    fn decode_one(input: &mut Reader) -> Result<(Revision, Record), Malformed> {
        let (revision, kind, key) = (Revision::decode(input)?, input.u8()?, input.bytes()?);
        let record = match kind {
            1 => {
                let (create_revision, version, lease) = (input.i64()?, input.i64()?, input.i64()?);
                let (value, mod_revision) = (input.bytes()?, revision.main);
                Record::Put(KeyValue { key, create_revision, mod_revision, version, value, lease })
            }
            2 => Record::Tombstone { key },
            _ => return Err(Malformed("record: unknown kind")),
        };
        Ok((revision, record))
    }
}

mod loaded_auth {
    use super::*;

    pub fn encode(auth: &Auth, out: &mut Writer) {
        (auth.is_enabled(), auth.revision()).encode(out);
        out.items(auth.roles());
        out.items(
            auth.users().map(|(name, user)| (name, ((&user.password, user.password_revision), &user.roles))),
        );
    }

    pub fn decode(input: &mut Reader) -> Result<Arc<Auth>, Malformed> {
        let (is_enabled, revision, roles) = (input.bool()?, input.u64()?, BTreeMap::decode(input)?);
        let user = |(name, ((password, set_at), roles))| (name, User::new(password, set_at, roles));
        let users = BTreeMap::decode(input)?.into_iter().map(user).collect();
        let auth = Auth::from_parts(is_enabled, revision, users, roles);
        auth.map(Arc::new).ok_or(Malformed("users and roles: they contradict each other"))
    }
}
