//! What a client learns about the server and its tables.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use arrow_flight::sql::metadata::SqlInfoDataBuilder;
use arrow_flight::sql::{
    CommandGetCatalogs, CommandGetDbSchemas, CommandGetSqlInfo, CommandGetTableTypes, CommandGetTables,
    SqlInfo, SqlSupportedTransaction,
};
use prost::Message;
use tonic::{Code, Status};

use crate::workers::{Client, Workers};

/// The catalog and the schema in which DataFusion keeps tables.
const CATALOG: &str = "datafusion";
const SCHEMA: &str = "public";
const TABLE_TYPE: &str = "TABLE";

/// Refuses long filters. The server evaluates them itself, and a pattern becomes a regular expression.
fn check_length(command: &impl Message) -> Result<(), Status> {
    match command.encoded_len() {
        ..=1024 => Ok(()),
        _ => Err(Status::invalid_argument("the patterns and filters of a listing may have 1 KiB")),
    }
}

pub fn catalogs(command: CommandGetCatalogs) -> Result<RecordBatch, Status> {
    let mut rows = command.into_builder();
    rows.append(CATALOG);
    Ok(rows.build()?)
}

pub fn schemas(command: CommandGetDbSchemas) -> Result<RecordBatch, Status> {
    check_length(&command)?;
    let mut rows = command.into_builder();
    rows.append(CATALOG, SCHEMA);
    Ok(rows.build()?)
}

pub fn table_types(command: CommandGetTableTypes) -> Result<RecordBatch, Status> {
    let mut rows = command.into_builder();
    rows.append(TABLE_TYPE);
    Ok(rows.build()?)
}

/// Lists tables. One that cannot be opened has no columns, so that it does not hide the others.
pub async fn tables(
    command: CommandGetTables,
    names: &[String],
    workers: &Arc<Workers>,
    client: &Client,
) -> Result<RecordBatch, Status> {
    check_length(&command)?;
    let mut rows = command.clone().into_builder();
    for name in names {
        let mut alone = command.clone().into_builder();
        alone.append(CATALOG, SCHEMA, name, TABLE_TYPE, &Schema::empty())?;
        let mut schema = Schema::empty();
        if command.include_schema && alone.build()?.num_rows() > 0 {
            match table_schema(workers, client, name).await {
                Ok(found) => schema = found,
                Err(status) if status.code() == Code::InvalidArgument => {
                    log::warn!("the table {name}: {}", status.message());
                }
                Err(status) => return Err(status),
            }
        }
        rows.append(CATALOG, SCHEMA, name, TABLE_TYPE, &schema)?;
    }
    Ok(rows.build()?)
}

pub async fn table_schema(workers: &Arc<Workers>, client: &Client, name: &str) -> Result<Schema, Status> {
    let [answer, _] =
        workers.prepare(client, format!("SELECT * FROM \"{}\"", name.replace('"', "\"\""))).await?;
    Schema::try_from(&answer).map_err(|error| Status::internal(error.to_string()))
}

pub fn sql_info(command: CommandGetSqlInfo) -> Result<RecordBatch, Status> {
    check_length(&command)?;
    let mut facts = SqlInfoDataBuilder::new();
    facts.append(SqlInfo::FlightSqlServerName, "quorate-compute");
    facts.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
    facts.append(SqlInfo::FlightSqlServerArrowVersion, arrow::ARROW_VERSION);
    facts.append(SqlInfo::FlightSqlServerReadOnly, true);
    facts.append(SqlInfo::FlightSqlServerSql, true);
    facts.append(SqlInfo::FlightSqlServerSubstrait, false);
    facts.append(SqlInfo::FlightSqlServerTransaction, SqlSupportedTransaction::None as i32);
    facts.append(SqlInfo::FlightSqlServerCancel, false);
    facts.append(SqlInfo::SqlDdlCatalog, false);
    facts.append(SqlInfo::SqlDdlSchema, false);
    facts.append(SqlInfo::SqlDdlTable, false);
    facts.append(SqlInfo::SqlIdentifierQuoteChar, "\"");
    facts.append(SqlInfo::SqlSearchStringEscape, "\\");
    facts.append(SqlInfo::SqlCatalogTerm, "catalog");
    facts.append(SqlInfo::SqlSchemaTerm, "schema");
    facts.append(SqlInfo::SqlCatalogAtStart, true);
    Ok(command.into_builder(&facts.build()?).build()?)
}
