//! Record types that are stored in a single column.

use std::any::type_name;
use std::cmp::Reverse;
use std::sync::Arc;

use datafusion::arrow::array::*;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::{DataFusionError, Result};

use super::{Reader, Row, Text, Writer};

fn open<A: Array + Clone + 'static>(columns: &[ArrayRef], at: &mut usize, nullable: bool) -> Result<A> {
    let column =
        columns.get(*at).ok_or_else(|| DataFusionError::Execution(format!("there is no column {at}")))?;
    *at += 1;
    if !nullable && column.null_count() > 0 {
        return Err(DataFusionError::Execution(format!("column {at} holds nulls: read it as an Option")));
    }
    column.as_any().downcast_ref::<A>().cloned().ok_or_else(|| {
        let expected = type_name::<A>();
        DataFusionError::Execution(format!("column {at} is of type {}, not {expected}", column.data_type()))
    })
}

macro_rules! scalar {
    ($type:ty, $array:ident, $builder:ident, $data_type:expr, |$value:ident| $write:expr, $read:expr, |$columns:ident| $bytes:expr $(, $heap:expr)?) => {
        impl Row for $type {
            type Writer = $builder;
            type Reader = $array;
            fn columns(out: &mut Vec<(DataType, bool)>) {
                out.push(($data_type, false));
            }
            $(fn heap_bytes(&self) -> usize {
                $heap(self)
            })?
        }

        impl Writer<$type> for $builder {
            fn push(&mut self, $value: &$type) {
                self.append_value($write);
            }
            fn bytes(&self) -> usize {
                let $columns = self;
                $bytes
            }
            fn finish(&mut self, out: &mut Vec<ArrayRef>) {
                out.push(Arc::new($builder::finish(self)));
            }
        }

        impl Reader<$type> for $array {
            fn open(columns: &[ArrayRef], at: &mut usize) -> Result<Self> {
                open(columns, at, false)
            }
            fn get(&self, row: usize) -> $type {
                $read(self.value(row))
            }
        }

        impl Row for Option<$type> {
            type Writer = $builder;
            type Reader = $array;
            fn columns(out: &mut Vec<(DataType, bool)>) {
                out.push(($data_type, true));
            }
            fn heap_bytes(&self) -> usize {
                self.as_ref().map_or(0, Row::heap_bytes)
            }
        }

        impl Writer<Option<$type>> for $builder {
            fn push(&mut self, row: &Option<$type>) {
                self.append_option(row.as_ref().map(|$value| $write));
            }
            fn bytes(&self) -> usize {
                Writer::<$type>::bytes(self)
            }
            fn finish(&mut self, out: &mut Vec<ArrayRef>) {
                out.push(Arc::new($builder::finish(self)));
            }
        }

        impl Reader<Option<$type>> for $array {
            fn open(columns: &[ArrayRef], at: &mut usize) -> Result<Self> {
                open(columns, at, true)
            }
            fn get(&self, row: usize) -> Option<$type> {
                self.is_valid(row).then(|| $read(self.value(row)))
            }
        }
    };
}

macro_rules! number {
    ($type:ty, $array:ident, $builder:ident, $data_type:ident) => {
        scalar!($type, $array, $builder, DataType::$data_type, |value| *value, <$type>::from, |column| {
            size_of_val(column.values_slice())
        });
    };
}

number!(u8, UInt8Array, UInt8Builder, UInt8);
number!(u16, UInt16Array, UInt16Builder, UInt16);
number!(u32, UInt32Array, UInt32Builder, UInt32);
number!(u64, UInt64Array, UInt64Builder, UInt64);
number!(i8, Int8Array, Int8Builder, Int8);
number!(i16, Int16Array, Int16Builder, Int16);
number!(i32, Int32Array, Int32Builder, Int32);
number!(i64, Int64Array, Int64Builder, Int64);
number!(f32, Float32Array, Float32Builder, Float32);
number!(f64, Float64Array, Float64Builder, Float64);
number!(bool, BooleanArray, BooleanBuilder, Boolean);

/// Implements `Row` for an integer type wrapped in `Reverse`. The stored values must sort in the same order
/// as the records, so their bits are inverted.
macro_rules! reversed {
    ($type:ty, $array:ident, $builder:ident, $data_type:ident) => {
        impl Row for Reverse<$type> {
            type Writer = $builder;
            type Reader = $array;
            fn columns(out: &mut Vec<(DataType, bool)>) {
                out.push((DataType::$data_type, false));
            }
        }

        impl Writer<Reverse<$type>> for $builder {
            fn push(&mut self, row: &Reverse<$type>) {
                self.append_value(!row.0);
            }
            fn bytes(&self) -> usize {
                Writer::<$type>::bytes(self)
            }
            fn finish(&mut self, out: &mut Vec<ArrayRef>) {
                Writer::<$type>::finish(self, out);
            }
        }

        impl Reader<Reverse<$type>> for $array {
            fn open(columns: &[ArrayRef], at: &mut usize) -> Result<Self> {
                open(columns, at, false)
            }
            fn get(&self, row: usize) -> Reverse<$type> {
                Reverse(!self.value(row))
            }
        }
    };
}

reversed!(u32, UInt32Array, UInt32Builder, UInt32);
reversed!(u64, UInt64Array, UInt64Builder, UInt64);
reversed!(i32, Int32Array, Int32Builder, Int32);
reversed!(i64, Int64Array, Int64Builder, Int64);

macro_rules! text {
    ($type:ty, $heap:expr) => {
        scalar!(
            $type,
            StringArray,
            StringBuilder,
            DataType::Utf8,
            |value| value.as_str(),
            <$type>::from,
            |column| column.values_slice().len() + size_of_val(column.offsets_slice()),
            $heap
        );
    };
}

text!(String, String::capacity);
text!(Text, |text: &Text| if text.is_heap_allocated() { text.capacity() } else { 0 });

impl Row for () {
    type Writer = BooleanBuilder;
    type Reader = BooleanArray;
    fn columns(out: &mut Vec<(DataType, bool)>) {
        out.push((DataType::Boolean, false));
    }
}

impl Writer<()> for BooleanBuilder {
    fn push(&mut self, (): &()) {
        self.append_value(false);
    }
    fn bytes(&self) -> usize {
        self.values_slice().len()
    }
    fn finish(&mut self, out: &mut Vec<ArrayRef>) {
        out.push(Arc::new(BooleanBuilder::finish(self)));
    }
}

impl Reader<()> for BooleanArray {
    fn open(columns: &[ArrayRef], at: &mut usize) -> Result<Self> {
        open(columns, at, false)
    }
    fn get(&self, _: usize) {}
}
