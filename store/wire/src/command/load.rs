//! The content of a snapshot: a command for stores that have never been written.
//!
//! ```text
//! records   1 · after: main (8), sub (8) · count (4) · each: main (8) · sub (8) · record
//! record    1 · key · create (8) · version (8) · lease (8) · value     a put
//!           2 · key                                                   a deletion
//! finish    2 · checksum (4) · revision (8) · compacted (8) · finished (8) · leases: count (4), each id (8), seconds (8)
//!             · users on (1) · auth revision (8) · roles · users
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_kv::{Auth, KeyValue, Load, Loaded, Permission, Record, Revision, Secret, User};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::auth::{put_kind, take_kind};
use super::{put_count, put_keys, take_keys, take_list, take_string};

pub fn put_load(out: &mut Writer, load: &Load) {
    match load {
        Load::Records { after, records } => {
            out.u8(1);
            put_revision(out, *after);
            put_count(out, records.len());
            for (revision, record) in records {
                put_revision(out, *revision);
                put_record(out, record);
            }
        }
        Load::Finish(loaded) => {
            out.u8(2);
            put_loaded(out, loaded);
        }
    }
}

pub fn take_load(input: &mut Reader) -> Result<Load, Malformed> {
    Ok(match input.u8()? {
        1 => {
            let after = take_revision(input)?;
            let records = take_list(input, |input| {
                let revision = take_revision(input)?;
                Ok((revision, take_record(input, revision)?))
            })?;
            Load::Records { after, records }
        }
        2 => Load::Finish(take_loaded(input)?),
        _ => return Err(Malformed("load: unknown kind")),
    })
}

fn put_revision(out: &mut Writer, revision: Revision) {
    out.i64(revision.main);
    out.i64(revision.sub);
}

fn take_revision(input: &mut Reader) -> Result<Revision, Malformed> {
    Ok(Revision { main: input.i64()?, sub: input.i64()? })
}

/// Without the revision of the change, which comes before it.
fn put_record(out: &mut Writer, record: &Record) {
    match record {
        Record::Put(kv) => {
            out.u8(1);
            out.bytes(&kv.key);
            [kv.create_revision, kv.version, kv.lease].into_iter().for_each(|number| out.i64(number));
            out.bytes(&kv.value);
        }
        Record::Tombstone { key } => {
            out.u8(2);
            out.bytes(key);
        }
    }
}

fn take_record(input: &mut Reader, revision: Revision) -> Result<Record, Malformed> {
    let (kind, key) = (input.u8()?, input.bytes()?);
    Ok(match kind {
        1 => {
            let (create_revision, version, lease) = (input.i64()?, input.i64()?, input.i64()?);
            let (value, mod_revision) = (input.bytes()?, revision.main);
            Record::Put(KeyValue { key, create_revision, mod_revision, version, value, lease })
        }
        2 => Record::Tombstone { key },
        _ => return Err(Malformed("record: unknown kind")),
    })
}

fn put_loaded(out: &mut Writer, loaded: &Loaded) {
    let Loaded { checksum, revision, compact_revision, finished_compaction, leases, auth } = loaded;
    out.u32(*checksum);
    [revision, compact_revision, finished_compaction].into_iter().for_each(|number| out.i64(*number));
    put_count(out, leases.len());
    for (id, ttl) in leases {
        out.i64(*id);
        out.i64(*ttl);
    }
    put_auth(out, auth);
}

fn take_loaded(input: &mut Reader) -> Result<Loaded, Malformed> {
    let (checksum, revision) = (input.u32()?, input.i64()?);
    let (compact_revision, finished_compaction) = (input.i64()?, input.i64()?);
    let leases = take_list(input, |input| Ok((input.i64()?, input.i64()?)))?;
    let auth = Arc::new(take_auth(input)?);
    Ok(Loaded { checksum, revision, compact_revision, finished_compaction, leases, auth })
}

fn put_auth(out: &mut Writer, auth: &Auth) {
    out.bool(auth.is_enabled());
    out.u64(auth.revision());
    put_count(out, auth.roles().len());
    for (name, permissions) in auth.roles() {
        out.slice(name.as_bytes());
        put_count(out, permissions.len());
        for permission in permissions {
            put_kind(out, permission.kind);
            put_keys(out, &permission.range);
        }
    }
    put_count(out, auth.users().len());
    for (name, user) in auth.users() {
        out.slice(name.as_bytes());
        out.bool(user.password.is_some());
        user.password.iter().for_each(|password| out.bytes(&password.0));
        out.u64(user.password_revision);
        put_count(out, user.roles.len());
        user.roles.iter().for_each(|role| out.slice(role.as_bytes()));
    }
}

fn take_auth(input: &mut Reader) -> Result<Auth, Malformed> {
    let (is_enabled, revision) = (input.bool()?, input.u64()?);
    let roles = take_list(input, |input| Ok((take_name(input)?, take_list(input, take_permission)?)))?;
    let users = take_list(input, |input| Ok((take_name(input)?, take_user(input)?)))?;
    Auth::from_parts(is_enabled, revision, ascending(users)?, ascending(roles)?)
        .ok_or(Malformed("users and roles: they contradict each other"))
}

fn take_name(input: &mut Reader) -> Result<Arc<str>, Malformed> {
    take_string(input).map(Into::into)
}

fn take_permission(input: &mut Reader) -> Result<Permission, Malformed> {
    Ok(Permission { kind: take_kind(input)?, range: take_keys(input)? })
}

fn take_user(input: &mut Reader) -> Result<User, Malformed> {
    let password = if input.bool()? { Some(Secret(input.bytes()?)) } else { None };
    let (password_revision, roles) = (input.u64()?, take_list(input, take_name)?);
    let is_ascending = roles.windows(2).all(|pair| pair[0] < pair[1]);
    let roles: BTreeSet<Arc<str>> = roles.into_iter().collect();
    match is_ascending {
        true => Ok(User::new(password, password_revision, roles)),
        false => Err(Malformed("a user's roles do not ascend")),
    }
}

/// What has names, by name. There is one order only, so that there is one encoding only.
fn ascending<T>(named: Vec<(Arc<str>, T)>) -> Result<BTreeMap<Arc<str>, T>, Malformed> {
    match named.windows(2).all(|pair| pair[0].0 < pair[1].0) {
        true => Ok(named.into_iter().collect()),
        false => Err(Malformed("names do not ascend")),
    }
}
