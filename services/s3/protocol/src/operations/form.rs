//! PostObject: the upload of an object by an HTML form.

use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, Uri};
use quick_xml::escape::partial_escape;
use s3s::{Body, S3Result};
use time::OffsetDateTime;

use super::{Call, Operations};
use crate::access::Circumstances;
use crate::error::add_details_of_object;
use crate::exchange::Exchange;
use crate::request::{Fields, Form};
use crate::text::{DECLARATION, header, percent_encode, set_header};

impl Operations {
    pub async fn post_object(
        &self,
        request: Parts,
        exchange: &Exchange,
        body: Body,
    ) -> S3Result<Response<Body>> {
        let Parts { headers, mut extensions, .. } = request;
        let bucket = &exchange.target.bucket;
        let form = Form::read(header(&headers, "content-type").unwrap_or_default(), body).await?;
        let key = form.fields.key()?.to_owned();
        exchange.served().key.clone_from(&key);
        let credentials = form.fields.authenticate(&self.gate).await?;
        exchange.served().access_key = credentials.as_ref().map(|it| it.access_key.clone());
        let sizes = form.fields.check_policy(bucket, OffsetDateTime::now_utc().unix_timestamp())?;
        let headers = form.fields.headers(headers)?;
        if let Some(circumstances) = extensions.get_mut::<Circumstances>() {
            circumstances.set_form(&headers);
        }
        self.admit(credentials.as_ref(), &mut extensions).await?;

        let (fields, file) = form.into_file(sizes);
        let call = Call { gate: &self.gate, credentials, headers, extensions, trailers: None };
        let stored = call.store(bucket, &key, &call.headers, None, file).await;
        let stored = stored.map_err(|error| add_details_of_object(error, &key, &call.headers))?;
        let mut response = answer(&fields, [&call.object_url(bucket, &key), bucket, &key, &stored.etag]);
        response.headers_mut().extend(stored.headers);
        Ok(response)
    }
}

/// Returns the kind of answer that the form asks for. As in S3, an invalid choice results in the status 204.
fn answer(fields: &Fields, object @ [url, bucket, key, etag]: [&str; 4]) -> Response<Body> {
    let mut response = Response::<Body>::default();
    set_header(response.headers_mut(), "location", url);
    let query =
        format!("bucket={bucket}&key={}&etag=%22{etag}%22", percent_encode(key.into()).replace('/', "%2F"));
    let page =
        ["success_action_redirect", "redirect"].iter().find_map(|name| with_query(fields.get(name)?, &query));
    *response.status_mut() = match (page, fields.get("success_action_status")) {
        (Some(page), _) => {
            response.headers_mut().insert("location", page);
            StatusCode::SEE_OTHER
        }
        (None, Some("201")) => {
            let [url, bucket, key, etag] = object.map(partial_escape);
            set_header(response.headers_mut(), "content-type", "application/xml");
            *response.body_mut() = Body::from(format!(
                "{DECLARATION}<PostResponse><Location>{url}</Location><Bucket>{bucket}</Bucket>\
                 <Key>{key}</Key><ETag>\"{etag}\"</ETag></PostResponse>"
            ));
            StatusCode::CREATED
        }
        (None, Some("200")) => StatusCode::OK,
        (None, _) => StatusCode::NO_CONTENT,
    };
    response
}

/// Adds parameters to an absolute URL. Returns `None` if `url` is not one.
fn with_query(url: &str, query: &str) -> Option<HeaderValue> {
    const ESCAPED: &percent_encoding::AsciiSet =
        &percent_encoding::CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
    let url = percent_encoding::utf8_percent_encode(url, ESCAPED).to_string();
    let (page, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
    page.parse::<Uri>().ok()?.scheme()?;
    format!("{page}{}{query}{fragment}", if page.contains('?') { '&' } else { '?' }).try_into().ok()
}
