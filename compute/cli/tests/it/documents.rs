//! The commands of docs/compute/, run exactly as written.

use std::fs;
use std::process::Command;

use crate::bucket::Bucket;
use crate::cluster::{Cluster, STORE};
use crate::data::folder;

/// Shell code that runs before the documented commands. It starts `quorate-compute cluster` in the
/// background, where a user would open another terminal. It also turns `cargo` into a no-op, because the test
/// has already built the program and started a store.
const READER: &str = r#"
set -eu
quorate-compute() {
    case $1 in
        cluster) "$PROGRAM" "$@" >cluster.log 2>&1 & ;;
        *) "$PROGRAM" "$@" ;;
    esac
}
quorate() { "$STORE" "$@"; }
cargo() { :; }
trap 'kill -INT $!; wait' EXIT
"#;

#[test]
fn commands_run_as_documented() {
    let mut cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 0);
    cluster.schedulers.clear();
    cluster.store(&["put", "/config/shop/colour", "green"]);
    let bucket = Bucket::create(&mut cluster);
    let folder = folder(&[]);
    for (path, text) in [("books/a.txt", "one two\ntwo\n"), ("logs/a.csv", "page,seconds\nx,5\ny,20\nz,30\n")]
    {
        let path = folder.path().join(path);
        fs::create_dir(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let page = concat!(
        include_str!("../../../../docs/compute/README.md"),
        include_str!("../../../../docs/compute/files.md"),
        include_str!("../../../../docs/compute/topics.md"),
        include_str!("../../../../docs/compute/datasets.md"),
        include_str!("../../../../docs/compute/mapreduce.md"),
        include_str!("../../../../docs/compute/cluster.md"),
    );
    let blocks = page.split("```sh\n").skip(1).map(|block| block.split_once("```").unwrap().0);
    let script = READER.to_owned() + &blocks.collect::<String>();
    let mut reader = Command::new("bash");
    reader.args(["-c", &script]).current_dir(folder.path());
    reader.env("PROGRAM", &cluster.program).env("STORE", &*STORE);
    cluster.configure(&mut reader);
    let output = reader.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{script}\n{printed}\n{}", String::from_utf8_lossy(&output.stderr));
    // The output has the answer to the query, and the word counts from the cluster.
    assert!(printed.contains('2') && printed.contains("two\t2\n"), "{printed}");
    assert!(printed.contains("| apples | 3 "), "{printed}");
    let counts = fs::read_dir(folder.path().join("counts")).unwrap();
    assert!(counts.count() > 0);
    assert!(bucket.texts("words").values().any(|text| text.contains("two\t2\n")));
    assert_eq!(cluster.store(&["get", "--prefix", "/stats/apps/"]), "/stats/apps/shop\n1\n");
}
