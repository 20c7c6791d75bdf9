//! The S3 server that the `AWS_*` environment variables specify.
//!
//! Credentials come from these variables alone. This module reads them; the crate `object_store` never reads
//! the environment itself. If `object_store` got no credentials, it would ask the cloud's instance metadata
//! service for some. To prevent that, this module always passes credentials.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use http::{Method, Request, StatusCode};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsAuthorizer, AwsCredential};
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequestBody, SpawnedReqwestConnector};
use object_store::{BackoffConfig, Certificate, ClientOptions, RetryConfig, StaticCredentialProvider};
use url::Url;

use crate::s3::request::runtime;

/// The timeout for one request with its body. No request carries more than a piece of an object.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to keep retrying a request after transient errors.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The shorter retry timeout for a server that has never answered: its address is most likely wrong.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

static SERVER: LazyLock<io::Result<Server>> =
    LazyLock::new(|| Server::new(Settings::read(|name| std::env::var(name).ok())?));

#[derive(Debug)]
struct Settings {
    /// The server's URL, without a trailing slash.
    endpoint: String,
    region: String,
    credential: AwsCredential,
    /// A file with certificates to trust in addition to the system's.
    authorities: Option<String>,
}

impl Settings {
    fn read(variable: impl Fn(&str) -> Option<String>) -> io::Result<Self> {
        // Returns the value of the first of these variables that is set. Control characters are refused,
        // because the values become HTTP headers, and `object_store` panics on an invalid header.
        let first = |names: &[&str]| {
            let is_set = |value: &String| !value.is_empty();
            match names.iter().find_map(|name| Some((name, variable(name).filter(is_set)?))) {
                Some((name, value)) if value.chars().any(char::is_control) => {
                    Err(io::Error::other(format!("{name} has a line break or another control character")))
                }
                found => Ok(found.map(|(_, value)| value)),
            }
        };
        let (Some(key_id), Some(secret_key)) =
            (first(&["AWS_ACCESS_KEY_ID"])?, first(&["AWS_SECRET_ACCESS_KEY"])?)
        else {
            return Err(io::Error::other(
                "S3 needs keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL for the server; \
                 on a cluster for every process",
            ));
        };
        let credential = AwsCredential { key_id, secret_key, token: first(&["AWS_SESSION_TOKEN"])? };
        let region = first(&["AWS_REGION", "AWS_DEFAULT_REGION"])?.unwrap_or_else(|| "us-east-1".into());
        let endpoint = first(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"])?
            .unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let is_usable = |url: &Url| {
            let is_plain = url.query().is_none() && url.fragment().is_none();
            matches!(url.scheme(), "http" | "https") && is_plain && url.as_str().parse::<http::Uri>().is_ok()
        };
        let url = Url::parse(&endpoint).ok().filter(is_usable).ok_or_else(|| {
            io::Error::other(format!(
                "the endpoint {endpoint} is not a URL: set AWS_ENDPOINT_URL to http(s)://HOST:PORT"
            ))
        })?;
        let authorities = first(&["AWS_CA_BUNDLE"])?.filter(|_| url.scheme() == "https");
        Ok(Settings {
            endpoint: url.as_str().trim_end_matches('/').to_owned(),
            region,
            credential,
            authorities,
        })
    }
}

pub struct Server {
    settings: Settings,
    client: HttpClient,
    has_answered: AtomicBool,
}

/// A connector that always returns the same HTTP client, so that the clients of all buckets share
/// connections.
#[derive(Debug)]
struct Shared(HttpClient);

impl HttpConnector for Shared {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

impl Server {
    /// Returns the S3 server that this process is configured to use.
    pub fn get() -> io::Result<&'static Server> {
        SERVER.as_ref().map_err(|error| io::Error::other(error.to_string()))
    }

    fn new(settings: Settings) -> io::Result<Self> {
        let is_plain = settings.endpoint.starts_with("http://");
        let options = ClientOptions::new().with_allow_http(is_plain).with_timeout(REQUEST_TIMEOUT);
        let authorities = settings.authorities.as_deref().map_or(Ok(vec![]), read_certificates)?;
        let options = authorities.into_iter().fold(options, ClientOptions::with_root_certificate);
        let client = SpawnedReqwestConnector::new(runtime()?.clone()).connect(&options)?;
        Ok(Server { settings, client, has_answered: AtomicBool::new(false) })
    }

    /// Returns a client of a bucket, without sending a request.
    pub fn bucket(&self, name: &str) -> io::Result<AmazonS3> {
        let Settings { endpoint, region, credential: AwsCredential { key_id, secret_key, token }, .. } =
            &self.settings;
        let credential =
            AwsCredential { key_id: key_id.clone(), secret_key: secret_key.clone(), token: token.clone() };
        let backoff =
            BackoffConfig { init_backoff: LONGEST_PAUSE / 4, max_backoff: LONGEST_PAUSE, base: 3.0 };
        let builder = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_region(region)
            .with_bucket_name(name)
            .with_credentials(Arc::new(StaticCredentialProvider::new(credential)))
            .with_retry(RetryConfig { backoff, max_retries: usize::MAX, retry_timeout: RETRY_TIMEOUT })
            .with_http_connector(Shared(self.client.clone()));
        Ok(builder.build()?)
    }

    /// Sends a request for which `object_store` has no function, and returns the status and the text of the
    /// answer. The request has no body. `target` is `/BUCKET/KEY?QUERY`, escaped. If an answer is lost, the
    /// request is sent again, although it may already have taken effect.
    pub async fn send(
        &self,
        method: Method,
        target: &str,
        headers: &[(&str, &str)],
    ) -> io::Result<(StatusCode, String)> {
        let Settings { endpoint, region, credential, .. } = &self.settings;
        let begun = Instant::now();
        loop {
            let request = Request::builder().method(method.clone()).uri(format!("{endpoint}{target}"));
            let request =
                headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
            let request = request.header("content-length", "0").body(HttpRequestBody::empty());
            let mut request = request.map_err(io::Error::other)?;
            AwsAuthorizer::new(credential, "s3", region)
                .try_authorize(&mut request, None)
                .map_err(io::Error::other)?;
            let error = match self.client.execute(request).await {
                Ok(answer) => {
                    self.has_answered.store(true, Ordering::Relaxed);
                    let status = answer.status();
                    match answer.into_body().bytes().await {
                        Ok(text) if is_transient(status) => {
                            self.refusal(status, &String::from_utf8_lossy(&text))
                        }
                        Ok(text) => return Ok((status, String::from_utf8_lossy(&text).into_owned())),
                        Err(error) => self.unreachable(&error),
                    }
                }
                Err(error) => self.unreachable(&error),
            };
            let has_answered = self.has_answered.load(Ordering::Relaxed);
            if begun.elapsed() > if has_answered { RETRY_TIMEOUT } else { FIRST_ANSWER_TIMEOUT } {
                return Err(error);
            }
            tokio::time::sleep(LONGEST_PAUSE).await;
        }
    }

    /// Converts an error of `object_store` to an I/O error that states the cause, without the library's text
    /// about its retries. [`ErrorKind::NotFound`] means a missing object, never a missing bucket.
    pub fn explain(&self, error: object_store::Error) -> io::Error {
        let first: &(dyn Error + 'static) = &error;
        let mut causes = std::iter::successors(Some(first), |error| (*error).source());
        if let Some(cause) = causes.find_map(|cause| cause.downcast_ref::<HttpError>()) {
            return self.unreachable(cause);
        }
        // `object_store` exposes the server's answer only within the text of its error.
        let text = error.to_string();
        match error {
            object_store::Error::NotFound { .. } if element(&text, "Code") != Some("NoSuchBucket") => {
                io::Error::new(ErrorKind::NotFound, "there is no such object")
            }
            object_store::Error::AlreadyExists { .. } => io::Error::new(ErrorKind::AlreadyExists, text),
            object_store::Error::Precondition { .. } => crate::names::changed(),
            _ => io::Error::other(self.cause(&text).unwrap_or(text)),
        }
    }

    /// Converts an unsuccessful answer to [`Server::send`] into an I/O error.
    pub fn refusal(&self, status: StatusCode, text: &str) -> io::Error {
        io::Error::new(
            if status == StatusCode::FORBIDDEN { ErrorKind::PermissionDenied } else { ErrorKind::Other },
            self.cause(text).unwrap_or_else(|| format!("{} answers {status}", self.settings.endpoint)),
        )
    }

    fn cause(&self, answer: &str) -> Option<String> {
        let Settings { endpoint, credential: AwsCredential { key_id, .. }, .. } = &self.settings;
        Some(match element(answer, "Code")? {
            "NoSuchBucket" => format!("{endpoint} has no such bucket"),
            "InvalidAccessKeyId" => {
                format!("{endpoint} does not know the key {key_id}: check AWS_ACCESS_KEY_ID")
            }
            "SignatureDoesNotMatch" => {
                format!("{endpoint} refuses the secret of the key {key_id}: check AWS_SECRET_ACCESS_KEY")
            }
            code => format!("{endpoint} answers {code}: {}", element(answer, "Message").unwrap_or_default()),
        })
    }

    fn unreachable(&self, error: &HttpError) -> io::Error {
        let mut cause: &dyn Error = error;
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        io::Error::other(format!("cannot reach {}: {cause}", self.settings.endpoint))
    }
}

fn read_certificates(path: &str) -> io::Result<Vec<Certificate>> {
    let read = std::fs::read(path).and_then(|text| Ok(Certificate::from_pem_bundle(&text)?));
    read.map_err(|error| io::Error::other(format!("AWS_CA_BUNDLE names {path}: {error}")))
}

fn is_transient(status: StatusCode) -> bool {
    let is_busy = matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT);
    is_busy || status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED
}

/// Returns the text of the first XML element with this name.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

#[cfg(test)]
mod tests {
    use super::Settings;

    const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];

    fn read(more: &[(&str, &str)]) -> Result<Settings, String> {
        let variable = |name: &str| {
            more.iter().chain(&KEYS).find(|(set, _)| *set == name).map(|(_, value)| (*value).into())
        };
        Settings::read(variable).map_err(|error| error.to_string())
    }

    #[test]
    fn the_more_specific_variable_wins() {
        let endpoints =
            [("AWS_ENDPOINT_URL", "http://127.0.0.1:1"), ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:2/")];
        assert_eq!(read(&endpoints).unwrap().endpoint, "http://127.0.0.1:2");
        assert_eq!(read(&[("AWS_DEFAULT_REGION", "b"), ("AWS_REGION", "a")]).unwrap().region, "a");
        assert_eq!(read(&[("AWS_DEFAULT_REGION", "b"), ("AWS_REGION", "")]).unwrap().region, "b");
    }

    #[test]
    fn bad_values_name_their_variable() {
        for (name, value) in [
            ("AWS_SECRET_ACCESS_KEY", ""),
            ("AWS_SESSION_TOKEN", "token\n"),
            ("AWS_ENDPOINT_URL", "localhost:9000"),
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:1/?a"),
        ] {
            let error = read(&[(name, value)]).unwrap_err();
            assert!(error.contains(name), "{error}");
        }
    }
}
