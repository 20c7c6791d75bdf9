//! The entry point of every request, and of the operator commands that manage access keys.

use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use hyper::body::Incoming;
use quorate_budget::{Client, Memory};
use quorate_files::ObjectStore;
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Result, s3_error};

use crate::access::{Circumstances, Gate};
use crate::admission::Ticket;
use crate::cors::{Question, vary};
use crate::encryption::Encryption;
use crate::error::{custom, of_library};
use crate::exchange::{Exchange, Report};
use crate::keys::{AccessKey, Grant, KeyError};
use crate::operations::Operations;
use crate::panics::guarded;
use crate::probes::Probe;
use crate::request::{Domains, Intake, Kind, Target, operation, validate};
use crate::request::{MAX_DOCUMENT_BYTES, MAX_SKEW_SECONDS, REGION};
use crate::settings::{Connection, Settings};
use crate::text::escape_controls;

#[derive(Clone, Default)]
pub struct Options {
    /// Id and secret of an access key with all rights, which no policy restricts.
    pub root_key: Option<(String, String)>,
    /// The domains under which the host `bucket.domain` names a bucket. `localhost` is always included.
    pub domains: Vec<String>,
}

#[derive(Clone)]
pub struct Service(Arc<Inner>);

struct Inner {
    gate: Arc<Gate>,
    domains: Domains,
    s3: S3Service,
    memory: Memory,
    settings: Settings,
    requests: AtomicU64,
    /// Hashes a request's number into its id. The seed is random, so ids differ between members and restarts.
    ids: RandomState,
}

impl Service {
    /// Creates a service with its own memory budgets, of the default size.
    pub fn new(files: ObjectStore, options: Options) -> Service {
        Service::with_memory(files, options, Memory::default())
    }

    pub fn with_memory(files: ObjectStore, options: Options, memory: Memory) -> Service {
        Service::with_settings(files, options, memory, Settings::default())
    }

    pub fn with_settings(
        files: ObjectStore,
        options: Options,
        memory: Memory,
        settings: Settings,
    ) -> Service {
        let mut gate = Gate::new(files, options.root_key, settings.master_keys.clone());
        gate.keys.applications.clone_from(&settings.applications);
        let gate = Arc::new(gate);
        let domains = Domains::new(&options.domains);
        let mut config = S3Config::default();
        config.xml_max_body_size = MAX_DOCUMENT_BYTES;
        config.presigned_url_max_skew_time_secs = MAX_SKEW_SECONDS;
        let mut s3 = S3ServiceBuilder::new(Operations::new(gate.clone()));
        s3.set_route(Operations::new(gate.clone()));
        s3.set_auth(Operations::new(gate.clone()));
        s3.set_access(Operations::new(gate.clone()));
        s3.set_host(domains.clone());
        s3.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        Service(Arc::new(Inner {
            gate,
            domains,
            s3: s3.build(),
            memory,
            settings,
            requests: AtomicU64::new(0),
            ids: RandomState::new(),
        }))
    }

    pub fn encryption(&self) -> &Encryption {
        &self.0.gate.encryption
    }

    /// Serves a request. Every failure becomes an answer with one of S3's codes. Needs a tokio runtime with
    /// timers.
    pub async fn call(&self, request: http::Request<Incoming>) -> Response<Body> {
        self.call_from(&Client::default(), request).await
    }

    /// Like [`call`](Self::call), for a request on the connection of `client`. The caller must close that
    /// connection when the client is [ended](Client::ended).
    pub async fn call_from(&self, client: &Client, request: http::Request<Incoming>) -> Response<Body> {
        self.call_on(client, Connection::default(), request).await
    }

    /// Like [`call_from`](Self::call_from), with the facts of the connection that policies can ask for.
    pub async fn call_on(
        &self,
        client: &Client,
        connection: Connection,
        request: http::Request<Incoming>,
    ) -> Response<Body> {
        let Inner { domains, memory, settings, requests, ids, .. } = &*self.0;
        let id = ids.hash_one(requests.fetch_add(1, Ordering::Relaxed));
        let (request, incoming) = request.into_parts();
        let vary = vary(&request.headers);
        let (target, name) = match Target::parse(&request, domains) {
            Ok(target) => {
                let name = operation(&request, &target);
                (target, Ok(name))
            }
            Err(error) => (Target::default(), Err(error)),
        };
        let exchange = Arc::new(Exchange::new(id, &request, target, connection, settings));
        let report = Report::new(exchange.clone(), settings.observer.clone());
        if let Ok(Some(name)) = name {
            exchange.served().operation = name;
        }
        let ticket = Ticket::new(client, memory);
        let intake = Intake::new(&exchange, incoming, &ticket);
        let context = Context { service: &self.0, exchange: &exchange, intake: &intake, ticket: &ticket };
        let result = match (Probe::of(&exchange, domains), name) {
            (Some(probe), _) => Ok(Box::pin(context.probe(probe, request)).await),
            (None, Ok(_)) => context.answer(request).await,
            (None, Err(error)) => Err(error),
        };
        let mut response = result.unwrap_or_else(|error| exchange.refuse(error));
        response.headers_mut().insert(http::header::VARY, vary);
        intake.finish(&mut response);
        report.attach(response)
    }

    /// Returns the number of requests that have arrived.
    pub fn requests(&self) -> u64 {
        self.0.requests.load(Ordering::Relaxed)
    }

    /// Creates an access key. `given` is the id and secret of a key to import; if it is `None`, a random id
    /// and secret are generated.
    ///
    /// # Errors
    /// Returns [`KeyError::Exists`] if the id is taken, and [`KeyError::Invalid`] if an argument is not
    /// valid. Also fails if the key cannot be stored.
    pub async fn create_key(
        &self,
        name: &str,
        grants: Vec<Grant>,
        given: Option<(String, String)>,
    ) -> Result<AccessKey, KeyError> {
        self.0.gate.keys.create(name, grants, given).await
    }

    /// Returns all access keys except the root key, sorted by id.
    ///
    /// # Errors
    /// Fails if the keys cannot be read.
    pub async fn keys(&self) -> Result<Vec<AccessKey>, KeyError> {
        self.0.gate.keys.list().await
    }

    /// Deletes an access key, and returns once no member accepts it.
    ///
    /// # Errors
    /// Returns [`KeyError::NotFound`] if there is no such key. Also fails if the keys cannot be read or
    /// written.
    pub async fn delete_key(&self, id: &str) -> Result<(), KeyError> {
        self.0.gate.keys.delete(id).await
    }
}

/// What the stages of one request share.
struct Context<'a> {
    service: &'a Inner,
    exchange: &'a Arc<Exchange>,
    intake: &'a Intake,
    ticket: &'a Ticket,
}

impl Context<'_> {
    /// Answers a health probe. If a public object exists at the same path, serves that object instead.
    async fn probe(&self, probe: Probe, request: Parts) -> Response<Body> {
        if Probe::may_be_object(self.exchange, &self.service.gate).await
            && let Ok(response) = self.answer(request).await
            && !matches!(response.status(), StatusCode::FORBIDDEN | StatusCode::NOT_FOUND)
        {
            return response;
        }
        probe.answer(self.exchange, self.service.settings.readiness.as_ref()).await
    }

    async fn answer(&self, request: Parts) -> S3Result<Response<Body>> {
        let bucket = &self.exchange.target.bucket;
        let cors = match Question::of(&request.method, &request.headers).filter(|_| !bucket.is_empty()) {
            Some(question) => self.service.gate.cors(bucket).await.map(|rules| question.answer(&*rules?)),
            None if request.method == Method::OPTIONS => {
                let message = "OPTIONS needs a bucket, Origin and Access-Control-Request-Method";
                Err(custom("BadRequest", StatusCode::BAD_REQUEST, message))
            }
            None => Ok(None),
        };
        if request.method == Method::OPTIONS {
            let forbidden =
                || custom("AccessForbidden", StatusCode::FORBIDDEN, "no CORS rule allows this request");
            let mut response = Response::default();
            *response.headers_mut() = cors?.ok_or_else(forbidden)?;
            return Ok(response);
        }
        let result = self.serve(request).await;
        let result = self.intake.take_failure().map_or(result, Err);
        let mut response = result.unwrap_or_else(|error| self.exchange.refuse(error));
        if let Ok(Some(headers)) = cors {
            response.headers_mut().extend(headers);
        }
        if self.exchange.served().operation == "HeadBucket" {
            response.headers_mut().insert("content-type", HeaderValue::from_static("application/xml"));
        }
        // SDKs find a bucket's region with an unsigned `HeadBucket`, so even a 403 names the region.
        let operation = self.exchange.served().operation;
        if matches!(
            (operation, response.status().as_u16()),
            ("HeadBucket", 200 | 403) | ("ListObjects" | "ListObjectsV2", 200)
        ) {
            let region = self.service.gate.region(bucket).await.unwrap_or(HeaderValue::from_static(REGION));
            response.headers_mut().insert("x-amz-bucket-region", region);
        }
        Ok(response)
    }

    async fn serve(&self, mut request: Parts) -> S3Result<Response<Body>> {
        let Exchange { method, target, source, .. } = &**self.exchange;
        let kind = validate(&mut request, target)?;
        let body = self.intake.body(&request, kind)?;
        let address = source.address.filter(|_| !source.is_hidden);
        let circumstances = Circumstances::new(&request, target, address, source.is_tls);
        request.extensions.insert(circumstances);
        request.extensions.insert(self.intake.demand(kind, target));
        request.extensions.insert(self.ticket.clone());
        request.extensions.insert(self.exchange.clone());
        request.extensions.insert(kind);
        let mut response = if kind == Kind::Form {
            let operations = Operations::new(self.service.gate.clone());
            Box::pin(operations.post_object(request, self.exchange, body)).await?
        } else {
            self.pass_on(request, body).await?
        };
        // A download is sent as it is, and has already reserved the memory for its answer.
        if kind == Kind::Read {
            return Ok(response);
        }
        if response.headers().get(http::header::CONTENT_TYPE).is_some_and(|it| it == "application/xml")
            && let Some(escaped) = response.body().bytes().and_then(|xml| escape_controls(&xml))
        {
            *response.body_mut() = escaped.into();
        }
        if self.exchange.served().operation == "GetBucketPolicy" {
            response.headers_mut().insert("content-type", HeaderValue::from_static("application/json"));
        }
        self.ticket.cover_answer(&mut response, method == Method::GET)?;
        Ok(response)
    }

    async fn pass_on(&self, request: Parts, body: Body) -> S3Result<Response<Body>> {
        let response = guarded(pin!(self.service.s3.call(http::Request::from_parts(request, body)))).await;
        let response = response.ok_or_else(|| s3_error!(InvalidRequest, "the request cannot be read"))?;
        let response = response.map_err(|_| s3_error!(InternalError, "the answer cannot be written"))?;
        self.exchange.take_failure().or_else(|| of_library(&response)).map_or(Ok(response), Err)
    }
}
