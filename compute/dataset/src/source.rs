//! Where data comes from: files and tables.

pub mod external;
pub mod files;
pub mod inputs;
pub mod list;
pub mod parquet;
pub mod query;
pub mod scan;
pub mod stores;
pub mod table;
pub mod text;
