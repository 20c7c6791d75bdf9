//! Takes replies apart, whatever the version of the protocol.

use quorate_resp::Frame;

/// Returns the elements of an aggregate. Other frames have none.
pub fn items(frame: &Frame) -> &[Frame] {
    match frame {
        Frame::Array(items) | Frame::Map(items) | Frame::Set(items) => items,
        _ => &[],
    }
}

pub fn items_mut(frame: &mut Frame) -> &mut [Frame] {
    match frame {
        Frame::Array(items) | Frame::Map(items) | Frame::Set(items) => items,
        _ => &mut [],
    }
}

pub fn text(frame: &Frame) -> String {
    match frame {
        Frame::Bulk(bytes) | Frame::Status(bytes) | Frame::Double(bytes) => {
            String::from_utf8_lossy(bytes).into()
        }
        _ => String::new(),
    }
}

/// Returns a value of a map, or null.
pub fn field<'a>(map: &'a Frame, name: &str) -> &'a Frame {
    items(map)
        .as_chunks()
        .0
        .iter()
        .find(|[key, _]| text(key) == name)
        .map_or(&Frame::Null, |[_, value]| value)
}

/// Returns the strings and doubles at any depth.
pub fn leaves(frame: &Frame) -> Vec<Frame> {
    match frame {
        Frame::Bulk(_) | Frame::Double(_) => vec![frame.clone()],
        _ => items(frame).iter().flat_map(leaves).collect(),
    }
}

pub fn leaves_mut(frame: &mut Frame) -> Vec<&mut Frame> {
    match frame {
        Frame::Bulk(_) | Frame::Double(_) => vec![frame],
        _ => items_mut(frame).iter_mut().flat_map(leaves_mut).collect(),
    }
}

/// Empties all strings and numbers, so that only types, lengths and errors remain.
pub fn blank(frame: &mut Frame) {
    match frame {
        Frame::Bulk(bytes) | Frame::Double(bytes) => bytes.clear(),
        Frame::Integer(value) => *value = 0,
        _ => items_mut(frame).iter_mut().for_each(blank),
    }
}

pub fn is_error(frame: &Frame) -> bool {
    matches!(frame, Frame::Error(_))
}
