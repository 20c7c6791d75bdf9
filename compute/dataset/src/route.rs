//! Sends a record to a chosen partition.
//!
//! DataFusion, and especially Ballista, can assign a record to a partition only by a hash of its columns. So
//! a record gets an extra first column, with a number that hashes to the chosen partition.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, RecordBatch, UInt64Array};
use datafusion::arrow::datatypes::UInt64Type;
use datafusion::error::{DataFusionError, Result};
use datafusion::physical_plan::repartition::BatchPartitioner;

use crate::plan::columns;
use crate::row::Row;

/// Returns, for each partition, a number that DataFusion's hash partitioning sends to that partition.
pub fn routes(partitions: usize) -> Result<Vec<u64>> {
    // This many candidate numbers are tried per partition. The chance that none of the candidates
    // hashes to a given partition is less than 1 in 10^20.
    const NUMBERS: u64 = 64;
    let schema = u64::schema();
    let numbers = UInt64Array::from_iter_values(0..partitions as u64 * NUMBERS);
    let batch = RecordBatch::try_new(schema.clone(), vec![Arc::new(numbers)])?;
    let mut found = vec![None; partitions];
    let mut partitioner =
        BatchPartitioner::new_hash_partitioner(columns(&schema, 0..1), partitions, Default::default())?;
    partitioner.partition(batch, |partition, numbers| {
        found[partition] = numbers.column(0).as_primitive::<UInt64Type>().values().first().copied();
        Ok(())
    })?;
    let missing = || DataFusionError::Internal("no number hashes to a partition".into());
    found.into_iter().map(|number| number.ok_or_else(missing)).collect()
}
