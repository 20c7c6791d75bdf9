//! Records as lines of text.

use std::io::{Result, Write};

use crate::row::Text;

/// A record that can be written as a line of text. Tabs separate the parts of a tuple, and commas the items
/// of a list.
pub trait Line {
    fn write(&self, out: &mut dyn Write) -> Result<()>;
}

macro_rules! display {
    ($($type:ty)+) => {
        $(impl Line for $type {
            fn write(&self, out: &mut dyn Write) -> Result<()> {
                write!(out, "{self}")
            }
        })+
    };
}

display!(u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 bool);

macro_rules! text {
    ($($type:ty)+) => {
        $(impl Line for $type {
            fn write(&self, out: &mut dyn Write) -> Result<()> {
                out.write_all(self.as_bytes())
            }
        })+
    };
}

text!(String Text);

impl<T: Line> Line for Vec<T> {
    fn write(&self, out: &mut dyn Write) -> Result<()> {
        for (at, item) in self.iter().enumerate() {
            if at > 0 {
                out.write_all(b",")?;
            }
            item.write(out)?;
        }
        Ok(())
    }
}

/// `None` is written as empty text.
impl<T: Line> Line for Option<T> {
    fn write(&self, out: &mut dyn Write) -> Result<()> {
        self.as_ref().map_or(Ok(()), |value| value.write(out))
    }
}

macro_rules! tuple {
    ($first:ident $($part:ident)*) => {
        impl<$first: Line, $($part: Line),*> Line for ($first, $($part,)*) {
            #[allow(non_snake_case)]
            fn write(&self, out: &mut dyn Write) -> Result<()> {
                let ($first, $($part,)*) = self;
                $first.write(out)?;
                $(out.write_all(b"\t")?; $part.write(out)?;)*
                Ok(())
            }
        }
    };
}

tuple!(A);
tuple!(A B);
tuple!(A B C);
tuple!(A B C D);
tuple!(A B C D E);
tuple!(A B C D E F);
tuple!(A B C D E F G);
tuple!(A B C D E F G H);
