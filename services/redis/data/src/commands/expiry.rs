//! The commands that set and read times of expiry.

use quorate_resp::Reply;
use quorate_table::Edit;

use crate::args::{Options, integer, is};
use crate::command::flags::*;
use crate::command::{Args, Command, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Error, Result, SYNTAX};

const INSPECT: u32 = READ | FAST | NO_TOUCH;

pub(super) static COMMANDS: &[Command] = &[
    data("expire", -3, WRITE | FAST, ONE_KEY, |db, args, reply| expire(db, args, reply, EX)),
    data("pexpire", -3, WRITE | FAST, ONE_KEY, |db, args, reply| expire(db, args, reply, PX)),
    data("expireat", -3, WRITE | FAST, ONE_KEY, |db, args, reply| expire(db, args, reply, EXAT)),
    data("pexpireat", -3, WRITE | FAST, ONE_KEY, |db, args, reply| expire(db, args, reply, PXAT)),
    data("ttl", 2, INSPECT, ONE_KEY, |db, args, reply| ttl(db, args, reply, EX)),
    data("pttl", 2, INSPECT, ONE_KEY, |db, args, reply| ttl(db, args, reply, PX)),
    data("expiretime", 2, INSPECT, ONE_KEY, |db, args, reply| ttl(db, args, reply, EXAT)),
    data("pexpiretime", 2, INSPECT, ONE_KEY, |db, args, reply| ttl(db, args, reply, PXAT)),
    data("persist", 2, WRITE | FAST, ONE_KEY, persist),
];

/// How a command counts time. The constants are named after the options of `SET`.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct TimeUnit {
    ms: u32,
    is_relative: bool,
}

pub(super) const EX: TimeUnit = TimeUnit { ms: 1000, is_relative: true };
pub(super) const PX: TimeUnit = TimeUnit { ms: 1, is_relative: true };
pub(super) const EXAT: TimeUnit = TimeUnit { ms: 1000, is_relative: false };
pub(super) const PXAT: TimeUnit = TimeUnit { ms: 1, is_relative: false };

impl TimeUnit {
    pub fn of_option(option: &[u8]) -> Option<Self> {
        match option {
            b"ex" => Some(EX),
            b"px" => Some(PX),
            b"exat" => Some(EXAT),
            b"pxat" => Some(PXAT),
            _ => None,
        }
    }

    fn origin_ms(self, db: &Database) -> u64 {
        if self.is_relative { db.now_ms() } else { 0 }
    }

    fn deadline(self, db: &Database, time: i64) -> Option<u64> {
        Some(time.checked_mul(self.ms.into())?.checked_add_unsigned(self.origin_ms(db))?.max(0) as u64)
    }

    /// Reads a time that must be positive, and returns it as Unix time in milliseconds.
    pub fn positive_deadline(self, db: &Database, word: &[u8], command: &[u8]) -> Result<u64> {
        let time = integer(word)?;
        self.deadline(db, time).filter(|_| time > 0).ok_or_else(|| invalid_time(command))
    }

    /// Like `positive_deadline`, but the time may be 0.
    pub fn field_deadline(self, db: &Database, word: &[u8], command: &[u8]) -> Result<u64> {
        let time = integer(word)?;
        self.deadline(db, time).filter(|_| time >= 0).ok_or_else(|| invalid_time(command))
    }

    /// Returns a time of expiry in this unit, or -1 if there is none.
    pub fn report(self, db: &Database, expires_ms: Option<u64>) -> i64 {
        let Some(ms) = expires_ms else { return -1 };
        let unit_ms = u64::from(self.ms);
        (ms.saturating_sub(self.origin_ms(db)).saturating_add(unit_ms / 2) / unit_ms) as i64
    }

    /// Returns true if the deadline has been reached. An absolute time is compared with `expiry_ms`, because
    /// `now_ms` may be ahead while the members' clocks disagree.
    pub fn has_come(self, db: &Database, deadline_ms: u64) -> bool {
        deadline_ms <= if self.is_relative { db.now_ms() } else { db.conditions.time.expiry_ms }
    }

    /// Sets the time of expiry of a key, or deletes the key if that time has come.
    pub fn expire(self, db: &mut Database, key: &[u8], deadline_ms: u64) {
        let has_come = self.has_come(db, deadline_ms);
        db.write(key, if has_come { Edit::Delete } else { Edit::Expire(Some(deadline_ms)) });
        db.notify(Class::Generic, if has_come { "del" } else { "expire" }, key);
    }
}

fn invalid_time(command: &[u8]) -> Error {
    Error::quoting("ERR invalid expire time in '", &command.to_ascii_lowercase(), "' command")
}

/// What the options of `SET`, `GETEX` and their relatives say about expiry.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Lifetime<'a> {
    Default,
    /// The opposite of the command's default: `KEEPTTL` for `SET`, and `PERSIST` for `GETEX`.
    Opposite,
    Given(TimeUnit, &'a [u8]),
}

impl<'a> Lifetime<'a> {
    /// Reads an option. It may repeat an earlier one, but not contradict it.
    pub fn with(self, option: &[u8], opposite: &[u8], options: &mut Options<'a>) -> Result<Self> {
        match (self, TimeUnit::of_option(option)) {
            (Lifetime::Default | Lifetime::Opposite, None) if option == opposite => Ok(Lifetime::Opposite),
            (Lifetime::Given(earlier, _), Some(unit)) if earlier != unit => Err(SYNTAX),
            (Lifetime::Opposite, _) | (_, None) => Err(SYNTAX),
            (_, Some(unit)) => Ok(Lifetime::Given(unit, options.value()?)),
        }
    }
}

/// The options `NX`, `XX`, `GT` and `LT`.
#[derive(Clone, Copy, Default)]
pub(super) struct Condition([bool; 4]);

impl Condition {
    pub fn parse(words: Args) -> Result<Self> {
        let mut given = [false; 4];
        for word in words {
            let option = ["nx", "xx", "gt", "lt"].iter().position(|option| is(word, option));
            given[option.ok_or_else(|| Error::quoting("ERR Unsupported option ", word, ""))?] = true;
        }
        let [if_persistent, if_expiring, if_later, if_earlier] = given;
        if if_persistent && (if_expiring || if_later || if_earlier) {
            return Err("ERR NX and XX, GT or LT options at the same time are not compatible".into());
        }
        if if_later && if_earlier {
            return Err("ERR GT and LT options at the same time are not compatible".into());
        }
        Ok(Condition(given))
    }

    pub fn allows(self, old_ms: Option<u64>, new_ms: u64) -> bool {
        let [if_persistent, if_expiring, if_later, if_earlier] = self.0;
        match old_ms {
            Some(old_ms) => {
                !if_persistent && (!if_later || new_ms > old_ms) && (!if_earlier || new_ms < old_ms)
            }
            None => !if_expiring && !if_later,
        }
    }
}

fn expire(db: &mut Database, args: Args, reply: &mut Reply, unit: TimeUnit) -> Result {
    let condition = Condition::parse(&args[3..])?;
    let new_ms = unit.deadline(db, integer(args[2])?).ok_or_else(|| invalid_time(args[0]))?;
    let is_allowed = db.entry(args[1]).is_some_and(|entry| condition.allows(entry.expires_ms, new_ms));
    if is_allowed {
        unit.expire(db, args[1], new_ms);
    }
    reply.integer(is_allowed.into());
    Ok(())
}

fn ttl(db: &mut Database, args: Args, reply: &mut Reply, unit: TimeUnit) -> Result {
    reply.integer(db.entry(args[1]).map_or(-2, |entry| unit.report(db, entry.expires_ms)));
    Ok(())
}

fn persist(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let is_expiring = db.entry(args[1]).is_some_and(|entry| entry.expires_ms.is_some());
    if is_expiring {
        db.write(args[1], Edit::Expire(None));
        db.notify(Class::Generic, "persist", args[1]);
    }
    reply.integer(is_expiring.into());
    Ok(())
}
