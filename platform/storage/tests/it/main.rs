//! All integration tests of the crate in one program, which is quicker to build than one each.

mod common;
mod damage;
mod errors;
mod faults;
mod images;
mod loads;
mod model;
