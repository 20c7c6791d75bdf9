//! The fuzzer's way into the parsers. An input is a target, and then a header on each line.

use http::{HeaderMap, HeaderName, HeaderValue};

use super::bypass::Bypass;
use super::identity::{Probe, digest, identify};
use super::range::{self, Selection};
use super::url::{Redirect, Url, judge_redirect};
use super::{headers, target};

pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "/a?sig=1&b\nrange: bytes=1-2\ncontent-range: bytes 0-3/9\netag: \"a\"\nif-range: \"a\"\nvary: range",
        "/v2/%2e/blobs/sha256:00?ns=a\nlocation: ../b#c\nlink: <//[::1]:1/a>; rel=next\nconnection: te",
    ];
    seeds.map(Vec::from).into()
}

pub fn run(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let (asked, lines) = text.split_once('\n').unwrap_or((&text, ""));
    let mut map = header_map(lines);
    let size = range::content_range(&map).map_or(0, |(_, size)| size);
    if let Selection::Part(part) = range::select(&map, &map, size) {
        assert!(part.start < part.end && part.end <= size);
    }
    let origin = &Url::parse("https://origin/base").expect("the URL is valid");
    let asked = &Url { target: format!("/base{}", target::for_origin(asked)), ..origin.clone() };
    let request = &headers::for_origin(&map);
    Bypass::of_request(request);
    digest(asked.path(), &map);
    headers::add_cookies(&mut request.clone(), &map);
    _ = identify(Probe { origin, asked, reached: asked, request, answer: &map, first_bytes: input, size });
    if let Some(to) = headers::text(&map, "location").and_then(|location| asked.resolve(location))
        && judge_redirect(origin, &[], asked, &to) == Redirect::Follow
    {
        assert!(to.to_string().starts_with("https://origin/base/") && !to.path().contains("/../"));
    }
    headers::lead_back(&mut map, asked, origin, "localhost");
}

pub(super) fn header_map(lines: &str) -> HeaderMap {
    let mut map = HeaderMap::new();
    for (name, value) in lines.lines().take(100).filter_map(|line| line.split_once(": ")) {
        if let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), HeaderValue::from_str(value)) {
            map.append(name, value);
        }
    }
    map
}
