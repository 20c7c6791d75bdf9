//! Encodes and decodes HTTP/2 header blocks (HPACK). It implements only the parts needed by a gRPC client
//! that calls a single method.
//!
//! Source: RFC 7541. Sending: nearly all requests of a connection have the same headers, so the first block
//! adds the long headers to the server's dynamic table, and every later block refers to each of them with one
//! byte. Receiving: the client announces a dynamic table of size 0, so a server may only use the static table
//! and literals. Every block can then be decoded alone, and equal blocks can be recognised by comparing
//! bytes, which makes reading trailers cheap.
//!
//! Caveats: the Huffman decoder knows only the symbols whose codes have at most 14 bits, which are all of
//! printable ASCII except `<`, `{`, the backtick and the backslash. Unprintable bytes are not needed, because
//! gRPC percent-encodes them. At an unknown symbol, the decoder appends `?` and stops.

/// The HPACK-encoded request headers for calls of one gRPC method on one server.
pub(crate) struct RequestHeaders {
    /// The header block of the first request. It adds all headers but the method and the scheme to the
    /// server's HPACK dynamic table.
    pub(crate) first: Vec<u8>,
    /// The header block of all later requests. It refers by index to the entries of the peer's dynamic table.
    pub(crate) later: Vec<u8>,
    /// The space that the headers take in the peer's dynamic table. If the table is too small to hold them,
    /// every request uses `first`.
    pub(crate) table_bytes: usize,
    /// All headers except the method, the scheme and the path.
    others: Vec<(&'static str, String)>,
}

const METHOD_POST: u8 = 0x83;
const SCHEME_HTTP: u8 = 0x86;
const SCHEME_HTTPS: u8 = 0x87;

/// The bytes that each entry of an HPACK dynamic table takes besides its name and value (RFC 7541, §4.1).
const ENTRY_BYTES: usize = 32;

/// One metadata entry of a call: a name and a value.
pub(crate) type Metadatum = (&'static str, String);

impl RequestHeaders {
    /// Encodes the headers of a POST to `path`, with this metadata.
    pub(crate) fn new(
        path: &str,
        authority: &str,
        is_secure: bool,
        metadata: &[Metadatum],
    ) -> RequestHeaders {
        let mut others = vec![
            (":authority", authority.to_owned()),
            ("content-type", "application/grpc".to_owned()),
            ("te", "trailers".to_owned()),
        ];
        others.extend_from_slice(metadata);
        let mut first = vec![METHOD_POST, if is_secure { SCHEME_HTTPS } else { SCHEME_HTTP }];
        let (mut later, mut table_bytes) = (first.clone(), 0);
        let long =
            std::iter::once((":path", path)).chain(others.iter().map(|(name, value)| (*name, &**value)));
        for (at, (name, value)) in long.enumerate() {
            // 0x40 begins a literal header that the peer adds to its dynamic table.
            first.push(0x40);
            literal(&mut first, name);
            literal(&mut first, value);
            // HPACK gives index 62 to the newest entry of the dynamic table, and higher indexes to older
            // entries.
            later.push(0x80 | (62 + others.len() - at) as u8);
            table_bytes += name.len() + value.len() + ENTRY_BYTES;
        }
        RequestHeaders { first, later, table_bytes, others }
    }

    /// Encodes the headers of a POST to a path other than the one given to [`new`](Self::new). They add
    /// nothing to the peer's dynamic table.
    pub(crate) fn elsewhere(&self, path: &str) -> Vec<u8> {
        let mut block = self.first[..2].to_vec();
        let others = self.others.iter().map(|(name, value)| (*name, &**value));
        for (name, value) in std::iter::once((":path", path)).chain(others) {
            block.push(0);
            literal(&mut block, name);
            literal(&mut block, value);
        }
        block
    }
}

/// Appends a string without Huffman coding: its length as an integer with a prefix of 7 bits, then its bytes.
fn literal(out: &mut Vec<u8>, text: &str) {
    match text.len().checked_sub(0x7f) {
        None => out.push(text.len() as u8),
        Some(mut rest) => {
            out.push(0x7f);
            while rest >= 0x80 {
                out.push(0x80 | rest as u8);
                rest >>= 7;
            }
            out.push(rest as u8);
        }
    }
    out.extend_from_slice(text.as_bytes());
}

/// The gRPC status that a block of response headers carries.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Trailers {
    /// `grpc-status`, if it is present and is a number.
    pub(crate) status: Option<u32>,
    /// `grpc-message`, percent-decoded.
    pub(crate) message: String,
}

/// Decodes an HPACK header block. Returns `None` if it is malformed or refers to a dynamic table.
pub(crate) fn read(mut block: &[u8]) -> Option<Trailers> {
    let mut found = Trailers::default();
    while let Some(&first) = block.first() {
        let name_bits = match first {
            0x80.. => {
                // An indexed header. It is skipped, because the static table has no gRPC headers.
                (1..=61).contains(&integer(&mut block, 7)?).then_some(())?;
                continue;
            }
            0x40.. => 6,
            0x20.. => {
                integer(&mut block, 5)?; // The new size of a table that is not used.
                continue;
            }
            _ => 4,
        };
        let index = integer(&mut block, name_bits)?;
        let name = match index {
            0 => string(&mut block)?,
            1..=61 => String::new(),
            _ => return None,
        };
        let value = string(&mut block)?;
        match name.as_str() {
            "grpc-status" => found.status = value.parse().ok(),
            "grpc-message" => found.message = percent_decoded(&value),
            _ => {}
        }
    }
    Some(found)
}

/// Decodes an integer with a prefix of `bits` bits.
fn integer(input: &mut &[u8], bits: u32) -> Option<usize> {
    let mask = (1usize << bits) - 1;
    let (&first, mut rest) = input.split_first()?;
    let mut value = usize::from(first) & mask;
    if value == mask {
        let mut shift = 0;
        loop {
            let (&byte, after) = rest.split_first()?;
            rest = after;
            value = value.checked_add(usize::from(byte & 0x7f) << shift)?;
            shift += 7;
            if byte & 0x80 == 0 {
                break;
            }
            if shift > 21 {
                return None;
            }
        }
    }
    *input = rest;
    Some(value)
}

fn string(input: &mut &[u8]) -> Option<String> {
    let coded = input.first()? & 0x80 != 0;
    let len = integer(input, 7)?;
    let (text, rest) = input.split_at_checked(len)?;
    *input = rest;
    Some(if coded { huffman(text) } else { String::from_utf8_lossy(text).into_owned() })
}

/// The printable symbols, grouped by the length of their code and in the order of their codes. The code is
/// canonical, so lengths and order define it completely (RFC 7541, appendix B). The NUL character is listed
/// because it comes first among the codes of 13 bits.
const SYMBOLS: [(u32, &str); 9] = [
    (5, "012aceiost"),
    (6, " %-./3456789=A_bdfghlmnpru"),
    (7, ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, "&*,;XZ"),
    (10, "!\"()?"),
    (11, "'+|"),
    (12, "#>"),
    (13, "\0$@[]~"),
    (14, "^}"),
];

fn huffman(coded: &[u8]) -> String {
    let mut text = String::new();
    let (mut code, mut bits) = (0u32, 0u32);
    for bit in coded.iter().flat_map(|byte| (0..8).rev().map(move |at| u32::from(byte >> at & 1))) {
        code = code << 1 | bit;
        bits += 1;
        if let Some(symbol) = symbol(code, bits) {
            text.push(symbol);
            (code, bits) = (0, 0);
        } else if bits == 15 {
            text.push('?');
            return text;
        }
    }
    text
}

/// Returns the symbol whose Huffman code is `code`, which is `bits` bits long.
fn symbol(code: u32, bits: u32) -> Option<char> {
    let (mut next, mut length) = (0u32, 5);
    for (bits_here, symbols) in SYMBOLS {
        next <<= bits_here - length;
        length = bits_here;
        if bits_here == bits {
            return symbols.chars().nth(code.checked_sub(next)? as usize);
        }
        next += symbols.len() as u32;
    }
    None
}

fn percent_decoded(text: &str) -> String {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        let digits = after.get(..2).and_then(|two| str::from_utf8(two).ok());
        match digits.and_then(|two| u8::from_str_radix(two, 16).ok()) {
            Some(decoded) if byte == b'%' => {
                bytes.push(decoded);
                rest = &after[2..];
            }
            _ => {
                bytes.push(byte);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples are from RFC 7541, appendices C.4.1 and C.6.1.
    #[test]
    fn the_rfcs_huffman_examples() {
        let www = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(huffman(&www), "www.example.com");
        let date = [
            0xd0, 0x7a, 0xbe, 0x94, 0x10, 0x54, 0xd4, 0x44, 0xa8, 0x20, 0x05, 0x95, 0x04, 0x0b, 0x81, 0x66,
            0xe0, 0x82, 0xa6, 0x2d, 0x1b, 0xff,
        ];
        assert_eq!(huffman(&date), "Mon, 21 Oct 2013 20:13:21 GMT");
        let url = [
            0x9d, 0x29, 0xad, 0x17, 0x18, 0x63, 0xc7, 0x8f, 0x0b, 0x97, 0xc8, 0xe9, 0xae, 0x82, 0xae, 0x43,
            0xd3,
        ];
        assert_eq!(huffman(&url), "https://www.example.com");
    }

    /// Decodes `!#` and `|$^`, padded with one-bits. Their codes have 10 to 14 bits (RFC 7541, appendix B).
    #[test]
    fn the_longer_codes() {
        assert_eq!(huffman(&[0b1111_1110, 0b0011_1111, 0b1110_1011]), "!#");
        assert_eq!(huffman(&[0b1111_1111, 0b1001_1111, 0b1111_1001, 0b1111_1111, 0b1111_0011]), "|$^");
    }

    #[test]
    fn trailers_plain_and_indexed() {
        let mut block = vec![0x20, 0x88, 0x5f, 0x10];
        block.extend_from_slice(b"application/grpc");
        for (name, value) in [("grpc-status", "8"), ("grpc-message", "no%20space%3A%")] {
            block.push(0);
            literal(&mut block, name);
            literal(&mut block, value);
        }
        let expected = Trailers { status: Some(8), message: "no space:%".into() };
        assert_eq!(read(&block), Some(expected));
    }

    #[test]
    fn malformed_blocks_are_refused_and_never_panic() {
        assert_eq!(read(&[0x80 | 62]), None, "an entry of a table we do not have");
        assert_eq!(read(&[0x80]), None, "index 0");
        assert_eq!(read(&[0, 11, b'g']), None, "a text cut short");
        assert_eq!(read(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff]), None, "an endless integer");
        let mut state = 1u64;
        for _ in 0..20_000 {
            let block: Vec<u8> = (0..12)
                .map(|_| {
                    state = state.wrapping_mul(6364136223846793005).wrapping_add(1);
                    (state >> 56) as u8
                })
                .collect();
            let _ = read(&block);
        }
    }

    #[test]
    fn later_blocks_have_a_byte_for_each_header() {
        let headers = RequestHeaders::new("/etcdserverpb.KV/Put", "127.0.0.1:2379", false, &[]);
        assert_eq!(headers.later, [0x83, 0x86, 0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62]);
        let headers =
            RequestHeaders::new("/etcdserverpb.KV/Put", "127.0.0.1:2379", true, &[("token", "a.1".into())]);
        assert_eq!(headers.later, [0x83, 0x87, 0x80 | 66, 0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62]);
    }

    /// Signed tokens are long, so a string's length may take several bytes to encode.
    #[test]
    fn texts_of_all_lengths_are_read_back() {
        for length in [0, 126, 127, 128, 254, 255, 700, 20_000] {
            let (text, mut block) = ("x".repeat(length), Vec::new());
            literal(&mut block, &text);
            let mut rest = &block[..];
            assert_eq!((string(&mut rest), rest), (Some(text), &[][..]), "{length}");
        }
    }
}
