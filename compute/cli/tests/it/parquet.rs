//! Tests that values are read from Parquet files unchanged, and that files with different columns are merged
//! into one table, as files of other formats are.

use std::sync::Arc;

use quorate_dataset::datafusion::parquet::arrow::ArrowWriter;
use quorate_dataset::datafusion::parquet::data_type::{Int96, Int96Type};
use quorate_dataset::datafusion::parquet::file::properties::WriterProperties;
use quorate_dataset::datafusion::parquet::file::writer::SerializedFileWriter;
use quorate_dataset::datafusion::parquet::schema::parser::parse_message_type;

use crate::cluster::Cluster;
use crate::data::{CONTEXTS, Random};
use crate::shell::Shell;

const ALL: &str = "SELECT * FROM t";

/// Returns the answer to a query as a Parquet file, with at most three rows in each row group.
pub fn of_query(query: &str) -> Vec<u8> {
    let (schema, batches) = CONTEXTS[0].answer(query).unwrap();
    let properties = WriterProperties::builder().set_max_row_group_row_count(Some(3)).build();
    let mut writer = ArrowWriter::try_new(vec![], schema, Some(properties)).unwrap();
    batches.iter().for_each(|batch| writer.write(batch).unwrap());
    writer.into_inner().unwrap()
}

/// Returns a Parquet file with one column of INT96 timestamps, as Spark writes them. Each timestamp is given
/// as a Julian day and the nanoseconds within that day.
fn of_int96(times: &[(u32, u64)]) -> Vec<u8> {
    let schema = Arc::new(parse_message_type("message spark { required int96 at; }").unwrap());
    let mut writer = SerializedFileWriter::new(vec![], schema, Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    let time = |(day, within): &(u32, u64)| Int96::from(vec![*within as u32, (within >> 32) as u32, *day]);
    column.typed::<Int96Type>().write_batch(&times.iter().map(time).collect::<Vec<_>>(), None, None).unwrap();
    column.close().unwrap();
    group.close().unwrap();
    writer.into_inner().unwrap()
}

/// Creates a folder `d` in which the answer to each query is one Parquet file.
fn with_files(queries: &[&str]) -> Shell {
    let shell = Shell::new(&[]);
    queries
        .iter()
        .enumerate()
        .for_each(|(at, query)| shell.write(&format!("d/{at}.parquet"), of_query(query)));
    shell
}

#[test]
fn times_of_spark_keep_their_years_and_their_nanoseconds() {
    let (shell, last, first, fine) = (Shell::new(&[]), (5_373_484, 0), (1_721_426, 0), (2_440_588, 1));
    shell.write("far.parquet", of_int96(&[last, first]));
    shell.write("fine.parquet", of_int96(&[fine]));
    shell.write("both.parquet", of_int96(&[fine, last]));
    assert_eq!(shell.answer("far.parquet", ALL), "at\n9999-12-31T00:00:00\n0001-01-01T00:00:00\n");
    assert_eq!(shell.answer("fine.parquet", ALL), "at\n1970-01-01T00:00:00.000000001\n");
    shell.refused("both.parquet", ALL, "both.parquet: at has nanoseconds and years outside of 1678 to 2261");
}

#[test]
fn statistics_do_not_hide_nan() {
    let shell = with_files(&["SELECT * FROM (VALUES (3.0), ('NaN'::DOUBLE), (3.0)) AS t(x)"]);
    assert_eq!(shell.answer("d", ALL), "x\n3.0\nNaN\n3.0\n");
    assert_eq!(shell.answer("d", "SELECT x FROM t WHERE x <> 3"), "x\nNaN\n");
    assert_eq!(shell.answer("d", "SELECT sum(x) AS a, max(x) AS b FROM t"), "a,b\nNaN,NaN\n");
}

#[test]
fn statistics_save_reading() {
    let shell =
        with_files(&["SELECT v AS n, 'é' || v AS s, nullif(v, 5) AS gap FROM generate_series(1, 9) AS t(v)"]);
    for (filter, expected) in
        [("n = 5", "5"), ("s > 'é8'", "9"), ("gap IS NULL", "5"), ("n NOT BETWEEN 2 AND 9", "1")]
    {
        assert_eq!(shell.answer("d", &format!("SELECT n FROM t WHERE {filter}")), format!("n\n{expected}\n"));
        let plan = shell.answer("d", &format!("EXPLAIN ANALYZE SELECT n FROM t WHERE {filter}"));
        assert!(plan.contains("(1/3)"), "{plan}");
    }
}

#[test]
fn files_that_differ_are_united() {
    for (first, second, expected) in [
        ("NULL AS note", "'x' AS note", "note\n\"\"\nx\n"),
        (
            "named_struct('a', 1) AS s",
            "named_struct('b', 'x', 'a', 2.5) AS s",
            "s\n\"{a: 1.0, b: }\"\n\"{a: 2.5, b: x}\"\n",
        ),
        (
            "[named_struct('a', 1)] AS l",
            "[named_struct('b', 2)] AS l",
            "l\n\"[{a: 1, b: }]\"\n\"[{a: , b: 2}]\"\n",
        ),
        ("1 AS \"Id\"", "2::INT AS \"ID\", 3 AS more", "Id,more\n1,\n2,3\n"),
        ("1.5::DECIMAL(2, 1) AS p", "100.25::DECIMAL(5, 2) AS p", "p\n1.50\n100.25\n"),
        ("arrow_cast('a', 'Dictionary(Int8, Utf8)') AS c", "7 AS c", "c\na\n7\n"),
        (
            "DATE '9999-12-31' AS d",
            "arrow_cast('2026-01-01T10:00:00', 'Timestamp(ms)') AS d",
            "d\n9999-12-31T00:00:00\n2026-01-01T10:00:00\n",
        ),
    ] {
        let shell = with_files(&[&format!("SELECT {first}"), &format!("SELECT {second}")]);
        let said = shell.run(&["sql", ALL, "--table", "t=d", "--format", "csv", "--partitions", "1"]);
        assert_eq!(said.output, expected, "{said:?}");
    }
    with_files(&["SELECT 9007199254740993 AS n", "SELECT 0.5 AS n"]).refused(
        "d",
        ALL,
        "9007199254740993 would become",
    );
    assert_eq!(
        with_files(&["SELECT NULL AS n"]).answer("d", "SELECT sum(n) IS NULL AS none FROM t"),
        "none\ntrue\n"
    );
    with_files(&["SELECT [1] AS n", "SELECT 1 AS n"]).refused("d", ALL, "d/1.parquet: n is Int64, but List");
    with_files(&["SELECT 9 AS n", "SELECT '10' AS n"]).refused("d", "SELECT max(n) FROM t", "n is text");
}

#[test]
fn names_of_columns_and_files_need_not_be_exact() {
    let (shell, file) = (Shell::new(&[]), of_query("SELECT 'Ada' AS \"Name\", 5 AS \"PRICE\""));
    ["a.parquet", "a.pq", "a.csv"].into_iter().for_each(|name| shell.write(name, &file));
    for name in ["a.parquet", "a.pq"] {
        assert_eq!(shell.answer(name, "SELECT Name, price FROM t"), "Name,PRICE\nAda,5\n");
    }
    let external = "CREATE EXTERNAL TABLE u STORED AS PARQUET LOCATION 'a.parquet'; SELECT Name FROM u";
    assert_eq!(shell.answer("", external), "Name\nAda\n");
    shell.refused("a.csv", ALL, "this is a Parquet file");
}

#[test]
fn a_fraction_is_no_whole_number() {
    let shell = with_files(&["SELECT 1.75 AS p"]);
    let declared = "CREATE EXTERNAL TABLE u (p BIGINT) STORED AS PARQUET LOCATION 'd'; SELECT * FROM u";
    shell.refused("", declared, "1.75 would become 1");
    let error = CONTEXTS[0].parquet::<i64>(shell.path("d").to_str().unwrap(), &["p"]).collect().unwrap_err();
    assert!(error.to_string().contains("1.75 would become 1"), "{error}");
}

#[test]
fn damaged_files_are_errors() {
    let (shell, mut random, mut refused) = (Shell::new(&[]), Random(5), 0);
    let file = of_query("SELECT v, 'x' || v AS s, [v] AS l FROM generate_series(1, 5) AS t(v)");
    for _ in 0..150 {
        let mut damaged = file.clone();
        damaged[random.below(file.len() as u64) as usize] ^= 1 << random.below(8);
        shell.write("a.parquet", damaged);
        let cx = crate::data::with_partitions(1);
        let read =
            cx.register_files("t", shell.path("a.parquet").to_str().unwrap()).and_then(|()| cx.answer(ALL));
        if let Err(error) = read {
            assert!(error.to_string().contains("a.parquet"), "{error}");
            refused += 1;
        }
    }
    assert!(refused > 20, "{refused}");
}

#[test]
fn a_cluster_reads_alike_and_tells_its_client() {
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 1);
    let shell = Shell::new(&[("d/_metadata", "")]);
    shell.write("d/y=1/a.parquet", of_query("SELECT named_struct('a', 1) AS s, 'NaN'::DOUBLE AS x"));
    shell.write("d/y=2/a.parquet", of_query("SELECT named_struct('b', 'é') AS s, 3 AS x"));
    let table = format!("t={}", shell.path("d").display());
    let output = cluster.run(&[
        "sql",
        "SELECT min(s['b']), max(x), -y * 2 FROM t GROUP BY y ORDER BY y",
        "--table",
        &table,
        "--cluster",
    ]);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "\tNaN\t-2\né\t3.0\t-4\n", "{errors}");
    assert!(errors.contains("warning: not read: ") && errors.contains("d/_metadata"), "{errors}");
    let error =
        cluster.error(&["sql", "SELECT y + 9223372036854775806 FROM t", "--table", &table, "--cluster"]);
    assert!(error.contains("integer overflow: 2 + 9223372036854775806"), "{error}");
    let file = shell.path("out.csv");
    cluster.printed(&[
        "sql",
        "SELECT y FROM t ORDER BY y",
        "--table",
        &table,
        "--cluster",
        "--output",
        file.to_str().unwrap(),
    ]);
    assert_eq!(shell.read("out.csv"), "y\n1\n2\n");
}
