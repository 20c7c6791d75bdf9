//! gRPC's server reflection: tools such as `grpcurl` use it to learn the services and their messages.
//! Reflection reveals only the published interface and no data, so its calls skip the admission checks.

use std::pin::Pin;

use quorate_api::proto::reflection::server_reflection_request::MessageRequest;
use quorate_api::proto::reflection::server_reflection_response::MessageResponse;
use quorate_api::proto::reflection::{
    ErrorResponse, ExtensionNumberResponse, FileDescriptorResponse, ListServiceResponse,
    ServerReflectionRequest, ServerReflectionResponse, ServiceResponse, server_reflection_server,
};
use quorate_api::schema::{File, Schema};
use tokio_stream::{Stream, StreamExt};
use tonic::{Code, Request, Response, Status, Streaming, async_trait};

/// The reflection service, with the names of the services that it lists.
pub struct Reflection(pub Vec<&'static str>);

#[async_trait]
impl server_reflection_server::ServerReflection for Reflection {
    type ServerReflectionInfoStream =
        Pin<Box<dyn Stream<Item = Result<ServerReflectionResponse, Status>> + Send>>;

    async fn server_reflection_info(
        &self,
        request: Request<Streaming<ServerReflectionRequest>>,
    ) -> Result<Response<Self::ServerReflectionInfoStream>, Status> {
        let services = self.0.clone();
        let answers = request.into_inner().map(move |request| Ok(answer(&services, request?)));
        Ok(Response::new(Box::pin(answers)))
    }
}

fn answer(services: &[&str], request: ServerReflectionRequest) -> ServerReflectionResponse {
    let schema = Schema::get();
    let response = match &request.message_request {
        Some(MessageRequest::FileByFilename(name)) => file(schema.file(name), name),
        Some(MessageRequest::FileContainingSymbol(symbol)) => file(schema.file_of(symbol), symbol),
        Some(MessageRequest::ListServices(_)) => {
            let service = services.iter().map(|name| ServiceResponse { name: (*name).to_owned() }).collect();
            MessageResponse::ListServicesResponse(ListServiceResponse { service })
        }
        // The proto files declare no protobuf extensions, so the list is empty.
        Some(MessageRequest::AllExtensionNumbersOfType(name)) if schema.file_of(name).is_some() => {
            let base_type_name = name.clone();
            let response = ExtensionNumberResponse { base_type_name, extension_number: Vec::new() };
            MessageResponse::AllExtensionNumbersResponse(response)
        }
        Some(MessageRequest::AllExtensionNumbersOfType(name)) => error(Code::NotFound, name),
        Some(MessageRequest::FileContainingExtension(of)) => error(Code::NotFound, &of.containing_type),
        None => error(Code::InvalidArgument, "the request"),
    };
    ServerReflectionResponse {
        valid_host: request.host.clone(),
        original_request: Some(request),
        message_response: Some(response),
    }
}

/// Returns the descriptor of one proto file, without its imports. Clients ask for those separately.
fn file(file: Option<&File>, wanted: &str) -> MessageResponse {
    let Some(file) = file else { return error(Code::NotFound, wanted) };
    let file_descriptor_proto = vec![file.descriptor.clone().into()];
    MessageResponse::FileDescriptorResponse(FileDescriptorResponse { file_descriptor_proto })
}

fn error(code: Code, wanted: &str) -> MessageResponse {
    let error_message = match code {
        Code::NotFound => format!("{wanted} is not found"),
        _ => format!("{wanted} is empty"),
    };
    MessageResponse::ErrorResponse(ErrorResponse { error_code: code as i32, error_message })
}
