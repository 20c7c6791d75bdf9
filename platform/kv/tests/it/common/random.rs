//! Generates random commands, both valid and invalid, over a small key space.

use proptest::prelude::*;
use quorate_golden::strategy;
use quorate_kv::*;

use super::bytes;
use ::bytes::Bytes;

pub fn key() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        6 => prop::sample::select(vec!["a", "ab", "b", "c", "d", "e"]).prop_map(bytes),
        1 => (0..60u8).prop_map(|number| bytes(&format!("n{number:02}"))),
    ]
}

pub fn key_range() -> impl Strategy<Value = KeyRange> {
    let end = prop_oneof![
        3 => Just(bytes("")),
        1 => Just(bytes("\0")),
        3 => prop::sample::select(vec!["a", "b", "c", "f", "n3", "z"]).prop_map(bytes),
    ];
    prop_oneof![
        5 => strategy!(KeyRange { key: key(), end: end }),
        1 => Just(KeyRange { key: bytes("\0"), end: bytes("\0") }),
    ]
}

fn lease() -> impl Strategy<Value = LeaseId> {
    prop_oneof![4 => Just(0i64), 3 => 1..4i64, 1 => Just(-1i64)]
}

pub fn put() -> impl Strategy<Value = Put> {
    let value = prop::sample::select(vec!["", "1", "2", "long value"]).prop_map(bytes);
    let keep = || prop::bool::weighted(0.15);
    (key(), value, lease(), any::<bool>(), keep(), keep()).prop_map(
        |(key, value, lease, prev_kv, ignore_value, ignore_lease)| Put {
            key,
            value: if ignore_value { bytes("") } else { value },
            lease: if ignore_lease { 0 } else { lease },
            prev_kv,
            ignore_value,
            ignore_lease,
        },
    )
}

pub fn delete() -> impl Strategy<Value = DeleteRange> {
    strategy!(DeleteRange { range: key_range(), prev_kv })
}

fn revision() -> impl Strategy<Value = i64> {
    prop_oneof![4 => Just(0i64), 1 => -3..0i64, 4 => 1..40i64]
}

fn bound() -> impl Strategy<Value = i64> {
    prop_oneof![5 => Just(0i64), 1 => 1..40i64]
}

pub fn range() -> impl Strategy<Value = Range> {
    let orders = prop::sample::select(vec![SortOrder::None, SortOrder::Ascend, SortOrder::Descend]);
    let targets = prop::sample::select(vec![
        SortTarget::Key,
        SortTarget::Version,
        SortTarget::Create,
        SortTarget::Mod,
        SortTarget::Value,
    ]);
    let flags = (prop::bool::weighted(0.2), prop::bool::weighted(0.1));
    let bounds = (bound(), bound(), bound(), bound());
    (key_range(), -1..5i64, revision(), orders, targets, flags, bounds).prop_map(
        |(range, limit, revision, sort_order, sort_target, (keys_only, count_only), bounds)| Range {
            range,
            limit,
            revision,
            sort_order,
            sort_target,
            keys_only,
            count_only,
            min_mod_revision: bounds.0,
            max_mod_revision: bounds.1,
            min_create_revision: bounds.2,
            max_create_revision: bounds.3,
            serializable: false,
        },
    )
}

fn compare() -> impl Strategy<Value = Compare> {
    use CompareResult::*;
    let results = prop::sample::select(vec![Equal, Greater, Less, NotEqual, Unknown]);
    let target = prop_oneof![
        (0..4i64).prop_map(CompareTarget::Version),
        (0..20i64).prop_map(CompareTarget::Create),
        (0..20i64).prop_map(CompareTarget::Mod),
        prop::sample::select(vec!["", "1", "2"]).prop_map(|value| CompareTarget::Value(bytes(value))),
        lease().prop_map(CompareTarget::Lease),
        Just(CompareTarget::Unknown),
    ];
    strategy!(Compare { range: key_range(), result: results, target: target })
}

pub fn txn() -> impl Strategy<Value = Txn> {
    let leaf = prop_oneof![
        2 => range().prop_map(Op::Range),
        4 => put().prop_map(Op::Put),
        2 => delete().prop_map(Op::DeleteRange),
    ];
    let op = leaf.prop_recursive(2, 12, 3, |op| transaction(op, 3).prop_map(Op::Txn));
    transaction(op, 4)
}

fn transaction(op: impl Strategy<Value = Op> + Clone, most: usize) -> impl Strategy<Value = Txn> {
    let ops = || prop::collection::vec(op.clone(), 0..=most);
    strategy!(Txn { compare: prop::collection::vec(compare(), 0..2), success: ops(), failure: ops() })
}

/// Generates a command. Compactions target roughly the first forty revisions.
pub fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        8 => put().prop_map(Command::Put),
        3 => delete().prop_map(Command::DeleteRange),
        6 => txn().prop_map(|txn| Command::Txn(Box::new(txn))),
        2 => (-1..40i64).prop_map(|revision| Command::Compact { revision }),
        2 => strategy!(Command::LeaseGrant { id: 0..4i64, ttl: 1..100i64 }),
        1 => (0..4i64).prop_map(|id| Command::LeaseRevoke { id }),
        1 => membership_command(),
        1 => maintenance_command(),
    ]
}

/// Generates an alarm that an operator raises or clears, or a downgrade.
fn maintenance_command() -> impl Strategy<Value = Command> {
    let kind = prop::sample::select(vec![AlarmKind::NoSpace, AlarmKind::Corrupt]);
    let alarm = strategy!(Alarm { kind: kind, member: 0..2u64 });
    let change =
        (alarm, any::<bool>()).prop_map(|(alarm, raise)| AlarmChange { alarm, raise, automatic: false });
    let target = prop::option::of(Just("3.6.0".to_owned()));
    prop_oneof![3 => change.prop_map(Command::Alarm), 1 => target.prop_map(Command::Downgrade)]
}

fn urls() -> impl Strategy<Value = Vec<String>> {
    prop::collection::vec((0..6u64).prop_map(|at| format!("http://{at}")), 1..3)
}

/// Generates an initial member of a cluster. A member that has not started yet has no client URLs.
pub fn member() -> impl Strategy<Value = Member> {
    (1..5u64, urls(), urls(), any::<bool>(), any::<bool>()).prop_map(
        |(id, peer_urls, client_urls, started, is_learner)| Member {
            id,
            peer_urls,
            client_urls: if started { client_urls } else { Vec::new() },
            is_learner,
            ..Member::default()
        },
    )
}

/// Generates a membership command. There are few ids, so that commands often name the same member.
pub fn membership_command() -> impl Strategy<Value = Command> {
    let id = || 0..9u64;
    let change = prop_oneof![
        4 => strategy!(MemberChange::Add { id: id(), peer_urls: urls(), is_learner, max_learners: 0..3u32, strict }),
        2 => strategy!(MemberChange::Remove { id: id(), strict }),
        1 => strategy!(MemberChange::Update { id: id(), peer_urls: urls() }),
        2 => strategy!(MemberChange::Promote { id: id(), strict }),
        1 => strategy!(MemberChange::Replace { old: id(), new: id() }),
    ];
    let publish = (id(), urls()).prop_map(|(member, client_urls)| Publish {
        member,
        name: format!("m{member}"),
        client_urls,
    });
    prop_oneof![3 => change.prop_map(Command::Member), 2 => publish.prop_map(Command::Publish)]
}
