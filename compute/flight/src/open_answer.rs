//! Tracks an answer until HTTP/2 has sent or dropped its last byte, which can be long after its stream ends.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use http::Response;
use http_body_util::BodyExt;
use prost::bytes::Bytes;
use tonic::body::Body;

/// A response has it as an extension.
#[derive(Default)]
pub struct OpenAnswer {
    /// The bytes that may have been unread when its query ended, and that time.
    pub unread: OnceLock<(usize, Instant)>,
}

struct Part {
    data: Bytes,
    _answer: Arc<OpenAnswer>,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Lets a response's body, and each of its frames, own its [`OpenAnswer`].
pub fn attach(mut response: Response<Body>) -> Response<Body> {
    let Some(answer) = response.extensions_mut().remove::<Arc<OpenAnswer>>() else { return response };
    let owned = move |data| Bytes::from_owner(Part { data, _answer: answer.clone() });
    response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&owned))))
}
