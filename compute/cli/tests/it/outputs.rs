//! Tests output files. A file must be in the format indicated by its extension, and reading it back must give
//! the same table. By default, an output must not replace an existing file.

use crate::shell::Shell;

const TABLE: &str = "id,price,x,day,at,text\n1,9.50,NaN,9999-12-31,2026-10-25T02:30:00+02:00,\"a,\"\"b\"\"\n\"\n\
                     2,100.25,-inf,2026-01-05,2026-10-25T03:30:00+02:00,007\n\"\",,,,,\n";

const ALL: &str = "SELECT * FROM t ORDER BY id";

#[test]
fn outputs_read_back_equal() {
    let shell = Shell::new(&[("a.csv", TABLE)]);
    let save = |flags: &[&str]| {
        shell.run(&[&["sql", "SELECT * FROM t", "--table", "t=a.csv", "--output"], flags].concat())
    };
    for format in ["csv", "json", "parquet"] {
        let file = format!("out.{format}");
        assert!(save(&[&file]).is_success && save(&[format, "--format", format]).is_success);
        assert!(
            shell.path(&file).is_file() && shell.path(&format!("{format}/part-00000.{format}")).is_file()
        );
        assert_eq!(shell.answer(&file, ALL), TABLE);
        assert_eq!(shell.answer(format, ALL), TABLE);
        assert!(save(&[&file]).errors.contains("it exists already"));
    }
    assert!(save(&["b.csv", "--format", "json"]).errors.contains("ask for different formats"));
    assert!(save(&["b.csv.gz"]).errors.contains("would not be compressed"));
    assert!(
        shell
            .run(&["run", "word-count", "a.csv", "--output", "b.parquet"])
            .errors
            .contains("only `sql` writes Parquet")
    );
}

#[test]
fn columns_of_one_name_are_both_written() {
    let shell = Shell::new(&[("a.csv", "id\n1\n")]);
    for file in ["out.csv", "out.json", "out.parquet"] {
        shell.run(&["sql", "SELECT * FROM t a, t b", "--table", "t=a.csv", "--output", file]);
        assert_eq!(shell.answer(file, ALL), "id,id_2\n1,1\n");
    }
}

#[test]
fn copy_replaces_and_adds_only_if_it_is_told_to() {
    let shell = Shell::new(&[("a.csv", "id\n1\n"), ("keep.csv", "kept\nyes\n")]);
    for copy in [
        "COPY t TO 'keep.csv'",
        "COPY t TO 'nowhere/../keep.csv'",
        &format!("COPY t TO 'file://localhost{}'", shell.path("kee%70.csv").display()),
        "EXPLAIN ANALYZE COPY t TO 'keep.csv'",
        "COPY t TO 'keep.csv' OPTIONS ('append' 'true')",
    ] {
        shell.refused("a.csv", copy, ".csv: it exists already");
    }
    assert_eq!(shell.read("keep.csv"), "kept\nyes\n");
    shell.answer("a.csv", "COPY t TO 'keep.csv' OPTIONS ('overwrite' 'true')");
    assert_eq!(shell.read("keep.csv"), "id\n1\n");
    shell.answer("a.csv", "COPY t TO 'out/' STORED AS CSV");
    shell.refused("a.csv", "COPY t TO 'out/' STORED AS CSV", "the folder has files already");
    shell.answer("a.csv", "COPY t TO 'out/' STORED AS CSV OPTIONS ('append' 'true')");
    assert_eq!(shell.answer("out", ALL), "id\n1\n1\n");
    shell.refused("a.csv", "COPY t TO 'new/report[1].csv'", "COPY cannot write a name with");
    shell.answer("", "COPY (SELECT * FROM (VALUES ([1.5]), (['NaN'::DOUBLE])) LIMIT 1) TO 'first.json'");
    shell.refused("", "COPY (SELECT 'NaN'::DOUBLE AS x) TO 'nan.json'", "COPY cannot write NaN as JSON");
    shell.refused(
        "",
        "COPY (SELECT [1.5, 'NaN'::DOUBLE] AS x) TO 'list.json'",
        "COPY cannot write NaN as JSON",
    );
}

#[test]
fn a_copy_that_is_only_prepared_writes_nothing() {
    let folder = crate::data::folder(&[]);
    let file = folder.path().join("new.csv");
    let statement = format!("COPY (SELECT 1 AS v) TO '{}'", file.display());
    quorate_dataset::Context::local().prepare(&statement).unwrap();
    assert!(!file.exists());
}

#[test]
fn a_failed_copy_or_insert_leaves_no_rows() {
    let shell = Shell::new(&[("keep.csv", "v\n1\n"), ("old/a.csv", "v\n1\n")]);
    let rows = "SELECT value + 0 / (200000 - value) AS v FROM generate_series(1, 200000)";
    for statement in [
        format!("COPY ({rows}) TO 'new.csv'"),
        format!("COPY ({rows}) TO 'new/' STORED AS CSV"),
        format!("COPY ({rows}) TO 'keep.csv' OPTIONS ('overwrite' 'true')"),
        format!("COPY ({rows}) TO 'old/' STORED AS CSV OPTIONS ('append' 'true')"),
        format!("CREATE EXTERNAL TABLE u (v BIGINT) STORED AS CSV LOCATION 'old/'; INSERT INTO u {rows}"),
    ] {
        shell.refused("", &statement, "Divide by zero");
        assert!(!shell.path("new.csv").exists() && !shell.path("new").exists(), "{statement}");
        assert!(shell.read("keep.csv") == "v\n1\n", "{statement}");
        assert_eq!(shell.answer("old", "SELECT count(*) AS n FROM t"), "n\n1\n", "{statement}");
    }
}

#[test]
fn a_copy_that_runs_again_for_a_late_value_writes_each_row_once() {
    let rows = format!("v,note\n{}0.5,\n", "1,some text to fill the sample\n".repeat(50_000));
    let shell = Shell::new(&[("a.csv", &rows)]);
    shell.answer(
        "a.csv",
        "COPY (SELECT v, v > 0.7 AS _is_one FROM t) TO 'out/' STORED AS CSV PARTITIONED BY (_is_one)",
    );
    assert_eq!(shell.answer("out/*", "SELECT sum(v) AS v FROM t"), "v\n50000.5\n");
}

#[test]
fn a_dataset_runs_no_statement_that_writes() {
    let shell = Shell::new(&[]);
    let cx = crate::data::with_partitions(1);
    let copy = format!("COPY (SELECT 1 AS v) TO '{}'", shell.path("a.csv").display());
    for statement in [&*copy, "CREATE TABLE u AS SELECT 1"] {
        let error = cx.sql_as_text(statement).collect().unwrap_err().to_string();
        assert!(error.contains("takes only a query"), "{error}");
    }
    assert!(!shell.path("a.csv").exists());
}

#[test]
fn parquet_does_not_declare_text_that_may_not_be_ordered() {
    let late = format!("id,price\n{}2,NA\n{0}", "1,9.5\n".repeat(100_000));
    let shell = Shell::new(&[
        ("a.csv", "id,price\n1,9.5\n2,100\n3,NA\n"),
        ("late.csv", &late),
        ("a.json", "{\"item\":{\"price\":9.5}}\n{\"item\":{\"price\":\"NA\"}}\n"),
    ]);
    let cause = "so the output would declare it as text";
    for file in ["a.csv", "late.csv", "a.json"] {
        shell.refused(file, "COPY t TO 'out.parquet'", cause);
        for flag in ["--output=out.parquet", "--format=parquet"] {
            let said = shell.run(&["sql", "SELECT * FROM t", &format!("--table=t={file}"), flag]);
            assert!(!said.is_success && said.errors.contains(cause), "{said:?}");
        }
        assert!(!shell.path("out.parquet").exists());
    }
    shell.answer("a.csv", "COPY (SELECT id, TRY_CAST(price AS DOUBLE) AS price FROM t) TO 'numbers.parquet'");
    shell.answer("a.csv type.price=text", "COPY t TO 'text.parquet'");
    assert_eq!(shell.answer("text.parquet", "SELECT min(price) AS m FROM t"), "m\n100\n");
    for file in ["b.csv", "b.json"] {
        shell.answer("a.csv", &format!("COPY t TO '{file}'"));
        shell.refused(file, "SELECT min(price) FROM t", "ordered and compared as text");
    }
}
