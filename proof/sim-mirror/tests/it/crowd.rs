//! The short form of `quorate-lab download`.

use quorate_sim_mirror::{Crowd, Figures};

fn download(slow_percent: usize) -> Figures {
    let crowd = Crowd { nodes: 20, file_bytes: 1 << 30, slow_percent, seed: 0 };
    let figures = crowd.download().expect("no violation");
    assert!((1.0..=2.5).contains(&figures.link_times), "{figures}");
    figures
}

#[test]
fn a_crowd_shares_one_download() {
    let figures = download(0);
    assert!(figures.from_origin == 1.0 && figures.from_busiest_node < 1.5, "{figures}");
}

/// A slow uploader has the pieces that it fetches before any other node does, so it asks for the next pieces
/// first. If that won it every claim, all other nodes would wait for its uploads.
#[test]
fn a_slow_uploader_does_not_set_the_pace() {
    let figures = download(5);
    assert!(figures.from_origin <= 1.1, "{figures}");
}
