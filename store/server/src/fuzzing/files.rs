//! Fuzzes the requests that members send each other for the object store. The input is a list of requests,
//! which are applied in order to a single bucket.

use bytes::Bytes;
use quorate_files::{
    Attributes, Blob, BlobId, Command, Condition, Content, List, NewObject, Operation, Query, Request,
    Response, Versioning, bucket,
};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::{Decode, Reader, Writer};

pub fn run(data: &[u8]) {
    let data = Bytes::copy_from_slice(data);
    _ = Reader::whole::<Response>(data.clone());
    let (mut input, mut state) = (Reader::new(data), State::restore(MemoryStorage::default()));
    while let Ok(request) = Request::decode(&mut input) {
        let response = match request {
            Request::Execute { command, .. } => {
                bucket::apply(&mut state, 1, 1, command).map(Response::Outcome)
            }
            Request::Query { query, .. } => bucket::query(&state, &query).map(Response::Answer),
            _ => continue,
        };
        assert_ne!(response, Err(quorate_files::Error::Damaged));
        if let Ok(response) = response {
            assert_eq!(Reader::whole(Writer::whole(&response)), Ok(response));
        }
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let content = Content::Blob(Blob { id: BlobId::default(), size: 9, block_bytes: 4 });
    let object = NewObject { etag: "e".into(), attributes: Attributes::default(), content };
    let commands = [
        Command::SetVersioning(Versioning::Enabled),
        Command::BeginUpload { key: "a/u".into(), attributes: Attributes::default() },
        Command::Change(vec![
            Operation::Put { key: "a/b".into(), object, condition: Condition::Absent },
            Operation::RenameFolder { from: "a/".into(), to: "c/".into(), must_be_new: true },
        ]),
        Command::Sweep,
    ];
    let list = List { delimiter: "/".into(), limit: 2, ..List::default() };
    let queries = [Query::Objects(list.clone()), Query::Versions(list.clone()), Query::Uploads(list)];
    let commands = commands.into_iter().map(|command| Request::Execute { bucket: 2, command });
    let requests = commands.chain(queries.into_iter().map(|query| Request::Query { bucket: 2, query }));
    vec![requests.flat_map(|request| Writer::whole(&request)).collect()]
}
