//! Removes from a reply what two correct servers need not agree on: order, clock readings and internals.

use std::mem::take;

use quorate_resp::Frame;

use super::frames::{blank, items_mut, text};
use super::request::Request;

/// Brings a reply into canonical form, and moves the times in it to the `Vec`, to be compared separately.
type Rule = fn(&mut Frame, &mut Vec<i64>);

fn rule(request: &Request) -> Option<Rule> {
    let sort: Rule = |reply, _| items_mut(reply).sort();
    Some(match request.name().as_str() {
        "keys" | "hkeys" | "hvals" | "smembers" | "sdiff" | "sinter" | "sunion" => sort,
        _ if request.is_geo_search() && !request.has("ASC") && !request.has("DESC") => sort,
        "hgetall" => |reply, _| items_mut(reply).as_chunks_mut::<2>().0.sort(),
        "ttl" | "pttl" | "expiretime" | "pexpiretime" => take_time,
        "httl" | "hpttl" | "hexpiretime" | "hpexpiretime" => {
            |reply, times| items_mut(reply).iter_mut().for_each(|item| take_time(item, times))
        }
        "xpending" => take_deliveries,
        "xinfo|stream" | "xinfo|consumers" => take_stream_times,
        _ => return None,
    })
}

pub fn is_exact(request: &Request) -> bool {
    rule(request).is_none()
}

/// Compares two replies, and leaves them in canonical form. The servers' clocks differ by at most `skew_ms`.
pub fn agree(
    request: &Request,
    ours: &mut Frame,
    theirs: &mut Frame,
    skew_ms: u64,
) -> Result<(), [Vec<i64>; 2]> {
    let mut times = [Vec::new(), Vec::new()];
    if let Some(rule) = rule(request) {
        rule(ours, &mut times[0]);
        rule(theirs, &mut times[1]);
    }
    let skew = if matches!(request.name().as_str(), "ttl" | "expiretime" | "httl" | "hexpiretime") {
        skew_ms.div_ceil(1000)
    } else {
        skew_ms
    };
    let are_close = times[0].iter().zip(&times[1]).all(|(a, b)| a.abs_diff(*b) <= skew);
    if are_close && ours == theirs { Ok(()) } else { Err(times) }
}

/// Moves the time in `frame` to `times`, and leaves 0. A negative number is a status code, so it stays.
fn take_time(frame: &mut Frame, times: &mut Vec<i64>) {
    if let Frame::Integer(time @ 0..) = frame {
        times.push(take(time));
    }
}

/// Moves the time of each pending stream entry to `times`. It is the last field but one, before the delivery
/// count.
fn take_deliveries(entries: &mut Frame, times: &mut Vec<i64>) {
    for entry in items_mut(entries) {
        if let [.., time, _] = items_mut(entry) {
            take_time(time, times);
        }
    }
}

fn take_stream_times(frame: &mut Frame, times: &mut Vec<i64>) {
    let mut name = String::new();
    for item in items_mut(frame) {
        match name.as_str() {
            "idle" | "inactive" | "seen-time" | "active-time" => take_time(item, times),
            "radix-tree-keys" | "radix-tree-nodes" => blank(item),
            "pending" => take_deliveries(item, times),
            _ => take_stream_times(item, times),
        }
        name = text(item);
    }
}
