//! The wire format against bytes that are written out here, and against damaged input.

use bytes::BytesMut;
use quorate_amqp_wire::method::{BasicNack, QueueDeclare};
use quorate_amqp_wire::{
    Exception, Frame, MAX_DEPTH, Method, Properties, ReplyCode, ShortString, Table, Value, frame,
};
use quorate_protocol::Random;
use quorate_protocol::codec::{Reader, Writer};

/// A table with a field of every type.
const FIELDS: &[u8] = b"\x01at\x01\x01bb\xff\x01cB\xff\x01ds\xff\xfe\x01eu\xff\xfe\x01fI\xff\xff\xff\xfd\x01gi\xff\xff\xff\xfd\
    \x01hl\0\0\0\0\0\0\0\x04\x01if\x3f\xc0\0\0\x01jd\x40\x04\0\0\0\0\0\0\x01kD\x02\0\0\0\x07\x01lS\0\0\0\x01\xff\
    \x01mx\0\0\0\0\x01nT\0\0\0\0\0\0\0\x09\x01oA\0\0\0\x03Vb\x01\x01pF\0\0\0\x03\x01qV\x01aV";

fn take(bytes: &[u8]) -> Result<Option<(u16, Frame)>, Exception> {
    frame::take(&mut BytesMut::from(bytes), 4096)
}

#[test]
fn a_table_keeps_the_types_the_order_and_the_duplicates_of_its_fields() {
    let table = Table::decode(FIELDS).unwrap();
    let expected = "{a: Bool(true), b: I8(-1), c: U8(255), d: I16(-2), e: U16(65534), f: I32(-3), g: U32(4294967293), \
        h: I64(4), i: F32(1.5), j: F64(2.5), k: Decimal { scale: 2, digits: 7 }, l: String([255]), m: Bytes([]), \
        n: Timestamp(9), o: Array([Void, I8(1)]), p: Table({q: Void}), a: Void}";
    assert_eq!(format!("{table:?}"), expected);
    assert_eq!(table.fields().collect::<Table>().as_bytes(), FIELDS);
    assert_eq!(
        Table::decode(b"\x01aL\xff\xff\xff\xff\xff\xff\xff\xff").unwrap().get("a"),
        Some(Value::I64(-1))
    );
}

#[test]
fn nesting_is_bounded() {
    let nest = |inner: Table, _| [("", Value::Table(inner.fields()))].into_iter().collect();
    let decodes = |depth| Table::decode((1..depth).fold(Table::default(), nest).as_bytes()).is_ok();
    assert!(decodes(MAX_DEPTH) && !decodes(MAX_DEPTH + 1) && !decodes(2_000));
}

#[test]
fn consecutive_bits_share_a_byte() {
    let declare = QueueDeclare {
        queue: ShortString::truncated("q"),
        durable: true,
        no_wait: true,
        ..Default::default()
    };
    let nack = BasicNack { delivery_tag: 7, multiple: false, requeue: true };
    let cases: [(Method, &[u8]); 2] = [
        (declare.into(), b"\x01\0\x05\0\0\0\x0d\0\x32\0\x0a\0\0\x01q\x12\0\0\0\0\xce"),
        (nack.into(), b"\x01\0\x05\0\0\0\x0d\0\x3c\0\x78\0\0\0\0\0\0\0\x07\x02\xce"),
    ];
    for (method, bytes) in cases {
        let mut out = Vec::new();
        frame::put_method(&mut out, 5, &method);
        assert_eq!((&out[..], take(bytes)), (bytes, Ok(Some((5, Frame::Method(method))))));
    }
}

#[test]
fn every_method_is_read_back_whole_and_only_whole() {
    for method in Method::all() {
        let mut payload = Vec::new();
        method.encode(&mut payload);
        assert_eq!(Method::decode(&payload), Ok(method.clone()));
        assert!((0..payload.len()).all(|len| Method::decode(&payload[..len]).is_err()));
        assert!(Method::decode(&[&payload[..], &[0]].concat()).is_err());
        assert_eq!(Reader::whole(Writer::whole(&method)), Ok(method));
    }
}

#[test]
fn headers_are_replaced_between_the_other_properties() {
    let bytes = |headers: &[u8], flags| {
        [&[flags, 0x50, 1, b'c'], headers, b"\x02\x01\xff\0\0\0\0\0\0\0\x09\x01u"].concat()
    };
    let properties = Properties::decode(bytes(b"", 0x94).into()).unwrap();
    assert_eq!((properties.user_id(), properties.reply_to()), (Some(&b"u"[..]), None));
    let headers: Table = [("h", Value::Void)].into_iter().collect();
    let changed = properties.with_headers(&headers);
    assert_eq!((changed.as_bytes().to_vec(), changed.headers()), (bytes(b"\0\0\0\x03\x01hV", 0xb4), headers));
}

#[test]
fn the_expiration_is_removed_and_the_reply_address_replaced() {
    let properties = Properties::decode(b"\x0b\x80\x07\x01r\x0260\x01i"[..].into()).unwrap();
    assert_eq!((properties.priority(), properties.expiration()), (Some(7), Some(&b"60"[..])));
    let changed = properties.without_expiration().with_reply_to(&ShortString::truncated("to"));
    assert_eq!(&changed.as_bytes()[..], b"\x0a\x80\x07\x02to\x01i");
}

#[test]
fn bodies_are_split_to_fit_and_an_empty_one_has_no_frame() {
    for (len, frames) in [(0, 1), (4_088, 2), (4_089, 3)] {
        let mut out = Vec::new();
        frame::put_content(&mut out, 1, &Properties::default(), &vec![0; len], 4096);
        let mut input = BytesMut::from(&out[..]);
        assert_eq!(std::iter::from_fn(|| frame::take(&mut input, 4_088).unwrap()).count(), frames);
    }
}

#[test]
fn a_frame_that_is_too_large_is_refused_before_it_has_arrived() {
    assert_eq!(take(b"\x03\0\x01\0\0\x10\0"), Ok(None));
    assert_eq!(take(b"\x03\0\x01\0\0\x10\x01").unwrap_err().code, ReplyCode::FrameError);
}

#[test]
fn a_long_text_is_cut_between_characters() {
    let exception = Exception::new(ReplyCode::NotFound, format_args!("x{}", "é".repeat(200)));
    assert!(exception.text.len() == 254 && exception.text.ends_with("é..."));
    assert_eq!(Reader::whole(Writer::whole(&exception)), Ok(exception));
}

#[test]
fn damaged_frames_never_panic() {
    let table = Table::decode(FIELDS).unwrap();
    let mut frames = [Vec::new(), Vec::new()];
    frame::put_header(&mut frames[0], 1, 0, &Properties::default().with_headers(&table));
    frame::put_method(&mut frames[1], 1, &QueueDeclare { arguments: table, ..Default::default() }.into());
    let mut random = Random::new(1);
    let mut refused = 0;
    for mut bytes in frames.iter().cycle().take(20_000).cloned() {
        for _ in 0..random.between(1, 3) {
            let at = random.below(bytes.len() as u64) as usize;
            bytes[at] = random.next_u64() as u8;
        }
        match take(&bytes) {
            Ok(frame) => drop(format!("{frame:?}")),
            Err(_) => refused += 1,
        }
    }
    assert!((5_000..19_000).contains(&refused), "{refused}");
}
