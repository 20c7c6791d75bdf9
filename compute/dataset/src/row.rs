//! Records as Arrow columns.
//!
//! | record | columns |
//! |---|---|
//! | a number, `bool`, `String`, [`Text`] | one |
//! | `Reverse` of an integer, to sort in descending order | one |
//! | `Option` of a number, a `bool` or a string | one that may hold nulls |
//! | a tuple | those of its parts, side by side |
//! | `Vec<T>` | one that holds lists |
//! | `()` | one that is always `false`, because every record needs a column |

mod list;
mod scalar;
mod tuple;

use std::hash::Hash;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::error::Result;

/// A string that holds up to 24 bytes without an allocation. Most words and keys fit.
pub use compact_str::CompactString as Text;

/// A record that can be shuffled, sorted and stored.
pub trait Row: Default + Send + 'static {
    type Writer: Writer<Self>;
    type Reader: Reader<Self>;

    /// Appends the record's [types](Row::types) to `out`.
    fn columns(out: &mut Vec<(DataType, bool)>);

    /// Returns the bytes that the record owns on the heap.
    fn heap_bytes(&self) -> usize {
        0
    }

    /// Returns the type of each column, and whether it may hold nulls.
    fn types() -> Vec<(DataType, bool)> {
        let mut types = vec![];
        Self::columns(&mut types);
        types
    }

    /// Returns the number of columns.
    fn width() -> usize {
        Self::types().len()
    }

    /// Returns the schema, whose columns are named `c0`, `c1` and so on.
    fn schema() -> SchemaRef {
        Arc::new(Schema::new(fields::<Self>()))
    }
}

fn fields<T: Row>() -> Vec<Field> {
    let field = |(at, (data_type, nullable))| Field::new(format!("c{at}"), data_type, nullable);
    T::types().into_iter().enumerate().map(field).collect()
}

/// A key by which records can be grouped, joined and sorted.
pub trait Key: Row + Clone + Eq + Hash + Ord + Sync {}

impl<T: Row + Clone + Eq + Hash + Ord + Sync> Key for T {}

/// Builds Arrow columns from records.
pub trait Writer<T>: Default + Send {
    fn push(&mut self, row: &T);

    /// Returns the approximate number of bytes that the writer holds.
    fn bytes(&self) -> usize;

    /// Appends the columns to `out`, and leaves the writer empty.
    fn finish(&mut self, out: &mut Vec<ArrayRef>);
}

/// Reads records from Arrow columns.
pub trait Reader<T>: Sized + Send {
    /// Opens the record's columns, which begin at index `at`, and advances `at` past them.
    ///
    /// # Errors
    /// Fails if the columns' types differ from the record's, or if a column has nulls where the record has
    /// no `Option`.
    fn open(columns: &[ArrayRef], at: &mut usize) -> Result<Self>;

    fn get(&self, row: usize) -> T;
}
