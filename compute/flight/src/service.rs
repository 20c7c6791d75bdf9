//! The calls of Flight SQL.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use arrow::ipc::writer::IpcWriteOptions;
use arrow_flight::encode::FlightDataEncoderBuilder;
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
use crate::messages::{LONG_PARAMETERS, MAX_PARAMETER_BYTES, Query};
use crate::metadata;
use crate::workers::{Answer, Client, Workers};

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

/// Collects the messages with the values that a client binds.
async fn parameters(request: Upload) -> Result<Vec<FlightData>, Status> {
    let mut upload = request.into_inner();
    let mut messages = vec![];
    let mut bytes = 0;
    while let Some(data) = upload.try_next().await? {
        if !data.data_header.is_empty() {
            let data = FlightData { flight_descriptor: None, ..data };
            bytes += size_of::<FlightData>() + data.encoded_len();
            messages.push(data);
        }
        if bytes > MAX_PARAMETER_BYTES {
            return Err(invalid(LONG_PARAMETERS));
        }
    }
    Ok(messages)
}

impl Service {
    fn client<T>(&self, request: &Request<T>) -> Result<Client, Status> {
        let peer = request.remote_addr();
        let name = match self.logins.user(request.metadata())? {
            user if user.is_empty() => peer.map(|it| it.to_string()).unwrap_or_default(),
            user => user,
        };
        Ok(Client { name, peer })
    }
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

    async fn do_get_statement(&self, ticket: TicketStatementQuery, request: Request<Ticket>) -> Rows {
        Ok(self.workers.run(&self.client(&request)?, query(ticket.statement_handle)?))
    }

    async fn do_action_create_prepared_statement(
        &self,
        request: ActionCreatePreparedStatementRequest,
        call: Request<Action>,
    ) -> Result<ActionCreatePreparedStatementResult, Status> {
        let [answer, parameters] = self.workers.prepare(&self.client(&call)?, request.query.clone()).await?;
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

    async fn do_get_tables(&self, command: CommandGetTables, request: Request<Ticket>) -> Rows {
        rows(metadata::tables(command, &self.tables, &self.workers, &self.client(&request)?).await?)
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
