//! Tests of tokens, revocations and the stages of a rotation.

use alloc::vec;

use quorate_golden::encodings::{Form, check, variant};

use super::*;
use crate::DirectoryChange;

const MEMBERS: [u64; 3] = [1, 2, 3];

fn after(changes: impl IntoIterator<Item = TrustChange>) -> Trust {
    let mut trust = Trust::default();
    changes.into_iter().for_each(|change| trust.change(&change));
    trust
}

fn token(id: u16, created_seconds: u64) -> TrustChange {
    let token = IssuedToken { user: "root".into(), created_seconds, expires_seconds: created_seconds + 10 };
    TrustChange::AddToken(id.to_be_bytes().into(), token)
}

fn begin(authority: u8) -> TrustChange {
    TrustChange::Begin { authority: vec![authority], removals: 2 }
}

fn confirm(authority: u8, stage: Stage, member: u64) -> TrustChange {
    TrustChange::Confirm { authority: vec![authority], stage, member }
}

fn next_step(trust: &Trust) -> Option<TrustChange> {
    trust.rotation.as_ref()?.next_step(MEMBERS.into_iter())
}

#[test]
fn tokens_are_bounded_and_expired_ones_make_room() {
    let mut trust = after((0..2_000).map(|id| token(id, 0)));
    assert_eq!(trust.tokens.len(), Trust::MAX_TOKENS);
    trust.change(&token(2_000, 10));
    assert_eq!(trust.tokens.len(), 1);
}

#[test]
fn a_stage_ends_only_when_all_members_have_reached_it() {
    let mut trust = after([begin(9), TrustChange::Finish { authority: vec![9] }]);
    let mut earlier = vec![confirm(8, Stage::Trusting, 3)];
    for stage in [Stage::Trusting, Stage::Signing, Stage::Retiring] {
        for member in MEMBERS {
            earlier.iter().for_each(|late| trust.change(late));
            assert_eq!(trust.rotation.as_ref().map(|it| it.stage), Some(stage));
            assert_eq!((next_step(&trust), trust.settled_removals), (None, 0), "{stage:?} without {member}");
            trust.change(&confirm(9, stage, member));
        }
        let step = next_step(&trust).expect("all have confirmed");
        trust.change(&token(1, 0));
        trust.change(&step);
        assert!(trust.tokens.is_empty());
        earlier.extend([step, confirm(9, stage, 3), begin(8)]);
    }
    assert_eq!((trust.rotation, trust.settled_removals), (None, 2));
}

#[test]
fn the_first_stage_waits_for_the_operator_and_can_be_superseded() {
    let confirmations = MEMBERS.map(|member| confirm(9, Stage::Trusting, member));
    let mut trust = after([begin(9)].into_iter().chain(confirmations).chain([begin(9)]));
    assert_eq!(next_step(&trust), None);
    trust.change(&TrustChange::Finish { authority: vec![9] });
    let late = next_step(&trust).expect("it may end");
    trust.change(&begin(8));
    trust.change(&late);
    assert_eq!(trust.rotation, after([begin(8)]).rotation);
}

fn expose(removals: u64, digest: u64) -> TrustChange {
    let secret = ExposedSecret { kind: SecretKind::Application, name: "shop".into() };
    TrustChange::Expose { removals, secrets: [(digest, secret)].into() }
}

#[test]
fn a_secret_is_exposed_until_it_is_replaced_or_all_disks_with_it_are_erased() {
    let mut trust = Trust::default();
    for (change, digests) in [
        (expose(1, 7), &[7][..]),
        (expose(2, 8), &[7, 8]),
        (TrustChange::Replaced(vec![7]), &[8]),
        (expose(2, 7), &[8]),
        (TrustChange::Erased { removals: 1 }, &[8]),
        (TrustChange::Erased { removals: 3 }, &[]),
        (expose(3, 9), &[]),
    ] {
        trust.change(&change);
        assert_eq!(Vec::from_iter(trust.exposure.secrets.keys().copied()), digests, "{change:?}");
    }
}

#[test]
fn the_encodings_never_change() {
    let changes = [
        token(1, 5),
        TrustChange::RevokeTokens(vec![vec![2]]),
        TrustChange::Revoke([(vec![3], Revocation { name: "alice".into(), revoked_seconds: 6 })].into()),
        TrustChange::Reinstate(vec![4]),
        begin(9),
        TrustChange::Finish { authority: vec![9] },
        confirm(9, Stage::Trusting, 1),
        TrustChange::Advance { authority: vec![9], stage: Stage::Signing },
        TrustChange::Advance { authority: vec![9], stage: Stage::Retiring },
        TrustChange::Erased { removals: 1 },
        expose(2, 7),
        TrustChange::Replaced(vec![8]),
    ];
    check("tests/encodings/trust-level-8.txt", &Form::of(variant), [after(changes.clone())]);
    check(
        "tests/encodings/trust-changes-level-8.txt",
        &Form::of(variant),
        changes.map(DirectoryChange::Trust),
    );
}
