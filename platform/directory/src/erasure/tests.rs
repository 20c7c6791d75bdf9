//! Tests of codes, and of coded volumes in the directory.

use alloc::string::ToString;
use alloc::vec;

use quorate_golden::encodings::{Form, check, variant};

use super::*;
use crate::{DirectoryChange, Misfit};

const MEMBERS: [u64; 9] = [1, 2, 3, 4, 5, 6, 7, 8, 9];
const SOURCE: u32 = 2;
const CODED: u32 = 3;

fn code(text: &str) -> Code {
    text.parse().expect("a code")
}

fn apply(directory: &mut Directory, change: &DirectoryChange) {
    directory.change(change, &MEMBERS).expect("a valid change");
    // From level 5 on, the first group's state does this after each change.
    directory.generations_mut().for_each(|generation| *generation = 1.max(*generation));
}

fn change(directory: &mut Directory, change: ErasureChange) {
    apply(directory, &DirectoryChange::Erasure(change));
}

fn addition(text: &str, replicas: &[u64]) -> ErasureChange {
    ErasureChange::Add {
        code: code(text),
        sources: vec![Placement { id: SOURCE, replicas: replicas.into() }],
    }
}

fn removal(directory: &Directory) -> ErasureChange {
    let volumes = vec![directory.volume(CODED).expect("it exists").last_move()];
    ErasureChange::Remove { generation: directory.erasure().generation, volumes }
}

/// Returns a directory with one plain volume, and its coded volume under 2+2 on the first four members.
fn coded() -> Directory {
    let mut directory = Directory::default();
    let groups = vec![("volume/0".into(), vec![1, 2, 3])];
    apply(&mut directory, &DirectoryChange::CreateAll { kind: GroupKind::Volume, write_quorum: 0, groups });
    change(&mut directory, ErasureChange::Code(Some(code("2+2"))));
    assert_eq!(directory.target_volume(SOURCE), None);
    change(&mut directory, addition("2+2", &[1, 2, 3, 4]));
    assert_eq!(directory.target_volume(SOURCE), Some(CODED));
    directory
}

fn placement(replicas: &[u64]) -> Vec<Placement> {
    vec![Placement { id: CODED, replicas: replicas.into() }]
}

fn settle(directory: &mut Directory) {
    let last = directory.volume(CODED).expect("it exists").last_move();
    apply(directory, &DirectoryChange::SettleMoves(vec![last]));
}

/// Returns the holder of each position, or 0 for none.
fn holders(directory: &Directory) -> Vec<u64> {
    let positions = &directory.coded_volume(CODED).expect("it exists").positions;
    positions.iter().map(|position| position.holder.unwrap_or(0)).collect()
}

#[test]
fn codes_are_parsed_within_their_limits() {
    assert!(Code::all().all(|code| code.to_string().parse() == Ok(code)));
    assert_eq!(" 4 + 2".parse(), Ok(code("4+2")));
    for text in ["", "4", "4+", "1+2", "9+2", "4+0", "4+5", "4+2+1", "-4+2", "260+2", "EC:2"] {
        assert!(text.parse::<Code>().is_err(), "{text}");
    }
}

#[test]
fn a_code_must_fit_the_members_the_replicas_and_the_zones() {
    let mut directory = Directory::default();
    assert_eq!(directory.check_code(code("4+2"), &MEMBERS[..5]), Err(Misfit::Members(5)));
    assert_eq!(directory.check_code(code("4+1"), &MEMBERS), Err(Misfit::Replicas(3)));
    let best = |directory: &Directory, count| directory.best_code(&MEMBERS[..count]);
    assert_eq!([3, 4, 9].map(|count| best(&directory, count)), [None, Some(code("2+2")), Some(code("7+2"))]);
    for member in MEMBERS {
        apply(&mut directory, &DirectoryChange::Zone { member, zone: format!("z{}", member % 3) });
    }
    assert_eq!(directory.check_code(code("7+2"), &MEMBERS), Err(Misfit::Zones));
    assert_eq!(best(&directory, 9), Some(code("4+2")));
    assert_eq!(directory.check_holders(code("4+2"), &[1, 2, 3, 4, 5, 7], &MEMBERS), Err(Misfit::Zones));
}

#[test]
fn a_move_changes_only_the_position_of_the_member_that_leaves() {
    let mut directory = coded();
    assert_eq!(holders(&directory), [3, 4, 1, 2]);
    apply(&mut directory, &DirectoryChange::Place(placement(&[1, 2, 4, 9])));
    assert_eq!(holders(&directory), [9, 4, 1, 2]);
    apply(&mut directory, &DirectoryChange::Place(placement(&[1, 2, 8, 9])));
    apply(&mut directory, &DirectoryChange::Place(placement(&[1, 2, 4, 5])));
    assert_eq!(holders(&directory), [5, 4, 1, 2], "a member that returns gets its own position");
    settle(&mut directory);
    assert!(directory.erasure().volumes[&CODED].positions.iter().all(|it| it.former.is_empty()));
    directory.replace_member(1, 7);
    directory.remove_member(2);
    assert_eq!(holders(&directory), [5, 4, 7, 0]);
}

#[test]
fn a_moving_position_is_complete_only_while_all_its_members_run() {
    let mut directory = coded();
    apply(&mut directory, &DirectoryChange::Place(placement(&[1, 2, 4, 9])));
    let volume = directory.volume(CODED).expect("it exists");
    let complete = |stopped: u64, is_fetched: bool| {
        let complete_at = |member| (member != 9 || is_fetched).then_some(volume.generation);
        let coded = &directory.erasure().volumes[&CODED];
        Vec::from_iter(coded.complete_holders(volume, |member| member != stopped, complete_at))
    };
    assert_eq!(complete(0, false), [1, 2, 3, 4]);
    assert_eq!(complete(3, false), [1, 2, 4]);
    assert_eq!(complete(9, false), [1, 2, 4]);
    assert_eq!(complete(3, true), [1, 2, 4, 9]);
}

#[test]
fn an_outdated_addition_is_skipped_and_a_third_code_is_refused() {
    let mut directory = coded();
    change(&mut directory, addition("2+2", &[5, 6, 7, 8]));
    change(&mut directory, addition("3+2", &[1, 2, 3, 4, 5]));
    change(&mut directory, ErasureChange::Code(Some(code("3+2"))));
    change(&mut directory, addition("3+2", &[1, 2, 3, 4, 4]));
    assert_eq!(directory.erasure().volumes.len(), 1);
    change(&mut directory, addition("3+2", &[1, 2, 3, 4, 5]));
    assert_eq!((directory.erasure().volumes.len(), directory.limited_len()), (2, 1));
    let third = DirectoryChange::Erasure(ErasureChange::Code(Some(code("4+2"))));
    assert_eq!(directory.change(&third, &MEMBERS), Err(Error::TooManyEntries));
}

#[test]
fn a_volume_is_removed_only_if_nothing_can_have_filled_it_since_it_was_found_empty() {
    let mut directory = coded();
    let while_in_use = removal(&directory);
    change(&mut directory, while_in_use);
    change(&mut directory, ErasureChange::Code(None));
    let before_a_change = removal(&directory);
    change(&mut directory, ErasureChange::Code(Some(code("2+2"))));
    change(&mut directory, ErasureChange::Code(None));
    change(&mut directory, before_a_change);
    let before_a_move = removal(&directory);
    apply(&mut directory, &DirectoryChange::Place(placement(&[1, 2, 3, 5])));
    settle(&mut directory);
    change(&mut directory, before_a_move);
    let current = removal(&directory);
    change(&mut directory, current);
    assert!(directory.volume(CODED).is_none() && directory.coded_from(SOURCE).next().is_none());
    assert_eq!(directory.erasure().removed, [CODED].into());
}

#[test]
fn the_encodings_never_change() {
    let mut directory = coded();
    apply(&mut directory, &DirectoryChange::Place(placement(&[1, 2, 4, 9])));
    let changes = [
        ErasureChange::Code(Some(code("4+2"))),
        ErasureChange::Rate(1 << 20),
        addition("2+2", &[1, 2, 3, 4]),
        removal(&directory),
    ];
    let changes = changes.map(DirectoryChange::Erasure);
    check("tests/encodings/erasure-changes-level-7.txt", &Form::of(variant), changes);
    let erasure = Erasure { chosen_rate_bytes: 5, removed: [9].into(), ..directory.erasure().clone() };
    check("tests/encodings/erasure-level-7.txt", &Form::of(variant), [erasure]);
}
