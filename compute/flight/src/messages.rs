//! What the server and a worker send each other.
//!
//! The server writes one [`Query`] to the worker's standard input, and closes that to cancel it. The worker
//! writes [`Reply`]s to its standard output. Each message follows its length in four bytes.

use arrow_flight::FlightData;
use prost::Message;

/// The limit for the parameters of a query, both as they are sent and decoded.
pub const MAX_PARAMETER_BYTES: usize = 1 << 20;
pub const LONG_PARAMETERS: &str = "the parameters of a query may have 1 MiB";

/// The limit for a [`Reply`], which the server holds in memory. Only a single row makes one that long.
pub const MAX_REPLY_BYTES: usize = 64 << 20;

/// A query with its parameters. It is also the handle of a prepared statement, and the content of a ticket.
#[derive(Clone, Message)]
pub struct Query {
    #[prost(string, tag = "1")]
    pub text: String,
    /// The messages in which the client has sent one row. Only a worker decodes them, because Arrow allocates
    /// whatever a compressed buffer claims to need.
    #[prost(message, repeated, tag = "2")]
    pub parameters: Vec<FlightData>,
    /// Asks for two schemas, of the answer and of the parameters, in place of the answer.
    #[prost(bool, tag = "3")]
    pub is_prepared_only: bool,
}

/// A part of an answer, or the error that ends it.
#[derive(Clone, Message)]
pub struct Reply {
    #[prost(message, optional, tag = "1")]
    pub data: Option<FlightData>,
    #[prost(string, tag = "2")]
    pub error: String,
}

pub fn framed(message: &impl Message) -> Vec<u8> {
    let mut frame = (message.encoded_len() as u32).to_be_bytes().to_vec();
    // A vector has room for any message.
    let _ = message.encode(&mut frame);
    frame
}
