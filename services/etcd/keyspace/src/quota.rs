//! Decides whether a write may be proposed, given the keyspace's quota and the alarms
//! (`docs/etcd/reference.md`, Maintenance).
//!
//! The quota covers the size of the keyspace's data after the last applied entry, plus the writes that this
//! member has proposed since. Other members' proposals count once they are applied.
//!
//! A member whose quota is reached raises the alarm `NOSPACE`, and clears it once there is room again. The
//! alarm is replicated: the whole group stops growing, and operators see why. If the member that raised an
//! alarm no longer has a replica, the other members clear the alarm.

use quorate_kv::{
    Alarm, AlarmChange, AlarmKind, AuthChange, Command, Load, Meta, Op, Principal, Record, Txn, levels,
};
use quorate_protocol::NodeId;

/// The approximate size of one stored version of a key, not counting its key and value. A lease counts as the
/// same size.
const OVERHEAD_BYTES: u64 = 64;

/// From this level on, the alarm `CORRUPT` refuses writes when they are applied. The level in the keyspace's
/// own state counts, so that all replicas, and every replay of the log, begin to do so at the same entry.
pub const READ_ONLY_LEVEL: u32 = levels::READ_ONLY_ALARM;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    NoSpace,
    Corrupt,
    Loading,
}

/// The quota of a keyspace and its current use. All sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quota {
    pub limit: Option<u64>,
    /// The size of the store after the last applied entry.
    pub in_use: u64,
    /// True if some member has raised `NOSPACE`.
    is_full: bool,
    /// True if an alarm `CORRUPT` refuses the writes of all callers.
    is_corrupt: bool,
    /// True under [`Alarm::LOADING`].
    is_loading: bool,
    /// The size of the largest request that was refused since the alarm `NOSPACE` was last cleared.
    refused: u64,
}

pub fn has_alarm(meta: &Meta, kind: AlarmKind) -> bool {
    meta.maintenance.as_ref().is_some_and(|all| all.alarms.keys().any(|alarm| alarm.kind == kind))
}

/// Returns true if writes are refused when they are applied. [`Quota::admit`] is not enough for that: a
/// member that lags admits writes which follow the alarm in the log.
pub fn is_read_only(meta: &Meta) -> bool {
    meta.level >= READ_ONLY_LEVEL && has_alarm(meta, AlarmKind::Corrupt) || meta.has_alarm(Alarm::LOADING)
}

fn is_closed_to_all(meta: &Meta) -> bool {
    let closes = |alarm: &Alarm| {
        alarm.kind == AlarmKind::Corrupt && ![Alarm::FOLLOWING, Alarm::LOADING].contains(alarm)
    };
    meta.maintenance.as_ref().is_some_and(|all| all.alarms.keys().any(closes))
}

/// Returns true if an alarm refuses the command when it is applied.
///
/// Under [`Alarm::FOLLOWING`], keys, leases and users must stay the source's. Members propose the writes of
/// `quorate follow` in their own name.
pub fn is_forbidden(meta: &Meta, principal: &Principal, command: &Command) -> bool {
    if !is_read_only(meta) {
        return false;
    }
    let changes_copy = changes_content(command) && !matches!(command, Command::Compact { .. });
    is_closed_to_all(meta) && changes_data(command)
        || meta.has_alarm(Alarm::FOLLOWING) && changes_copy && *principal != Principal::Node
        || meta.has_alarm(Alarm::LOADING) && defeats_load(command)
}

/// Returns true if the command changes what a snapshot has: keys, leases or users.
fn changes_content(command: &Command) -> bool {
    match command {
        Command::Auth(change) => !change.is_for_all() && !matches!(**change, AuthChange::Application(_)),
        command => changes_data(command),
    }
}

fn defeats_load(command: &Command) -> bool {
    changes_content(command) && !matches!(command, Command::Load(_))
}

impl Quota {
    pub fn set_alarms(&mut self, meta: &Meta) {
        let is_full = has_alarm(meta, AlarmKind::NoSpace);
        if self.is_full && !is_full {
            self.refused = 0;
        }
        (self.is_full, self.is_corrupt) = (is_full, is_closed_to_all(meta));
        self.is_loading = meta.has_alarm(Alarm::LOADING);
    }

    /// Checks that a command may be proposed. Returns the number of bytes that the command takes from the
    /// quota. `proposed` is the total of these bytes for all commands that are proposed but not yet applied.
    ///
    /// # Errors
    /// Fails if the quota or an alarm forbids the command.
    pub fn admit(&mut self, command: &Command, proposed: u64) -> Result<u64, Refusal> {
        if self.is_corrupt && changes_data(command) {
            return Err(Refusal::Corrupt);
        }
        if self.is_loading && defeats_load(command) {
            return Err(Refusal::Loading);
        }
        let bytes = growth(command);
        if bytes == 0 || !self.is_full && self.fits(proposed + bytes) {
            return Ok(bytes);
        }
        // Remember the refusal, so that the alarm `NOSPACE` is raised. A request that exceeds the whole quota
        // is exempt: it can never fit, and its alarm would needlessly block all other writes.
        if self.limit.is_none_or(|limit| bytes <= limit) {
            self.refused = self.refused.max(bytes);
        }
        Err(Refusal::NoSpace)
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns true if the quota is reached or a write was refused for lack of space, but `NOSPACE` is not
    /// raised yet.
    pub fn needs_alarm(&self) -> bool {
        !self.is_full && (self.refused > 0 || !self.fits(1))
    }

    /// Returns the change of an alarm that this member should propose now, if any. Call this periodically
    /// while there is an alarm, because space can become free without a command.
    pub fn alarm_change(&self, meta: &Meta, own: NodeId, max_request_bytes: u64) -> Option<AlarmChange> {
        if self.needs_alarm() {
            return Some(AlarmChange {
                alarm: Alarm { kind: AlarmKind::NoSpace, member: own.0 },
                raise: true,
                automatic: true,
            });
        }
        let alarms = &meta.maintenance.as_ref().filter(|_| self.has_room(max_request_bytes))?.alarms;
        let replicas = quorate_group::membership(meta);
        let may_clear = |member| member == own || !replicas.contains(member);
        let (&alarm, _) = alarms.iter().find(|&(alarm, &automatic)| {
            automatic && alarm.kind == AlarmKind::NoSpace && may_clear(NodeId(alarm.member))
        })?;
        Some(AlarmChange { alarm, raise: false, automatic: true })
    }

    fn fits(&self, bytes: u64) -> bool {
        self.limit.is_none_or(|limit| self.in_use.saturating_add(bytes) <= limit)
    }

    /// Returns true if there is enough room to clear the alarm `NOSPACE`. The largest refused request must
    /// fit, and so must a margin: `max_request_bytes` or a tenth of the quota, whichever is less.
    fn has_room(&self, max_request_bytes: u64) -> bool {
        let margin = max_request_bytes.min(self.limit.unwrap_or(0) / 10);
        self.fits(margin.max(self.refused).max(1))
    }
}

/// Returns about how many bytes a command can add to the store; 0 if it cannot add any.
pub fn growth(command: &Command) -> u64 {
    match command {
        Command::Put(put) => OVERHEAD_BYTES + (put.key.len() + put.value.len()) as u64,
        Command::LeaseGrant { .. } => OVERHEAD_BYTES,
        Command::Txn(txn) => txn_growth(txn),
        Command::Load(load) => load_growth(load),
        _ => 0,
    }
}

fn load_growth(load: &Load) -> u64 {
    let of = |record: &Record| match record {
        Record::Put(kv) => OVERHEAD_BYTES + (kv.key.len() + kv.value.len()) as u64,
        Record::Tombstone { key } => OVERHEAD_BYTES + key.len() as u64,
    };
    match load {
        Load::Records { records, .. } => records.iter().map(|(_, record)| of(record)).sum(),
        Load::Finish(loaded) => OVERHEAD_BYTES * loaded.leases.len() as u64,
    }
}

fn txn_growth(txn: &Txn) -> u64 {
    let of = |op: &Op| match op {
        Op::Put(put) => OVERHEAD_BYTES + (put.key.len() + put.value.len()) as u64,
        Op::Txn(txn) => txn_growth(txn),
        _ => 0,
    };
    let sum = |ops: &[Op]| ops.iter().map(of).sum::<u64>();
    sum(&txn.success).max(sum(&txn.failure))
}

/// Returns true for the commands that the alarm `CORRUPT` forbids.
fn changes_data(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_)
            | Command::DeleteRange(_)
            | Command::Txn(_)
            | Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseRevoke { .. }
            | Command::Load(_)
    )
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;
    use alloc::vec;

    use quorate_kv::{MemoryStorage, Put, State};
    use quorate_protocol::Membership;

    use super::*;

    fn put(bytes: usize) -> Command {
        Command::Put(Put { key: "k".into(), value: vec![0; bytes].into(), ..Put::default() })
    }

    #[test]
    fn what_is_proposed_counts_and_alarms_refuse() {
        let mut quota = Quota { limit: Some(1000), ..Quota::default() };
        let taken = quota.admit(&put(600), 0).expect("room");
        assert_eq!(taken, OVERHEAD_BYTES + 601);
        assert_eq!(quota.admit(&put(1000), 0), Err(Refusal::NoSpace));
        assert!(!quota.needs_alarm(), "it has no room in an empty store");
        assert_eq!(quota.admit(&put(600), taken), Err(Refusal::NoSpace));
        assert!(quota.needs_alarm());
        assert!(quota.admit(&put(200), taken).is_ok(), "a smaller one has room");
        let delete = Command::DeleteRange(Default::default());
        quota.is_full = true;
        assert_eq!((quota.admit(&put(1), 0), quota.admit(&delete, 0)), (Err(Refusal::NoSpace), Ok(0)));
        quota.is_corrupt = true;
        assert_eq!(quota.admit(&delete, 0), Err(Refusal::Corrupt));
        assert_eq!(quota.admit(&Command::Downgrade(None), 0), Ok(0));
    }

    #[test]
    fn an_alarm_stays_until_what_was_refused_has_room() {
        let mut quota = Quota { limit: Some(5120), in_use: 4400, ..Quota::default() };
        assert!(quota.has_room(1 << 20), "nothing was refused");
        assert_eq!(quota.admit(&put(1024), 0), Err(Refusal::NoSpace));
        assert!(quota.needs_alarm() && !quota.has_room(1 << 20));
        (quota.is_full, quota.in_use) = (true, 3100);
        assert!(quota.has_room(1 << 20));
        assert_eq!(quota.admit(&put(2048), 0), Err(Refusal::NoSpace));
        assert!(!quota.needs_alarm() && !quota.has_room(1 << 20), "it counts during an alarm, too");
    }

    #[test]
    fn an_alarm_is_cleared_by_its_member_or_after_that_has_left() {
        let cleared = [1, 2, 3].map(|member| {
            let mut state = State::found(
                MemoryStorage::new(),
                [],
                Membership::new([NodeId(1), NodeId(2)], []).to_bytes(),
            );
            let alarm = Alarm { kind: AlarmKind::NoSpace, member };
            state.apply(2, (1, 1), &Command::Alarm(AlarmChange { alarm, raise: true, automatic: true }));
            Quota::default().alarm_change(state.meta(), NodeId(1), 0)
                == Some(AlarmChange { alarm, raise: false, automatic: true })
        });
        assert_eq!(cleared, [true, false, true]);
    }

    #[test]
    fn the_larger_branch_of_a_transaction_counts() {
        let op = |bytes| match put(bytes) {
            Command::Put(put) => Op::Put(put),
            _ => Op::Empty,
        };
        let nested = Txn { failure: vec![op(10), op(20)], ..Txn::default() };
        let txn = Txn { success: vec![op(1), Op::Txn(nested)], failure: vec![op(5)], ..Txn::default() };
        let expected = 3 * (OVERHEAD_BYTES + 1) + 31;
        assert_eq!(growth(&Command::Txn(Box::new(txn))), expected);
    }
}
