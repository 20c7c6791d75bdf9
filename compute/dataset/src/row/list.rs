//! Stores a `Vec<T>` as one column of lists. If `T` has several columns, the list items are Arrow structs.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, ListArray, StructArray};
use datafusion::arrow::buffer::{OffsetBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::{DataFusionError, Result};

use super::{Reader, Row, Writer, fields};

fn item<T: Row>() -> FieldRef {
    let mut fields = fields::<T>();
    let (data_type, nullable) = match &fields[..] {
        [one] => (one.data_type().clone(), one.is_nullable()),
        _ => (DataType::Struct(std::mem::take(&mut fields).into()), false),
    };
    Arc::new(Field::new("item", data_type, nullable))
}

impl<T: Row> Row for Vec<T> {
    type Writer = ListWriter<T>;
    type Reader = ListReader<T>;

    fn columns(out: &mut Vec<(DataType, bool)>) {
        out.push((DataType::List(item::<T>()), false));
    }

    fn heap_bytes(&self) -> usize {
        // Estimate from a few items: this is called whenever a value grows, so it must not visit them all.
        const SAMPLE: usize = 4;
        let sample: usize = self.iter().take(SAMPLE).map(Row::heap_bytes).sum();
        self.capacity() * size_of::<T>() + sample * self.len().div_ceil(SAMPLE)
    }
}

pub struct ListWriter<T: Row> {
    items: T::Writer,
    /// The offsets into `items`: a leading 0, and then the end of each list.
    ends: Vec<i32>,
}

impl<T: Row> Default for ListWriter<T> {
    fn default() -> Self {
        ListWriter { items: T::Writer::default(), ends: vec![0] }
    }
}

impl<T: Row> Writer<Vec<T>> for ListWriter<T> {
    fn push(&mut self, row: &Vec<T>) {
        let end = self.ends[self.ends.len() - 1] as usize + row.len();
        self.ends.push(i32::try_from(end).expect("a list has less than 2^31 items"));
        for item in row {
            self.items.push(item);
        }
    }

    fn bytes(&self) -> usize {
        self.items.bytes() + size_of_val(&self.ends[..])
    }

    fn finish(&mut self, out: &mut Vec<ArrayRef>) {
        let mut columns = vec![];
        self.items.finish(&mut columns);
        let field = item::<T>();
        let items = match field.data_type() {
            DataType::Struct(fields) if T::width() > 1 => {
                Arc::new(StructArray::new(fields.clone(), columns, None)) as ArrayRef
            }
            _ => columns.remove(0),
        };
        let ends = std::mem::replace(&mut self.ends, vec![0]);
        out.push(Arc::new(ListArray::new(field, OffsetBuffer::new(ScalarBuffer::from(ends)), items, None)));
    }
}

pub struct ListReader<T: Row> {
    lists: ListArray,
    items: T::Reader,
}

impl<T: Row> Reader<Vec<T>> for ListReader<T> {
    fn open(columns: &[ArrayRef], at: &mut usize) -> Result<Self> {
        let column = columns.get(*at).and_then(|column| column.as_any().downcast_ref::<ListArray>());
        let lists =
            column.ok_or_else(|| DataFusionError::Execution(format!("column {at} is not a list")))?.clone();
        *at += 1;
        let items = match lists.values().as_any().downcast_ref::<StructArray>() {
            Some(structs) if T::width() > 1 => T::Reader::open(structs.columns(), &mut 0)?,
            _ => T::Reader::open(std::slice::from_ref(lists.values()), &mut 0)?,
        };
        Ok(ListReader { lists, items })
    }

    fn get(&self, row: usize) -> Vec<T> {
        let ends = self.lists.value_offsets();
        (ends[row] as usize..ends[row + 1] as usize).map(|at| self.items.get(at)).collect()
    }
}
