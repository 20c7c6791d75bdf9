//! A bucket of a test's store, and a proxy in front of it that injects faults.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsAuthorizer, AwsCredential};
use object_store::client::{HttpConnector, HttpRequest, HttpRequestBody, ReqwestConnector};
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt};
use tokio::runtime::Runtime;

use crate::cluster::Cluster;

/// The S3 access key and secret key that `quorate dev` accepts.
const KEY: &str = "quorate";
const SECRET: &str = "quorate-dev-secret";

/// The bucket `s3://data`.
pub struct Bucket {
    store: AmazonS3,
    runtime: Runtime,
    endpoint: String,
}

impl Bucket {
    /// Creates the bucket, and sets the `AWS_*` variables for the processes that `cluster` starts from now
    /// on.
    pub fn create(cluster: &mut Cluster) -> Self {
        let endpoint = format!("http://127.0.0.1:{}", cluster.s3_port);
        let (runtime, options) = (Runtime::new().unwrap(), ClientOptions::new().with_allow_http(true));
        put_empty(&runtime, &format!("{endpoint}/data"));
        let builder = AmazonS3Builder::new().with_endpoint(&endpoint).with_bucket_name("data");
        let builder = builder.with_access_key_id(KEY).with_secret_access_key(SECRET);
        cluster.variables.extend([
            ("AWS_ENDPOINT_URL", endpoint.clone()),
            ("AWS_ACCESS_KEY_ID", KEY.into()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.into()),
        ]);
        Bucket { store: builder.with_client_options(options).build().unwrap(), runtime, endpoint }
    }

    pub fn put(&self, key: &str, content: impl AsRef<[u8]>) {
        let key = Path::parse(key).unwrap();
        self.runtime.block_on(self.store.put(&key, content.as_ref().to_vec().into())).unwrap();
    }

    /// Puts an empty object whose key `object_store` would refuse as a path. `key` must be percent-encoded.
    pub fn put_odd(&self, key: &str) {
        put_empty(&self.runtime, &format!("{}/data/{key}", self.endpoint));
    }

    pub fn delete(&self, key: &str) {
        self.runtime.block_on(self.store.delete(&Path::parse(key).unwrap())).unwrap();
    }

    /// Returns all keys that begin with `folder/`, without that prefix.
    pub fn names(&self, folder: &str) -> Vec<String> {
        let listed = self.store.list(Some(&Path::parse(folder).unwrap()));
        let objects: Vec<_> = self.runtime.block_on(listed.try_collect()).unwrap();
        objects.iter().map(|object| object.location.as_ref()[folder.len() + 1..].to_owned()).collect()
    }

    /// Like `names`, with the text of each object.
    pub fn texts(&self, folder: &str) -> BTreeMap<String, String> {
        let text = |name: &str| {
            let key = Path::parse(format!("{folder}/{name}")).unwrap();
            let bytes = self.runtime.block_on(async { self.store.get(&key).await?.bytes().await });
            String::from_utf8(bytes.unwrap().into()).unwrap()
        };
        self.names(folder).into_iter().map(|name| (name.clone(), text(&name))).collect()
    }
}

fn put_empty(runtime: &Runtime, url: &str) {
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.method_mut() = "PUT".parse().unwrap();
    *request.uri_mut() = url.parse().unwrap();
    request.headers_mut().insert("content-length", 0.into());
    let credential = AwsCredential { key_id: KEY.into(), secret_key: SECRET.into(), token: None };
    AwsAuthorizer::new(&credential, "s3", "us-east-1")
        .try_authorize(&mut request, None)
        .expect("a signature");
    let client = ReqwestConnector::default().connect(&ClientOptions::new().with_allow_http(true)).unwrap();
    assert_eq!(runtime.block_on(client.execute(request)).unwrap().status(), 200);
}

/// A fault that the tests' proxy injects into S3 requests.
#[derive(Clone, Copy)]
pub enum Fault {
    /// Answers each rename with this status, without forwarding it.
    AnswersRenames(&'static str),
    /// Forwards the first request that contains this text, but closes the connection instead of answering.
    LosesAnswerTo(&'static str),
    /// Refuses renames, and answers each copy request with status 200 without making the copy, as S3 may.
    FailsCopies,
    /// Refuses renames, and answers each request with `If-None-Match` with status 200.
    IgnoresConditions,
    /// Answers each listing with 403.
    DeniesListings,
    /// Answers each GET of an object with 503 until this instant.
    IsBusyUntil(Instant),
}

/// Makes the cluster's commands reach S3 through a proxy that injects `fault`. Returns a flag that is set
/// once the fault has occurred.
pub fn disturb(cluster: &mut Cluster, fault: Fault) -> Arc<AtomicBool> {
    let (listener, port) = (TcpListener::bind("127.0.0.1:0").unwrap(), cluster.s3_port);
    cluster.variables.push(("AWS_ENDPOINT_URL", format!("http://{}", listener.local_addr().unwrap())));
    let has_occurred = Arc::new(AtomicBool::new(false));
    let shared = has_occurred.clone();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let has_occurred = shared.clone();
            std::thread::spawn(move || forward(client?, port, fault, &has_occurred));
        }
    });
    has_occurred
}

/// Forwards one connection, and injects `fault`. It assumes that a request's headers arrive in a single read,
/// because the client sends them in a single write.
fn forward(mut client: TcpStream, port: u16, fault: Fault, has_occurred: &AtomicBool) -> std::io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port))?;
    let (mut answers, mut back) = (server.try_clone()?, client.try_clone()?);
    let relay = std::thread::spawn(move || std::io::copy(&mut answers, &mut back));
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = client.read(&mut buffer)? {
        let text = String::from_utf8_lossy(&buffer[..length]);
        let mut answer = |status: &str, body: &str| {
            has_occurred.store(true, Ordering::SeqCst);
            client.write_all(
                format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes(),
            )
        };
        match fault {
            Fault::FailsCopies | Fault::IgnoresConditions if text.contains("?renameObject") => {
                answer("501 Not Implemented", "")?
            }
            Fault::IgnoresConditions if text.contains("if-none-match:") => {
                answer("200 OK\r\netag: \"0\"", "")?
            }
            Fault::FailsCopies if text.contains("x-amz-copy-source:") => {
                // The spaces that keep a long copy's connection alive, and then no result.
                answer("200 OK", "  ")?;
            }
            Fault::DeniesListings if text.contains("list-type=2") => {
                answer("403 Forbidden", "<Error><Code>AccessDenied</Code></Error>")?;
            }
            Fault::IsBusyUntil(end) if text.starts_with("GET /data/") && Instant::now() < end => {
                answer("503 Slow Down", "")?
            }
            Fault::AnswersRenames(status) if text.contains("?renameObject") => answer(status, "")?,
            Fault::LosesAnswerTo(part)
                if text.contains(part) && !has_occurred.swap(true, Ordering::SeqCst) =>
            {
                let mut aside = TcpStream::connect(("127.0.0.1", port))?;
                aside.write_all(&buffer[..length])?;
                let mut status = [0; 12];
                aside.read_exact(&mut status)?;
                assert_eq!(&status, b"HTTP/1.1 200");
                break;
            }
            _ => server.write_all(&buffer[..length])?,
        }
    }
    server.shutdown(Shutdown::Both)?;
    relay.join().unwrap().map(drop)
}
