//! All integration tests of the crate in one program, which is quicker to build than one for each file.

mod planted;
mod scenarios;
mod searcher;
