//! The entry of every request.

use std::sync::Arc;

use hyper::body::Incoming;
use quorate_files::Files;
use s3s::Body;

use crate::keys::{AccessKey, Grant, KeyError, Keys};

#[derive(Clone, Default)]
pub struct Options {
    pub root_key: Option<(String, String)>,
    pub domains: Vec<String>,
}

#[derive(Clone)]
pub struct Service(Arc<Keys>);

impl Service {
    pub fn new(files: Files, options: Options) -> Service {
        Service(Arc::new(Keys::new(files, options.root_key)))
    }

    pub async fn call(&self, _request: http::Request<Incoming>) -> http::Response<Body> {
        s3s::s3_error!(NotImplemented).to_http_response().unwrap_or_default()
    }

    pub async fn create_key(
        &self,
        name: &str,
        grants: Vec<Grant>,
        given: Option<(String, String)>,
    ) -> Result<AccessKey, KeyError> {
        self.0.create(name, grants, given).await
    }

    pub async fn keys(&self) -> Result<Vec<AccessKey>, KeyError> {
        self.0.list().await
    }

    pub async fn delete_key(&self, id: &str) -> Result<(), KeyError> {
        self.0.delete(id).await
    }
}
