//! Plain calls over one connection, without login, failover or deadline. The type of a request determines
//! which gRPC method is called.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_api::rpc::{Bidirectional, Outgoing, Rpc, RpcResult, ServerStreaming, Untyped};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::Body as HttpBody;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Extensions, Request, Status, Streaming};
use tower::BoxError;

use crate::transport::root_cause;

/// A gRPC channel, or an in-process service, with the metadata that is sent with each call.
#[derive(Clone)]
pub struct Raw<S = Channel> {
    pub(crate) grpc: Grpc<S>,
    pub(crate) metadata: MetadataMap,
}

impl<S> Raw<S>
where
    S: GrpcService<Body> + Clone,
    S::ResponseBody: HttpBody<Error: Into<BoxError>> + Send + 'static,
{
    pub fn new(service: S) -> Self {
        Raw { grpc: Grpc::new(service).max_decoding_message_size(usize::MAX), metadata: MetadataMap::new() }
    }

    /// Returns a client that also sends this metadata with each call. An empty value is left out.
    ///
    /// # Panics
    /// Panics if the name or the value is not valid in a header.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut raw = self.clone();
        if !value.is_empty() {
            raw.metadata.insert(name, value.parse().expect("a valid header"));
        }
        raw
    }

    pub fn with_token(&self, token: &str) -> Self {
        self.with("token", token)
    }

    pub fn with_keyspace(&self, name: &str) -> Self {
        self.with("quorate-keyspace", name)
    }

    /// Returns a client that sends this timeout to the server with each call.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut request = self.request(());
        request.set_timeout(timeout);
        Raw { grpc: self.grpc.clone(), metadata: request.into_parts().0 }
    }

    /// Makes a unary call. The future does not borrow the client.
    pub fn call<Q: Rpc>(&self, request: Q) -> impl Future<Output = Result<Q::Response, Status>> + use<Q, S> {
        let (raw, message) = (self.clone(), request.encode_to_vec().into());
        async move { decode(raw.call_at(Q::PATH, message).await?.into_inner()) }
    }

    /// Makes a unary call with an encoded message. The response includes its metadata.
    pub async fn call_at(&self, path: &'static str, message: Bytes) -> RpcResult<Bytes> {
        let (request, path) = (self.request(Outgoing::encoded(message)), PathAndQuery::from_static(path));
        self.ready().await?.unary(request, path, Untyped).await
    }

    /// Begins a call with one request and a stream of responses. The request stream is closed after that
    /// message, because a server may wait for the end of the stream before it answers.
    pub async fn receive<Q: Rpc<ServerStreaming>>(
        &self,
        request: &Q,
    ) -> Result<Responses<Q::Response>, Status> {
        let (request, path) = (self.request(encode(request)), PathAndQuery::from_static(Q::PATH));
        let responses = self.ready().await?.server_streaming(request, path, Untyped).await?.into_inner();
        Ok(Responses { responses, requests: None, kind: PhantomData })
    }

    /// Begins a call with a stream of requests. `first` is sent at once, because a server might not send its
    /// response headers until it has received a request.
    pub async fn converse<Q: Rpc<Bidirectional>>(&self, first: &Q) -> Result<Responses<Q::Response>, Status> {
        self.converse_at(PathAndQuery::from_static(Q::PATH), first).await
    }

    /// Begins a call with a stream of requests at an arbitrary path.
    pub async fn converse_at<A>(
        &self,
        path: PathAndQuery,
        first: &impl Message,
    ) -> Result<Responses<A>, Status> {
        let (requests, receiver) = mpsc::channel(1);
        let _ = requests.try_send(encode(first));
        let request = self.request(ReceiverStream::new(receiver));
        let responses = self.ready().await?.streaming(request, path, Untyped).await?.into_inner();
        Ok(Responses { responses, requests: Some(requests), kind: PhantomData })
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), Extensions::new(), message)
    }

    async fn ready(&self) -> Result<Grpc<S>, Status> {
        let mut grpc = self.grpc.clone();
        grpc.ready().await.map_err(|error| Status::unavailable(root_cause(&*error.into())))?;
        Ok(grpc)
    }
}

fn encode(message: &impl Message) -> Outgoing {
    Outgoing::encoded(message.encode_to_vec())
}

/// The responses of a call.
pub struct Responses<A> {
    responses: Streaming<Bytes>,
    /// The request stream of a bidirectional call. It stays open as long as this sender exists.
    requests: Option<mpsc::Sender<Outgoing>>,
    kind: PhantomData<fn() -> A>,
}

pub(crate) fn decode<A: Message + Default>(message: Bytes) -> Result<A, Status> {
    A::decode(message).map_err(|error| Status::internal(format!("the answer cannot be decoded: {error}")))
}

impl<A: Message + Default> Responses<A> {
    /// Returns the next message, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<A>, Status> {
        self.responses.message().await?.map(decode).transpose()
    }

    /// Waits for the end of the call, after its last response. If a call is dropped before its end,
    /// the member records its event as uncertain.
    ///
    /// # Errors
    /// Returns the status with which the call has failed.
    pub async fn await_end(&mut self) -> Result<(), Status> {
        self.responses.trailers().await.map(drop)
    }

    /// Sends another request. Returns false if the call has ended; then its responses say why.
    pub async fn send(&self, request: &impl Message) -> bool {
        match &self.requests {
            Some(requests) => requests.send(encode(request)).await.is_ok(),
            None => false,
        }
    }

    /// Tells the server that there are no more requests.
    pub fn end_requests(&mut self) {
        self.requests = None;
    }
}
