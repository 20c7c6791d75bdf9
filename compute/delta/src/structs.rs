//! Finds the structs that the kernel would read wrongly from a file: those of which the file has none of the
//! table's fields. It takes them for null, together with the lists that hold them.

use arrow::datatypes::{DataType, Field, Fields};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;

/// Returns the position in `wanted` of a column that has such a struct in a file with the columns `stored`.
pub fn unreadable_column(wanted: &Fields, stored: &Fields) -> Option<usize> {
    common(wanted, stored).find(|(at, stored)| is_unreadable(&wanted[*at], stored)).map(|(at, _)| at)
}

/// Returns the stored fields that are wanted, each with its position in `wanted`. As in the kernel, ids come
/// before names.
fn common<'a>(wanted: &'a Fields, stored: &'a Fields) -> impl Iterator<Item = (usize, &'a Field)> {
    let id = |field: &'a Field| field.metadata().get(PARQUET_FIELD_ID_META_KEY);
    stored.iter().filter_map(move |field| {
        let by_id = id(field).and_then(|own| wanted.iter().position(|it| id(it) == Some(own)));
        Some((by_id.or_else(|| wanted.find(field.name()).map(|(at, _)| at))?, &**field))
    })
}

fn is_unreadable(wanted: &Field, stored: &Field) -> bool {
    use DataType::{LargeList, LargeListView, List, ListView, Map, Struct};
    match (wanted.data_type(), stored.data_type()) {
        (Struct(wanted), Struct(stored)) => {
            common(wanted, stored).next().is_none() || unreadable_column(wanted, stored).is_some()
        }
        (List(wanted), List(stored) | LargeList(stored) | ListView(stored) | LargeListView(stored)) => {
            is_unreadable(wanted, stored)
        }
        // Keys and values have no fixed names.
        (Map(wanted, _), Map(stored, _))
            if let (Struct(wanted), Struct(stored)) = (wanted.data_type(), stored.data_type()) =>
        {
            wanted.iter().zip(stored).any(|(wanted, stored)| is_unreadable(wanted, stored))
        }
        _ => false,
    }
}
