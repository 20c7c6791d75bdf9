//! All integration tests of the crate in one program, which is quicker to build than one each.

mod planted;
mod scenarios;
mod searcher;
