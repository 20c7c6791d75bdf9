//! Tests that integer overflow is an error, and that NaN and infinity are treated as ordinary values.

use quorate_dataset::datafusion::prelude::{col, lit};

use crate::data::with_partitions;
use crate::shell::Shell;

#[test]
fn no_operator_wraps_around() {
    let cx = with_partitions(2);
    cx.parallelize([i64::MAX, 1]).register("t", &["x"]).unwrap();
    for query in [
        "SELECT 9223372036854775807 + 1",
        "SELECT x + 1 FROM t",
        "SELECT -2 - x FROM t",
        "SELECT x * 2 FROM t",
        "SELECT -(-x - 1) FROM t",
        "SELECT x << 1 FROM t",
        "SELECT 1 << 64",
        "SELECT 100::TINYINT * 2::TINYINT",
        "SELECT arrow_cast(1, 'UInt64') - arrow_cast(x, 'UInt64') FROM t",
        "SELECT 1 FROM t WHERE x + x < 0",
        "SELECT count(*) FROM t GROUP BY ROLLUP (x + 1)",
        "SELECT max(x + 1) OVER () FROM t",
        "SELECT a.x FROM t a JOIN t b ON a.x + 1 = b.x",
        "SELECT x FROM t a WHERE EXISTS (SELECT 1 FROM t b WHERE b.x = a.x + 1)",
        "SELECT * FROM (VALUES (9223372036854775807 + 1))",
        "SELECT abs(-x - 1) FROM t",
        "SELECT (-x - 1) / -1 FROM t",
    ] {
        let error = cx.answer(query).expect_err(query).to_string();
        assert!(error.to_lowercase().contains("overflow"), "{query}: {error}");
    }
    let table = cx.parallelize([i64::MAX]).to_table(&["x"]).unwrap().select([col("x") + lit(1i64)]).unwrap();
    let error = cx.table::<i64>(table).collect().unwrap_err().to_string();
    assert!(
        error.contains("integer overflow: 9223372036854775807 + 1 is beyond the range of BIGINT"),
        "{error}"
    );
}

#[test]
fn what_fits_keeps_its_value_and_its_name() {
    let cx = with_partitions(2);
    cx.parallelize([Some(5i64), None]).register("t", &["x"]).unwrap();
    let query = "SELECT x + 1, -x, x * 2 - 3, x << 2 FROM t GROUP BY x, x + 1 ORDER BY x + 1 LIMIT 1 + 1";
    assert_eq!(cx.sql_as_text(query).collect().unwrap(), ["6\t-5\t7\t20", "\t\t\t"]);
    assert_eq!(cx.answer(query).unwrap().0.field(0).name(), "t.x + Int64(1)");
}

#[test]
fn a_sum_of_decimals_does_not_wrap_around() {
    let cx = with_partitions(2);
    let rows = "(SELECT v, '90000000000000000000000000000000000000'::DECIMAL(38, 0) AS d FROM generate_series(1, 4) AS t(v)) AS n";
    for sum in ["sum(d)", "sum(d) OVER (ORDER BY v ROWS 1 PRECEDING)"] {
        assert!(
            cx.answer(&format!("SELECT {sum} FROM {rows}"))
                .unwrap_err()
                .to_string()
                .contains("beyond the range")
        );
    }
    let grouped = |key: &str| cx.sql_as_text(&format!("SELECT sum(d) FROM {rows} GROUP BY {key}")).collect();
    assert!(grouped("v > 0").unwrap_err().to_string().contains("beyond the range"));
    assert_eq!(grouped("v").unwrap()[0].len(), 38);
}

#[test]
fn distinct_sums_and_averages_do_not_wrap_around() {
    let shell = Shell::new(&[]);
    let query = |select: &str, value: &str| {
        format!(
            "SELECT {select} AS x, count(*) AS n FROM (SELECT {value} AS d FROM generate_series(1, 8) AS t(v))"
        )
    };
    let large = |digits: usize| format!("('9' || repeat('0', {}) || v)::DECIMAL({digits}, 0)", digits - 2);
    let days = "arrow_cast(9000000000000000000 + v * 0, 'Duration(ns)')";
    let interval = "((v + 2000000000) || ' months')::INTERVAL";
    for (select, value) in [("sum(DISTINCT d)", &*large(38)), ("sum(d)", &large(76)), ("sum(d)", interval)] {
        shell.refused("", &query(&format!("count(DISTINCT d || ''), {select}"), value), "beyond the range");
    }
    shell.refused("", &query("avg(d)", &large(76)), "too large");
    assert_eq!(shell.answer("", &query("avg(d)", &large(38))), format!("x,n\n9{}4.5000,8\n", "0".repeat(36)));
    assert_eq!(shell.answer("", &query("avg(d) = max(d)", days)), "x,n\ntrue,8\n");
    assert_eq!(shell.answer("", &query("sum(DISTINCT d)", "(v % 3)::DECIMAL(38, 1)")), "x,n\n3.0,8\n");
}

#[test]
fn extremes_of_groups_agree_with_order_by() {
    let cx = with_partitions(2);
    let rows =
        [(1u8, f64::NAN), (1, 3.0), (2, 3.0), (2, f64::NAN), (3, f64::NEG_INFINITY), (4, f64::INFINITY)];
    cx.parallelize(rows).register("t", &["g", "x"]).unwrap();
    let found = cx.sql_as_text("SELECT min(x), max(x::REAL) FROM t GROUP BY g ORDER BY g").collect().unwrap();
    assert_eq!(found, ["3.0\tNaN", "3.0\tNaN", "-inf\t-inf", "inf\tinf"]);
}
