//! Tests the check of whether a folder of blocks belongs to a member.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use quorate_volumes::folder::{Consent, Facts, Label, Origin, Refusal, Verdict, judge};

const FORMER: u64 = 2;
const OTHER: u64 = 3;
const LABEL: Label = Label { folder: 10, member: 1, generation: 5, store: Some(7) };
const NEW: Label = Label { folder: 99, generation: 0, ..LABEL };
const ADOPT: Consent = Consent { adopt: true, replace_lost: false };
const REPLACE: Consent = Consent { adopt: false, replace_lost: true };

static REMOVED: LazyLock<BTreeSet<u64>> = LazyLock::new(|| [FORMER].into());

/// Returns the `Facts` that a member finds about its folder of blocks after an ordinary restart.
fn restart() -> Facts<'static> {
    Facts {
        member: 1,
        origin: Origin::Restarted { has_volumes: true },
        consent: Consent::default(),
        remembered: Some(LABEL),
        label: Some(LABEL),
        has_packs: true,
        store: Some(7),
        removed: &REMOVED,
        is_confirmed: false,
        nonce: 99,
    }
}

/// Asserts that the folder is refused, even with `Consent::replace_lost`, but accepted with `Consent::adopt`.
#[track_caller]
fn assert_refused(facts: Facts<'_>, refusal: Refusal) {
    assert_eq!(judge(&facts), Verdict::Refuse(refusal));
    assert_eq!(judge(&Facts { consent: REPLACE, ..facts }), Verdict::Refuse(refusal));
    let adopted = judge(&Facts { consent: ADOPT, ..facts });
    assert!(matches!(adopted, Verdict::Own(label) if label.member == 1 && label.store == facts.store));
}

#[test]
fn a_member_knows_its_folder_also_after_a_crash_between_copy_and_label() {
    assert_eq!(judge(&restart()), Verdict::Own(LABEL));
    for generation in [0, 4] {
        let label = Some(Label { generation, store: None, ..LABEL });
        assert_eq!(judge(&Facts { label, ..restart() }), Verdict::Own(LABEL));
    }
    assert_eq!(judge(&Facts { store: None, has_packs: false, ..restart() }), Verdict::Own(LABEL));
    for consent in [ADOPT, REPLACE] {
        assert_eq!(judge(&Facts { consent, ..restart() }), Verdict::Refuse(Refusal::NeedlessConsent));
    }
}

#[test]
fn a_missing_folder_is_replaced_only_with_consent() {
    for label in [None, Some(Label { folder: 11, ..LABEL })] {
        let facts = Facts { label, has_packs: false, ..restart() };
        assert_eq!(judge(&facts), Verdict::Refuse(Refusal::Missing));
        assert_eq!(judge(&Facts { consent: ADOPT, ..facts }), Verdict::Refuse(Refusal::Missing));
        assert_eq!(judge(&Facts { consent: REPLACE, ..facts }), Verdict::Unused(NEW));
        assert_eq!(judge(&Facts { remembered: None, ..facts }), Verdict::Unused(NEW));
        assert_eq!(judge(&Facts { origin: Origin::Founded, ..facts }), Verdict::Unused(NEW));
    }
}

#[test]
fn an_exchanged_folder_is_refused() {
    let other = Label { folder: 11, member: OTHER, ..LABEL };
    for store in [None, Some(7)] {
        assert_refused(Facts { label: Some(other), store, ..restart() }, Refusal::OtherMember(OTHER));
    }
    assert_refused(
        Facts { label: Some(Label { store: Some(8), ..other }), ..restart() },
        Refusal::OtherStore,
    );
    assert_refused(Facts { label: None, ..restart() }, Refusal::Unproven);
    assert_refused(Facts { store: Some(8), ..restart() }, Refusal::OtherStore);
}

#[test]
fn an_older_copy_of_the_data_directory_is_refused() {
    for remembered in [None, Some(Label { generation: 4, ..LABEL })] {
        assert_refused(Facts { remembered, ..restart() }, Refusal::Newer);
    }
}

#[test]
fn a_new_or_restored_cluster_takes_no_blocks() {
    for remembered in [None, Some(LABEL)] {
        let facts = Facts { origin: Origin::Founded, store: None, remembered, ..restart() };
        assert_refused(facts, Refusal::OtherStore);
        assert_refused(Facts { label: None, ..facts }, Refusal::Unproven);
    }
}

#[test]
fn a_folder_without_a_label_needs_a_data_directory_that_had_blocks_or_is_replaced() {
    for label in [None, Some(Label { generation: 0, ..LABEL })] {
        let facts = |origin| Facts { origin, remembered: None, label, ..restart() };
        assert_eq!(judge(&facts(Origin::Restarted { has_volumes: true })), Verdict::Own(NEW));
        assert_eq!(judge(&facts(Origin::Replaced)), Verdict::Own(NEW));
        assert_refused(facts(Origin::Restarted { has_volumes: false }), Refusal::Unproven);
        assert_refused(facts(Origin::Joined), Refusal::Unproven);
    }
}

#[test]
fn a_new_member_inherits_only_from_a_former_member_of_its_store() {
    for origin in [Origin::Joined, Origin::Replaced] {
        let of = |member| Some(Label { member, ..LABEL });
        let facts = Facts { origin, remembered: of(FORMER), label: of(FORMER), ..restart() };
        assert_eq!(judge(&Facts { store: None, ..facts }), Verdict::Wait);
        assert_eq!(judge(&Facts { label: of(OTHER), ..facts }), Verdict::Wait);
        let facts = Facts { is_confirmed: true, ..facts };
        assert_eq!(judge(&facts), Verdict::Own(LABEL));
        assert_refused(Facts { label: of(OTHER), ..facts }, Refusal::OtherMember(OTHER));
        assert_refused(Facts { store: Some(8), ..facts }, Refusal::OtherStore);
        assert_refused(Facts { store: None, ..facts }, Refusal::OtherStore);

        let without_id = |member| Facts { label: Some(Label { member, store: None, ..LABEL }), ..facts };
        assert_eq!(judge(&without_id(FORMER)) == Verdict::Own(LABEL), origin == Origin::Replaced);
        assert_refused(without_id(OTHER), Refusal::Unproven);
    }
}

#[test]
fn a_folder_stays_with_a_member_that_was_replaced_under_release_0_3() {
    let label = Some(Label { member: FORMER, store: None, ..LABEL });
    assert_eq!(judge(&Facts { remembered: None, label, ..restart() }), Verdict::Own(LABEL));
}

#[test]
fn a_label_keeps_its_text() {
    let text = "folder a\nmember 1\ngeneration 5\nstore 7\n";
    assert_eq!((LABEL.to_text().as_str(), Label::parse(text.as_bytes())), (text, Some(LABEL)));
    assert_eq!(Label::parse(format!("{text}later x\n").as_bytes()), Some(LABEL));
    assert_eq!([Label::parse(b"folder a\n"), Label::parse(&[0xff])], [None, None]);
}
