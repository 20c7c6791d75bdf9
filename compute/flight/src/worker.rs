//! The worker's side: it reads one query, and writes its answer.

use std::io::{self, Read, Write};
use std::process::exit;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use arrow::error::ArrowError;
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::{FlightData, SchemaAsIpc};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use prost::Message;
use rustix::process::{Resource, Rlimit, Signal, getpid, getrlimit, kill_process, setrlimit};

use crate::messages::{LONG_PARAMETERS, MAX_PARAMETER_BYTES, MAX_REPLY_BYTES, Query, Reply, framed};

/// The time that a cancelled query has to remove its temporary files, or to cancel its job on a cluster.
pub(crate) const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// Answers the query on the standard input, and exits. If the server cancels it or dies, this process gets
/// SIGTERM, and exits soon afterwards.
pub fn run(answer: impl FnOnce(Query) -> Result<(), String>) -> ! {
    // If memory runs out, Linux is to kill a query and not the server. Other systems lack the file.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let answered =
        read_query().map_err(|error| format!("cannot read the query: {error}")).and_then(|query| {
            std::thread::spawn(end_with_input);
            answer(query)
        });
    let Err(error) = answered else { exit(0) };
    // If this fails, the server no longer waits for an answer.
    let _ = send(&Reply { data: None, error });
    exit(1)
}

/// Makes allocations fail, and so ends this process, far beyond the memory that the engine may count. It does
/// not count all: functions can build values of any size.
pub fn limit_memory(counted_bytes: u64) -> io::Result<()> {
    let old = getrlimit(Resource::Data);
    let bytes = counted_bytes.saturating_mul(2).saturating_add(1 << 30);
    Ok(setrlimit(Resource::Data, Rlimit { current: Some(bytes.min(old.current.unwrap_or(bytes))), ..old })?)
}

/// Returns a query's parameters as Arrow's IPC stream of one row, or nothing if it has none.
pub fn parameters(messages: Vec<FlightData>) -> io::Result<Vec<u8>> {
    let mut batches = FlightRecordBatchStream::new_from_flight_data(stream::iter(messages).map(Ok));
    let mut encoded = vec![];
    while let Some(row) = batches.try_next().now_or_never().unwrap_or(Ok(None)).map_err(io::Error::other)? {
        if row.num_rows() + usize::from(!encoded.is_empty()) > 1 {
            return Err(io::Error::other("a query takes one row of parameters"));
        }
        if row.num_rows() == 1 {
            let mut writer = StreamWriter::try_new(&mut encoded, &row.schema()).map_err(io::Error::other)?;
            writer.write(&row).and_then(|()| writer.finish()).map_err(io::Error::other)?;
        }
    }
    if encoded.len() > MAX_PARAMETER_BYTES { Err(io::Error::other(LONG_PARAMETERS)) } else { Ok(encoded) }
}

fn read_query() -> io::Result<Query> {
    let mut length = [0; 4];
    io::stdin().read_exact(&mut length)?;
    let mut frame = vec![];
    io::stdin().take(u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
    Ok(Query::decode(&frame[..])?)
}

fn end_with_input() {
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    let _ = kill_process(getpid(), Signal::TERM);
    std::thread::sleep(CLEAN_UP_TIMEOUT);
    exit(1);
}

fn send(reply: &Reply) -> io::Result<()> {
    if reply.encoded_len() > MAX_REPLY_BYTES {
        return Err(io::Error::other(format!("a row has more than {} MiB", MAX_REPLY_BYTES >> 20)));
    }
    let mut out = io::stdout().lock();
    out.write_all(&framed(reply))?;
    out.flush()
}

fn send_data(data: FlightData) -> io::Result<()> {
    send(&Reply { data: Some(data), error: String::new() })
}

/// Sends the schemas of a [prepared](Query::is_prepared_only) query. A parameter of unknown type is text.
pub fn send_prepared(answer: &Schema, parameters: Vec<Option<DataType>>) -> io::Result<()> {
    let field = |(of, number): (Option<DataType>, u32)| {
        Field::new(format!("${number}"), of.unwrap_or(DataType::Utf8), true)
    };
    Answer::begin(answer)?;
    Answer::begin(&Schema::new(Vec::from_iter(parameters.into_iter().zip(1..).map(field)))).map(drop)
}

/// An answer whose schema has been sent.
pub struct Answer(SchemaRef);

impl Answer {
    pub fn begin(schema: &Schema) -> io::Result<Self> {
        let fields = Vec::from_iter(
            schema.fields().iter().map(|it| Field::clone(&plain_field(it)).with_nullable(true)),
        );
        let schema = Schema::new_with_metadata(fields, schema.metadata().clone());
        send_data(SchemaAsIpc::new(&schema, &IpcWriteOptions::default()).into())?;
        Ok(Answer(Arc::new(schema)))
    }

    pub fn send(&self, rows: &RecordBatch) -> io::Result<()> {
        let rows = self.plain(rows).map_err(io::Error::other)?;
        // The encoder divides the rows into messages of a size that clients accept. Its first is the schema.
        let mut messages = FlightDataEncoderBuilder::new().build(stream::iter([Ok(rows)])).skip(1);
        while let Some(Some(data)) = messages.next().now_or_never() {
            send_data(data.map_err(io::Error::other)?)?;
        }
        Ok(())
    }

    fn plain(&self, rows: &RecordBatch) -> Result<RecordBatch, ArrowError> {
        let columns =
            rows.columns().iter().zip(self.0.fields()).map(|(values, field)| cast(values, field.data_type()));
        let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        RecordBatch::try_new_with_options(self.0.clone(), columns.collect::<Result<_, _>>()?, &options)
    }
}

fn plain_field(field: &FieldRef) -> FieldRef {
    Arc::new(Field::clone(field).with_data_type(plain_type(field.data_type())))
}

/// Replaces views and dictionaries, which JDBC's driver and pandas do not all read.
fn plain_type(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Utf8View => DataType::Utf8,
        DataType::BinaryView => DataType::Binary,
        DataType::Dictionary(_, values) => plain_type(values),
        DataType::List(item) => DataType::List(plain_field(item)),
        DataType::LargeList(item) => DataType::LargeList(plain_field(item)),
        DataType::FixedSizeList(item, length) => DataType::FixedSizeList(plain_field(item), *length),
        DataType::Map(entries, is_sorted) => DataType::Map(plain_field(entries), *is_sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(plain_field).collect()),
        other => other.clone(),
    }
}
