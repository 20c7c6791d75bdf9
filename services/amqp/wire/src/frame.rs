//! Frames (specification §4.2.3): a type, a channel, a size, the payload, and an end marker.
//!
//! A message travels as a method frame, a header frame, and as many body frames as its body needs. An empty
//! body has none.

use alloc::vec::Vec;

use bytes::{Buf, Bytes, BytesMut};

use crate::exception::{Exception, ReplyCode};
use crate::field::{Field, Reader, SyntaxError, Writer};
use crate::method::{BASIC_CLASS, Method, MethodError, MethodId};
use crate::properties::Properties;

/// The first bytes that a client sends.
pub const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\0\0\x09\x01";

/// The bytes of a frame that are not its payload.
pub const OVERHEAD_BYTES: usize = PREFIX_BYTES + 1;

const PREFIX_BYTES: usize = 7;
const END: u8 = 0xce;

const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
const HEARTBEAT: u8 = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    Method(Method),
    Header { body_bytes: u64, properties: Properties },
    Body(Bytes),
    Heartbeat,
}

/// Takes the next frame from `input`, and returns it with its channel. Returns `None` if it is incomplete.
///
/// Like RabbitMQ, this applies `frame_max` to the payload, since some clients forget the overhead.
///
/// # Errors
/// Fails if the frame is malformed, or too large. The latter shows before its payload has arrived. The input
/// cannot be read any further afterwards.
pub fn take(input: &mut BytesMut, frame_max: u32) -> Result<Option<(u16, Frame)>, Exception> {
    let Some(&[kind, channel_0, channel_1, ref size @ ..]) = input.first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    let channel = u16::from_be_bytes([channel_0, channel_1]);
    let size = u32::from_be_bytes(*size);
    let malformed = |why| Exception::new(ReplyCode::FrameError, format_args!("type {kind}: {why}"));
    if !matches!(kind, METHOD | HEADER | BODY | HEARTBEAT) {
        return Err(malformed(format_args!("unknown frame type")));
    }
    if size > frame_max {
        let why = format_args!("type {kind}: frame_too_large, {size} bytes with a frame_max of {frame_max}");
        return Err(Exception::new(ReplyCode::FrameError, why));
    }
    match input.get(PREFIX_BYTES + size as usize) {
        None => return Ok(None),
        Some(&END) => {}
        Some(_) => return Err(malformed(format_args!("invalid frame end marker"))),
    }
    input.advance(PREFIX_BYTES);
    let payload = input.split_to(size as usize).freeze();
    input.advance(1);
    let frame = match kind {
        METHOD => Frame::Method(Method::decode(&payload).map_err(method_exception)?),
        HEADER => header(&payload)?,
        BODY => Frame::Body(payload),
        _ => Frame::Heartbeat,
    };
    Ok(Some((channel, frame)))
}

fn method_exception(error: MethodError) -> Exception {
    match error {
        MethodError::Unknown(MethodId(class, method)) => {
            Exception::new(ReplyCode::FrameError, format_args!("unknown method {method} of class {class}"))
        }
        MethodError::Malformed(id, why) => Exception::new(ReplyCode::FrameError, why).caused_by(id),
    }
}

fn header(payload: &[u8]) -> Result<Frame, Exception> {
    let read = |input: &mut Reader| -> Result<(u16, Frame), SyntaxError> {
        let class = u16::read(input)?;
        let _weight = u16::read(input)?;
        let body_bytes = u64::read(input)?;
        let properties = Properties::decode(Bytes::copy_from_slice(input.rest()))?;
        Ok((class, Frame::Header { body_bytes, properties }))
    };
    match read(&mut Reader::new(payload)) {
        Ok((BASIC_CLASS, frame)) => Ok(frame),
        Ok((class, _)) => Err(Exception::new(
            ReplyCode::UnexpectedFrame,
            format_args!("expected content header for class 60, got one for class {class} instead"),
        )),
        Err(why) => Err(Exception::new(ReplyCode::FrameError, format_args!("content header: {why}"))),
    }
}

pub fn put_method(out: &mut Vec<u8>, channel: u16, method: &Method) {
    put(out, METHOD, channel, |out| method.encode(out));
}

pub fn put_heartbeat(out: &mut Vec<u8>) {
    put(out, HEARTBEAT, 0, |_| {});
}

pub fn put_header(out: &mut Vec<u8>, channel: u16, body_bytes: u64, properties: &Properties) {
    put(out, HEADER, channel, |out| {
        let mut out = Writer::new(out);
        BASIC_CLASS.write(&mut out);
        0_u16.write(&mut out);
        body_bytes.write(&mut out);
        out.put(properties.as_bytes());
    });
}

pub fn put_body(out: &mut Vec<u8>, channel: u16, piece: &[u8]) {
    put(out, BODY, channel, |out| out.extend_from_slice(piece));
}

/// Appends the header and the body frames of a message. The protocol cannot split a header, so that frame may
/// exceed `frame_max`.
///
/// # Panics
/// Panics if `frame_max` leaves no room for a payload.
pub fn put_content(out: &mut Vec<u8>, channel: u16, properties: &Properties, body: &[u8], frame_max: u32) {
    put_header(out, channel, body.len() as u64, properties);
    body.chunks(frame_max as usize - OVERHEAD_BYTES).for_each(|piece| put_body(out, channel, piece));
}

fn put(out: &mut Vec<u8>, kind: u8, channel: u16, put_payload: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    out.extend_from_slice(&channel.to_be_bytes());
    out.extend_from_slice(&[0; 4]);
    let start = out.len();
    put_payload(out);
    let size = u32::try_from(out.len() - start).expect("a frame is shorter than 4 GiB");
    out[start - 4..start].copy_from_slice(&size.to_be_bytes());
    out.push(END);
}
