//! Where data comes from: files and tables.

pub mod copy;
pub mod explain;
pub mod external;
pub mod files;
pub mod find;
pub mod inputs;
pub mod list;
mod literals;
pub mod ordering;
pub mod prune;
pub mod query;
pub mod scan;
pub mod stores;
pub mod table;
pub mod table_log;
pub mod text;
