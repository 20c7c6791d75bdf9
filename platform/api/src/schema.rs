//! A run-time description of the messages and RPCs in the proto files. The [JSON mapping](crate::json) and
//! gRPC reflection use it.
//!
//! `cargo xtask codegen` writes the descriptors of all files under `proto` beside the generated Rust. This
//! module parses the descriptors on first use, so a new message or service needs no change here.

mod descriptor;

use std::collections::HashMap;
use std::sync::LazyLock;

use prost::Message as _;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    Schema::read(include_bytes!("generated/descriptors.bin")).expect("the generated descriptors are valid")
});

#[derive(Debug, Default)]
pub struct Schema {
    files: Vec<File>,
    messages: Vec<Message>,
    enums: Vec<Enum>,
    methods: Vec<Method>,
    /// Maps the full name of a message, enum, service or method to the index of the file that declares it.
    symbols: HashMap<String, usize>,
}

#[derive(Debug)]
pub struct File {
    pub name: String,
    /// The proto file's descriptor: an encoded `google.protobuf.FileDescriptorProto`.
    pub descriptor: Vec<u8>,
}

#[derive(Debug)]
pub struct Method {
    /// The service's name with its package, such as `etcdserverpb.KV`.
    pub service: String,
    pub name: String,
    pub input: TypeId,
    pub output: TypeId,
    pub client_streaming: bool,
    pub server_streaming: bool,
}

#[derive(Debug)]
pub struct Message {
    /// The message's name with its package.
    pub name: String,
    pub fields: Vec<Field>,
}

#[derive(Debug)]
pub struct Field {
    pub name: String,
    /// The name in lowerCamelCase.
    pub json_name: String,
    pub number: u32,
    pub is_repeated: bool,
    pub kind: Kind,
}

/// The field types that the proto files use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    String,
    Bytes,
    Enum(TypeId),
    Message(TypeId),
}

/// The index of a message or enum in the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypeId(usize);

/// The names and numbers of an enum's values.
#[derive(Debug)]
pub struct Enum(Vec<(String, i32)>);

impl Schema {
    /// Returns the schema of this crate's proto files.
    pub fn get() -> &'static Schema {
        &SCHEMA
    }

    pub fn methods(&self) -> &[Method] {
        &self.methods
    }

    pub fn message(&self, id: TypeId) -> &Message {
        &self.messages[id.0]
    }

    pub fn values(&self, id: TypeId) -> &Enum {
        &self.enums[id.0]
    }

    pub fn file(&self, name: &str) -> Option<&File> {
        self.files.iter().find(|file| file.name == name)
    }

    /// Returns the file that declares a message, enum, service or method.
    pub fn file_of(&self, symbol: &str) -> Option<&File> {
        self.symbols.get(symbol).map(|&file| &self.files[file])
    }

    fn read(bytes: &[u8]) -> Result<Schema, String> {
        let invalid = |error: prost::DecodeError| error.to_string();
        let mut schema = Schema::default();
        let mut declared = Declared::default();
        let mut services = Vec::new();
        for bytes in descriptor::FileSet::decode(bytes).map_err(invalid)?.files {
            let file = descriptor::File::decode(&*bytes).map_err(invalid)?;
            let before = declared.names.len();
            declared.add(&file.package, file.messages, file.enums);
            for service in file.services {
                let name = format!("{}.{}", file.package, service.name);
                declared.names.push(name.clone());
                declared.names.extend(service.methods.iter().map(|method| format!("{name}.{}", method.name)));
                services.push((name, service.methods));
            }
            let here = schema.files.len();
            schema.symbols.extend(declared.names[before..].iter().map(|name| (name.clone(), here)));
            schema.files.push(File { name: file.name, descriptor: bytes });
        }
        for (name, methods) in services {
            for method in methods {
                schema.methods.push(declared.method(&name, method)?);
            }
        }
        for (name, fields) in &declared.messages {
            let fields = fields.iter().map(|field| declared.field(field)).collect::<Result<_, _>>()?;
            schema.messages.push(Message { name: name.clone(), fields });
        }
        schema.enums = declared.enums;
        Ok(schema)
    }
}

/// The declarations of the proto files, before the names of types are resolved.
#[derive(Default)]
struct Declared {
    names: Vec<String>,
    messages: Vec<(String, Vec<descriptor::Field>)>,
    enums: Vec<Enum>,
    types: HashMap<String, Kind>,
}

impl Declared {
    /// Adds these messages and enums, including the types nested in the messages.
    fn add(&mut self, scope: &str, messages: Vec<descriptor::Message>, enums: Vec<descriptor::Enum>) {
        for declared in enums {
            let name = format!("{scope}.{}", declared.name);
            self.types.insert(format!(".{name}"), Kind::Enum(TypeId(self.enums.len())));
            self.names.push(name);
            self.enums
                .push(Enum(declared.values.into_iter().map(|value| (value.name, value.number)).collect()));
        }
        for declared in messages {
            let name = format!("{scope}.{}", declared.name);
            self.types.insert(format!(".{name}"), Kind::Message(TypeId(self.messages.len())));
            self.names.push(name.clone());
            self.messages.push((name.clone(), declared.fields));
            self.add(&name, declared.messages, declared.enums);
        }
    }

    fn field(&self, field: &descriptor::Field) -> Result<Field, String> {
        // The numbers of `google.protobuf.FieldDescriptorProto.Type`.
        let kind = match field.kind {
            3 => Kind::Int64,
            4 => Kind::Uint64,
            5 => Kind::Int32,
            8 => Kind::Bool,
            9 => Kind::String,
            12 => Kind::Bytes,
            13 => Kind::Uint32,
            11 | 14 => *self.types.get(&field.type_name).ok_or_else(|| format!("no {}", field.type_name))?,
            other => return Err(format!("{} has type {other}, which has no JSON mapping here", field.name)),
        };
        Ok(Field {
            name: field.name.clone(),
            json_name: field.json_name.clone(),
            number: field.number,
            is_repeated: field.label == descriptor::REPEATED,
            kind,
        })
    }

    fn method(&self, service: &str, method: descriptor::Method) -> Result<Method, String> {
        let message = |name: &str| match self.types.get(name) {
            Some(Kind::Message(id)) => Ok(*id),
            _ => Err(format!("no message {name}")),
        };
        Ok(Method {
            service: service.to_owned(),
            input: message(&method.input)?,
            output: message(&method.output)?,
            name: method.name,
            client_streaming: method.client_streaming,
            server_streaming: method.server_streaming,
        })
    }
}

impl Message {
    /// Returns the field with this name, spelled as in the proto file or in lowerCamelCase.
    pub fn named(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name || field.json_name == name)
    }

    pub fn numbered(&self, number: u32) -> Option<&Field> {
        self.fields.iter().find(|field| field.number == number)
    }
}

impl Enum {
    pub fn number(&self, name: &str) -> Option<i32> {
        self.0.iter().find(|(own, _)| own == name).map(|(_, number)| *number)
    }

    pub fn name(&self, number: i32) -> Option<&str> {
        self.0.iter().find(|(_, own)| *own == number).map(|(name, _)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn method(service: &str, name: &str) -> &'static Method {
        let found =
            Schema::get().methods().iter().find(|method| method.service == service && method.name == name);
        found.expect("a method")
    }

    #[test]
    fn messages_and_methods_are_those_of_the_proto_files() {
        let schema = Schema::get();
        let watch = method("etcdserverpb.Watch", "Watch");
        assert!(watch.client_streaming && watch.server_streaming);
        assert!(!method("etcdserverpb.KV", "Range").server_streaming);
        let response = schema.message(watch.output);
        let events = response.named("events").expect("a field");
        assert_eq!((events.number, events.is_repeated), (11, true));
        let Kind::Message(event) = events.kind else { panic!("{events:?}") };
        assert_eq!(schema.message(event).name, "mvccpb.Event");
        assert_eq!(schema.message(event).named("prevKv").map(|field| &*field.name), Some("prev_kv"));
    }

    #[test]
    fn symbols_lead_to_their_file() {
        let file = |symbol| Schema::get().file_of(symbol).map(|file| &*file.name);
        assert_eq!(file("mvccpb.Event.EventType"), Some("kv.proto"));
        assert_eq!(file("etcdserverpb.KV"), Some("rpc.proto"));
        assert_eq!(file("etcdserverpb.KV.Range"), Some("rpc.proto"));
        assert_eq!(file("etcdserverpb.Nothing"), None);
    }

    #[test]
    fn damaged_descriptors_are_refused() {
        assert!(Schema::read(&[0x0a, 0xff]).is_err());
        // A file whose message has a field of an unknown type.
        assert!(Schema::read(b"\x0a\x08\x22\x06\x12\x04\x28\x01\x18\x01").is_err());
    }
}
