//! gRPC's own services: health checks and reflection.

use quorate_api::proto::health::health_check_response::ServingStatus;
use quorate_api::proto::health::{HealthCheckRequest, health_client::HealthClient};
use quorate_api::proto::reflection::server_reflection_client::ServerReflectionClient;
use quorate_api::proto::reflection::server_reflection_request::MessageRequest;
use quorate_api::proto::reflection::server_reflection_response::MessageResponse;
use quorate_api::proto::reflection::{ServerReflectionRequest, ServerReflectionResponse};
use quorate_harness::{Cluster, Setup};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request};

async fn start() -> (Cluster, Channel) {
    let cluster =
        tokio::task::block_in_place(|| Cluster::start(Setup::new(env!("CARGO_BIN_EXE_quorate"), 1)));
    let endpoint = Endpoint::from_shared(cluster.endpoint(0)).expect("a URL");
    let channel = endpoint.connect().await.expect("a connection");
    (cluster, channel)
}

#[tokio::test(flavor = "multi_thread")]
async fn health_is_that_of_the_member() {
    let (mut cluster, channel) = start().await;
    let mut health = HealthClient::new(channel);
    let request = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let status = health.check(request("")).await.expect("a status").into_inner().status();
    assert_eq!(status, ServingStatus::Serving);
    let unknown = health.check(request("etcdserverpb.KV")).await.expect_err("no such service");
    assert_eq!((unknown.code(), unknown.message()), (Code::NotFound, "unknown service"));
    let mut unknown = health.watch(request("x")).await.expect("a stream").into_inner();
    let status = unknown.message().await.expect("a status").expect("a status").status();
    assert_eq!(status, ServingStatus::ServiceUnknown);
    let mut watched = health.watch(request("")).await.expect("a stream").into_inner();
    let status = watched.message().await.expect("a status").expect("a status").status();
    assert_eq!(status, ServingStatus::Serving);
    tokio::task::block_in_place(|| cluster.stop(0));
}

fn answers(response: ServerReflectionResponse) -> MessageResponse {
    response.message_response.expect("an answer")
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_describes_the_services() {
    let (_cluster, channel) = start().await;
    let requests = [
        MessageRequest::ListServices(String::new()),
        MessageRequest::FileContainingSymbol("etcdserverpb.KV".to_owned()),
        MessageRequest::FileByFilename("kv.proto".to_owned()),
        MessageRequest::FileContainingSymbol("nosuch".to_owned()),
    ];
    let requests = requests
        .map(|request| ServerReflectionRequest { host: String::new(), message_request: Some(request) });
    let mut client = ServerReflectionClient::new(channel.clone());
    let mut stream = client
        .server_reflection_info(tokio_stream::iter(requests.clone()))
        .await
        .expect("a stream")
        .into_inner();
    let mut found = Vec::new();
    while let Some(response) = stream.message().await.expect("an answer") {
        found.push(answers(response));
    }
    let [services, service, imported, unknown] = &found[..] else { panic!("{found:?}") };
    let MessageResponse::ListServicesResponse(services) = services else { panic!("{services:?}") };
    let services: Vec<&str> = services.service.iter().map(|service| &*service.name).collect();
    for name in [
        "etcdserverpb.KV",
        "etcdserverpb.Watch",
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
    ] {
        assert!(services.contains(&name), "{services:?}");
    }
    let contains = |response: &MessageResponse, name: &str| match response {
        MessageResponse::FileDescriptorResponse(files) => {
            files.file_descriptor_proto[0].windows(name.len()).any(|part| part == name.as_bytes())
        }
        _ => false,
    };
    assert!(contains(service, "RangeRequest") && contains(imported, "KeyValue"), "{found:?}");
    assert!(matches!(unknown, MessageResponse::ErrorResponse(error) if error.error_code == 5), "{unknown:?}");

    // Older tools use another name for the same service.
    let mut older = tonic::client::Grpc::new(channel);
    older.ready().await.expect("a connection");
    let path = PathAndQuery::from_static("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo");
    let codec = tonic_prost::ProstCodec::<ServerReflectionRequest, ServerReflectionResponse>::default();
    let stream = older.streaming(Request::new(tokio_stream::iter(requests)), path, codec).await;
    let mut stream = stream.expect("a stream").into_inner();
    assert_eq!(answers(stream.message().await.expect("an answer").expect("an answer")), found[0]);
}
