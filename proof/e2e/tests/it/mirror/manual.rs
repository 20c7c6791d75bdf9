//! The commands of the mirror's manual.

use crate::documents::{has, run_page};

/// Shell functions that replace the manual's example origins with a local server. They also make `curl`
/// retry, which a busy machine may need.
const LOCAL_ORIGINS: &str = r#"
    quorate() { command quorate "${@/https:*.example.com/http://127.0.0.1:8000}"; }
    curl() { command curl "$@" --retry 60 --retry-delay 1 --retry-all-errors; }
"#;

#[test]
fn from_one_machine_to_a_ring() {
    if !has(&["curl", "--version"]) {
        return quorate_harness::skip("curl is not installed");
    }
    // Use another mirror's store as the origin: it supports ranges and ETags, as an origin must.
    let origin = "
        quorate mirror --store 8000 --data-dir origin
        head -c 102400 /dev/urandom | command curl -f -T - http://127.0.0.1:8000/model.bin
    ";
    let interrupt = r#"
        quorate mirror status | grep 'from disk *100KB'
        first=$(grep -- --origin ~/servers | cut -d ' ' -f 1)
        kill -INT "$first"
        while kill -0 "$first" 2>/dev/null; do sleep 0.1; done
    "#;
    let await_ring = "
        for port in 5013 5023 5033; do
            until curl -fs 127.0.0.1:$port/.quorate/metrics | grep 'ring_successors 2'; do sleep 0.2; done
        done
    ";
    let meanwhile = [
        ("--origin", LOCAL_ORIGINS),
        ("--origin", origin),
        ("--store 5003", interrupt),
        ("status 5023", await_ring),
    ];
    run_page("docs/mirror/README.md", &meanwhile);
    let needs_secret =
        "(quorate mirror --store 5003 --join 10.0.0.1 2>&1 || true) | grep 'secret-file is required'";
    run_page("docs/mirror/operating.md", &[("--origin", LOCAL_ORIGINS), ("--origin", needs_secret)]);
}
