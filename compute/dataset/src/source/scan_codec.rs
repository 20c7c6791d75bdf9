//! Turns the scans of a plan into bytes and back, so that other processes can run them.

use std::sync::Arc;

use datafusion::error::{DataFusionError, Result};

use crate::plan::Plan;
use crate::source::delta::DeltaScan;
use crate::source::file_scan::FileScan;
use crate::source::scan::{Scan, ScanExec};
use crate::source::topic::TopicScan;

/// Encodes a plan's node, without its input. Returns `None` if it is not a scan.
pub fn encode_scan(node: &Plan) -> Option<Result<Vec<u8>>> {
    encode::<FileScan>(node).or_else(|| encode::<TopicScan>(node)).or_else(|| encode::<DeltaScan>(node))
}

/// Reverses [`encode_scan`]. Returns `None` for the bytes of another node.
pub fn decode_scan(bytes: &[u8], inputs: &[Plan]) -> Option<Result<Plan>> {
    let decoders = [decode::<FileScan>, decode::<TopicScan>, decode::<DeltaScan>];
    decoders.into_iter().find_map(|decode| decode(bytes, inputs))
}

fn prefix<S: Scan>() -> Vec<u8> {
    format!("quorate {}\n", S::NAME).into_bytes()
}

fn encode<S: Scan>(node: &Plan) -> Option<Result<Vec<u8>>> {
    let json = serde_json::to_vec(node.downcast_ref::<ScanExec<S>>()?.scan());
    Some(json.map(|json| [prefix::<S>(), json].concat()).map_err(external))
}

fn decode<S: Scan>(bytes: &[u8], inputs: &[Plan]) -> Option<Result<Plan>> {
    let scan = serde_json::from_slice::<S>(bytes.strip_prefix(&*prefix::<S>())?).map_err(external);
    Some(scan.and_then(|scan| Ok(Arc::new(ScanExec::of_input(Arc::new(scan), inputs.to_vec())?) as Plan)))
}

fn external(error: serde_json::Error) -> DataFusionError {
    DataFusionError::External(error.into())
}
