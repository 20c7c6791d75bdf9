//! A blocking S3 client: HTTP/1.1 with keep-alive, signature V4, path-style URLs.
//!
//! It never repeats a request, and a [`Failure`] says whether the request may have taken effect. Consistency
//! tests need both properties, and existing client libraries offer neither. Bodies are sent as
//! `UNSIGNED-PAYLOAD`, so the client need not hash them and uses little processor time under load.

mod http;
mod signature;

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::ClientConfig;

use self::http::Connection;
use self::signature::Signer;
use crate::dial::Dialer;

/// The access key that [`Cluster::create_s3_key`](crate::Cluster::create_s3_key) creates.
pub const KEY_ID: &str = "QUORATETESTKEY000001";
pub const SECRET: &str = "secret0of0the0tests0secret0of0the0tests0";

/// A request before it is signed.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    method: &'a str,
    /// The percent-encoded path. The names and values in `query` are percent-encoded, too.
    path: String,
    query: Vec<(String, String)>,
    headers: Vec<(String, String)>,
    body: &'a [u8],
}

impl<'a> Request<'a> {
    /// Creates a request. `path` is `/bucket/key`, not encoded.
    pub fn new(method: &'a str, path: &str) -> Self {
        Request { method, path: encode(path, b"/"), query: Vec::new(), headers: Vec::new(), body: &[] }
    }

    pub fn query(mut self, name: &str, value: &str) -> Self {
        self.query.push((encode(name, b""), encode(value, b"")));
        self.query.sort();
        self
    }

    /// Adds a header. A `content-length` given here replaces the true one.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_ascii_lowercase(), value.into()));
        self
    }

    pub fn body(self, body: &'a [u8]) -> Self {
        Request { body, ..self }
    }

    fn query_string(&self) -> String {
        self.query.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
    }
}

/// Percent-encodes all but the unreserved characters and those in `kept`.
fn encode(text: &str, kept: &[u8]) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || kept.contains(&byte) {
            true => encoded.push(byte.into()),
            false => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}

#[derive(Clone, Default)]
pub struct Response {
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(has, _)| has == name).map(|(_, value)| value.as_str())
    }

    /// Returns the ETag with its quotes, or an empty string if there is none.
    pub fn etag(&self) -> &str {
        self.header("etag").unwrap_or_default()
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the text of the first XML element with this name, such as `Code` or `UploadId`.
    pub fn element(&self, name: &str) -> Option<String> {
        elements(&self.text(), name).into_iter().next()
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.status, String::from_utf8_lossy(&self.body[..self.body.len().min(400)]))
    }
}

/// Returns the texts of all XML elements with this name. The elements must have no attributes.
pub fn elements(xml: &str, name: &str) -> Vec<String> {
    const ENTITIES: [(&str, &str); 7] = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ];
    let unescape = |text: &str| match text.contains('&') {
        true => ENTITIES.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to)),
        false => text.to_owned(),
    };
    let rests = xml.split(&format!("<{name}>")).skip(1).collect::<Vec<_>>();
    rests.into_iter().filter_map(|rest| rest.split_once('<')).map(|(text, _)| unescape(text)).collect()
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("no connection: {0}")]
    NotSent(io::Error),
    #[error("no complete answer: {0}")]
    Lost(io::Error),
    /// The server answered with a status other than 2xx.
    #[error("refused: {0:?}")]
    Refused(Response),
}

impl Failure {
    /// Returns true if the request may have taken effect, or still may. Otherwise it certainly has not.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Failure::NotSent(_) => false,
            Failure::Lost(_) => true,
            Failure::Refused(response) => response.status >= 500 && ![501, 507].contains(&response.status),
        }
    }

    /// Returns true if the same request may succeed later or at another member.
    pub fn is_transient(&self) -> bool {
        matches!(self.status(), None | Some(503))
    }

    pub fn status(&self) -> Option<u16> {
        if let Failure::Refused(response) = self { Some(response.status) } else { None }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Condition<'a> {
    Always,
    /// `If-None-Match: *`.
    Absent,
    /// `If-Match` with this ETag.
    Matches(&'a str),
}

/// The parameters of a listing. The default is the first page of all keys, with the server's page size.
#[derive(Clone, Copy, Debug, Default)]
pub struct List<'a> {
    pub prefix: &'a str,
    pub delimiter: Option<&'a str>,
    pub max_keys: Option<u32>,
    pub token: Option<&'a str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Keys with their ETags.
    pub objects: Vec<(String, String)>,
    pub folders: Vec<String>,
    /// The token of the next page.
    pub next: Option<String>,
}

/// A client of one port. It connects with its first request, and again after a connection has ended.
pub struct Client {
    dialer: Dialer,
    signer: Signer,
    connection: Option<Connection>,
}

impl Client {
    pub fn new(port: u16, key_id: &str, secret: &str) -> Client {
        Client::dialing(Dialer::loopback(port), key_id, secret)
    }

    pub fn dialing(dialer: Dialer, key_id: &str, secret: &str) -> Client {
        Client { dialer, signer: Signer::new(key_id, secret), connection: None }
    }

    /// Enables TLS. The server's certificate must be valid for 127.0.0.1.
    pub fn with_tls(self, config: Arc<ClientConfig>) -> Client {
        Client { dialer: Dialer { tls: Some(config), ..self.dialer }, ..self }
    }

    /// Sends an arbitrary request. A status other than 2xx is returned as an error.
    pub fn send(&mut self, request: &Request) -> Result<Response, Failure> {
        self.send_reusing(request, Vec::new())
    }

    /// Works like `send`, but reads the response body into `buffer`. With a new buffer for each response, a
    /// benchmark of large objects would spend its time in page faults.
    pub fn send_reusing(&mut self, request: &Request, buffer: Vec<u8>) -> Result<Response, Failure> {
        let (mut connection, sent) = self.begin(request)?;
        // Read the response even if sending has failed. A server that refuses a request may answer and close
        // the connection before it has read the whole body.
        let response = connection.receive(request.method == "HEAD", buffer).map_err(Failure::Lost)?;
        if sent.is_ok() && response.header("connection") != Some("close") {
            self.connection = Some(connection);
        }
        if (200..300).contains(&response.status) { Ok(response) } else { Err(Failure::Refused(response)) }
    }

    /// Sends a request and closes the connection without waiting for the answer.
    pub fn abandon(&mut self, request: &Request) -> Result<(), Failure> {
        self.begin(request)?.1.map_err(Failure::Lost)
    }

    /// Sends a request `count` times without reading. The connection is open until the result is dropped.
    pub fn send_unread(&mut self, request: &Request, count: usize) -> io::Result<impl Sized + use<>> {
        let mut connection = Connection::open(&self.dialer)?;
        let headers = self.signer.sign(request, &self.dialer.address.to_string(), SystemTime::now());
        (0..count).try_for_each(|_| connection.send(request, &headers)).map(|()| connection)
    }

    /// Returns the path and query of a presigned URL for GET, which is valid for this many seconds.
    pub fn presign(&mut self, path: &str, seconds: u32) -> String {
        self.signer.presign(path, &self.dialer.address.to_string(), seconds, SystemTime::now())
    }

    fn begin(&mut self, request: &Request) -> Result<(Connection, io::Result<()>), Failure> {
        let mut connection = match self.connection.take().filter(Connection::is_idle) {
            Some(connection) => connection,
            None => Connection::open(&self.dialer).map_err(Failure::NotSent)?,
        };
        let headers = self.signer.sign(request, &self.dialer.address.to_string(), SystemTime::now());
        let sent = connection.send(request, &headers);
        Ok((connection, sent))
    }

    pub fn create_bucket(&mut self, bucket: &str) -> Result<(), Failure> {
        self.send(&Request::new("PUT", &format!("/{bucket}"))).map(drop)
    }

    /// Puts an object, and returns its ETag.
    pub fn put(&mut self, bucket: &str, key: &str, body: &[u8]) -> Result<String, Failure> {
        self.put_if(bucket, key, body, Condition::Always)
    }

    /// Puts an object conditionally, and returns its ETag. If the condition does not hold, the status is 412.
    /// It is 404 instead if the condition names an ETag and the key does not exist.
    pub fn put_if(
        &mut self,
        bucket: &str,
        key: &str,
        body: &[u8],
        condition: Condition,
    ) -> Result<String, Failure> {
        let request = Request::new("PUT", &format!("/{bucket}/{key}")).body(body);
        let request = match condition {
            Condition::Always => request,
            Condition::Absent => request.header("if-none-match", "*"),
            Condition::Matches(etag) => request.header("if-match", etag),
        };
        self.send(&request).map(|response| response.etag().to_owned())
    }

    /// Gets an object. Returns `None` if the bucket has no such key.
    pub fn get(&mut self, bucket: &str, key: &str) -> Result<Option<Response>, Failure> {
        match self.send(&Request::new("GET", &format!("/{bucket}/{key}"))) {
            Err(Failure::Refused(answer)) if answer.element("Code").as_deref() == Some("NoSuchKey") => {
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Gets a range of an object's bytes. The range must not be empty.
    pub fn get_range(&mut self, bucket: &str, key: &str, range: Range<u64>) -> Result<Vec<u8>, Failure> {
        let range = format!("bytes={}-{}", range.start, range.end - 1);
        let request = Request::new("GET", &format!("/{bucket}/{key}")).header("range", &range);
        self.send(&request).map(|response| response.body)
    }

    pub fn delete(&mut self, bucket: &str, key: &str) -> Result<(), Failure> {
        self.send(&Request::new("DELETE", &format!("/{bucket}/{key}"))).map(drop)
    }

    /// Renames an object, or a folder if both names end with a slash.
    pub fn rename(&mut self, bucket: &str, from: &str, to: &str) -> Result<(), Failure> {
        let request = Request::new("PUT", &format!("/{bucket}/{to}")).query("renameObject", "");
        self.send(&request.header("x-amz-rename-source", &encode(&format!("/{bucket}/{from}"), b"/")))
            .map(drop)
    }

    /// Returns one page of `ListObjectsV2`.
    pub fn list(&mut self, bucket: &str, list: List) -> Result<Page, Failure> {
        let mut request = Request::new("GET", &format!("/{bucket}")).query("list-type", "2");
        let max_keys = list.max_keys.map(|count| count.to_string());
        for (name, value) in [
            ("prefix", Some(list.prefix)),
            ("delimiter", list.delimiter),
            ("max-keys", max_keys.as_deref()),
            ("continuation-token", list.token),
        ] {
            if let Some(value) = value {
                request = request.query(name, value);
            }
        }
        let xml = self.send(&request)?.text();
        Ok(Page {
            objects: elements(&xml, "Key").into_iter().zip(elements(&xml, "ETag")).collect(),
            folders: elements(&xml, "CommonPrefixes><Prefix"),
            next: elements(&xml, "NextContinuationToken").pop(),
        })
    }

    /// Returns the keys and ETags of all pages.
    pub fn list_all(&mut self, bucket: &str, list: List) -> Result<Vec<(String, String)>, Failure> {
        let mut page = self.list(bucket, list)?;
        let mut objects = std::mem::take(&mut page.objects);
        while let Some(token) = page.next.take() {
            page = self.list(bucket, List { token: Some(&token), ..list })?;
            objects.append(&mut page.objects);
        }
        Ok(objects)
    }
}

#[cfg(test)]
mod tests;
