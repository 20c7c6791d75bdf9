//! The entry of every request, and of the commands for access keys.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use hyper::body::Incoming;
use quorate_files::Files;
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Error, S3Result, s3_error};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::access::{Gate, Hooks};
use crate::cors::Question;
use crate::error::custom;
use crate::keys::{AccessKey, Grant, KeyError};
use crate::operations::Operations;
use crate::request::{Domains, Intake, Kind, Target, correct_region, screen, screen_form};
use crate::request::{MAX_DOCUMENT_BYTES, MAX_FORM_BYTES, MAX_SKEW_SECONDS};
use crate::text::escape_controls;

/// Of all forms that are in memory. They count as they arrive, so connections that send nothing take nothing of it.
const ALL_FORMS_BYTES: usize = 8 * MAX_FORM_BYTES;

#[derive(Clone, Default)]
pub struct Options {
    /// Id and secret of a key with all rights, which no policy restricts.
    pub root_key: Option<(String, String)>,
    /// Under which the host `bucket.domain` names a bucket. `localhost` is always one.
    pub domains: Vec<String>,
}

#[derive(Clone)]
pub struct Service(Arc<Inner>);

struct Inner {
    gate: Arc<Gate>,
    domains: Domains,
    s3: S3Service,
    forms: Semaphore,
}

fn respond(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|_| {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}

impl Service {
    pub fn new(files: Files, options: Options) -> Service {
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
        Service(Arc::new(Inner { gate, domains, s3: s3.build(), forms: Semaphore::new(ALL_FORMS_BYTES) }))
    }

    /// Every failure is an answer with one of S3's codes. It needs a runtime of tokio with timers.
    pub async fn call(&self, request: http::Request<Incoming>) -> Response<Body> {
        let (request, incoming) = request.into_parts();
        let intake = Intake::new(&request, incoming);
        let mut response = self.0.answer(request, &intake).await.unwrap_or_else(respond);
        intake.finish(&mut response);
        response
    }

    /// `given`: id and secret of a key to import; otherwise both are random.
    ///
    /// # Errors
    /// [`KeyError::Exists`] or [`KeyError::Invalid`], for example.
    pub async fn create_key(
        &self,
        name: &str,
        grants: Vec<Grant>,
        given: Option<(String, String)>,
    ) -> Result<AccessKey, KeyError> {
        self.0.gate.keys.create(name, grants, given).await
    }

    /// By their ids, without the root key.
    ///
    /// # Errors
    /// They cannot be read.
    pub async fn keys(&self) -> Result<Vec<AccessKey>, KeyError> {
        self.0.gate.keys.list().await
    }

    /// Other members accept the key for one more second at most.
    ///
    /// # Errors
    /// [`KeyError::NotFound`], for example.
    pub async fn delete_key(&self, id: &str) -> Result<(), KeyError> {
        self.0.gate.keys.delete(id).await
    }
}

/// A form, and its share of the memory for all forms.
async fn receive_form(mut body: Body, memory: &Semaphore) -> S3Result<(Bytes, Option<SemaphorePermit<'_>>)> {
    let (mut form, mut taken) = (Vec::new(), None::<SemaphorePermit>);
    while let Some(piece) = body.next().await {
        let piece = piece.map_err(|_| s3_error!(IncompleteBody))?;
        let busy = |_| s3_error!(SlowDown, "too many forms are being received: try again");
        let share = memory.try_acquire_many(piece.len() as u32).map_err(busy)?;
        match &mut taken {
            Some(held) => held.merge(share),
            None => taken = Some(share),
        }
        form.extend_from_slice(&piece);
    }
    Ok((form.into(), taken))
}

impl Inner {
    async fn answer(&self, request: Parts, intake: &Intake) -> S3Result<Response<Body>> {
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
        let result = self.serve(request, target, intake).await;
        let mut response = intake.take_failure().map_or(result, Err).unwrap_or_else(respond);
        if let Ok(Some(headers)) = cors {
            response.headers_mut().extend(headers);
        }
        Ok(response)
    }

    async fn serve(&self, mut request: Parts, target: Target, intake: &Intake) -> S3Result<Response<Body>> {
        if let Some(correction) = correct_region(&request.headers) {
            return Ok(correction);
        }
        let kind = screen(&mut request, &target)?;
        let mut body = intake.body(&request, kind)?;
        let mut _memory = None;
        match kind {
            Kind::Form => {
                let form;
                (form, _memory) = receive_form(body, &self.forms).await?;
                body = form.clone().into();
                request.extensions.insert(screen_form(&form)?);
            }
            Kind::Other => {}
            _ => _ = request.extensions.insert((kind, target)),
        }
        let response = self.s3.call(http::Request::from_parts(request, body)).await;
        let mut response = response.map_err(|_| s3_error!(InternalError, "the answer cannot be written"))?;
        if (kind != Kind::Read || !response.status().is_success())
            && response.headers().get(http::header::CONTENT_TYPE).is_some_and(|it| it == "application/xml")
            && let Some(escaped) = response.body().bytes().and_then(|xml| escape_controls(&xml))
        {
            *response.body_mut() = escaped.into();
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn forms_take_memory_by_their_size() {
        let memory = Semaphore::new(10);
        let receive = |size| receive_form(vec![0; size].into(), &memory).now_or_never().expect("it is there");
        let held: Vec<_> = (0..9).map(|_| receive(1).expect("there is room")).collect();
        assert_eq!(
            receive(2).map(drop).map_err(|error| error.code().as_str().to_owned()),
            Err("SlowDown".into())
        );
        drop(held);
        assert!(receive(10).is_ok());
    }
}
