//! Tests how the size limits are computed, and with which errors a service refuses calls.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::{Request, Response};
use tonic_prost::ProstCodec;

use super::*;
use crate::proto::etcdserverpb as pb;
use crate::rpc::{Accept, Call, Rpc, RpcResult};
use pb::kv_server::{Kv, dispatch};

/// A service with fixed answers: it serves a range, checks the size of a put, and refuses everything else.
struct OneAnswer;

#[tonic::async_trait]
impl Kv for OneAnswer {
    async fn range(&self, _: Request<pb::RangeRequest>) -> RpcResult<pb::RangeResponse> {
        Ok(Response::new(pb::RangeResponse { count: 7, ..Default::default() }))
    }
    type RangeStreamStream = tokio_stream::Empty<Result<pb::RangeStreamResponse, Status>>;
    async fn range_stream(&self, _: Request<pb::RangeRequest>) -> RpcResult<Self::RangeStreamStream> {
        Err(Status::unimplemented("RangeStream does not support custom sort orders"))
    }
    async fn put(&self, request: Request<pb::PutRequest>) -> RpcResult<pb::PutResponse> {
        check_write_size(request.get_ref(), DEFAULT_MAX_REQUEST_BYTES)?;
        Ok(Response::new(pb::PutResponse::default()))
    }
    async fn delete_range(&self, _: Request<pb::DeleteRangeRequest>) -> RpcResult<pb::DeleteRangeResponse> {
        Err(ApiError::Compacted.into())
    }
    async fn txn(&self, _: Request<pb::TxnRequest>) -> RpcResult<pb::TxnResponse> {
        Err(ApiError::TooManyOps.into())
    }
    async fn compact(&self, _: Request<pb::CompactionRequest>) -> RpcResult<pb::CompactionResponse> {
        Err(ApiError::FutureRevision.into())
    }
}

/// Calls [`OneAnswer`] through tonic's client.
async fn call_at<Q: Rpc>(path: &str, request: Q, is_compressed: bool) -> Result<Q::Response, Status> {
    let accept = Accept { max_bytes: max_receive_bytes(DEFAULT_MAX_REQUEST_BYTES), gzip: true };
    let mut grpc = tonic::client::Grpc::new(tower::service_fn(|request| async move {
        Ok::<_, Infallible>(dispatch(Arc::new(OneAnswer), Call { request, accept }).await)
    }));
    if is_compressed {
        grpc = grpc.send_compressed(Gzip);
    }
    Ok(grpc.unary(Request::new(request), path.parse().unwrap(), ProstCodec::default()).await?.into_inner())
}

async fn call<Q: Rpc>(request: Q) -> Result<Q::Response, Status> {
    call_at(Q::PATH, request, false).await
}

fn put_of(value_bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: Bytes::from_static(b"k"), value: vec![0; value_bytes].into(), ..Default::default() }
}

#[tokio::test]
async fn unknown_methods_and_services_are_named() {
    for (path, text) in [
        ("/etcdserverpb.KV/Fetch", "unknown method Fetch for service etcdserverpb.KV"),
        ("/etcdserverpb.KV/a/Put", "unknown service etcdserverpb.KV/a"),
        ("/v2.Lock/Lock", "unknown service v2.Lock"),
        ("/Range", "malformed method name: \"/Range\""),
    ] {
        let status = call_at(path, put_of(0), false).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (Code::Unimplemented, text));
    }
}

#[tokio::test]
async fn a_message_too_large_for_the_transport_is_refused_as_by_etcd() {
    let put = put_of(3_000_000);
    let size = put.encoded_len();
    let status = call(put).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert_eq!(status.message(), format!("grpc: received message larger than max ({size} vs. 2097152)"));
    // A request above `--max-request-bytes` but within the transport's limit reaches the handler, which
    // refuses it. A request below both limits is accepted.
    let status = call(put_of(DEFAULT_MAX_REQUEST_BYTES)).await.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (Code::InvalidArgument, "etcdserver: request is too large")
    );
    call(put_of(1_500_000)).await.unwrap();
}

#[tokio::test]
async fn good_answers_and_the_handlers_own_refusals_pass() {
    assert_eq!(call(pb::RangeRequest::default()).await.unwrap().count, 7);
    let status = call(pb::DeleteRangeRequest::default()).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::OutOfRange, ApiError::Compacted.text()));
    let status =
        call_at("/etcdserverpb.KV/RangeStream", pb::RangeRequest::default(), false).await.unwrap_err();
    assert_eq!(status.message(), "RangeStream does not support custom sort orders");
    assert_eq!(call_at("/etcdserverpb.KV/Range", pb::RangeRequest::default(), true).await.unwrap().count, 7);
}

#[test]
fn only_the_transports_text_is_reworded() {
    for text in [
        "etcdserver: mvcc: required revision has been compacted",
        "decoded message length too large: found x bytes, the limit is: 5 bytes",
        "decoded message length too large: found 6 bytes, the limit is: ",
        "",
    ] {
        let status = in_etcds_words(Status::out_of_range(text));
        assert_eq!((status.code(), status.message()), (Code::OutOfRange, text));
    }
    let other = "Error, decoded message length too large: found 6 bytes, the limit is: 5 bytes";
    assert_eq!(in_etcds_words(Status::internal(other)).code(), Code::Internal);
    let status = in_etcds_words(Status::out_of_range(other));
    assert_eq!(status.message(), "grpc: received message larger than max (6 vs. 5)");
}

/// Checks the exact limit, and etcd's documented examples: a value of 1,500,000 bytes passes, and one of
/// 1,572,864 does not.
#[test]
fn the_write_limit_counts_key_and_framing() {
    let check = |value_bytes| check_write_size(&put_of(value_bytes), DEFAULT_MAX_REQUEST_BYTES);
    assert_eq!(check(1_500_000), Ok(()));
    assert_eq!(check(DEFAULT_MAX_REQUEST_BYTES), Err(ApiError::RequestTooLarge));
    // The encoded key "k" takes 3 bytes. The value's tag and length take 1 + 3 bytes, and the log entry's
    // length and header take 3 + 15.
    let edge = DEFAULT_MAX_REQUEST_BYTES - 3 - 4 - 18;
    assert_eq!(check(edge), Ok(()));
    assert_eq!(check(edge + 1), Err(ApiError::RequestTooLarge));
    assert_eq!(max_receive_bytes(DEFAULT_MAX_REQUEST_BYTES), 2_097_152);
}
