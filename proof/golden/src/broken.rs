//! Bugs in a core's rules, for tests that demand that the checks catch them.

/// Defines the enum `Bug` and the type `Broken`: the published rules, except for the one that the bug on this thread breaks.
///
/// The bug is chosen at run time, with `BUG.set(…)`. A type for each bug would compile the whole core once more for each.
/// Needs the core's `Rules` and `Paper` in scope.
#[macro_export]
macro_rules! broken_rules {
    ($(fn $rule:ident($($argument:ident: $type:ty),*) -> $answer:ty {
        $($(#[$about:meta])* $bug:ident => $broken:expr,)+
    })*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum Bug {
            None,
            $($($(#[$about])* $bug,)+)*
        }

        ::std::thread_local! {
            static BUG: ::std::cell::Cell<Bug> = const { ::std::cell::Cell::new(Bug::None) };
        }

        struct Broken;

        impl Rules for Broken {
            $(
                fn $rule($($argument: $type),*) -> $answer {
                    match BUG.get() {
                        $(Bug::$bug => $broken,)+
                        _ => <Paper as Rules>::$rule($($argument),*),
                    }
                }
            )*
        }
    };
}
