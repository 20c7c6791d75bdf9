//! All integration tests of the crate in one program, which builds faster than one program per file.

mod common;
mod damage;
mod faults;
mod files;
mod memory;
mod model;
mod real;
mod repair;
mod scrub;
mod segments;
mod slots;
mod unreadable;
