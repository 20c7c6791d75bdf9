//! The macro that turns the table of planted bugs into an enum.

use crate::protocol::Protocol;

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
                    $(Plant::$bug => const {
                        match $crate::plant::definition::is_described($protocols) {
                            true => ($name, $protocols, $origin, $breaks),
                            false => ($name, $protocols, "", ""),
                        }
                    },)*
                }
            }
        }
    };
}

pub(super) use bugs;

/// Returns true if this build contains the descriptions of the bugs of `protocols`. The lab in the browser
/// cannot run a service, so the bugs of services do not add to its download.
pub(super) const fn is_described(protocols: &[Protocol]) -> bool {
    !(cfg!(target_arch = "wasm32") && protocols[0].is_service())
}
