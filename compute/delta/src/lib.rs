//! Reads Delta Lake tables, on a disk or in a bucket. That project's kernel interprets the log, applies
//! deletion vectors and column mappings, and refuses features that it lacks. All functions block.
//!
//! | module | what |
//! |---|---|
//! | `table` | one version of a table: its columns, its files and their rows |
//! | `condition` | the conditions by which files are skipped |
//! | `confined` | the engine that reads nothing outside the table's folder |
//! | `structs` | the changes of structs for which a file is refused |

mod condition;
mod confined;
mod structs;
mod table;

pub use condition::{Comparison, Condition};
pub use table::{DataFile, Table, is_table};
