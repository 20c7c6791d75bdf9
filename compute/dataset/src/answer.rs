//! Writes the answer to a query while it is computed.
//!
//! A query runs again if a value contradicts a type that was inferred from a sample, which it cannot do once
//! rows are written. So rows are held back while such values are still being read. If they become too many,
//! the types are inferred from all values, and the query begins anew.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::prelude::SessionContext;
use futures::{StreamExt, TryStreamExt};
use tokio::task::block_in_place;

use crate::engine::Engine;
use crate::error::Error;
use crate::output::TableWriter;
use crate::source::inputs::Inputs;
use crate::source::query;

const MAX_HELD_BYTES: usize = 16 << 20;

type NewWriter = Arc<dyn Fn(&SchemaRef) -> Box<dyn TableWriter> + Send + Sync>;

pub fn stream(engine: &Engine, query: &str, new_writer: NewWriter) -> Result<(), Error> {
    let has_begun = Arc::new(AtomicBool::new(false));
    let attempt = |inputs: Option<Arc<Inputs>>| {
        let session = engine.session.clone();
        let query = query.to_owned();
        let new_writer = new_writer.clone();
        let has_begun = has_begun.clone();
        let begin = move |schema: &SchemaRef| {
            has_begun.store(true, Ordering::Relaxed);
            new_writer(schema)
        };
        engine.wait(|_| write(session, query, inputs, begin))
    };
    // The outer result is that which `run` may answer with another attempt.
    let first = engine.run(|| match attempt(Some(engine.inputs.clone())) {
        Err(error) if !has_begun.load(Ordering::Relaxed) => Err(error),
        ended => Ok(ended),
    });
    if let Attempt::TooMuchHeld = first?? {
        let inputs = engine.inputs.clone();
        engine.wait(|_| async move { Ok(inputs.complete().await?) })?;
        attempt(None)?;
    }
    Ok(())
}

enum Attempt {
    Written,
    TooMuchHeld,
}

/// Runs a query once. With `inputs`, it holds rows back while a value of those may not fit its type.
async fn write(
    session: SessionContext,
    query: String,
    inputs: Option<Arc<Inputs>>,
    begin: impl FnOnce(&SchemaRef) -> Box<dyn TableWriter>,
) -> Result<Attempt, Error> {
    let batches = query::plan(&session, &query).await?.execute_stream().await?;
    let schema = batches.schema();
    let mut batches = batches.fuse();
    let mut held = vec![];
    let mut held_bytes = 0;
    while let Some(batch) = batches.try_next().await? {
        held_bytes += batch.get_array_memory_size();
        held.push(batch);
        if !inputs.as_ref().is_some_and(|inputs| inputs.may_mismatch()) {
            break;
        }
        if held_bytes > MAX_HELD_BYTES {
            return Ok(Attempt::TooMuchHeld);
        }
    }
    let failed = |error: io::Error| Error::Engine(format!("cannot write the answer: {error}"));
    let mut writer = begin(&schema);
    block_in_place(|| held.into_iter().try_for_each(|batch| writer.write(&batch))).map_err(failed)?;
    while let Some(batch) = batches.try_next().await? {
        block_in_place(|| writer.write(&batch)).map_err(failed)?;
    }
    block_in_place(|| writer.finish()).map_err(failed)?;
    Ok(Attempt::Written)
}
