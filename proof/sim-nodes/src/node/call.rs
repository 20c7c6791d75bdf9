//! The messages between two members that concern objects, blocks or topics.

use quorate_files::{Error, Request, Response};
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_streams as streams;

/// A request or its reply, with a number that is unique in the whole run.
pub enum Call {
    Request(u64, Request),
    Reply(u64, Result<Response, Error>),
    ShardRequest(u64, streams::Request),
    ShardReply(u64, Result<streams::Response, streams::Error>),
}

impl Encode for Call {
    fn encode(&self, out: &mut Writer) {
        let (tag, number, body) = match self {
            Call::Request(number, request) => (0, number, Writer::whole(request)),
            Call::Reply(number, Ok(response)) => (1, number, Writer::whole(response)),
            Call::Reply(number, Err(error)) => (2, number, Writer::whole(error)),
            Call::ShardRequest(number, request) => (3, number, Writer::whole(request)),
            Call::ShardReply(number, Ok(response)) => (4, number, Writer::whole(response)),
            Call::ShardReply(number, Err(error)) => (5, number, Writer::whole(error)),
        };
        out.u8(tag);
        out.u64(*number);
        body.encode(out);
    }
}

impl Decode for Call {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let tag = input.u8()?;
        let number = input.u64()?;
        let body = Decode::decode(input)?;
        match tag {
            0 => Ok(Call::Request(number, Reader::whole(body)?)),
            1 => Ok(Call::Reply(number, Ok(Reader::whole(body)?))),
            2 => Ok(Call::Reply(number, Err(Reader::whole(body)?))),
            3 => Ok(Call::ShardRequest(number, Reader::whole(body)?)),
            4 => Ok(Call::ShardReply(number, Ok(Reader::whole(body)?))),
            5 => Ok(Call::ShardReply(number, Err(Reader::whole(body)?))),
            _ => Err(Malformed("an unknown kind of call")),
        }
    }
}
