//! Skips the files and row groups in which no row can pass a query's filters, judging by partition folders
//! (`name=value`) and Parquet statistics.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::conjunction;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder};
use quorate_filesystem::concurrently;
use quorate_reader::{Bounds, FileLayout, Form, Layout, Split, bounds, splits_of};

use crate::source::inputs::blocking;

/// Returns true if a query's filters could rule out parts of the table without reading them. That takes
/// Parquet files, or columns that come from folder names such as `year=2026`.
pub fn is_possible(layout: &Layout) -> bool {
    layout.files.iter().any(|file| matches!(file.form, Form::Parquet { .. }) || !file.constants.is_empty())
}

/// Returns, for each partition, the splits (parts of files) that it has to read.
pub async fn splits(state: &dyn Session, layout: Arc<Layout>, filters: &[Expr]) -> Result<Vec<Vec<Split>>> {
    let predicate = predicate(state, layout.schema(), filters);
    let partitions = state.config().target_partitions();
    blocking(move || {
        let Some(predicate) = predicate else { return Ok(splits_of(&layout, partitions, |_, _| true)?) };
        let columns: Vec<usize> =
            collect_columns(predicate.orig_expr()).iter().map(|column| column.index()).collect();
        let of_file = |file: &FileLayout| {
            let names = columns.iter().map(|at| layout.columns[*at].name.as_str());
            let parts = if let Form::Parquet { groups, .. } = &file.form { groups.len() } else { 1 };
            let known = Known { columns: names.zip(bounds(&layout, file, &columns)).collect(), parts };
            // If pruning fails, no part of the file is skipped.
            Ok::<_, Infallible>(predicate.prune(&known).unwrap_or_default())
        };
        let Ok(wanted) = concurrently(&layout.files, of_file);
        Ok(splits_of(&layout, partitions, |file, part| wanted[file].get(part) != Some(&false))?)
    })
    .await
}

/// Returns a predicate that judges parts of a table by their bounds, unless the filters can rule out none.
pub fn predicate(state: &dyn Session, schema: SchemaRef, filters: &[Expr]) -> Option<PruningPredicate> {
    let filter = unnormalize_col(conjunction(filters.iter().cloned())?);
    let filter = state.create_physical_expr(filter, &DFSchema::try_from(schema.clone()).ok()?).ok()?;
    let predicate = PruningPredicateBuilder::new().with_file_schema(schema).try_build(filter).ok()?;
    (!predicate.always_true()).then_some(predicate)
}

/// The known bounds of each column's values in some parts of a table, such as the row groups of a Parquet
/// file.
pub struct Known<'a> {
    pub columns: Vec<(&'a str, Option<Bounds>)>,
    pub parts: usize,
}

impl Known<'_> {
    fn bounds(&self, column: &Column) -> Option<&Bounds> {
        self.columns.iter().find(|(name, _)| *name == column.name)?.1.as_ref()
    }
}

impl PruningStatistics for Known<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        Some(self.bounds(column)?.least.clone())
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        Some(self.bounds(column)?.greatest.clone())
    }

    fn num_containers(&self) -> usize {
        self.parts
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        Some(Arc::new(self.bounds(column)?.nulls.clone()?))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        None
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}
