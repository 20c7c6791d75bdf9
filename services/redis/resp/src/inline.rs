//! Inline requests: a line of words, as a person types it into `telnet`.

use alloc::vec::Vec;

/// Splits a line into words, which may be quoted. Returns `None` if a quote is not closed, or if something
/// other than a space follows it.
pub(crate) fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let plain = rest.iter().take_while(|byte| !byte.is_ascii_whitespace() && !b"\"'".contains(byte));
        let mut word: Vec<u8> = plain.copied().collect();
        rest = &rest[word.len()..];
        if let [quote @ (b'"' | b'\''), quoted @ ..] = rest {
            rest = unquote(*quote, quoted, &mut word)?;
        }
        words.push(word);
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Appends the text up to the closing quote to `word`, and returns what follows that quote.
fn unquote<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let hex = |digit: &u8| char::from(*digit).to_digit(16);
    loop {
        let (byte, len) = match (quote, rest) {
            (_, [first, after @ ..]) if *first == quote => {
                return after.first().is_none_or(u8::is_ascii_whitespace).then_some(after);
            }
            (b'"', [b'\\', b'x', high, low, ..]) if hex(high).and(hex(low)).is_some() => {
                ((hex(high)? * 16 + hex(low)?) as u8, 4)
            }
            (b'"', [b'\\', escaped, ..]) => {
                let control = b"nrtba".iter().position(|letter| letter == escaped);
                (control.map_or(*escaped, |at| b"\n\r\t\x08\x07"[at]), 2)
            }
            (b'\'', [b'\\', b'\'', ..]) => (b'\'', 2),
            _ => (*rest.first()?, 1),
        };
        word.push(byte);
        rest = &rest[len..];
    }
}
