//! The tables of `CREATE TABLE … AS`. They remember which columns of files they copy, so that
//! [`ordering`](super::ordering) checks queries of a copy as it checks those of the files.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Constraints;
use datafusion::error::Result;
use datafusion::logical_expr::dml::InsertOp;
use datafusion::logical_expr::{Expr, TableType};
use quorate_reader::ColumnLayout;

use crate::plan::Plan;

#[derive(Debug)]
pub struct MemoryTable {
    pub rows: Arc<dyn TableProvider>,
    /// For each column, the columns of files whose values it has.
    pub sources: HashMap<String, Vec<ColumnLayout>>,
}

#[async_trait]
impl TableProvider for MemoryTable {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }

    fn table_type(&self) -> TableType {
        self.rows.table_type()
    }

    fn constraints(&self) -> Option<&Constraints> {
        self.rows.constraints()
    }

    fn get_column_default(&self, column: &str) -> Option<&Expr> {
        self.rows.get_column_default(column)
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Plan> {
        self.rows.scan(state, projection, filters, limit).await
    }

    async fn insert_into(&self, state: &dyn Session, rows: Plan, operation: InsertOp) -> Result<Plan> {
        self.rows.insert_into(state, rows, operation).await
    }

    async fn delete_from(&self, state: &dyn Session, filters: Vec<Expr>) -> Result<Plan> {
        self.rows.delete_from(state, filters).await
    }

    async fn update(&self, state: &dyn Session, to: Vec<(String, Expr)>, filters: Vec<Expr>) -> Result<Plan> {
        self.rows.update(state, to, filters).await
    }
}
