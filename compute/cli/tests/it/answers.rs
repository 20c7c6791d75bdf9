//! Tests of the answers to queries: sums that overflow, and the text formats in which rows are written.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cluster::Cluster;
use crate::data::{below, folder, names};
use crate::examples::{compute, printed};

/// A table of eight timestamps in nanoseconds. Their sum does not fit into a BIGINT.
const TIMES: &str = "at,place\n1767571200000000000,a\n1767571200000000001,a\n1767571200000000002,b\n1767571200000000003,a\n\
    1767571200000000004,a\n1767571200000000005,b\n1767571200000000006,a\n1767571200000000007,a\n";

#[test]
fn a_sum_that_does_not_fit_is_an_error() {
    let folder = folder(&[("a.csv", TIMES.as_bytes())]);
    let table = format!("t={}", below(&folder, "a.csv"));
    let error = |query: &str| {
        let output = compute(&["sql", query, "--table", &table]);
        assert_eq!(output.status.code(), Some(1), "{query}: {}", String::from_utf8_lossy(&output.stdout));
        String::from_utf8(output.stderr).unwrap()
    };
    let message = " is beyond the range of BIGINT; sum(CAST(… AS DECIMAL(38, 0))) has no such limit\n";
    for (query, name) in [
        ("SELECT sum(at) FROM t", "sum(t.at)"),
        ("SELECT sum(at), count(*) FROM t GROUP BY place", "sum(t.at)"),
        ("SELECT sum(DISTINCT at), sum(DISTINCT length(place)) FROM t", "sum(DISTINCT t.at)"),
        ("SELECT sum(at) OVER (ORDER BY at) FROM t", "sum(t.at) ORDER BY"),
        ("SELECT sum(at) OVER (ORDER BY at ROWS 5 PRECEDING) FROM t", "sum(t.at) ORDER BY"),
        ("SELECT sum(DISTINCT at) OVER (ORDER BY at ROWS 5 PRECEDING) FROM t", "sum(DISTINCT t.at) ORDER BY"),
        ("SELECT sum(at + 1), sum(at + 2) FROM t", "sum(t.at + Int64(1))"),
        ("SELECT sum(x + 9000000000000000000), sum(x + 1) FROM (VALUES (1), (2), (3)) AS n(x)", "sum(n.x + "),
    ] {
        let error = error(query);
        assert!(
            error.starts_with(&format!("quorate-compute: {name}")) && error.ends_with(message),
            "{query}: {error}"
        );
    }
    assert!(error("SELECT sum(arrow_cast(at * 5, 'UInt64')) FROM t").contains("BIGINT UNSIGNED"));
    assert!(error("SELECT sum(arrow_cast(at, 'Duration(ns)')) FROM t").contains("add a coarser unit"));
    let exact = printed(&["sql", "SELECT sum(CAST(at AS DECIMAL(38, 0))) AS n FROM t", "--table", &table]);
    assert!(exact.contains("| 14140569600000000028 |"), "{exact}");
}

/// A sum that fits keeps its type, even if an intermediate sum overflows that type.
#[test]
fn a_sum_that_fits_keeps_its_type() {
    let rows = "(9223372036854775807), (1), (NULL), (-9)".to_owned();
    let query = format!(
        "SELECT arrow_typeof(sum(x)) AS type, sum(x), sum(DISTINCT x) AS distinct, sum(x) / count(*) AS mean, sum(x / 2.0) > 0 AS positive, \
         sum(x) FILTER (WHERE x > 9) AS large, sum(x) FILTER (WHERE x IS NULL) AS nothing FROM (VALUES {rows}) AS t(x)"
    );
    let whole = printed(&["sql", &query, "--format", "csv"]);
    let expected =
        "Int64,9223372036854775799,9223372036854775799,2305843009213693949,true,9223372036854775807,\n";
    assert!(whole.ends_with(expected), "{whole}");
    let groups = "SELECT g, sum(x), sum(x) FILTER (WHERE x < -1) FROM (VALUES (1, 9223372036854775807), (2, -9223372036854775808), \
         (1, 1), (2, -1), (1, 1), (3, NULL), (2, 9), (1, -9)) AS t(g, x) GROUP BY g ORDER BY g";
    let found = printed(&["sql", groups, "--format", "csv"]);
    let (_, sums) = found.split_once('\n').unwrap();
    assert_eq!(sums, "1,9223372036854775800,-9\n2,-9223372036854775800,-9223372036854775808\n3,,\n");
    // With this many `GROUP BY` groups, DataFusion skips partial aggregation and shuffles the rows as they
    // are.
    let many = "SELECT count(*), count(s), sum(s) FROM (SELECT v, sum(v) FILTER (WHERE v % 2 = 0) AS s FROM generate_series(1, 300000) AS t(v) GROUP BY v)";
    assert!(printed(&["sql", many, "--format", "csv"]).ends_with("\n300000,150000,22500150000\n"));
    for distinct in ["", "DISTINCT "] {
        let sums = format!("SELECT sum({distinct}x) OVER (ORDER BY y ROWS 1 PRECEDING) AS two");
        let query =
            format!("{sums} FROM (VALUES (1, -9), (2, 9223372036854775807), (3, NULL), (4, -9)) AS t(y, x)");
        let expected = "two\n-9\n9223372036854775798\n9223372036854775807\n-9\n";
        assert_eq!(printed(&["sql", &query, "--format", "csv"]), expected);
    }
}

const TEXTS: &[u8] = b"id,text\n1,\"a\tb\"\n2,\"c\r\nd\"\n3,\n4,\"\\n|\"\"\"\n";

fn lines(folder: &Path) -> String {
    names(folder).iter().map(|name| fs::read_to_string(folder.join(name)).unwrap()).collect()
}

#[test]
fn a_row_is_one_line() {
    let folder = folder(&[("a.csv", TEXTS)]);
    let (table, output) = (format!("t={}", below(&folder, "a.csv")), below(&folder, "out"));
    printed(&["sql", "SELECT * FROM t ORDER BY id", "--table", &table, "--output", &output]);
    assert_eq!(lines(Path::new(&output)), "1\ta\\tb\n2\tc\\r\\nd\n3\t\n4\t\\\\n|\"\n");
}

#[test]
fn answers_have_the_format_that_is_asked_for() {
    let folder = folder(&[("a.csv", TEXTS)]);
    let table = format!("t={}", below(&folder, "a.csv"));
    let csv = "id,text\n1,a\tb\n2,\"c\r\nd\"\n3,\n4,\"\\n|\"\"\"\n";
    let json = "{\"id\":1,\"text\":\"a\\tb\"}\n{\"id\":2,\"text\":\"c\\r\\nd\"}\n{\"id\":3,\"text\":null}\n{\"id\":4,\"text\":\"\\\\n|\\\"\"}\n";
    let markdown =
        "| id | text |\n| ---: | --- |\n| 1 | a\tb |\n| 2 | c<br>d |\n| 3 |  |\n| 4 | \\\\n\\|\" |\n";
    for (format, expected, extension) in
        [("csv", csv, "csv"), ("json", json, "json"), ("markdown", markdown, "md")]
    {
        let query = |order: &str| format!("SELECT * FROM t {order}");
        let ask = ["sql", &query("ORDER BY id"), "--table", &table, "--format", format];
        assert_eq!(printed(&ask), expected);
        let output = below(&folder, format);
        printed(&[&ask[..], &["--output", &output]].concat());
        assert_eq!(lines(Path::new(&output)), expected);
        assert_eq!(names(Path::new(&output)), [format!("part-00000.{extension}")]);
        // A result without rows still has its header line, except in JSON.
        let heading = if format == "json" { "" } else { &expected[..expected.find("1").unwrap()] };
        let heading = heading.trim_end_matches("| ");
        assert_eq!(printed(&["sql", &query("WHERE id > 9"), "--table", &table, "--format", format]), heading);
    }
    // A statement without a result, such as `CREATE VIEW`, prints nothing.
    let view = "CREATE VIEW v AS SELECT 2 AS x; SELECT * FROM v";
    assert_eq!(printed(&["sql", view, "--format", "csv"]), "x\n2\n");
    let output = compute(&["sql", "SELECT 1", "--format", "csv", "--output-keys", "/x"]);
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn who_reads_may_stop_in_any_format() {
    let folder = folder(&[("a.csv", ("n\n".to_owned() + &"1\n".repeat(100_000)).as_bytes())]);
    let (program, file) = (env!("CARGO_BIN_EXE_quorate-compute"), below(&folder, "a.csv"));
    for format in ["table", "csv", "json", "markdown"] {
        let script =
            format!("{program} sql 'SELECT n FROM a' --table a={file} --format {format} | head -n 4");
        let output = Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stderr).unwrap(), "", "{format}");
        assert_eq!(String::from_utf8(output.stdout).unwrap().lines().count(), 4, "{format}");
    }
}

#[test]
fn clusters_answer_alike() {
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 2);
    let folder = folder(&[("a.csv", TIMES.as_bytes()), ("b.csv", TEXTS)]);
    let (a, b) = (format!("a={}", below(&folder, "a.csv")), format!("b={}", below(&folder, "b.csv")));
    let sum = |query: &str| cluster.error(&["sql", query, "--table", &a, "--cluster", "--partitions", "3"]);
    for query in ["SELECT sum(at) FROM a", "SELECT place, sum(at) FROM a GROUP BY place"] {
        assert!(sum(query).contains("sum(a.at) is beyond the range of BIGINT"), "{}", sum(query));
    }
    let fits = "SELECT place, sum(at - 1767571200000000000) AS n FROM a GROUP BY place";
    for format in ["csv", "table"] {
        let ask = ["sql", fits, "--table", &a, "--partitions", "3", "--cluster", "--format", format];
        let printed = cluster.printed(&ask);
        // The heading appears once, whatever the number of partitions.
        assert_eq!(printed.matches("place").count(), 1, "{printed}");
        assert!(printed.contains('b') && printed.contains("21"), "{printed}");
    }
    let numbers: String = (0..2000).map(|number| format!("{number}\n")).collect();
    fs::write(below(&folder, "c.csv"), format!("n\n{numbers}")).unwrap();
    let sorted = [
        "sql",
        "SELECT n FROM c GROUP BY n ORDER BY n",
        "--table",
        &format!("c={}", below(&folder, "c.csv")),
    ];
    assert!(
        cluster.printed(&[&sorted[..], &["--cluster", "--format", "csv"]].concat())
            == format!("n\n{numbers}")
    );
    // Keys and values are written to the store without escaping.
    for place in [&["--partitions", "3"][..], &["--cluster"]] {
        let ask = [
            "sql",
            "SELECT id || '\t\\', text FROM b WHERE id IN (1, 4)",
            "--table",
            &b,
            "--output-keys",
            "/t/",
        ];
        cluster.printed(&[&ask[..], place].concat());
        assert_eq!(cluster.store(&["get", "--prefix", "/t/"]), "/t/1\t\\\na\tb\n/t/4\t\\\n\\n|\"\n");
        cluster.store(&["del", "--prefix", "/t/"]);
    }
}
