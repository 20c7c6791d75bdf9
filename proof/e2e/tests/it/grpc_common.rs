//! gRPC's own services: health checks and reflection. Also calls to services that do not exist.

use quorate_api::proto::health::HealthCheckRequest;
use quorate_api::proto::health::health_check_response::ServingStatus;
use quorate_api::proto::reflection::server_reflection_request::MessageRequest;
use quorate_api::proto::reflection::server_reflection_response::MessageResponse;
use quorate_api::proto::reflection::{ServerReflectionRequest, ServerReflectionResponse};
use tonic::Code;

use crate::common::start;

#[tokio::test(flavor = "multi_thread")]
async fn health_is_that_of_the_member() {
    let mut cluster = start(1);
    let health = cluster.raw(0);
    let request = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let status = health.call(request("")).await.expect("a status").status();
    assert_eq!(status, ServingStatus::Serving);
    let unknown = health.call(request("etcdserverpb.KV")).await.expect_err("no such service");
    assert_eq!((unknown.code(), unknown.message()), (Code::NotFound, "unknown service"));
    let mut unknown = health.receive(&request("x")).await.expect("a stream");
    let status = unknown.next().await.expect("a status").expect("a status").status();
    assert_eq!(status, ServingStatus::ServiceUnknown);
    let mut watched = health.receive(&request("")).await.expect("a stream");
    let status = watched.next().await.expect("a status").expect("a status").status();
    assert_eq!(status, ServingStatus::Serving);
    cluster.stop(0);
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_describes_the_services() {
    let cluster = start(1);
    let requests = [
        MessageRequest::ListServices(String::new()),
        MessageRequest::FileContainingSymbol("etcdserverpb.KV".to_owned()),
        MessageRequest::FileByFilename("kv.proto".to_owned()),
        MessageRequest::FileContainingSymbol("nosuch".to_owned()),
    ];
    let requests = requests
        .map(|request| ServerReflectionRequest { host: String::new(), message_request: Some(request) });
    let answers = async |version: &str| {
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let raw = cluster.raw(0);
        let mut stream =
            raw.converse_at(path.parse().expect("a path"), &requests[0]).await.expect("a stream");
        for request in &requests[1..] {
            assert!(stream.send(request).await);
        }
        stream.end_requests();
        let mut found = Vec::new();
        while let Some(ServerReflectionResponse { message_response, .. }) =
            stream.next().await.expect("an answer")
        {
            found.push(message_response.expect("an answer"));
        }
        found
    };
    let found = answers("v1").await;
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

    // Older tools call the reflection service under the version `v1alpha`.
    assert_eq!(answers("v1alpha").await, found);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_paths_are_named() {
    let cluster = start(1);
    for (path, text) in [
        ("/v2.Keys/Get", "unknown service v2.Keys"),
        ("/v3lockpb.Lock/Try", "unknown method Try for service v3lockpb.Lock"),
    ] {
        let status = cluster.raw(0).call_at(path, Default::default()).await.expect_err(path);
        assert_eq!((status.code(), status.message()), (Code::Unimplemented, text));
    }
}
