//! Encodings, and messages that no node would send.

use quorate_golden::encodings::{self, Form};
use quorate_mirror::{MAX_VALUE_BYTES, Message, Record};
use quorate_protocol::Random;
use quorate_protocol::codec::{Reader, Writer};

use crate::fuzzing::{self, RECORD};

#[test]
fn encodings_are_the_recorded_ones() {
    let is_new = |message: &Message| matches!(message, Message::Neighbours { .. } | Message::Forget { .. });
    let (new, mut messages): (Vec<_>, Vec<_>) = fuzzing::samples().into_iter().partition(is_new);
    encodings::check("tests/encodings/messages-level-8.txt", &Form::of(encodings::variant), new);
    messages.push(Message::Ring(quorate_chord::overlay::Message::Changed));
    encodings::check("tests/encodings/messages-level-6.txt", &Form::of(encodings::variant), messages);
    encodings::check("tests/encodings/record-level-6.txt", &Form::of(encodings::variant), [RECORD]);
}

#[test]
fn a_record_of_too_large_a_value_is_malformed() {
    assert!(Reader::whole::<Record>(Writer::whole(&Record { size: MAX_VALUE_BYTES + 1, ..RECORD })).is_err());
}

#[test]
fn garbled_messages_break_no_invariant() {
    let seeds = fuzzing::seeds();
    let mut random = Random::new(1);
    for _ in 0..200 {
        let mut input = Vec::new();
        for _ in 0..40 {
            let mut message = seeds[random.below(seeds.len() as u64) as usize].clone();
            let at = if random.percent(70) { 0 } else { random.below(message.len() as u64) as usize };
            message[at] = random.next_u64() as u8;
            input.extend(message);
        }
        fuzzing::run(&input);
    }
}
