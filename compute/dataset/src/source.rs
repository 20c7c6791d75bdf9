//! Where data comes from: files, topics and tables.

pub mod copy;
mod correlation;
mod dates;
pub mod delta;
pub mod explain;
pub mod external;
pub mod file_scan;
pub mod files;
pub mod find;
pub mod inputs;
pub mod list;
mod literals;
pub mod ordering;
mod precedence;
pub mod prune;
pub mod query;
pub mod scan;
pub mod scan_codec;
mod set_operations;
mod single_row;
pub mod statement;
pub mod stores;
mod subqueries;
pub mod table;
pub mod table_log;
pub mod text;
pub mod topic;
