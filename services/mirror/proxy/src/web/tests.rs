//! The decisions about HTTP, case by case.

use quorate_mirror::File;
use quorate_protocol::Random;

use super::bypass::Bypass;
use super::fuzzing::{self, header_map};
use super::identity::{Probe, digest, identify, sha256};
use super::range::Selection::{Part, Unsatisfiable, Whole};
use super::url::{HostPattern, Redirect, Url, judge_redirect};
use super::{headers, range, target};

fn url(text: &str) -> Url {
    Url::parse(text).unwrap()
}

fn file(target: &str, request: &str, answer: &str) -> Option<File> {
    let asked = &url(&format!("http://origin{target}"));
    identify(Probe {
        origin: &url("http://origin"),
        asked,
        reached: asked,
        request: &header_map(request),
        answer: &header_map(answer),
        first_bytes: b"",
        size: 1 << 20,
    })
    .ok()
}

#[test]
fn a_single_range_of_the_current_version_is_selected() {
    for (range, selection) in [
        ("2-4", Part(2..5)),
        ("2-", Part(2..10)),
        ("-3", Part(7..10)),
        ("-30", Part(0..10)),
        ("9-99999999999999999999999", Part(9..10)),
        ("10-", Unsatisfiable),
        ("-0", Unsatisfiable),
        ("4-2", Whole),
        ("+1-2", Whole),
        ("-", Whole),
        ("0-1,3-4", Whole),
        ("2-\nif-range: \"a\"", Part(2..10)),
        ("2-\nif-range: W/\"a\"", Whole),
        ("20-\nif-range: \"b\"", Whole),
    ] {
        let request = header_map(&format!("range: bytes={range}"));
        assert_eq!(range::select(&request, &header_map("etag: \"a\""), 10), selection, "{range}");
    }
}

#[test]
fn a_content_range_lies_within_a_known_size() {
    let parse = |text| range::content_range(&header_map(&format!("content-range: bytes {text}")));
    assert_eq!(parse("1-2/3"), Some((1..3, 3)));
    for text in ["1-3/3", "2-1/3", "0-1/*", "*/3", "0-18446744073709551615/18446744073709551615"] {
        assert_eq!(parse(text), None, "{text}");
    }
}

#[test]
fn a_parent_segment_is_found_in_any_encoding() {
    for path in
        r"/.. /a/%2e%2E/b /a%2f..%2fb /%252e%252e /a\..\b /..;x/ /..%00 /%c0%ae%c0%ae /%u002e.".split(' ')
    {
        assert!(target::climbs(path), "{path}");
    }
    for path in ["/", "/a..b", "/..data/a", "/a/./b", "/@scope%2fname", "/100%25", "/%c3%a4"] {
        assert!(!target::climbs(path), "{path}");
    }
}

#[test]
fn only_names_that_need_no_dns_are_local() {
    assert!(["localhost", "127.0.0.2", "::1"].into_iter().all(target::is_local));
    assert!(
        !["localhost.example.org", "127.0.0.1.example.org", "evillocalhost"]
            .into_iter()
            .any(target::is_local)
    );
}

#[test]
fn redirects_are_followed_only_to_listed_places() {
    let origin = url("https://origin/base");
    let from = url("https://origin/base/a/b");
    let allowed = ["*.example.org", "cdn:444"].map(|host| HostPattern::parse(host).unwrap());
    for (location, verdict) in [
        ("../c", Redirect::Follow),
        ("//a.example.org/c", Redirect::Follow),
        ("https://cdn:444", Redirect::Follow),
        ("b/", Redirect::ToFolder),
        ("http://a.example.org/c", Redirect::ToPlainText),
        ("../../c", Redirect::Unlisted),
        ("/base/%2e%2e/c", Redirect::Unlisted),
        ("/basement", Redirect::Unlisted),
        ("//origin:1/base/c", Redirect::Unlisted),
        ("//cdn/c", Redirect::Unlisted),
        ("//anexample.org/c", Redirect::Unlisted),
    ] {
        assert_eq!(
            judge_redirect(&origin, &allowed, &from, &from.resolve(location).unwrap()),
            verdict,
            "{location}"
        );
    }
    assert_eq!(from.resolve("//origin@other/"), None);
}

#[test]
fn links_into_the_origin_lead_to_the_mirror() {
    let mut answer = header_map("location: https://origin/base/b#c\nlink: </base/a?n=2>; rel=next, </x>");
    headers::lead_back(&mut answer, &url("https://origin/base/a"), &url("https://origin/base"), "own:1");
    assert_eq!(
        answer,
        header_map("location: http://own:1/b#c\nlink: </a?n=2>; rel=next, <https://origin/x>")
    );
}

#[test]
fn tokens_reach_the_origin_only() {
    let passed = headers::for_origin(&header_map("host: a\nconnection: X-A\nx-a: 1\nx-token: t\naccept: b"));
    assert_eq!(passed, header_map("x-token: t\naccept: b"));
    assert_eq!(headers::for_other_host(&passed), header_map("accept: b"));
}

#[test]
fn two_paths_share_a_digest_only_if_the_origin_names_it() {
    let digest = format!("sha256:{}", "ab".repeat(32));
    let blob = |name, answer: &str| file(&format!("/v2/{name}/blobs/{digest}"), "", answer).unwrap();
    let named = format!("docker-content-digest: {digest}");
    assert_eq!(blob("a", &named), blob("b", &named));
    assert_ne!(blob("a", ""), blob("b", ""));
    assert_ne!(blob("a", &named), blob("b", &named.replace("ab", "cd")));
}

#[test]
fn an_identity_has_all_that_selects_the_content() {
    let of = |target, request| file(target, request, "etag: \"a\"\nvary: Accept, Authorization").unwrap();
    assert_eq!(of("/a?X-Amz-Signature=1&v=1&X-Amz-Date=1", ""), of("/a?v=1", "user-agent: b"));
    assert_ne!(of("/a?sig=1&v=1", ""), of("/a?sig=1&v=2", ""));
    assert_ne!(of("/a?date=1", ""), of("/a?date=2", ""));
    assert_ne!(of("/a", "accept: a"), of("/a", "accept: b"));
    assert_eq!(target::for_origin("/v2/a?ns=b"), "/v2/a");
    assert_eq!(target::for_origin("/a?ns=b&"), "/a?ns=b&");
}

#[test]
fn a_file_that_cannot_be_shared_has_no_identity() {
    assert_eq!(file("/a", "", "etag: W/\"a\""), None);
    for header in [
        "cache-control: a=1, No-Store",
        "cache-control: private",
        "vary: *",
        "vary: cookie",
        "content-encoding: gzip",
    ] {
        assert_eq!(file("/a", "cookie: c", &format!("etag: \"a\"\n{header}")), None, "{header}");
    }
}

#[test]
fn a_signed_range_opens_no_cached_file() {
    let of = |target, request| file(target, request, "etag: \"a\"");
    assert_eq!(of("/a?X-Amz-SignedHeaders=host%3Brange&X-Amz-Signature=1", ""), None);
    assert_eq!(of("/a", "authorization: AWS4-HMAC-SHA256 SignedHeaders=host;range, Signature=1"), None);
    assert!(of("/range?X-Amz-SignedHeaders=host&range=1", "").is_some());
}

#[test]
fn retry_after_is_seconds_or_a_date() {
    let wait =
        |text| headers::retry_after_ms(&header_map(&format!("retry-after: {text}")), std::time::UNIX_EPOCH);
    assert_eq!(wait("7"), Some(7000));
    assert_eq!(wait("Thu, 01 Jan 1970 00:02:00 GMT"), Some(120_000));
    assert_eq!(wait("Thu, 01 Jan 1970 00:02:00 GMT\ndate: Thu, 01 Jan 1970 00:01:30 GMT"), Some(30_000));
    assert_eq!(wait("soon"), None);
}

#[test]
fn mutated_inputs_pass_the_checks_of_the_fuzzer() {
    let mut random = Random::new(1);
    for mut input in fuzzing::seeds().into_iter().cycle().take(1000) {
        for _ in 0..3 {
            let at = random.next_u64() as usize % input.len();
            input[at] = b"/.%?#<>:-9\xff"[random.next_u64() as usize % 11];
        }
        fuzzing::run(&input);
    }
}

#[test]
fn each_reason_to_relay_has_its_row() {
    assert!(Bypass::ALL.iter().enumerate().all(|(at, (reason, ..))| *reason as usize == at));
}

#[test]
fn only_a_checksum_of_the_whole_file_is_its_digest() {
    for (lines, is_digest) in [
        ("repr-digest: sha-512=:AA==:, sha-256=:HASH:\ncontent-range: bytes 0-1/3", true),
        ("x-amz-checksum-sha256: HASH", true),
        ("x-amz-checksum-sha256: HASH-2", false),
        ("x-amz-checksum-sha256: HASH\nx-amz-checksum-type: COMPOSITE", false),
        ("x-amz-checksum-sha256: HASH\ncontent-range: bytes 0-1/3", false),
        ("x-amz-checksum-sha256: HASH\ncontent-encoding: gzip", false),
    ] {
        let answer = header_map(&lines.replace("HASH", "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0="));
        assert_eq!(digest("/a", &answer), is_digest.then(|| sha256(b"abc")), "{lines}");
    }
    let checksum = format!("etag: \"a\"\nx-checksum-sha256: {}", "ab".repeat(32));
    assert_eq!(file("/a", "", &checksum), file("/a", "", "etag: \"a\""));
}
