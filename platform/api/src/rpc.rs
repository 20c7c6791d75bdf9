//! Finds the gRPC method of a request, and dispatches the server's [`Call`] to that method's handler.
//!
//! `cargo xtask codegen` writes a module for each gRPC service, such as
//! [`kv_server`](crate::proto::etcdserverpb::kv_server), with a short definition of each method. tonic's own
//! generator is not used: it writes a client and a server for each method, so tonic's generic code is
//! compiled once per method. Here all unary methods share one instantiation of that code, with the codec
//! [`Untyped`]. Streamed responses keep their concrete message types, so that sending one needs no
//! allocation.

use std::pin::Pin;
use std::sync::mpsc;

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use tonic::body::Body;
use tonic::codec::{Codec, CompressionEncoding, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::tokio_stream::{Stream, empty};
use tonic::server::Grpc;
use tonic::{Code, Response, Status};
pub(crate) use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;
use tower::{Service, service_fn};

use crate::limits::{in_etcds_words, unknown_path};
use crate::proto::etcdserverpb as pb;

/// A request type, which identifies its gRPC method: no two methods of one `Kind` share a request type.
pub trait Rpc<Kind = Unary>: Message + Default + 'static {
    const PATH: &'static str;
    type Response: Message + Default + 'static;
}

/// One request, one response.
pub enum Unary {}
/// One request, a stream of responses.
pub enum ServerStreaming {}
/// A stream in each direction.
pub enum Bidirectional {}

macro_rules! rpc {
    ($kind:ty, $path:literal, $request:ty => $response:ty) => {
        impl Rpc<$kind> for $request {
            const PATH: &'static str = $path;
            type Response = $response;
        }
    };
}
pub(crate) use rpc;

// `LeaseKeepAlive` is a streaming method. This extra definition lets a client make a
// single renewal as a unary call.
rpc!(Unary, "/etcdserverpb.Lease/LeaseKeepAlive", pb::LeaseKeepAliveRequest => pb::LeaseKeepAliveResponse);

pub type RpcResult<T> = Result<Response<T>, Status>;

pub trait ResponseStream<T>: Stream<Item = Result<T, Status>> + Send + 'static {}

impl<T, S: Stream<Item = Result<T, Status>> + Send + 'static> ResponseStream<T> for S {}

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

pub type ResponseFuture = BoxFuture<http::Response<Body>>;

/// The maximum size and the compression of the messages that a service accepts.
#[derive(Clone, Copy, Debug)]
pub struct Accept {
    pub max_bytes: usize,
    pub gzip: bool,
}

/// A call that has arrived at a server.
pub struct Call {
    pub request: http::Request<Body>,
    pub accept: Accept,
}

impl Call {
    /// Returns the method's name, such as `Range` for the path `/etcdserverpb.KV/Range`.
    pub fn method(&self) -> &str {
        self.request.uri().path().splitn(3, '/').nth(2).unwrap_or_default()
    }

    pub fn unknown(self) -> ResponseFuture {
        Box::pin(std::future::ready(unknown_path(self.request.uri().path()).into_http()))
    }

    pub fn unary<Q: Rpc, F>(self, handler: impl FnOnce(Request<Q>) -> F + Send + 'static) -> ResponseFuture
    where
        F: Future<Output = RpcResult<Q::Response>> + Send,
    {
        self.unary_untyped(Box::new(|request| {
            Box::pin(async {
                let (metadata, extensions, message) = request.into_parts();
                let message = Q::decode(message).map_err(|error| Status::internal(error.to_string()))?;
                Ok(handler(Request::from_parts(metadata, extensions, message)).await?.map(Outgoing::new))
            })
        }))
    }

    fn unary_untyped(self, handler: UntypedHandler) -> ResponseFuture {
        let (mut grpc, service) = (self.grpc(Untyped), once(handler));
        Box::pin(async move { reword(grpc.unary(service, self.request).await) })
    }

    pub(crate) fn server_streaming<Q: Rpc<ServerStreaming>, S: ResponseStream<Q::Response>, F>(
        self,
        handler: impl FnOnce(Request<Q>) -> F + Send + 'static,
    ) -> ResponseFuture
    where
        F: Future<Output = RpcResult<S>> + Send + 'static,
    {
        let (mut grpc, service) = (self.grpc(ProstCodec::default()), once(handler));
        Box::pin(async move { reword(grpc.server_streaming(service, self.request).await) })
    }

    pub(crate) fn bidirectional<Q: Rpc<Bidirectional>, S: ResponseStream<Q::Response>, F>(
        self,
        handler: impl FnOnce(Request<Streaming<Q>>) -> F + Send + 'static,
    ) -> ResponseFuture
    where
        F: Future<Output = RpcResult<S>> + Send + 'static,
    {
        let (mut grpc, service) = (self.grpc(ProstCodec::default()), once(handler));
        Box::pin(async move { reword(grpc.streaming(service, self.request).await) })
    }

    /// Serves a service whose only method is that of `Q`. The handler returns the whole body: the encoded
    /// messages, and trailers with the status. This bypasses tonic's encoder, which would copy each message.
    pub fn bidirectional_encoded<Q: Rpc<Bidirectional>, F>(
        self,
        handler: impl FnOnce(Request<Streaming<Q>>) -> F + Send + 'static,
    ) -> ResponseFuture
    where
        F: Future<Output = Result<Body, Status>> + Send + 'static,
    {
        if self.request.uri().path() != Q::PATH {
            return self.unknown();
        }
        let (sender, body) = mpsc::sync_channel(1);
        let response = self.bidirectional(|request| async move {
            let encoded = handler(request).await?;
            let _ = sender.send(encoded);
            Ok(Response::new(empty()))
        });
        Box::pin(async move { response.await.map(|refusal| body.try_recv().unwrap_or(refusal)) })
    }

    fn grpc<C: Codec>(&self, codec: C) -> Grpc<C> {
        let grpc = Grpc::new(codec)
            .max_decoding_message_size(self.accept.max_bytes)
            .max_encoding_message_size(i32::MAX as usize);
        if self.accept.gzip { grpc.accept_compressed(CompressionEncoding::Gzip) } else { grpc }
    }
}

type UntypedHandler = Box<dyn FnOnce(Request<Bytes>) -> BoxFuture<RpcResult<Outgoing>> + Send>;

/// Wraps a handler in a tower `Service` that may be called only once.
fn once<Q, A, F: Future<Output = RpcResult<A>>>(
    handler: impl FnOnce(Q) -> F + Send,
) -> impl Service<Q, Response = Response<A>, Error = Status, Future = F> + Send {
    let mut handler = Some(handler);
    service_fn(move |request| handler.take().expect("a call is handled once")(request))
}

/// Replaces tonic's error for an oversized message with etcd's code and text. Only the headers need to be
/// checked: tonic puts that error there, whereas a successful response has its status in the trailers.
fn reword(mut response: http::Response<Body>) -> http::Response<Body> {
    if let Some(status) = Status::from_header_map(response.headers())
        && status.code() == Code::OutOfRange
    {
        // This cannot fail: tonic percent-encodes the text, so it is always valid in a header.
        let _ = in_etcds_words(status).add_header(response.headers_mut());
    }
    response
}

/// A message of any type, which writes itself into the buffer of its stream.
pub struct Outgoing(Box<dyn FnOnce(&mut EncodeBuf<'_>) + Send + Sync>);

impl Outgoing {
    fn new(message: impl Message + 'static) -> Outgoing {
        Outgoing(Box::new(move |out| message.encode(out).expect("the buffer grows")))
    }

    pub fn encoded(message: impl Into<Bytes>) -> Outgoing {
        let message = message.into();
        Outgoing(Box::new(|out| out.put(message)))
    }
}

/// A codec that is independent of message types: it sends any message, and returns received messages as
/// undecoded bytes.
pub struct Untyped;

impl Codec for Untyped {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Untyped;
    type Decoder = Untyped;

    fn encoder(&mut self) -> Untyped {
        Untyped
    }

    fn decoder(&mut self) -> Untyped {
        Untyped
    }
}

impl Encoder for Untyped {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (message.0)(out);
        Ok(())
    }
}

impl Decoder for Untyped {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}
