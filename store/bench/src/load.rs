//! The load tool's requests. One message is encoded in advance, and its key is overwritten in place for every
//! call.
//!
//! Keys are `PREFIX/bench-` and a decimal number of fixed width with leading zeros, so that all requests of a
//! run have the same size, the keys form one contiguous range, and a person can look one up. The value is one
//! block of pseudorandom bytes for the whole run, as in etcd's own load tool: a single value cannot be
//! compressed.

use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, request_op};
use quorate_api::proto::quorate::{TransactionCommitRequest, TransactionPart};
use quorate_api::rpc::Rpc;

use super::args::Common;
use super::run::Workload;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum KeyOrder {
    /// Pick each key at random, with equal probability; keys can repeat
    Random,
    /// Use the keys in ascending order, and start again after the last key
    Sequential,
}

/// What stands between the prefix and a key's number. It tells these keys from a user's numbered ones.
const MARK: &str = "/bench-";

#[derive(Debug, Clone, Copy)]
pub(crate) struct KeySpace<'a> {
    prefix: &'a str,
    pub(crate) count: u64,
    pub(crate) width: usize,
}

impl<'a> KeySpace<'a> {
    /// Creates the set of `count` keys that a benchmark uses. Returns `None` if the largest key does not fit
    /// into `width` digits.
    pub(crate) fn new(prefix: &'a str, count: u64, width: usize) -> Option<KeySpace<'a>> {
        let digits = count.checked_sub(1)?.to_string().len();
        (digits <= width).then_some(KeySpace { prefix, count, width })
    }

    /// Returns true if some run with this prefix would use the key.
    pub(crate) fn is_key(prefix: &str, key: &[u8]) -> bool {
        let number = key.strip_prefix(prefix.as_bytes()).and_then(|rest| rest.strip_prefix(MARK.as_bytes()));
        number.is_some_and(|number| !number.is_empty() && number.iter().all(u8::is_ascii_digit))
    }

    pub(crate) fn key(&self, number: u64) -> Bytes {
        format!("{}{MARK}{number:0width$}", self.prefix, width = self.width).into()
    }

    /// Returns the half-open range that contains all keys.
    pub(crate) fn interval(&self) -> (Bytes, Bytes) {
        let mut end = self.key(self.count - 1).to_vec();
        end.push(0);
        (self.key(0), end.into())
    }
}

/// SplitMix64 (Steele, Lea and Flood, 2014), for keys and values.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a uniform number below `bound`, with a bias of at most `bound` in 2^64.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }
}

/// An encoded request that serves as a template: each call overwrites the key in it.
struct Request {
    path: &'static str,
    /// The message, framed for gRPC.
    bytes: Vec<u8>,
    /// Where in `bytes` the key's number occurs.
    numbers: Vec<Range<usize>>,
}

pub(crate) struct Load {
    /// The gRPC path of `request`. All calls go to this path, except those made with `other`.
    path: &'static str,
    request: Request,
    /// A second kind of request, and its share of the calls in percent.
    other: Option<(Request, u64)>,
    key_count: u64,
    order: KeyOrder,
    random: Random,
    next: u64,
}

impl Load {
    /// Creates a load of puts, each with a value of `value_bytes` bytes.
    pub(crate) fn put(keys: KeySpace, order: KeyOrder, value_bytes: usize, seed: u64) -> Load {
        Load::new(Request::put(keys, value_bytes, seed), keys, order, seed)
    }

    /// Creates a load of reads, each of a single key.
    pub(crate) fn range(keys: KeySpace, order: KeyOrder, serializable: bool, seed: u64) -> Load {
        Load::new(Request::range(keys, serializable), keys, order, seed)
    }

    /// Creates transactions that put the same key in each of these keyspaces.
    pub(super) fn transaction(
        keys: KeySpace,
        common: &Common,
        keyspaces: &[String],
        outcome_only: bool,
        seed: u64,
    ) -> Load {
        let request = Request::transaction(keys, keyspaces, common.value_bytes, outcome_only, seed);
        Load::new(request, keys, common.keys, seed)
    }

    /// Creates a load in which `puts` percent of the calls are puts, and the rest are linearizable reads.
    pub(crate) fn mix(keys: KeySpace, order: KeyOrder, puts: u64, value_bytes: usize, seed: u64) -> Load {
        let other = Some((Request::put(keys, value_bytes, seed), puts));
        Load { other, ..Load::range(keys, order, false, seed) }
    }

    fn new(request: Request, keys: KeySpace, order: KeyOrder, seed: u64) -> Load {
        Load {
            path: request.path,
            request,
            other: None,
            key_count: keys.count,
            order,
            random: Random(seed),
            next: 0,
        }
    }

    /// Returns the next request, framed for gRPC. Also returns its gRPC path, or `None` if it has the usual
    /// [`path`](Self::path).
    pub(crate) fn next(&mut self) -> (&[u8], Option<&'static str>) {
        let number = match self.order {
            KeyOrder::Random => self.random.below(self.key_count),
            KeyOrder::Sequential => {
                let number = self.next;
                self.next = (number + 1) % self.key_count;
                number
            }
        };
        let (request, path) = match &mut self.other {
            Some((other, percent)) if self.random.below(100) < *percent => {
                let path = Some(other.path);
                (other, path)
            }
            _ => (&mut self.request, None),
        };
        for digits in &request.numbers {
            let mut rest = number;
            for digit in request.bytes[digits.clone()].iter_mut().rev() {
                *digit = b'0' + (rest % 10) as u8;
                rest /= 10;
            }
        }
        (&request.bytes, path)
    }
}

impl Workload for Load {
    fn path(&self) -> &'static str {
        self.path
    }

    fn request(&mut self, _client: u32, _due: Instant) -> (&'static str, &[u8]) {
        let usual = self.path;
        let (request, path) = self.next();
        (path.unwrap_or(usual), request)
    }
}

impl Request {
    fn put(keys: KeySpace, value_bytes: usize, seed: u64) -> Request {
        Request::new(put(keys, value_bytes, seed), keys)
    }

    fn range(keys: KeySpace, serializable: bool) -> Request {
        let message = RangeRequest { key: keys.key(0), serializable, ..RangeRequest::default() };
        Request::new(message, keys)
    }

    fn transaction(
        keys: KeySpace,
        keyspaces: &[String],
        value_bytes: usize,
        outcome_only: bool,
        seed: u64,
    ) -> Request {
        let put = request_op::Request::RequestPut(put(keys, value_bytes, seed));
        let part = |keyspace: &String| TransactionPart {
            keyspace: keyspace.clone(),
            success: vec![RequestOp { request: Some(put.clone()) }],
            ..TransactionPart::default()
        };
        let parts = keyspaces.iter().map(part).collect();
        let message = TransactionCommitRequest { parts, outcome_only, ..TransactionCommitRequest::default() };
        Request::new(message, keys)
    }

    /// Prepares a request. `message` has key number 0 as a placeholder wherever a key is to be filled in.
    fn new<Q: Rpc>(message: Q, keys: KeySpace) -> Request {
        let mut bytes = Vec::new();
        frame(&message, &mut bytes);
        let key = keys.key(0);
        let ends = (key.len()..=bytes.len()).filter(|end| bytes[..*end].ends_with(&key));
        let numbers = ends.map(|end| end - keys.width..end).collect();
        Request { path: Q::PATH, bytes, numbers }
    }
}

/// Replaces the contents of `out` with a message that is framed for gRPC.
pub(crate) fn frame(message: &impl prost::Message, out: &mut Vec<u8>) {
    out.clear();
    // gRPC's message prefix: a zero byte for "not compressed", and then the length.
    out.push(0);
    out.extend_from_slice(&(message.encoded_len() as u32).to_be_bytes());
    message.encode(out).expect("a vector grows as needed");
}

fn put(keys: KeySpace, value_bytes: usize, seed: u64) -> PutRequest {
    PutRequest { key: keys.key(0), value: value(value_bytes, seed), ..PutRequest::default() }
}

/// Returns a value that has no digits, so that it is not mistaken for a key.
pub(crate) fn value(value_bytes: usize, seed: u64) -> Bytes {
    let mut random = Random(seed ^ 0x0076_616c_7565);
    let mut value: Vec<u8> = Vec::with_capacity(value_bytes + 8);
    while value.len() < value_bytes {
        value.extend_from_slice(&(random.next() | 0x8080_8080_8080_8080).to_le_bytes());
    }
    value.truncate(value_bytes);
    value.into()
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    fn body(request: &[u8]) -> &[u8] {
        let len = u32::from_be_bytes(request[1..5].try_into().expect("four bytes")) as usize;
        assert_eq!((request[0], request.len()), (0, len + 5));
        &request[5..]
    }

    #[test]
    fn puts_decode_as_what_was_meant() {
        for width in [8, 200] {
            let keys = KeySpace::new("/p", 100, width).expect("keys");
            let mut load = Load::put(keys, KeyOrder::Sequential, 256, 1);
            for number in [0, 1, 2] {
                let put = PutRequest::decode(body(load.next().0)).expect("a put");
                assert_eq!((put.key, put.value.len(), put.lease), (keys.key(number), 256, 0));
            }
        }
    }

    #[test]
    fn a_transaction_has_its_key_in_every_keyspace() {
        let keys = KeySpace::new("/p", 100, 8).expect("keys");
        let request = Request::transaction(keys, &["a".into(), "b".into()], 256, true, 1);
        let mut load = Load::new(request, keys, KeyOrder::Sequential, 1);
        load.next();
        let message = TransactionCommitRequest::decode(body(load.next().0)).expect("a transaction");
        for part in message.parts {
            let Some(request_op::Request::RequestPut(put)) = &part.success[0].request else {
                panic!("{part:?}")
            };
            assert_eq!(put.key, keys.key(1));
        }
    }

    #[test]
    fn ranges_decode_and_random_keys_cover_the_space() {
        let keys = KeySpace::new("/p", 50, 8).expect("keys");
        let mut load = Load::range(keys, KeyOrder::Random, true, 1);
        let mut seen = std::collections::BTreeSet::new();
        for _ in 0..1000 {
            let range = RangeRequest::decode(body(load.next().0)).expect("a range");
            assert!(range.serializable && range.range_end.is_empty());
            seen.insert(range.key);
        }
        assert_eq!(seen.len(), 50);
        let (first, end) = keys.interval();
        assert!(seen.iter().all(|key| *key >= first && *key < end));
    }

    #[test]
    fn a_mix_has_the_puts_that_were_asked_for() {
        let keys = KeySpace::new("/p", 50, 8).expect("keys");
        let mut load = Load::mix(keys, KeyOrder::Random, 20, 16, 1);
        let mut puts = 0;
        for _ in 0..10_000 {
            match load.next() {
                (request, None) => drop(RangeRequest::decode(body(request)).expect("a range")),
                (request, Some(path)) => {
                    assert_eq!(path, "/etcdserverpb.KV/Put");
                    assert_eq!(PutRequest::decode(body(request)).expect("a put").value.len(), 16);
                    puts += 1;
                }
            }
        }
        assert!((1_800..2_200).contains(&puts), "{puts}");
    }

    #[test]
    fn sequential_keys_begin_again() {
        let keys = KeySpace::new("/p", 2, 1).expect("keys");
        let mut load = Load::range(keys, KeyOrder::Sequential, false, 1);
        let mut key = || RangeRequest::decode(body(load.next().0)).expect("a range").key;
        assert_eq!([key(), key(), key()], ["/p/bench-0", "/p/bench-1", "/p/bench-0"]);
    }

    #[test]
    fn a_space_that_does_not_fit_its_width() {
        assert!(KeySpace::new("/p", 100_000, 5).is_some());
        assert!(KeySpace::new("/p", 100_001, 5).is_none());
        assert!(KeySpace::new("/p", 0, 5).is_none());
    }
}
