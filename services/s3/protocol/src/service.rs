//! The entry point of every request, and of the operator commands that manage access keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::StreamExt;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use hyper::body::Incoming;
use quorate_budget::{Client, Memory};
use quorate_files::ObjectStore;
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Error, S3Result, s3_error};

use crate::access::{Gate, Hooks};
use crate::admission::{Demand, Ticket};
use crate::cors::Question;
use crate::error::custom;
use crate::keys::{AccessKey, Grant, KeyError};
use crate::operations::Operations;
use crate::panics::guarded;
use crate::request::{Domains, Intake, Kind, Target, correct_region, validate, validate_form};
use crate::request::{MAX_DOCUMENT_BYTES, MAX_FIELD_BYTES, MAX_FORM_BYTES, MAX_SKEW_SECONDS};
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
    requests: AtomicU64,
}

fn respond(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|_| {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}

impl Service {
    /// Creates a service with its own memory budgets, of the default size.
    pub fn new(files: ObjectStore, options: Options) -> Service {
        Service::with_memory(files, options, Memory::default())
    }

    pub fn with_memory(files: ObjectStore, options: Options, memory: Memory) -> Service {
        let (gate, domains) = (Arc::new(Gate::new(files, options.root_key)), Domains::new(&options.domains));
        let mut config = S3Config::default();
        config.xml_max_body_size = MAX_DOCUMENT_BYTES;
        config.post_object_max_file_size = MAX_FORM_BYTES as u64;
        config.presigned_url_max_skew_time_secs = MAX_SKEW_SECONDS;
        let mut s3 = S3ServiceBuilder::new(Operations::new(gate.clone()));
        s3.set_route(Operations::new(gate.clone()));
        s3.set_auth(Hooks(gate.clone()));
        s3.set_access(Hooks(gate.clone()));
        s3.set_host(domains.clone());
        s3.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        Service(Arc::new(Inner { gate, domains, s3: s3.build(), memory, requests: AtomicU64::new(0) }))
    }

    /// Serves a request. Every failure becomes an answer with one of S3's codes. Needs a tokio runtime with
    /// timers.
    pub async fn call(&self, request: http::Request<Incoming>) -> Response<Body> {
        self.call_from(&Client::default(), request).await
    }

    /// Like [`call`](Self::call), for a request on the connection of `client`. The caller must close that
    /// connection when the client is [ended](Client::ended).
    pub async fn call_from(&self, client: &Client, request: http::Request<Incoming>) -> Response<Body> {
        self.0.requests.fetch_add(1, Ordering::Relaxed);
        let ((mut request, incoming), ticket) = (request.into_parts(), Ticket::new(client, &self.0.memory));
        let intake = Intake::new(&request, incoming, &ticket);
        request.extensions.insert(ticket.clone());
        let mut response = self.0.answer(request, &intake, &ticket).await.unwrap_or_else(respond);
        intake.finish(&mut response);
        response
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

    /// Deletes an access key. Other members may go on accepting the key for up to one second.
    ///
    /// # Errors
    /// Returns [`KeyError::NotFound`] if there is no such key. Also fails if the keys cannot be read or
    /// written.
    pub async fn delete_key(&self, id: &str) -> Result<(), KeyError> {
        self.0.gate.keys.delete(id).await
    }
}

/// Reads until `form` has `bytes` bytes, or is complete.
async fn receive(body: &mut Body, form: &mut Vec<u8>, bytes: usize) -> S3Result {
    while form.len() < bytes
        && let Some(piece) = body.next().await
    {
        form.extend_from_slice(&piece.map_err(|_| s3_error!(IncompleteBody))?);
    }
    Ok(())
}

impl Inner {
    async fn answer(&self, request: Parts, intake: &Intake, ticket: &Ticket) -> S3Result<Response<Body>> {
        let target = Target::parse(&request, &self.domains)?;
        let cors = match Question::of(&request.method, &request.headers).filter(|_| !target.bucket.is_empty())
        {
            Some(question) => self.gate.cors(&target.bucket).await.map(|rules| question.answer(&*rules?)),
            None if request.method == Method::OPTIONS => Err(s3_error!(
                InvalidRequest,
                "OPTIONS needs a bucket, Origin and Access-Control-Request-Method"
            )),
            None => Ok(None),
        };
        if request.method == Method::OPTIONS {
            let forbidden =
                || custom("AccessForbidden", StatusCode::FORBIDDEN, "no CORS rule allows this request");
            let mut response = Response::default();
            *response.headers_mut() = cors?.ok_or_else(forbidden)?;
            return Ok(response);
        }
        let result = self.serve(request, target, intake, ticket).await;
        let mut response = intake.take_failure().map_or(result, Err).unwrap_or_else(respond);
        if let Ok(Some(headers)) = cors {
            response.headers_mut().extend(headers);
        }
        Ok(response)
    }

    async fn serve(
        &self,
        mut request: Parts,
        target: Target,
        intake: &Intake,
        ticket: &Ticket,
    ) -> S3Result<Response<Body>> {
        if let Some(correction) = correct_region(&request.headers) {
            return Ok(correction);
        }
        let kind = validate(&mut request, &target)?;
        let mut body = intake.body(&request, kind)?;
        let (demand, is_read) = (intake.demand(kind, &target), request.method == Method::GET);
        let body_bytes = demand.body_bytes;
        request.extensions.insert(demand);
        match kind {
            Kind::Form => {
                let mut form = Vec::new();
                receive(&mut body, &mut form, MAX_FIELD_BYTES).await?;
                request.extensions.insert(validate_form(&form)?);
                // The signature is in the form's fields, so the S3 library `s3s` first gets the fields alone.
                // The file is buffered only after the request has been admitted.
                let mut fields = request.clone();
                fields.extensions.insert((kind, target));
                request.extensions.remove::<Demand>();
                let verdict = self.pass_on(fields, form.clone().into()).await?;
                if !verdict.status().is_success() {
                    return Ok(verdict);
                }
                form.reserve_exact(body_bytes.saturating_sub(form.len()));
                receive(&mut body, &mut form, usize::MAX).await?;
                body = form.into();
            }
            Kind::Other => {}
            _ => _ = request.extensions.insert((kind, target)),
        }
        let mut response = self.pass_on(request, body).await?;
        if (kind != Kind::Read || !response.status().is_success())
            && response.headers().get(http::header::CONTENT_TYPE).is_some_and(|it| it == "application/xml")
            && let Some(escaped) = response.body().bytes().and_then(|xml| escape_controls(&xml))
        {
            *response.body_mut() = escaped.into();
        }
        // A download has already reserved the memory for its answer. All other answers reserve theirs here.
        if kind != Kind::Read {
            ticket.cover_answer(&mut response, is_read)?;
        }
        Ok(response)
    }

    async fn pass_on(&self, request: Parts, body: Body) -> S3Result<Response<Body>> {
        let response = guarded(self.s3.call(http::Request::from_parts(request, body))).await;
        let response = response.ok_or_else(|| s3_error!(InvalidRequest, "the request cannot be read"))?;
        response.map_err(|_| s3_error!(InternalError, "the answer cannot be written"))
    }
}
