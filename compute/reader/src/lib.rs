//! Reads tables from real-world files, however irregular. The result is either the table that a careful
//! person would see in the files, or an error that names the cause.
//!
//! [`infer()`] detects a table's *layout*: the format of each file, and a type for each column that can hold
//! all of the column's values. [`splits`] divides the files among readers, and a [`Reader`] makes record
//! batches of its part. Inference from a sample is quick. If a value outside the sample does not fit the
//! inferred layout, the reader fails. Inference from [all values](Depth::All) then finds a layout that fits,
//! or reports the faulty line.
//!
//! | module | what |
//! |---|---|
//! | `options` | settings that override inference |
//! | `open` | compression and encodings |
//! | `records`, `json` | where a record ends, and its values |
//! | `dialect`, `heading`, `totals` | separator and quotes of a CSV file; its title and header; rows with sums |
//! | `parquet`, `int96` | Parquet files, and the times that Spark writes into them |
//! | `partition` | folders such as `year=2026` |
//! | `number`, `date`, `time`, `versions`, `inferred_type`, `tally` | which type holds a column |
//! | `given`, `declared`, `convert`, `exact` | types that files store or users declare, and casts between them |
//! | `infer`, `merge`, `layout` | what is known before a table is read |
//! | `split`, `read`, `column` | reading the table |
//! | `objects` | JSON objects that are not in files |
//! | `advice`, `uses` | messages about the type of a column; which comparisons of it would be wrong |

mod advice;
mod column;
mod convert;
mod date;
mod declared;
mod dialect;
mod exact;
mod given;
mod heading;
mod infer;
mod inferred_type;
mod int96;
mod json;
mod layout;
mod merge;
mod number;
mod objects;
mod open;
mod options;
mod parquet;
mod partition;
mod read;
mod records;
mod split;
mod tally;
mod time;
mod totals;
mod uses;
mod versions;

pub use self::parquet::{Bounds, ParquetFile, bounds};
pub use advice::{remedy, why_type, wrong_argument};
pub use date::{Dates, looks_like_date};
pub use exact::{exact_cast, is_inexact};
pub use infer::{Depth, infer};
pub use inferred_type::InferredType;
pub use json::Arrangement;
pub use layout::{ColumnLayout, Error, FileLayout, Form, Grouping, Layout, Witness};
pub use objects::{Misfit, ObjectInference, ObjectReader};
pub use open::{Compression, FileEncoding};
pub use options::{Format, Notation, Options};
pub use read::Reader;
pub use records::Dialect;
pub use split::{Split, splits, splits_of};
pub use tally::Spellings;
pub use time::TimeForm;
pub use uses::{Use, check_stored, check_use};

#[deprecated(since = "0.4.0", note = "renamed to `FileEncoding`")]
pub type Coding = FileEncoding;

/// Deprecated since 0.4.0: renamed to [`InferredType`]. This is a re-export instead of a deprecated type
/// alias, because an enum's variants cannot be imported through an alias.
pub use InferredType as Seen;

#[deprecated(since = "0.4.0", note = "renamed to `infer`")]
pub fn look(
    paths: &[std::path::PathBuf],
    format: Format,
    options: &Options,
    depth: Depth,
) -> Result<Layout, Error> {
    infer(paths, format, options, depth)
}
