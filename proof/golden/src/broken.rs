//! Helpers for tests that plant a bug in a core's rules, and assert that the checks catch it.

use crate::chaos::chaos;
use crate::{CoreAdapter, Detail, Planted, Script};

/// The number of seeds within which a planted bug must be caught.
const SEEDS: u64 = 1_000;

/// Asserts that some random run fails, and that the first failing run violates one of `properties`.
#[track_caller]
pub fn assert_chaos_fails<D: CoreAdapter>(planted: Option<Planted>, properties: &[&str]) {
    assert_names((0..SEEDS).find_map(|seed| chaos::<D>(seed, Detail::Silent, planted).err()), properties);
}

/// Asserts that a script ends with a violation of one of `properties`.
#[track_caller]
pub fn assert_script_fails<D: CoreAdapter>(script: &str, properties: &[&str]) {
    let result = goldenscript::generate(&mut Script::<D>::new(Detail::Full), script);
    assert_names(result.err().map(|error| error.to_string()), properties);
}

#[track_caller]
fn assert_names(violation: Option<String>, properties: &[&str]) {
    let what = violation.expect("the bug is caught");
    println!("{what}");
    assert!(properties.iter().any(|property| what.contains(property)), "caught, but as: {what}");
}

/// Reads the file `tests/scripts/<name>` of the crate under test.
pub fn read_script(name: &str) -> String {
    std::fs::read_to_string(format!("tests/scripts/{name}")).expect("the script is there")
}

/// Defines the enum `Bug` and the type `Broken`. `Broken` implements the protocol's published rules, except
/// for one rule. The `Bug` that the current thread has selected decides which rule is broken.
///
/// The bug is chosen at run time, with `BUG.set(…)`, because a separate type for each bug would compile the
/// whole core once per bug. The macro needs the core's `Rules`, `Paper` and `Adapter` in scope.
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

        impl Bug {
            #[track_caller]
            fn fails_chaos(self, properties: &[&str]) {
                BUG.set(self);
                $crate::broken::assert_chaos_fails::<Adapter<Broken>>(None, properties);
            }

            #[track_caller]
            fn fails_script(self, name: &str, properties: &[&str]) {
                BUG.set(self);
                $crate::broken::assert_script_fails::<Adapter<Broken>>(&$crate::broken::read_script(name), properties);
            }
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
