//! Random commands for applications, the trash, the event log and joining members.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use quorate_golden::strategies::bytes;
use quorate_golden::strategy;
use quorate_kv::application::*;
use quorate_kv::*;

const TEXT: &str = "[a-z]{0,4}";

fn deletion() -> impl Strategy<Value = Deletion> {
    strategy!(Deletion { deleted_ms, expires_ms, application })
}

pub fn trash_change() -> impl Strategy<Value = TrashChange> {
    prop_oneof![
        any::<u64>().prop_map(TrashChange::Retention),
        strategy!(TrashChange::Delete { id, deletion: deletion() }),
        strategy!(TrashChange::Restore { id, port, replaced: proptest::option::of(deletion()) }),
        strategy!(TrashChange::Expire { id, deleted_ms }),
    ]
}

fn application_change() -> impl Strategy<Value = ApplicationChange> {
    let resource = || select(Resource::ALL.to_vec());
    let grant = || {
        strategy!(Grant { resource: resource(), pattern: TEXT, privilege: select(Privilege::ALL.to_vec()) })
    };
    let credential = || strategy!(Credential { login: TEXT, secret: bytes().prop_map(Secret) });
    let quota = || strategy!(Quota { bytes, partitions, buckets, connections, rate });
    let edit = prop_oneof![
        quota().prop_map(Edit::Quota),
        any::<bool>().prop_map(Edit::Full),
        grant().prop_map(Edit::Grant),
        strategy!(Edit::Revoke { resource: resource(), pattern: TEXT }),
        credential().prop_map(Edit::BeginRotation),
        select(vec![Edit::FinishRotation, Edit::Restore]),
        strategy!(Edit::Settle { generation, expires_ms }),
        deletion().prop_map(Edit::Delete),
        strategy!(Edit::Expire { deleted_ms })
    ]
    .boxed();
    let application = strategy!(Application {
        id,
        name: TEXT,
        credentials: vec(credential(), 1..3),
        grants: vec(grant(), 1..3),
        revoked: vec(grant(), 0..2),
        quota: quota(),
        is_full,
        phase: deletion().prop_map(Phase::Trashed),
        generation
    });
    prop_oneof![
        application.prop_map(ApplicationChange::Create),
        strategy!(ApplicationChange::Batch {
            id,
            generation,
            quota: quota(),
            edits: vec(edit.clone(), 1..3)
        }),
        strategy!(ApplicationChange::Edit { id, edit: edit }),
        strategy!(ApplicationChange::Remove { id })
    ]
}

pub fn command() -> BoxedStrategy<Command> {
    let event = strategy!(ClusterEvent {
        nonce,
        time_ms,
        member: TEXT,
        user: TEXT,
        address: TEXT,
        action: TEXT,
        detail: TEXT,
        is_uncertain
    });
    prop_oneof![
        vec(event, 1..3).prop_map(Command::Events),
        strategy!(MemberChange::Join { id, name: TEXT, peer_urls: vec(TEXT, 1..3) })
            .prop_map(Command::Member),
        strategy!(MemberChange::Voters { before: vec(any::<u64>(), 1..3), after: vec(any::<u64>(), 1..3) })
            .prop_map(Command::Member),
        select(vec![VoterPolicy::Automatic, VoterPolicy::Five, VoterPolicy::All])
            .prop_map(|policy| Command::Member(MemberChange::Policy(policy))),
        strategy!(AuthChange::UserAddVerifiers { name: TEXT, password: bytes().prop_map(Secret) })
            .prop_map(|change| Command::Auth(change.into())),
        application_change().prop_map(|change| Command::Auth(AuthChange::Application(change).into()))
    ]
    .boxed()
}
