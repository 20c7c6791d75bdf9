//! The ways of an answer to a client: directly, or from a cluster through a file.

use std::collections::HashMap;
use std::io::{self, BufReader, Write};
use std::path::Path;

use quorate_dataset::TableWriter;
use quorate_dataset::datafusion::arrow::array::RecordBatch;
use quorate_dataset::datafusion::arrow::datatypes::{Schema, SchemaRef};
use quorate_dataset::datafusion::arrow::ipc::reader::StreamReader;
use quorate_dataset::datafusion::arrow::ipc::writer::StreamWriter;
use quorate_filesystem::{File, files_in, remove_folder};
use quorate_flight::worker::Answer;

/// The key in a schema's metadata that has the query's warnings, one on each line.
const WARNINGS: &str = "quorate.warnings";

/// Sends rows to the client. It holds the error from sending the schema, which its methods then return.
pub struct ToClient(Result<Answer, String>);

impl ToClient {
    pub fn begin(schema: &SchemaRef, warnings: &[String]) -> Self {
        let metadata = (!warnings.is_empty()).then(|| (WARNINGS.to_owned(), warnings.join("\n")));
        let schema = Schema::new_with_metadata(schema.fields().clone(), HashMap::from_iter(metadata));
        ToClient(Answer::begin(&schema).map_err(|error| error.to_string()))
    }

    fn answer(&self) -> io::Result<&Answer> {
        self.0.as_ref().map_err(|cause| io::Error::other(cause.clone()))
    }
}

impl TableWriter for ToClient {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()> {
        self.answer()?.send(rows)
    }

    fn finish(&mut self) -> io::Result<()> {
        self.answer().map(drop)
    }
}

/// Writes rows as Arrow's IPC stream. It holds the error from writing the schema, as [`ToClient`] does.
pub struct ArrowFile(Result<StreamWriter<Box<dyn Write + Send>>, String>);

impl ArrowFile {
    pub fn new(schema: &SchemaRef, out: Box<dyn Write + Send>) -> Self {
        ArrowFile(StreamWriter::try_new(out, schema).map_err(|error| error.to_string()))
    }

    fn writer(&mut self) -> io::Result<&mut StreamWriter<Box<dyn Write + Send>>> {
        self.0.as_mut().map_err(|cause| io::Error::other(cause.clone()))
    }
}

impl TableWriter for ArrowFile {
    fn write(&mut self, rows: &RecordBatch) -> io::Result<()> {
        self.writer()?.write(rows).map_err(io::Error::other)
    }

    fn finish(&mut self) -> io::Result<()> {
        let writer = self.writer()?;
        writer.finish().and_then(|()| writer.flush()).map_err(io::Error::other)
    }
}

/// Sends the [`ArrowFile`] in a folder to the client, and removes the folder.
pub fn send_file(folder: &Path, warnings: &[String]) -> io::Result<()> {
    let send = || {
        let [path] = &files_in(folder)?[..] else {
            return Err(io::Error::other("the answer is not one file"));
        };
        let mut batches =
            StreamReader::try_new(BufReader::new(File::open(path)?), None).map_err(io::Error::other)?;
        let mut client = ToClient::begin(&batches.schema(), warnings);
        batches.try_for_each(|rows| client.write(&rows.map_err(io::Error::other)?))?;
        client.finish()
    };
    let sent = send();
    remove_folder(folder).and(sent)
}
