//! All integration tests of the crate in one program, which builds faster than one program per file.

mod common;
mod costs;
mod damage;
mod errors;
mod faults;
mod images;
mod loads;
mod model;
mod paged;
