//! `CREATE EXTERNAL TABLE`: files as tables, with options, in SQL.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider, TableProviderFactory};
use datafusion::error::Result;
use datafusion::logical_expr::CreateExternalTable;
use datafusion::prelude::SessionContext;
use quorate_filesystem::is_in_bucket;
use quorate_reader::{Format, Options};

use crate::error::unreadable;
use crate::source::files;
use crate::source::inputs::Inputs;

#[derive(Debug)]
struct Factory {
    format: Format,
    /// The engine's own, for tables whose columns are declared or which are not in files.
    other: Arc<dyn TableProviderFactory>,
}

/// Lets the reader of this crate make the tables of a session.
pub fn install(session: &SessionContext) {
    let state = session.state_ref();
    let mut state = state.write();
    let factories = state.table_factories_mut();
    for (name, format) in [("CSV", Format::Csv), ("JSON", Format::Json), ("NDJSON", Format::Json)] {
        if let Some(other) = factories.remove(name) {
            factories.insert(name.to_owned(), Arc::new(Factory { format, other }));
        }
    }
}

#[async_trait]
impl TableProviderFactory for Factory {
    async fn create(
        &self,
        state: &dyn Session,
        table: &CreateExternalTable,
    ) -> Result<Arc<dyn TableProvider>> {
        let is_declared = !table.schema.fields().is_empty() || !table.table_partition_cols.is_empty();
        let [pattern] = &table.locations[..] else { return self.other.create(state, table).await };
        if is_declared || pattern.contains("://") && !is_in_bucket(pattern.as_ref()) {
            return self.other.create(state, table).await;
        }
        let mut options = Options { format: Some(self.format), ..Options::default() };
        for (name, value) in &table.options {
            // The engine's names for them.
            let name = name.strip_prefix("format.").unwrap_or(name);
            let name = if name == "has_header" { "header" } else { name };
            options.set(name, value).map_err(unreadable)?;
        }
        files::text_table(&Inputs::of(&state.task_ctx()), pattern, options).await
    }
}
