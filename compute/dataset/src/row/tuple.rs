//! Stores a tuple by placing the columns of its elements side by side.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;

use super::{Reader, Row, Writer};

#[derive(Default)]
pub struct Parts<P>(P);

macro_rules! tuple {
    ($($at:tt $part:ident),+) => {
        impl<$($part: Row),+> Row for ($($part,)+) {
            type Writer = Parts<($($part::Writer,)+)>;
            type Reader = Parts<($($part::Reader,)+)>;
            fn columns(out: &mut Vec<(DataType, bool)>) {
                $($part::columns(out);)+
            }
            fn heap_bytes(&self) -> usize {
                0 $(+ self.$at.heap_bytes())+
            }
        }

        impl<$($part: Row),+> Writer<($($part,)+)> for Parts<($($part::Writer,)+)> {
            fn push(&mut self, row: &($($part,)+)) {
                $(self.0.$at.push(&row.$at);)+
            }
            fn bytes(&self) -> usize {
                0 $(+ self.0.$at.bytes())+
            }
            fn finish(&mut self, out: &mut Vec<ArrayRef>) {
                $(Writer::<$part>::finish(&mut self.0.$at, out);)+
            }
        }

        impl<$($part: Row),+> Reader<($($part,)+)> for Parts<($($part::Reader,)+)> {
            fn open(columns: &[ArrayRef], at: &mut usize) -> Result<Self> {
                Ok(Parts(($($part::Reader::open(columns, at)?,)+)))
            }
            fn get(&self, row: usize) -> ($($part,)+) {
                ($(self.0.$at.get(row),)+)
            }
        }
    };
}

tuple!(0 A);
tuple!(0 A, 1 B);
tuple!(0 A, 1 B, 2 C);
tuple!(0 A, 1 B, 2 C, 3 D);
tuple!(0 A, 1 B, 2 C, 3 D, 4 E);
tuple!(0 A, 1 B, 2 C, 3 D, 4 E, 5 F);
tuple!(0 A, 1 B, 2 C, 3 D, 4 E, 5 F, 6 G);
tuple!(0 A, 1 B, 2 C, 3 D, 4 E, 5 F, 6 G, 7 H);
