//! The calls of Flight SQL.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::sql::server::{FlightSqlService, PeekableFlightDataStream};
use arrow_flight::sql::{
    ActionClosePreparedStatementRequest, ActionCreatePreparedStatementRequest,
    ActionCreatePreparedStatementResult, CommandGetCatalogs, CommandGetDbSchemas, CommandGetExportedKeys,
    CommandGetImportedKeys, CommandGetPrimaryKeys, CommandGetSqlInfo, CommandGetTableTypes, CommandGetTables,
    CommandPreparedStatementQuery, CommandPreparedStatementUpdate, CommandStatementIngest,
    CommandStatementQuery, CommandStatementUpdate, DoPutPreparedStatementResult, ProstMessageExt, SqlInfo,
    TicketStatementQuery,
};
use arrow_flight::{
    Action, FlightData, FlightDescriptor, FlightEndpoint, FlightInfo, HandshakeRequest, HandshakeResponse,
    IpcMessage, SchemaAsIpc, Ticket,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use prost::bytes::Bytes;
use tonic::{Request, Response, Status, Streaming};

use crate::logins::Logins;
use crate::messages::Query;
use crate::metadata;
use crate::workers::{Answer, Workers};

type Info = Result<Response<FlightInfo>, Status>;
type Rows = Result<Response<Answer>, Status>;
type Upload = Request<PeekableFlightDataStream>;

/// Its callers have logged in.
pub struct Service {
    pub workers: Arc<Workers>,
    pub logins: Arc<Logins>,
    pub tables: Vec<String>,
}

/// Answers with one endpoint, which has this ticket. The schema is left to the rows, since the types of a
/// table can change until it has been read.
fn info(ticket: &impl ProstMessageExt, request: Request<FlightDescriptor>) -> Info {
    let endpoint = FlightEndpoint::new().with_ticket(Ticket::new(ticket.as_any().encode_to_vec()));
    Ok(Response::new(FlightInfo::new().with_descriptor(request.into_inner()).with_endpoint(endpoint)))
}

fn rows(rows: RecordBatch) -> Rows {
    let encoder = FlightDataEncoderBuilder::new().with_schema(rows.schema());
    Ok(Response::new(encoder.build(stream::iter([Ok(rows)])).map_err(Status::from).boxed()))
}

/// Answers that there is nothing to list.
fn nothing(request: Request<FlightDescriptor>) -> Info {
    let info = FlightInfo::new().with_descriptor(request.into_inner()).try_with_schema(&Schema::empty());
    Ok(Response::new(info.map_err(invalid)?))
}

fn invalid(error: impl ToString) -> Status {
    Status::invalid_argument(error.to_string())
}

fn read_only<T>() -> Result<T, Status> {
    Err(Status::permission_denied("the server only answers queries, and changes nothing"))
}

fn query(handle: Bytes) -> Result<Query, Status> {
    Ok(Query { is_prepared_only: false, ..Query::decode(handle).map_err(invalid)? })
}

fn schema_bytes(schema: &FlightData) -> Result<Bytes, ArrowError> {
    let IpcMessage(bytes) =
        SchemaAsIpc::new(&Schema::try_from(schema)?, &IpcWriteOptions::default()).try_into()?;
    Ok(bytes)
}

/// Encodes the values that a client binds, which must be one row.
async fn parameters(request: Upload) -> Result<Vec<u8>, Status> {
    let data = request.into_inner().try_filter(|data| std::future::ready(!data.data_header.is_empty()));
    let mut batches = FlightRecordBatchStream::new_from_flight_data(data.map_err(FlightError::from));
    let mut encoded = vec![];
    while let Some(row) = batches.try_next().await? {
        if row.num_rows() + usize::from(!encoded.is_empty()) > 1 {
            return Err(invalid("a query takes one row of parameters"));
        }
        if row.num_rows() == 1 {
            let mut writer = StreamWriter::try_new(&mut encoded, &row.schema()).map_err(invalid)?;
            writer.write(&row).and_then(|()| writer.finish()).map_err(invalid)?;
        }
    }
    Ok(encoded)
}

#[tonic::async_trait]
impl FlightSqlService for Service {
    type FlightService = Self;

    async fn do_handshake(
        &self,
        request: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<HandshakeResponse, Status>>>, Status> {
        let token = self.logins.token(&self.logins.user(request.metadata())?);
        let header = format!("Bearer {token}").parse().map_err(invalid)?;
        let answer = HandshakeResponse { protocol_version: 0, payload: token.into() };
        let mut response = Response::new(stream::iter([Ok(answer)]).boxed());
        response.metadata_mut().insert("authorization", header);
        Ok(response)
    }

    async fn get_flight_info_statement(
        &self,
        command: CommandStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Info {
        let query = Query { text: command.query, ..Query::default() };
        info(&TicketStatementQuery { statement_handle: query.encode_to_vec().into() }, request)
    }

    async fn get_flight_info_prepared_statement(
        &self,
        command: CommandPreparedStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Info {
        info(&TicketStatementQuery { statement_handle: command.prepared_statement_handle }, request)
    }

    async fn do_get_statement(&self, ticket: TicketStatementQuery, _: Request<Ticket>) -> Rows {
        Ok(Response::new(self.workers.run(query(ticket.statement_handle)?)))
    }

    async fn do_action_create_prepared_statement(
        &self,
        request: ActionCreatePreparedStatementRequest,
        _: Request<Action>,
    ) -> Result<ActionCreatePreparedStatementResult, Status> {
        let [answer, parameters] = self.workers.prepare(request.query.clone()).await?;
        Ok(ActionCreatePreparedStatementResult {
            prepared_statement_handle: Query { text: request.query, ..Query::default() }
                .encode_to_vec()
                .into(),
            dataset_schema: schema_bytes(&answer).map_err(invalid)?,
            parameter_schema: schema_bytes(&parameters).map_err(invalid)?,
        })
    }

    async fn do_put_prepared_statement_query(
        &self,
        command: CommandPreparedStatementQuery,
        request: Upload,
    ) -> Result<DoPutPreparedStatementResult, Status> {
        let bound =
            Query { parameters: parameters(request).await?, ..query(command.prepared_statement_handle)? };
        Ok(DoPutPreparedStatementResult { prepared_statement_handle: Some(bound.encode_to_vec().into()) })
    }

    async fn do_action_close_prepared_statement(
        &self,
        _: ActionClosePreparedStatementRequest,
        _: Request<Action>,
    ) -> Result<(), Status> {
        Ok(())
    }

    async fn do_put_statement_update(&self, _: CommandStatementUpdate, _: Upload) -> Result<i64, Status> {
        read_only()
    }

    async fn do_put_prepared_statement_update(
        &self,
        _: CommandPreparedStatementUpdate,
        _: Upload,
    ) -> Result<i64, Status> {
        read_only()
    }

    async fn do_put_statement_ingest(&self, _: CommandStatementIngest, _: Upload) -> Result<i64, Status> {
        read_only()
    }

    async fn get_flight_info_catalogs(
        &self,
        command: CommandGetCatalogs,
        request: Request<FlightDescriptor>,
    ) -> Info {
        info(&command, request)
    }

    async fn do_get_catalogs(&self, command: CommandGetCatalogs, _: Request<Ticket>) -> Rows {
        rows(metadata::catalogs(command)?)
    }

    async fn get_flight_info_schemas(
        &self,
        command: CommandGetDbSchemas,
        request: Request<FlightDescriptor>,
    ) -> Info {
        info(&command, request)
    }

    async fn do_get_schemas(&self, command: CommandGetDbSchemas, _: Request<Ticket>) -> Rows {
        rows(metadata::schemas(command)?)
    }

    async fn get_flight_info_table_types(
        &self,
        command: CommandGetTableTypes,
        request: Request<FlightDescriptor>,
    ) -> Info {
        info(&command, request)
    }

    async fn do_get_table_types(&self, command: CommandGetTableTypes, _: Request<Ticket>) -> Rows {
        rows(metadata::table_types(command)?)
    }

    async fn get_flight_info_tables(
        &self,
        command: CommandGetTables,
        request: Request<FlightDescriptor>,
    ) -> Info {
        info(&command, request)
    }

    async fn do_get_tables(&self, command: CommandGetTables, _: Request<Ticket>) -> Rows {
        rows(metadata::tables(command, &self.tables, &self.workers).await?)
    }

    async fn get_flight_info_sql_info(
        &self,
        command: CommandGetSqlInfo,
        request: Request<FlightDescriptor>,
    ) -> Info {
        info(&command, request)
    }

    async fn do_get_sql_info(&self, command: CommandGetSqlInfo, _: Request<Ticket>) -> Rows {
        rows(metadata::sql_info(command)?)
    }

    async fn get_flight_info_primary_keys(
        &self,
        _: CommandGetPrimaryKeys,
        request: Request<FlightDescriptor>,
    ) -> Info {
        nothing(request)
    }

    async fn get_flight_info_imported_keys(
        &self,
        _: CommandGetImportedKeys,
        request: Request<FlightDescriptor>,
    ) -> Info {
        nothing(request)
    }

    async fn get_flight_info_exported_keys(
        &self,
        _: CommandGetExportedKeys,
        request: Request<FlightDescriptor>,
    ) -> Info {
        nothing(request)
    }

    async fn register_sql_info(&self, _: i32, _: &SqlInfo) {}
}
