//! Matches Redis's patterns, which have `*`, `?`, classes such as `[^a-z]`, and `\` as the escape.
//!
//! After a mismatch only the last star takes more of the text, so the cost is never exponential. A limit of
//! steps keeps it linear in the length of the text, whatever the pattern is.

const BASE_STEPS: usize = 4096;
const STEPS_PER_BYTE: usize = 128;

#[derive(Debug, PartialEq, Eq)]
pub struct TooCostly;

/// Returns true if the pattern matches the whole text. Adds the steps that this took to `steps`.
pub fn matches(mut pattern: &[u8], mut text: &[u8], steps: &mut usize) -> Result<bool, TooCostly> {
    if text.is_empty() {
        return Ok(matches!(pattern, b"" | b"*"));
    }
    let limit = steps.saturating_add(text.len().saturating_mul(STEPS_PER_BYTE)).saturating_add(BASE_STEPS);
    let mut last_star: Option<(&[u8], &[u8])> = None;
    while *steps < limit {
        *steps += 1;
        match (pattern, text) {
            (b"*", _) | ([], []) => return Ok(true),
            ([b'*', rest @ ..], _) => {
                pattern = rest;
                last_star = Some((pattern, text));
            }
            (_, []) => return Ok(false),
            (_, [byte, rest @ ..]) => {
                let (is_match, len) = match_byte(&pattern[..pattern.len().min(limit - *steps)], *byte);
                *steps += len;
                pattern = &pattern[len..];
                text = rest;
                if !is_match && *steps < limit {
                    let Some((after_star, [_, later @ ..])) = last_star else { return Ok(false) };
                    pattern = after_star;
                    text = later;
                    last_star = Some((pattern, text));
                }
            }
        }
    }
    Err(TooCostly)
}

/// Returns whether the first element of a pattern matches a byte, and the length of that element.
fn match_byte(pattern: &[u8], byte: u8) -> (bool, usize) {
    let (is_negated, mut at) = match pattern {
        [] => return (false, 0),
        [b'[', b'^', ..] => (true, 2),
        [b'[', ..] => (false, 1),
        [b'\\', escaped, ..] => return (*escaped == byte, 2),
        [first, ..] => return (*first == b'?' || *first == byte, 1),
    };
    let mut is_member = false;
    loop {
        let (members, len) = match pattern[at..] {
            [] | [b']', ..] => return (is_member != is_negated, pattern.len().min(at + 1)),
            [b'\\', escaped, ..] => (escaped..=escaped, 2),
            [first, b'-', last, ..] => (first.min(last)..=first.max(last), 3),
            [single, ..] => (single..=single, 1),
        };
        is_member |= members.contains(&byte);
        at += len;
    }
}
