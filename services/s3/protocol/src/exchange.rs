//! Follows one request from its arrival to the end of its answer, and then reports it to the observer.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, Response, StatusCode, Uri};
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use s3s::{Body, S3Error, S3ErrorCode, StdError};

use crate::error::{Detailed, add_details, to_document};
use crate::request::{Source, Target};
use crate::settings::{Connection, Observer, Served, Settings};
use crate::text::{DECLARATION, header, percent_decode, percent_encode, set_header};

/// The status that is logged if the client leaves before it gets an answer, as in nginx.
const CLIENT_LEFT: u16 = 499;

/// A request as it has arrived, and what is known about its outcome. Operations find it in the extensions.
pub struct Exchange {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
    /// The bucket, key and query that the request names. All are empty if its URL is not valid.
    pub target: Target,
    pub source: Source,
    host_id: String,
    served: Mutex<Served>,
    failure: Mutex<Option<S3Error>>,
}

impl Exchange {
    pub fn new(
        id: u64,
        request: &Parts,
        target: Target,
        connection: Connection,
        settings: &Settings,
    ) -> Self {
        let source = Source::new(connection, &request.headers, &settings.trusted_proxies);
        let served = Served {
            id: format!("{id:016X}"),
            operation: "Unknown",
            bucket: target.bucket.clone(),
            key: target.key.clone(),
            status: CLIENT_LEFT,
            source: source.address,
            ..Served::default()
        };
        Exchange {
            method: request.method.clone(),
            uri: request.uri.clone(),
            headers: request.headers.clone(),
            target,
            source,
            host_id: settings.host_id.clone(),
            served: Mutex::new(served),
            failure: Mutex::default(),
        }
    }

    pub fn served(&self) -> MutexGuard<'_, Served> {
        self.served.lock()
    }

    pub fn host(&self) -> &str {
        header(&self.headers, "host").or(self.uri.authority().map(|it| it.as_str())).unwrap_or("localhost")
    }

    /// Returns the URL of an object of the request's bucket, with the scheme, host and style of the request.
    pub fn object_url(&self, bucket: &str, key: &str) -> String {
        let mut key = percent_encode(key.into());
        // Escape the slashes, or a client would resolve the segments `.` and `..` and ask for another object.
        if key.split('/').any(|segment| matches!(segment, "." | "..")) {
            key = key.replace('/', "%2F");
        }
        match self.target.is_virtual_hosted {
            true => format!("{}://{}/{key}", self.source.scheme, self.host()),
            false => format!("{}://{}/{bucket}/{key}", self.source.scheme, self.host()),
        }
    }

    /// Saves an operation's error, because `s3s` would drop its details. Returns a placeholder to give to
    /// `s3s`.
    pub fn keep_failure(&self, error: S3Error) -> S3Error {
        *self.failure.lock() = Some(error);
        S3Error::new(S3ErrorCode::InternalError)
    }

    pub fn take_failure(&self) -> Option<S3Error> {
        self.failure.lock().take()
    }

    /// Records the error with which the request ends, and returns it with all the elements of its body.
    pub fn conclude(&self, error: S3Error) -> S3Error {
        let error = add_details(error, self);
        let mut served = self.served();
        served.status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR).as_u16();
        served.code = Some(error.code().as_str().into());
        if error.status_code().is_none_or(|status| status.is_server_error()) {
            served.message = error.message().map(String::from);
        }
        let path = percent_decode(self.uri.path()).map(|path| format!("{path:.2048}"));
        error.with_some("Resource", path).with("RequestId", &served.id).with("HostId", &self.host_id)
    }

    pub fn refuse(&self, error: S3Error) -> Response<Body> {
        let mut response = Response::<Body>::default();
        *response.status_mut() = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        *response.headers_mut() = error.headers().cloned().unwrap_or_default();
        if response.status() != StatusCode::NOT_MODIFIED {
            set_header(response.headers_mut(), "content-type", "application/xml");
            *response.body_mut() =
                [DECLARATION.as_bytes(), &to_document(&self.conclude(error))].concat().into();
        }
        response
    }
}

/// Calls the observer when it is dropped, so that a request is reported however it ends.
pub struct Report {
    exchange: Arc<Exchange>,
    observer: Option<Observer>,
    began: Instant,
}

impl Report {
    pub fn new(exchange: Arc<Exchange>, observer: Option<Observer>) -> Report {
        Report { exchange, observer, began: Instant::now() }
    }

    /// Sets the response's request id and host id, and defers the report until its body is dropped.
    pub fn attach(self, mut response: Response<Body>) -> Response<Body> {
        let mut served = self.exchange.served();
        set_header(response.headers_mut(), "x-amz-request-id", &served.id);
        set_header(response.headers_mut(), "x-amz-id-2", &self.exchange.host_id);
        served.status = response.status().as_u16();
        let length = header(response.headers(), "content-length").and_then(|text| text.parse().ok());
        served.is_complete =
            self.exchange.method == Method::HEAD || response.body().is_end_stream() || length == Some(0);
        if served.is_complete || self.observer.is_none() {
            return response;
        }
        drop(served);
        response.map(|body| Body::http_body(Counted { body, length, report: self }))
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        if let Some(observer) = &self.observer {
            let mut served = self.exchange.served();
            served.duration = self.began.elapsed();
            observer(&served);
        }
    }
}

struct Counted {
    body: Body,
    /// The announced length. The connection stops polling the body once it has that many bytes.
    length: Option<u64>,
    report: Report,
}

impl http_body::Body for Counted {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let mut served = self.report.exchange.served();
        if let Some(Ok(frame)) = &frame {
            served.bytes_out += frame.data_ref().map_or(0, |data| data.len() as u64);
        }
        served.is_complete = match self.length {
            Some(length) => served.bytes_out == length,
            None => frame.is_none() || self.body.is_end_stream(),
        };
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn a_request_is_reported_once_however_it_ends() {
        let (sender, reports) = std::sync::mpsc::channel();
        let observer: Observer =
            Arc::new(move |it| sender.send((it.status, it.bytes_out, it.is_complete)).unwrap());
        let report = || {
            let request = http::Request::new(()).into_parts().0;
            let exchange =
                Exchange::new(1, &request, Target::default(), Connection::default(), &Settings::default());
            Report::new(Arc::new(exchange), Some(observer.clone()))
        };
        let answer = |bytes| report().attach(Response::new(vec![0; bytes].into()));
        drop(report());
        drop(answer(0));
        drop(answer(3));
        answer(3).collect().await.unwrap();
        let expected = [(499, 0, false), (200, 0, true), (200, 0, false), (200, 3, true)];
        assert_eq!(reports.try_iter().collect::<Vec<_>>(), expected);
    }
}
