//! The contents of a frame: the summary that every frame has, and the groups' operations.
//!
//! A [`Summary`] holds the state of the groups' logs *before* its frame. So even if the preceding frames are
//! lost, the summary still gives each group's consensus promises, the bounds of its log, and the greatest
//! entry that the log ever held.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::{WriteOp, layout};

use crate::GroupId;
use crate::group_log::GroupLog;

/// The state of each group's log, by group id.
pub type GroupLogs = BTreeMap<GroupId, GroupLog>;

/// If there are at most this many groups, every frame's `Summary` covers all of them. With more groups, a
/// summary covers only the groups changed by the previous frame. Otherwise one group's commit would write the
/// state of thousands of groups.
const SUMMARY_GROUPS: usize = 64;

/// The part of a frame that records the state of the groups' logs just before that frame.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The summary covers every group that was changed by the frame with this sequence number, or by a later
    /// one. 0 means that it covers all groups.
    pub since: u64,
    pub logs: GroupLogs,
}

impl Summary {
    pub fn all(logs: &GroupLogs) -> Self {
        Summary { since: 0, logs: logs.clone() }
    }

    /// Returns a summary of all groups or, if there are more than `SUMMARY_GROUPS`, of the groups that the
    /// last frame changed. `recent` has that frame's sequence number and groups; without it, all groups are
    /// covered.
    pub fn brief(logs: &GroupLogs, recent: Option<&(u64, BTreeSet<GroupId>)>) -> Self {
        match recent {
            Some((since, groups)) if logs.len() > SUMMARY_GROUPS => {
                let told = groups.iter().filter_map(|group| Some((*group, *logs.get(group)?)));
                Summary { since: *since, logs: told.collect() }
            }
            _ => Summary::all(logs),
        }
    }

    pub fn brief_bytes(logs: &GroupLogs, recent: Option<&BTreeSet<GroupId>>) -> u64 {
        let bytes = |log: &GroupLog| 4 + log.bytes();
        let told: u64 = match recent {
            Some(groups) if logs.len() > SUMMARY_GROUPS => {
                groups.iter().filter_map(|group| logs.get(group)).map(bytes).sum()
            }
            _ => logs.values().map(bytes).sum(),
        };
        12 + told
    }

    pub fn to_bytes(&self) -> Bytes {
        Writer::whole(self)
    }
}

layout!(struct Summary { since, logs });

/// Appends one group's operations to a frame's payload. An empty `ops` is a marker: the next operations of
/// this group rewrite its whole log ([`Change::Rewrite`](crate::group_log::Change::Rewrite)).
pub fn encode_operations(group: GroupId, ops: &[WriteOp], out: &mut Writer) {
    out.u32(group);
    out.list(ops);
}

/// Decodes the payload of an operations frame.
pub fn decode_operations(payload: Bytes) -> Result<Vec<(GroupId, Vec<WriteOp>)>, Malformed> {
    let mut input = Reader::new(payload);
    let mut all = Vec::new();
    while input.remaining() > 0 {
        all.push((input.u32()?, input.list()?));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group_log::Form;
    use proptest::prelude::*;
    use quorate_protocol::{Ballot, Index, LogId, NodeId};

    #[test]
    fn a_summary_of_many_groups_covers_the_recent_ones() {
        let logs =
            |groups: u32| -> GroupLogs { (0..groups).map(|group| (group, GroupLog::default())).collect() };
        let recent = (7, BTreeSet::from([3, 4]));
        for (groups, told, since) in [(1, 1, 0), (64, 64, 0), (65, 2, 7)] {
            let brief = Summary::brief(&logs(groups), Some(&recent));
            assert_eq!((brief.logs.len(), brief.since), (told, since), "of {groups}");
            let room = Summary::brief_bytes(&logs(groups), Some(&recent.1));
            assert_eq!(brief.to_bytes().len() as u64, room);
            assert_eq!(Reader::whole::<Summary>(brief.to_bytes()), Ok(brief));
        }
        assert_eq!(Summary::brief(&logs(65), None).logs.len(), 65);
    }

    #[test]
    fn the_space_reserved_for_a_summary_is_its_length() {
        let id = |n| LogId { ballot: Ballot { round: n, node: NodeId(n) }, index: Index(n) };
        let full = GroupLog {
            promised: id(1).ballot,
            joined: id(2).ballot,
            base: id(3),
            last: Index(4),
            held: id(5),
            form: Form::Put,
            held_before_damage: id(6),
            last_truncation: 7,
            lowest_truncated: Index(8),
            unchanged_since: 9,
            last_reset: 10,
        };
        for log in [full, GroupLog::default(), GroupLog { joined: Ballot::default(), ..full }] {
            let summary = Summary::all(&GroupLogs::from([(1, log), (2, full)]));
            assert_eq!(Reader::whole::<Summary>(summary.to_bytes()), Ok(summary.clone()));
            assert_eq!(summary.to_bytes().len() as u64, Summary::brief_bytes(&summary.logs, None));
        }
        let bytes = Summary::all(&GroupLogs::from([(1, full)])).to_bytes();
        for end in 0..bytes.len() {
            assert!(Reader::whole::<Summary>(bytes.slice(..end)).is_err(), "cut short at {end}");
        }
    }

    proptest! {
        #[test]
        fn decoding_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let bytes = Bytes::from(bytes);
            let _ = decode_operations(bytes.clone());
            let _ = Reader::whole::<Summary>(bytes);
        }
    }
}
