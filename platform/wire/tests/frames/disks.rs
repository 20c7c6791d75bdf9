//! Tests how a hello is judged by the disks that it names.

use super::*;

#[test]
fn members_that_disagree_about_a_disk_refuse_each_other() {
    let known = disks(&[(0xb, 1), (0xa, 2), (0xc, 3)]);
    let check = |pairs: &[_], level| Hello { disks: disks(pairs), ..greeting() }.check_disks(&known, level);
    assert_eq!(check(&[(0xa, 2), (0xb, 1), (0xd, 4)], 8), Ok(()));
    assert_eq!(check(&[(0xa, 9)], 3), Err(HelloError::PeerDisk(0xa)));
    assert_eq!(check(&[(0xa, 2), (0xc, 9), (0xb, 9)], 3), Err(HelloError::OwnDisk { by: 0xa, me: 0xb }));
    assert_eq!(check(&[(0xa, 9), (0xb, 9)], 3), Err(HelloError::BothDisks(0xa)));
    assert_eq!(check(&[(0xa, 2), (0xc, 9)], 3), Err(HelloError::ThirdDisk { from: 0xa, about: 0xc }));
    assert_eq!([check(&[], 7), check(&[], 8)], [Ok(()), Err(HelloError::NoDisk(0xa))]);
}

#[test]
fn the_hello_of_a_large_cluster_fits_earlier_releases_and_has_the_disks_of_both_ends() {
    let known = disks(&Vec::from_iter((1..=1000).map(|member| (member, member))));
    let hello = Hello { levels: Some(Levels::OWN), disks: known.for_hello(NodeId(900)), ..greeting() };
    assert!(hello.to_frame().concat().len() <= 1024);
    assert_eq!([1, 900].map(|member| hello.disks.of(NodeId(member))), [Some(1), Some(900)]);
}
