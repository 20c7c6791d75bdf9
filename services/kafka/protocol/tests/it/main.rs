//! Tests of the codec and of record batches. The calls are tested with real processes, in `proof/e2e`.

mod common;
mod compression;
mod patterns;
mod records;
mod settings;
mod wire;
