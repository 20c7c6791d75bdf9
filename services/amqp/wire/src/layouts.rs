//! The layouts of AMQP's types in log entries and in the store. They wrap the wire format, which never
//! changes.

use alloc::vec::Vec;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};

use crate::{Exception, Method, MethodId, Properties, ReplyCode, ShortString, Table};

impl Encode for ShortString {
    fn encode(&self, out: &mut Writer) {
        out.slice(self.as_bytes());
    }
}

impl Decode for ShortString {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        str::from_utf8(&input.bytes()?).ok().and_then(ShortString::new).ok_or(Malformed("AMQP: short string"))
    }
}

impl Encode for Table {
    fn encode(&self, out: &mut Writer) {
        out.bytes(self.as_bytes());
    }
}

impl Decode for Table {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Table::decode(&input.bytes()?).map_err(|_| Malformed("AMQP: table"))
    }
}

impl Encode for Properties {
    fn encode(&self, out: &mut Writer) {
        out.bytes(self.as_bytes());
    }
}

impl Decode for Properties {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Properties::decode(input.bytes()?).map_err(|_| Malformed("AMQP: properties"))
    }
}

impl Encode for Method {
    fn encode(&self, out: &mut Writer) {
        let mut payload = Vec::new();
        Method::encode(self, &mut payload);
        out.slice(&payload);
    }
}

impl Decode for Method {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Method::decode(&input.bytes()?).map_err(|_| Malformed("AMQP: method"))
    }
}

/// An exception is stored as the method that reports it.
impl Encode for Exception {
    fn encode(&self, out: &mut Writer) {
        Encode::encode(&self.clone().channel_close(), out);
    }
}

impl Decode for Exception {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        const MALFORMED: Malformed = Malformed("AMQP: exception");
        let Method::ChannelClose(close) = Decode::decode(input)? else { return Err(MALFORMED) };
        let code = ReplyCode::from_number(close.reply_code).ok_or(MALFORMED)?;
        Ok(Exception { code, text: close.reply_text, method: MethodId(close.class_id, close.method_id) })
    }
}
