//! Fuzzes the decoders of Kafka's requests. The input is one request, without the length that precedes it.

use std::sync::LazyLock;

use bytes::Bytes;
use quorate_kafka::messages::{self, Api, Request, Visitor};
use quorate_kafka::patterns::{Pattern, match_all};
use quorate_kafka::wire::{Reader, Writer};
use quorate_streams::consumer::classic;

/// No request begins with these bytes. They select the parsers of values within requests.
const CLASSIC: u8 = 0xfe;
const PATTERN: u8 = 0xff;

/// The fuzzing functions for one type of Kafka request.
struct Call {
    api: &'static Api,
    /// Decodes a request's body, in the reader's API version. If the body is valid, returns the whole
    /// request, encoded again.
    recode: fn(Reader) -> Option<Vec<u8>>,
    /// Encodes a request with default values, in the given API version.
    seed: fn(i16) -> Vec<u8>,
}

fn encode<R: Request>(version: i16, request: &R) -> Vec<u8> {
    Writer::request(version, 1, "fuzz", request).pieces[1..].concat()
}

struct Calls(Vec<Call>);

impl Visitor for Calls {
    fn visit<R: Request + Default>(&mut self) {
        self.0.push(Call {
            api: R::API,
            recode: |reader| Some(encode(reader.version(), &reader.request::<R>().ok()?)),
            seed: |version| encode(version, &R::default()),
        });
    }
}

static CALLS: LazyLock<Vec<Call>> = LazyLock::new(|| {
    let mut calls = Calls(Vec::new());
    messages::visit_all(&mut calls);
    calls.0
});

fn recode(data: &[u8]) -> Option<Vec<u8>> {
    let (header, reader) = Reader::header(Bytes::copy_from_slice(data)).ok()?;
    let call =
        CALLS.iter().find(|it| it.api.key == header.key && it.api.versions.contains(&header.version))?;
    (call.recode)(reader)
}

/// Checks that a second round trip (decode, then encode) gives the same bytes as the first. These bytes may
/// differ from the input, because unknown fields are dropped and invalid UTF-8 is replaced.
pub fn run(data: &[u8]) {
    match data {
        [CLASSIC, rest @ ..] => _ = (classic::Metadata::parse(rest), classic::parse_assignment(rest)),
        [PATTERN, rest @ ..] => {
            let expression = String::from_utf8_lossy(rest);
            if let (Ok(pattern), Ok(matches)) =
                (Pattern::new(&expression), match_all(&expression, ["a.1"].into_iter()))
            {
                assert_eq!(matches, [pattern.is_match("a.1")]);
            }
        }
        _ => {}
    }
    if let Some(encoded) = recode(data) {
        assert_eq!(recode(&encoded), Some(encoded));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::from_iter(CALLS.iter().flat_map(|call| call.api.versions.clone().map(call.seed)));
    assert!(seeds.iter().all(|seed| recode(seed).as_ref() == Some(seed)));
    let owned = [("t".into(), vec![1])].into();
    let metadata = classic::Metadata { names: ["t".into()].into(), owned, rack: None };
    seeds.push([&[CLASSIC][..], &metadata.encode()].concat());
    seeds.push([&[CLASSIC][..], &classic::encode_assignment(&metadata.owned)].concat());
    seeds.push([&[PATTERN][..], br"\Qa.\E(\d|b)*"].concat());
    seeds
}
