//! Tests of coding and decoding, with every code.

use alloc::format;

use quorate_golden::encodings::{Form, check};
use quorate_protocol::Random;

use super::*;

fn random_bytes(random: &mut Random, count: usize) -> Vec<u8> {
    (0..count).map(|_| random.next_u64() as u8).collect()
}

fn stripe(code: Code, block: &[u8]) -> Fragments {
    (0..).zip(encode(code, block)).collect()
}

fn code(text: &str) -> Code {
    text.parse().expect("a code")
}

#[test]
fn any_k_fragments_give_the_block_and_fewer_do_not() {
    let mut random = Random::new(1);
    for code in Code::all() {
        let length = random.between(1, 200 * u64::from(code.data())) as usize;
        let block = random_bytes(&mut random, length);
        for subset in 0..1_u32 << code.width() {
            let mut fragments = stripe(code, &block);
            fragments.retain(|position, _| subset >> position & 1 == 1);
            let is_enough = fragments.len() >= code.data().into();
            let expected = is_enough.then(|| block.clone().into()).ok_or(DecodeError::TooFewFragments);
            assert_eq!(decode(code, &fragments), expected, "{code} with {subset:b}");
        }
    }
}

#[test]
fn blocks_at_the_borders_of_the_padding_keep_their_length() {
    for length in [0, 1, 63, 64, 65, 255, 256, 257, 1 << 20] {
        let block = random_bytes(&mut Random::new(2), length);
        let mut fragments = stripe(code("4+2"), &block);
        assert!(fragments.values().all(|it| it.len() == part_bytes(code("4+2"), length) + TRAILER_BYTES));
        fragments.retain(|position, _| ![0, 3].contains(position));
        assert_eq!(decode(code("4+2"), &fragments), Ok(block.into()), "{length} bytes");
    }
}

#[test]
fn a_wrong_fragment_is_left_out_or_fails_the_read() {
    let block = random_bytes(&mut Random::new(3), 256);
    let right = stripe(code("4+2"), &block);
    let changed = |position: u8, change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = right[&position].to_vec();
        change(&mut bytes);
        Bytes::from(bytes)
    };
    for position in 0..6 {
        let wrong = [
            changed(position, &|bytes| bytes[7] ^= 1),
            changed(position, &|bytes| bytes[64..68].fill(0xff)),
            changed(position, &|bytes| bytes[71] ^= 1),
            changed(position, &|bytes| _ = bytes.drain(..1)),
            changed(position, &Vec::clear),
            right[&((position + 1) % 6)].clone(),
        ];
        for fragment in wrong {
            let mut fragments = right.clone();
            fragments.insert(position, fragment);
            fragments.remove(&((position + 2) % 6));
            assert_eq!(decode(code("4+2"), &fragments), Ok(block.clone().into()));
            fragments.remove(&((position + 3) % 6));
            assert_eq!(decode(code("4+2"), &fragments), Err(DecodeError::Mismatch));
        }
    }
}

#[test]
fn a_range_is_found_in_the_data_fragments() {
    let mut random = Random::new(4);
    for code in Code::all() {
        let block = random_bytes(&mut random, 700);
        let fragments = encode(code, &block);
        for _ in 0..100 {
            let start = random.below(701) as usize;
            let range = start..random.between(start as u64, 700) as usize;
            let parts = locate(code, block.len(), range.clone());
            let found = parts.flat_map(|(position, within)| &fragments[usize::from(position)][within]);
            assert!(found.eq(&block[range.clone()]), "{code}, {range:?}");
        }
    }
}

/// Fragments are stored for years, so another version of the library must compute the same parity.
#[test]
fn the_fragments_never_change() {
    type Sample = (Code, Vec<u32>);
    let sample = |code: Code| -> Sample {
        let block = Vec::from_iter((0..1000_u32).map(|at| (at * at % 251) as u8));
        (code, encode(code, &block).iter().map(|fragment| crc32c(fragment)).collect())
    };
    // A sample that differs from its record would be a category that is not recorded.
    let form = Form::of(|sample: &Sample| format!("{sample:?}"));
    check("tests/encodings/checksums-level-7.txt", &form, Code::all().map(sample));
    let fragments = encode(code("2+1"), &[7; 100]);
    let form = Form::of(|fragment: &Bytes| format!("{fragment:?}"));
    check("tests/encodings/fragments-level-7.txt", &form, fragments);
}
