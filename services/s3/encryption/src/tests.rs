//! The vectors were generated with the Python package `tink`. They pin stored formats: never change them.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_files::system::ENCRYPTION;
use quorate_files::{Attributes, plaintext_size};
use ring::digest::{SHA256, digest};

use super::*;
use crate::content::Decryption;
use crate::stream::{Encryptor, decrypt, encrypt, stored_size};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

fn key() -> Key {
    Key::from_base64(KEY).unwrap()
}

fn plaintext(size: usize) -> Vec<u8> {
    (0..size).map(|at| (at % 251) as u8).collect()
}

#[test]
fn with_the_same_header_a_stream_is_that_of_tink() {
    for (size, header, sha256) in [
        (
            0,
            "KGj9kyUjpXnLjykQkleyp5c2hJQMt+vqYD4zCNBjxvr1xOaN31uwXQ==",
            "5/5SSoHbHLTnsxv+m4U7kqwxgHogagsTXhDe0UyOFGg=",
        ),
        (
            65_480,
            "KA7olEiOT2yfLC/e04Qb9XDbdwA9B+Hcj2bAYU7O0oWuv02BiZRh3w==",
            "EFB7QlHLUgjPDAkzpnpiYV52SuDMkPFOgtQhW9H4R2A=",
        ),
        (
            65_481,
            "KDexXSy4HRqlCOYmDOsjLxCQpdaeDzAch8v+Ps5eye0qb4ziODJU8Q==",
            "wdDDFhJ9vs7CCa3fHFKF8muftNTpfS76Fa0BVikz7tc=",
        ),
        (
            200_000,
            "KNdJKY/Lam7E6bX7mAveqXDcszGg8kuq2WSmcRHpJneSTZhx29Q0Mw==",
            "DF6WcU2DC438qYP9zNhPMxKtsV+ywiDjTyUT6qA064o=",
        ),
    ] {
        let encryptor = Encryptor::with_header(&key(), "associated", STANDARD.decode(header).unwrap());
        let stream = encryptor.unwrap().encrypt_all(&plaintext(size)).unwrap();
        assert_eq!(STANDARD.encode(digest(&SHA256, &stream)), sha256, "{size}");
        assert_eq!(stored_size(size as u64), stream.len() as u64);
        assert_eq!(plaintext_size(stream.len() as u64), size as u64);
        assert!(decrypt(&key(), "associated", &stream).unwrap() == plaintext(size));
    }
}

#[test]
fn the_chain_from_a_master_key_to_a_part_is_read_and_no_mutation_of_it() {
    let envelope = "on 30fa10265b39c02e KDfWreLjqnniRfnlrIa1W3SXKlpWzJ3T05Nj0LmcVfhcEChF\
        ed+WYIf6RY//bIziePSpkex+3Aa61D7glv4g7aqO6Hbh14N8208mzJcgNHPZisIrQZYVtg==";
    let attribute = "bucket 0123456789abcdef KJYLV7iXlxFGIHRmekpoI8Rv40jA4V5oOM2dHVsuxPRCE/01\
        UuWB8RNqVqFNY0eT5BsghF4kwtz4xhkEVlTg9VCrGB8+5nJJp4hFaC5zCtk87SlXzQmXAA==";
    let part = "KBUPhum5Zd6hZjTY59LCq+3o55mkNhzHsO+L3qyY6/S7Biqk3dArkpExhrOmbSf21cOvULQk8RLEbo088g==";
    let (id, master) = master::parse(&format!("# comment\n\n {KEY} # newest\r\n")).unwrap().remove(0);
    let read = |envelope: &str, attribute: &str| {
        let envelope = Envelope::decode(envelope.as_bytes()).filter(|it| it.master_id == id)?;
        let mut attributes = Attributes::default();
        attributes.set_system(ENCRYPTION, Some(attribute.into()));
        let cipher =
            Cipher::open(&master.unwrap_key(&envelope.wrapped, keyring::PURPOSE).ok()?, &attributes).ok()?;
        decrypt(&cipher.key, &cipher.associated_data(7), &STANDARD.decode(part).unwrap()).ok()
    };
    assert_eq!(read(envelope, attribute).unwrap(), b"hello");
    assert_eq!(Envelope::decode(envelope.as_bytes()).unwrap().encode(), envelope);
    let mutations = |text: &'static str| {
        let mutate = move |at: usize| [text[..at].to_owned(), format!("{}A{}", &text[..at], &text[at + 1..])];
        (0..text.len()).flat_map(mutate).filter(move |mutated| mutated != text)
    };
    assert!(mutations(envelope).all(|envelope| read(&envelope, attribute).is_none()));
    assert!(mutations(attribute).all(|attribute| read(envelope, &attribute).is_none()));
}

#[test]
fn a_bad_key_file_is_refused_without_being_quoted() {
    let refusal = |text: &str| master::parse(text).map(drop).unwrap_err().to_string();
    assert!(refusal("# nothing\n").contains("no key"));
    let typo = refusal(&format!("{KEY}\n{}", &KEY[1..]));
    assert!(typo.contains("line 2") && !typo.contains(&KEY[1..9]));
}

fn new_cipher() -> Cipher {
    Cipher::create(Mode::Bucket, &key(), &mut Attributes::default()).unwrap()
}

/// The part with this number is stored as plaintext.
const PLAIN: u32 = u32::MAX;

fn read(
    cipher: &Cipher,
    parts: &[(u32, Vec<u8>)],
    range: Range<u64>,
    piece: usize,
) -> Result<Vec<u8>, Error> {
    let sizes =
        parts.iter().map(|(number, stream)| ((*number != PLAIN).then_some(*number), stream.len() as u64));
    let sizes = Vec::from_iter(sizes);
    let stored = Vec::from_iter(parts.iter().map(|(_, stream)| &stream[..])).concat();
    let mut decryption = Decryption::new(cipher.clone(), &sizes, range);
    let mut output = Vec::new();
    for range in decryption.stored_ranges() {
        for piece in stored[range.start as usize..range.end as usize].chunks(piece) {
            decryption.push(Bytes::copy_from_slice(piece));
            while let Some(plaintext) = decryption.pull()? {
                output.extend_from_slice(&plaintext);
            }
        }
    }
    Ok(output)
}

#[test]
fn ranges_are_right_at_the_edges_of_segments_and_parts() {
    let cipher = new_cipher();
    let data = plaintext(200_000);
    let parts = [(1, &data[..131_000]), (3, &data[131_000..]), (4, &data[..0])]
        .map(|(number, data)| (number, encrypt(&cipher.key, &cipher.associated_data(number), data).unwrap()));
    let edges = [1, 65_480, 131_000, 196_480, 200_000].map(|edge: usize| [edge - 1, edge, edge + 1]).concat();
    for (at, &start) in edges.iter().enumerate() {
        for &end in &edges[at..] {
            for piece in [33, 65_536, 100_000] {
                let found = read(&cipher, &parts, start as u64..end as u64, piece).unwrap();
                assert!(
                    found == data[data.len().min(start)..data.len().min(end)],
                    "{start}..{end} by {piece}"
                );
            }
        }
    }
}

#[test]
fn ranges_are_right_across_plain_and_encrypted_parts() {
    let cipher = new_cipher();
    let data = plaintext(210_000);
    let edges = [0, 1, 66_000, 69_999, 70_000, 70_001, 139_999, 140_000, 140_001, 209_999, 210_000];
    for numbers in [[PLAIN, 2, PLAIN], [1, PLAIN, 3], [PLAIN, PLAIN, 3]] {
        let store = |(number, data): (u32, &[u8])| match number {
            PLAIN => (number, data.to_vec()),
            _ => (number, encrypt(&cipher.key, &cipher.associated_data(number), data).unwrap()),
        };
        let parts = Vec::from_iter(numbers.into_iter().zip(data.chunks(70_000)).map(store));
        for (at, &start) in edges.iter().enumerate() {
            for &end in &edges[at..] {
                let found = read(&cipher, &parts, start as u64..end as u64, 50_000).unwrap();
                assert!(found == data[start..end], "{start}..{end} of {numbers:?}");
            }
        }
    }
}

#[test]
fn a_stream_cannot_be_altered_cut_reordered_or_moved() {
    let cipher = new_cipher();
    let stream = cipher.encrypt(&plaintext(200_000)).unwrap().to_vec();
    let is_refused =
        |cipher: &Cipher, part, stream| read(cipher, &[(part, stream)], 0..u64::MAX, 1 << 20).is_err();
    assert!(!is_refused(&cipher, 0, stream.clone()));
    for at in (0..60).chain((0..stream.len()).rev().step_by(4099)) {
        let mut altered = stream.clone();
        altered[at] ^= 1;
        assert!(is_refused(&cipher, 0, altered), "{at}");
    }
    for end in [57, 65_536, 65_560, 131_072, stream.len() - 1] {
        assert!(is_refused(&cipher, 0, stream[..end].into()), "{end}");
    }
    let mut reordered = stream.clone();
    reordered[1 << 16..3 << 16].rotate_left(1 << 16);
    assert!(is_refused(&cipher, 0, reordered));
    assert!(is_refused(&cipher, 1, stream.clone()));
    assert!(is_refused(&new_cipher(), 0, stream));
}
