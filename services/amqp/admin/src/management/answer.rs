//! The answers of the management API. Errors have RabbitMQ's form.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use quorate_api::ApiError;
use quorate_budget::{Account, Charge};
use serde_json::{Value as Json, json};

/// An answer may always have this size, whatever the others hold.
const GUARANTEED_BYTES: usize = 64 << 10;

const HEADERS: [(header::HeaderName, &str); 3] = [
    (header::CONTENT_TYPE, "application/json"),
    (header::CACHE_CONTROL, "no-store"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
];

/// The text of a successful answer. It counts against the member's memory until it has been written.
pub struct Answer {
    text: String,
    charge: Charge,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    BadRequest(String),
    PageOutOfRange(String),
    NotAuthorized,
    NotFound,
    UnknownPath,
    ReadOnly,
    AboveQuota(&'static str),
    Unavailable(String),
}

impl Answer {
    pub fn new(of_all_answers: &Account) -> Answer {
        Answer { text: String::new(), charge: of_all_answers.child(GUARANTEED_BYTES).charge(0) }
    }

    pub fn push(&mut self, text: &str) -> Result<(), Refusal> {
        if !self.charge.try_grow(text.len()) {
            let why = "the member lacks the memory for so long an answer: ask with `page` and `page_size`";
            return Err(Refusal::Unavailable(why.into()));
        }
        self.text.push_str(text);
        Ok(())
    }

    pub fn push_json(&mut self, value: &Json) -> Result<(), Refusal> {
        self.push(&value.to_string())
    }

    pub fn finish(mut self) -> Response {
        self.text.shrink_to_fit();
        (HEADERS, Bytes::from_owner(self)).into_response()
    }
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Refusal::Unavailable(error.text().into())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let (status, error, reason) = match &self {
            Refusal::BadRequest(why) => (StatusCode::BAD_REQUEST, "bad_request", why.as_str()),
            Refusal::PageOutOfRange(why) => (StatusCode::BAD_REQUEST, "page_out_of_range", why.as_str()),
            Refusal::NotAuthorized => (StatusCode::UNAUTHORIZED, "not_authorized", "Not_Authorized"),
            Refusal::NotFound => (StatusCode::NOT_FOUND, "Object Not Found", "Not Found"),
            Refusal::UnknownPath => {
                (StatusCode::NOT_FOUND, "Object Not Found", "only /api/overview and /api/queues are served")
            }
            Refusal::ReadOnly => {
                (StatusCode::METHOD_NOT_ALLOWED, "read_only", "use AMQP or `quorate queue` to change queues")
            }
            Refusal::AboveQuota(why) => (StatusCode::TOO_MANY_REQUESTS, "too_many_requests", *why),
            Refusal::Unavailable(why) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable", why.as_str()),
        };
        let mut response =
            (status, HEADERS, json!({ "error": error, "reason": reason }).to_string()).into_response();
        let further = match self {
            Refusal::NotAuthorized => Some((header::WWW_AUTHENTICATE, r#"Basic realm="Quorate""#)),
            Refusal::ReadOnly => Some((header::ALLOW, "GET, HEAD")),
            _ => None,
        };
        response.headers_mut().extend(further.map(|(name, value)| (name, HeaderValue::from_static(value))));
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unread_answer_holds_its_memory_and_leaves_room_for_short_ones() {
        let account = Account::root(1 << 20);
        let fill = || {
            let mut answer = Answer::new(&account);
            let pieces = (0..2_000).take_while(|_| answer.push(&"x".repeat(1 << 10)).is_ok()).count();
            (pieces, answer.finish())
        };
        let unread = Vec::from_iter((0..20).map(|_| fill()));
        assert!((256..1_024).contains(&unread[0].0), "{}", unread[0].0);
        assert_eq!(unread[19].0 << 10, GUARANTEED_BYTES);
        drop(unread);
        assert_eq!(account.used(), 0);
    }
}
