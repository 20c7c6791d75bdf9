//! Recording a run for people and tools: as a transcript, as a trace file, as the diagram of a failure.
//!
//! | subject | file |
//! |---|---|
//! | the events that can be recorded | `event` |
//! | names of messages, requests and replies | `label` |
//! | the trace hash, and recording | `trace` |
//! | trace files | `record`, `json` |
//! | space-time diagrams | `diagram` |

pub mod diagram;
pub mod event;
pub mod json;
pub mod label;
pub mod record;
pub mod trace;
