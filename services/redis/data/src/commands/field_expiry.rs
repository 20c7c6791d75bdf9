//! The commands of hashes that take a list of `FIELDS`, most of which are about their times of expiry.

use quorate_resp::Reply;
use quorate_table::{Edit, Hash, Type};

use super::collection::{Collection, WRITE_WORK};
use super::expiry::{Condition, EX, EXAT, Lifetime, PX, PXAT, TimeUnit};
use crate::args::{Options, integer, is};
use crate::command::flags::*;
use crate::command::{Args, Command, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Error, OUT_OF_MEMORY, Result, SYNTAX};

/// An expiring field of a large hash is in three trees.
const FIELD_WORK: usize = 3 * WRITE_WORK;

/// The passes over a packed hash for changing one field. Each view and each edit seeks the earliest time.
const FIELD_SCANS: usize = 8;

const WRONG_COUNT: Error =
    Error::text("ERR numfields should be greater than 0 and match the provided number of fields");

pub(super) static COMMANDS: &[Command] = &[
    data("hexpire", -6, WRITE | FAST, ONE_KEY, |db, args, reply| hexpire(db, args, reply, EX)),
    data("hpexpire", -6, WRITE | FAST, ONE_KEY, |db, args, reply| hexpire(db, args, reply, PX)),
    data("hexpireat", -6, WRITE | FAST, ONE_KEY, |db, args, reply| hexpire(db, args, reply, EXAT)),
    data("hpexpireat", -6, WRITE | FAST, ONE_KEY, |db, args, reply| hexpire(db, args, reply, PXAT)),
    data("httl", -5, READ | FAST, ONE_KEY, |db, args, reply| httl(db, args, reply, EX)),
    data("hpttl", -5, READ | FAST, ONE_KEY, |db, args, reply| httl(db, args, reply, PX)),
    data("hexpiretime", -5, READ | FAST, ONE_KEY, |db, args, reply| httl(db, args, reply, EXAT)),
    data("hpexpiretime", -5, READ | FAST, ONE_KEY, |db, args, reply| httl(db, args, reply, PXAT)),
    data("hpersist", -5, WRITE | FAST, ONE_KEY, hpersist),
    data("hgetex", -5, WRITE | FAST, ONE_KEY, hgetex),
    data("hgetdel", -5, WRITE | FAST, ONE_KEY, hgetdel),
    data("hsetex", -6, WRITE | DENY_OOM | FAST, ONE_KEY, hsetex),
];

/// What has happened to a field. The numbers are those of the reply.
#[derive(Clone, Copy)]
enum Outcome {
    Absent = -2,
    Persistent = -1,
    Skipped = 0,
    Changed = 1,
    Deleted = 2,
}

/// What a command does to each of its fields.
#[derive(Clone, Copy)]
enum Change {
    Nothing,
    Persist,
    Delete,
    ExpireAt(u64, Condition),
    /// The new time has come already.
    ExpireNow(u64, Condition),
}

impl Change {
    fn expiry(
        db: &Database,
        unit: TimeUnit,
        time: &[u8],
        command: &[u8],
        condition: Condition,
    ) -> Result<Self> {
        let ms = unit.field_deadline(db, time, command)?;
        db.check_field_expiry()?;
        Ok(if unit.has_come(db, ms) {
            Change::ExpireNow(ms, condition)
        } else {
            Change::ExpireAt(ms, condition)
        })
    }

    fn apply(self, db: &mut Database, key: &[u8], field: &[u8]) -> Outcome {
        if value_of(db, key, field).is_none() {
            return Outcome::Absent;
        }
        let expires_ms = match (self, expiry_of(db, key, field)) {
            (Change::Nothing, _) => return Outcome::Skipped,
            (Change::Persist, None) => return Outcome::Persistent,
            (Change::ExpireAt(ms, condition) | Change::ExpireNow(ms, condition), old_ms)
                if !condition.allows(old_ms, ms) =>
            {
                return Outcome::Skipped;
            }
            (Change::Persist, _) => None,
            (Change::ExpireAt(ms, _), _) => Some(ms),
            (Change::Delete | Change::ExpireNow(..), _) => {
                db.counters.expired_fields += u64::from(matches!(self, Change::ExpireNow(..)));
                db.write(key, Edit::RemoveField(field));
                return Outcome::Deleted;
            }
        };
        db.write(key, Edit::ExpireField { field, expires_ms });
        Outcome::Changed
    }

    /// Changes the fields, and replies with their former values if `returns_values`, or else the outcomes.
    fn run(
        self,
        db: &mut Database,
        key: &[u8],
        fields: Args,
        returns_values: bool,
        reply: &mut Reply,
    ) -> Result {
        db.spend_scans(db.hash(key)?.map_or(0, Hash::packed_len), fields.len() * FIELD_SCANS)?;
        db.spend(fields.len() * FIELD_WORK)?;
        if returns_values {
            db.spend_bytes(
                fields.iter().filter_map(|field| value_of(db, key, field)).map(<[u8]>::len).sum(),
            )?;
        }
        // A full cache takes times of expiry, since they will free memory. But they need some themselves.
        let is_overfull = db.table.memory() as u64 / 2 > db.conditions.memory_limit;
        if is_overfull && matches!(self, Change::ExpireAt(..)) {
            return Err(OUT_OF_MEMORY);
        }
        let position = db.table.position();
        reply.array(fields.len());
        for field in fields {
            if returns_values && !reply.is_full() {
                reply.bulk_or_null(value_of(db, key, field));
            }
            let outcome = self.apply(db, key, field);
            if !returns_values {
                reply.integer(outcome as i64);
            }
        }
        if db.table.position() != position {
            self.finish(db, key);
        }
        Ok(())
    }

    fn finish(self, db: &mut Database, key: &[u8]) {
        let event = match self {
            Change::Nothing => return,
            Change::Persist => "hpersist",
            Change::Delete => "hdel",
            Change::ExpireAt(..) => "hexpire",
            Change::ExpireNow(..) => "hexpired",
        };
        db.delete_if_empty(key);
        db.notify_removal(Class::Hash, event, key);
    }
}

fn value_of<'a>(db: &'a Database, key: &[u8], field: &[u8]) -> Option<&'a [u8]> {
    db.hash(key).ok()??.get(field)
}

pub(super) fn expiry_of(db: &Database, key: &[u8], field: &[u8]) -> Option<u64> {
    // Most databases have no expiring fields, and are spared the lookup.
    if db.table.expiring_hashes(db.selected) == 0 { None } else { db.hash(key).ok()??.expires_ms(field) }
}

pub(super) fn set_field(db: &mut Database, key: &[u8], field: &[u8], value: &[u8], expires_ms: Option<u64>) {
    db.write(key, Edit::SetField { field, value });
    if expires_ms.is_some() {
        db.write(key, Edit::ExpireField { field, expires_ms });
    }
}

/// Returns the words before `FIELDS`, and those after it, of which there is at least one.
fn split(words: Args<'_>) -> Result<(Args<'_>, Args<'_>)> {
    let at = words.windows(2).position(|pair| is(pair[0], "fields")).ok_or(WRONG_COUNT)?;
    Ok((&words[..at], &words[at + 1..]))
}

/// Reads a count, and returns the rest, which must have `width` words for each field.
fn counted(words: Args<'_>, width: i64, error: Error) -> Result<Args<'_>> {
    let count = integer(words[0])?;
    let rest = &words[1..];
    if count > 0 && count.checked_mul(width) == Some(rest.len() as i64) { Ok(rest) } else { Err(error) }
}

fn hexpire(db: &mut Database, args: Args, reply: &mut Reply, unit: TimeUnit) -> Result {
    let (options, rest) = split(&args[3..])?;
    let condition = Condition::parse(options)?;
    let fields = counted(rest, 1, WRONG_COUNT)?;
    Change::expiry(db, unit, args[2], args[0], condition)?.run(db, args[1], fields, false, reply)
}

fn httl(db: &mut Database, args: Args, reply: &mut Reply, unit: TimeUnit) -> Result {
    let fields = counted(&args[3..], 1, SYNTAX)?;
    let hash = db.hash(args[1])?;
    db.spend(fields.len() * WRITE_WORK)?;
    db.spend_scans(hash.map_or(0, Hash::packed_len), fields.len())?;
    reply.array(fields.len());
    for field in fields {
        let holder = hash.filter(|hash| hash.get(field).is_some());
        reply.integer(holder.map_or(Outcome::Absent as i64, |hash| unit.report(db, hash.expires_ms(field))));
    }
    Ok(())
}

fn hpersist(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    Change::Persist.run(db, args[1], counted(&args[3..], 1, WRONG_COUNT)?, false, reply)
}

fn hgetdel(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    Change::Delete.run(db, args[1], counted(&args[3..], 1, WRONG_COUNT)?, true, reply)
}

fn hgetex(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (options, rest) = split(&args[2..])?;
    let mut options = Options(options);
    let mut lifetime = Lifetime::Default;
    while let Some(option) = options.keyword() {
        lifetime = lifetime.with(&option, b"persist", &mut options)?;
    }
    let fields = counted(rest, 1, WRONG_COUNT)?;
    db.hash(args[1])?;
    let change = match lifetime {
        Lifetime::Default => Change::Nothing,
        Lifetime::Opposite => Change::Persist,
        Lifetime::Given(unit, time) => Change::expiry(db, unit, time, args[0], Condition::default())?,
    };
    change.run(db, args[1], fields, true, reply)
}

fn hsetex(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let key = args[1];
    let (options, rest) = split(&args[2..])?;
    let mut options = Options(options);
    let mut lifetime = Lifetime::Default;
    let mut key_must_exist = None;
    let mut fields_must_exist = None;
    while let Some(option) = options.keyword() {
        match &*option {
            b"nx" if key_must_exist != Some(true) => key_must_exist = Some(false),
            b"xx" if key_must_exist != Some(false) => key_must_exist = Some(true),
            b"fnx" if fields_must_exist != Some(true) => fields_must_exist = Some(false),
            b"fxx" if fields_must_exist != Some(false) => fields_must_exist = Some(true),
            other => lifetime = lifetime.with(other, b"keepttl", &mut options)?,
        }
    }
    let pairs = counted(rest, 2, WRONG_COUNT)?.as_chunks::<2>().0;
    let is_key_allowed = key_must_exist != Some(db.hash(key)?.is_none());
    let change = match lifetime {
        Lifetime::Given(unit, time) if is_key_allowed => {
            Change::expiry(db, unit, time, args[0], Condition::default())?
        }
        _ => Change::Nothing,
    };
    db.spend(pairs.len() * FIELD_WORK)?;
    let packed_fields = Collection::of(db, key, Type::Hash)?.packed_fields_with(pairs.len());
    db.spend_scans(packed_fields, pairs.len() * FIELD_SCANS)?;
    let all_are =
        |present: bool| pairs.iter().all(|[field, _]| value_of(db, key, field).is_some() == present);
    let is_allowed = is_key_allowed && fields_must_exist.is_none_or(all_are);
    reply.integer(is_allowed.into());
    if !is_allowed {
        return Ok(());
    }
    db.create_if_absent(key, Type::Hash);
    for [field, value] in pairs {
        match change {
            Change::ExpireNow(..) => _ = change.apply(db, key, field),
            Change::ExpireAt(ms, _) => set_field(db, key, field, value, Some(ms)),
            _ if lifetime == Lifetime::Opposite => {
                set_field(db, key, field, value, expiry_of(db, key, field))
            }
            _ => set_field(db, key, field, value, None),
        }
    }
    db.notify(Class::Hash, "hset", key);
    if let Change::ExpireNow(..) = change {
        db.notify(Class::Hash, "hexpire", key);
    }
    change.finish(db, key);
    Ok(())
}
