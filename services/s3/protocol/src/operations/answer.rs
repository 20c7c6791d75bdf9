//! Builds the answers of the operations that this crate routes itself, instead of leaving them to `s3s`.

use s3s::xml::Serialize;
use s3s::{Body, S3Response, S3Result};

pub use crate::text::DECLARATION;
use crate::text::{set_header, to_xml};

pub fn no_content() -> S3Response<Body> {
    S3Response::with_status(Body::empty(), http::StatusCode::NO_CONTENT)
}

pub fn answer(document: &impl Serialize) -> S3Result<S3Response<Body>> {
    let mut response = S3Response::new(Body::from([DECLARATION.as_bytes(), &to_xml(document)?].concat()));
    set_header(&mut response.headers, "content-type", "application/xml");
    Ok(response)
}

pub fn with_header(
    mut response: S3Response<Body>,
    name: &'static str,
    value: Option<String>,
) -> S3Response<Body> {
    if let Some(value) = value {
        set_header(&mut response.headers, name, value);
    }
    response
}
