//! Generates the code that `platform/api/src/rpc.rs` needs for each gRPC service: the mapping from each
//! request type to its method, the trait that the server implements, and the table that maps a method's name
//! to its handler.

use std::sync::mpsc::Sender;

use heck::ToSnakeCase;
use prost_build::{Method, Service, ServiceGenerator};

/// Collects the gRPC services that `prost` has parsed, so that their code can be generated outside `prost`.
/// Otherwise the formatter of `prost` would spread each row of a generated table over many lines.
pub struct Collector(pub Sender<Service>);

impl ServiceGenerator for Collector {
    fn generate(&mut self, service: Service, _: &mut String) {
        self.0.send(service).expect("the receiver outlives the generator");
    }
}

/// Generates the source code of the Rust module for a gRPC service.
pub fn module(service: &Service) -> Result<String, String> {
    let (name, full_name) = (&service.name, format!("{}.{}", service.package, service.proto_name));
    let [mut comments, mut requests, mut handlers, mut table] = [const { String::new() }; 4];
    service.comments.append_with_indent(0, &mut comments);
    for method in &service.methods {
        let Method { name, proto_name, input_type, output_type, .. } = method;
        let stream = format!("Self::{proto_name}Stream");
        let (kind, input, output) = match (method.client_streaming, method.server_streaming) {
            (false, false) => ("Unary", input_type.clone(), output_type),
            (false, true) => ("ServerStreaming", input_type.clone(), &stream),
            (true, true) => ("Bidirectional", format!("Streaming<{input_type}>"), &stream),
            (true, false) => return Err(format!("{proto_name}: client streaming is not supported")),
        };
        requests +=
            &format!("    rpc!({kind}, \"/{full_name}/{proto_name}\", {input_type} => {output_type});\n");
        if method.server_streaming {
            handlers += &format!("        type {proto_name}Stream: ResponseStream<{output_type}>;\n");
        }
        method.comments.append_with_indent(2, &mut handlers);
        handlers +=
            &format!("        async fn {name}(&self, request: Request<{input}>) -> RpcResult<{output}>;\n");
        table += &format!(
            "            \"{proto_name}\" => call.{}(|request| async move {{ service.{name}(request).await }}),\n",
            kind.to_snake_case()
        );
    }
    let module = name.to_snake_case();
    Ok(format!(
        r#"{comments}pub mod {module}_server {{
    use super::*;
    use crate::rpc::*;

    pub const NAME: &str = "{full_name}";

{requests}
    #[tonic::async_trait]
    pub trait {name}: Send + Sync + 'static {{
{handlers}    }}

    pub fn dispatch(service: std::sync::Arc<impl {name}>, call: Call) -> ResponseFuture {{
        match call.method() {{
{table}            _ => call.unknown(),
        }}
    }}
}}
"#
    ))
}
