//! What the server and a worker send each other.
//!
//! The server writes one [`Query`] to the worker's standard input, and closes that to cancel it. The worker
//! writes [`Reply`]s to its standard output. Each message follows its length in four bytes.

use arrow_flight::FlightData;
use prost::Message;

/// A query with its parameters. It is also the handle of a prepared statement, and the content of a ticket.
#[derive(Clone, Message)]
pub struct Query {
    #[prost(string, tag = "1")]
    pub text: String,
    /// Arrow's IPC stream of one row, or empty.
    #[prost(bytes = "vec", tag = "2")]
    pub parameters: Vec<u8>,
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
