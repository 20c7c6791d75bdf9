//! The macro that turns the table of planted bugs into an enum.

/// Defines the enum of all bugs. Each has a name for `--plant`, the protocols that can have it, the source of
/// the rule that it breaks, and its effect.
macro_rules! bugs {
    ($($(#[$doc:meta])* $bug:ident: $name:literal, $protocols:expr, $origin:literal, $breaks:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Plant {
            $($(#[$doc])* $bug,)*
        }

        impl Plant {
            pub const ALL: &[Plant] = &[$(Plant::$bug),*];

            pub(super) fn row(self) -> (&'static str, &'static [Protocol], &'static str, &'static str) {
                match self {
                    $(Plant::$bug => ($name, $protocols, $origin, $breaks),)*
                }
            }
        }
    };
}

pub(super) use bugs;
