//! Encodes gRPC messages, with their prefix. The bytes are exactly those that `prost` writes.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, int64, message};
use quorate_api::proto::etcdserverpb::{RangeResponse, WatchResponse};
use quorate_budget::{Account, Charge};

use crate::Rope;

/// The size of a gRPC message's prefix: one byte for the compression flag, and four for the length.
const PREFIX_BYTES: usize = 5;

/// A value is shared instead of copied only if it has at least this size, and if such values add up to at
/// least `MIN_SHARED_BYTES` in the answer. Below these sizes, copying is cheaper.
const MIN_SHARED_VALUE_BYTES: usize = 512;
const MIN_SHARED_BYTES: usize = 16 << 10;

/// The size of the buffers from which the heads of watch messages are cut. A *head* is the part that is
/// written anew for each watcher: the gRPC prefix, the header and the watch id.
const HEADS_BYTES: usize = 1000;

// Field numbers in `rpc.proto` and `kv.proto`.
const HEADER: u32 = 1;
const WATCH_ID: u32 = 2;
const KVS: u32 = 2;
const VALUE: u32 = 5;
const LEASE: u32 = 6;

/// Encodes a message, preceded by its gRPC prefix, into one contiguous buffer.
pub fn whole(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut out = Vec::with_capacity(PREFIX_BYTES + length);
    put_prefix(length, &mut out);
    message.encode_raw(&mut out);
    out.into()
}

/// Encodes the response to a `Range` request without copying its large values.
pub fn range(mut response: RangeResponse) -> Rope {
    let lengths = response.kvs.iter().map(|kv| kv.value.len());
    let shared_bytes: usize = lengths.filter(|&length| length >= MIN_SHARED_VALUE_BYTES).sum();
    if shared_bytes < MIN_SHARED_BYTES {
        return whole(&response).into();
    }
    let length = response.encoded_len();
    // Large values are not copied into `out`. `values` lists each with the position at which it belongs.
    let mut out = Vec::with_capacity(PREFIX_BYTES + length - shared_bytes);
    let mut values = Vec::with_capacity(response.kvs.len());
    put_prefix(length, &mut out);
    if let Some(header) = response.header.take() {
        message::encode(HEADER, &header, &mut out);
    }
    for mut kv in std::mem::take(&mut response.kvs) {
        put_length(KVS, kv.encoded_len(), &mut out);
        if kv.value.len() < MIN_SHARED_VALUE_BYTES {
            kv.encode_raw(&mut out);
            continue;
        }
        // Protobuf omits fields with default values. So once the value and the lease are taken out, `kv`
        // encodes to just the fields that precede the value.
        let value = std::mem::take(&mut kv.value);
        let lease = std::mem::take(&mut kv.lease);
        kv.encode_raw(&mut out);
        put_length(VALUE, value.len(), &mut out);
        values.push((out.len(), value));
        put_number(LEASE, lease, &mut out);
    }
    response.encode_raw(&mut out);
    Rope::spliced(out.into(), values)
}

/// An encoded watch response that can be sent with any watch id.
pub struct SharedResponse {
    /// The encoded message: the gRPC prefix, the response header, `watch_id`, and then the other fields.
    bytes: Bytes,
    header_end: usize,
    watch_id: i64,
    _charge: Option<Charge>,
}

impl SharedResponse {
    pub fn new(response: &WatchResponse) -> Self {
        let header_bytes = response.header.as_ref().map_or(0, |header| message::encoded_len(HEADER, header));
        let header_end = PREFIX_BYTES + header_bytes;
        SharedResponse { bytes: whole(response), header_end, watch_id: response.watch_id, _charge: None }
    }

    pub(crate) fn charged_to(self, account: Option<&Account>) -> Self {
        SharedResponse { _charge: account.map(|it| it.charge(size_of::<Self>() + self.size())), ..self }
    }

    /// Returns the size in bytes, which differs slightly with the watch id.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the message with this watch id. If the id differs from the encoded one, the message comes as a
    /// new head and the shared remainder, if any. The head is cut from `heads`, an empty buffer that the
    /// caller reuses.
    pub fn pieces(&self, watch_id: i64, heads: &mut BytesMut) -> (Bytes, Option<Bytes>) {
        if watch_id == self.watch_id {
            return (self.bytes.clone(), None);
        }
        let tail = self.bytes.slice(self.header_end + watch_id_bytes(self.watch_id)..);
        let head_bytes = self.header_end + watch_id_bytes(watch_id);
        if heads.capacity() < head_bytes {
            *heads = BytesMut::with_capacity(HEADS_BYTES);
        }
        put_prefix(head_bytes - PREFIX_BYTES + tail.len(), heads);
        heads.extend_from_slice(&self.bytes[PREFIX_BYTES..self.header_end]);
        put_number(WATCH_ID, watch_id, heads);
        (heads.split().freeze(), Some(tail).filter(|tail| !tail.is_empty()))
    }

    pub fn decode(&self, watch_id: i64) -> WatchResponse {
        let response = WatchResponse::decode(self.bytes.slice(PREFIX_BYTES..)).expect("`new` has encoded it");
        WatchResponse { watch_id, ..response }
    }
}

fn watch_id_bytes(watch_id: i64) -> usize {
    if watch_id == 0 { 0 } else { int64::encoded_len(WATCH_ID, &watch_id) }
}

fn put_prefix(length: usize, out: &mut impl BufMut) {
    out.put_u8(0);
    out.put_u32(length as u32);
}

fn put_length(field: u32, length: usize, out: &mut impl BufMut) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

fn put_number(field: u32, number: i64, out: &mut impl BufMut) {
    if number != 0 {
        int64::encode(field, &number, out);
    }
}
