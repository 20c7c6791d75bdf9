//! Converts alarms to and from etcd's messages.

use quorate_kv::{Alarm, AlarmKind};

use crate::proto::etcdserverpb as pb;

impl From<&Alarm> for pb::AlarmMember {
    fn from(alarm: &Alarm) -> pb::AlarmMember {
        let kind = match alarm.kind {
            AlarmKind::NoSpace => pb::AlarmType::Nospace,
            AlarmKind::Corrupt => pb::AlarmType::Corrupt,
        };
        pb::AlarmMember { member_id: alarm.member, alarm: kind.into() }
    }
}

/// Returns the alarm kind that this number stands for in etcd's messages. Returns `None` for 0, which stands
/// for all kinds.
///
/// # Errors
/// Fails if the number is unknown.
pub fn alarm_kind(number: i32) -> Result<Option<AlarmKind>, prost::UnknownEnumValue> {
    Ok(match pb::AlarmType::try_from(number)? {
        pb::AlarmType::None => None,
        pb::AlarmType::Nospace => Some(AlarmKind::NoSpace),
        pb::AlarmType::Corrupt => Some(AlarmKind::Corrupt),
    })
}
