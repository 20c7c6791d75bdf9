//! Tests of reading real-world files with queries and datasets. Either every value is read as it is in the
//! file, or the read fails with an error that names the cause.

use std::fs;
use std::process::{Command, Stdio};

use quorate_dataset::reader::Options;
use quorate_dataset::{Context, Error, Text};

use crate::data::{CONTEXTS, below, folder, with_partitions};
use crate::examples::{compute, printed};
use crate::shell::Shell;

/// Returns the rows of a query's answer as text, with tabs between the values.
fn answer(cx: &Context, query: &str) -> Result<Vec<String>, Error> {
    Ok(cx.sql_as_text(query).collect()?.into_iter().map(String::from).collect())
}

fn options(name: &str, value: &str) -> Options {
    let mut options = Options::default();
    options.set(name, value).unwrap();
    options
}

/// Writes `files` into a folder, and registers those that match `pattern` as the table `t`. Asserts that
/// `query` returns `expected`, with several numbers of partitions.
#[track_caller]
fn assert_finds(files: &[(&str, &str)], pattern: &str, query: &str, expected: &[&str]) {
    let folder = folder(&[]);
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    for partitions in [1, 3, 16] {
        let cx = with_partitions(partitions);
        cx.register_files("t", &below(&folder, pattern)).unwrap();
        assert_eq!(answer(&cx, query).unwrap(), expected, "{partitions} partitions");
    }
}

#[test]
fn all_files_decide_on_columns_and_types() {
    let query = "SELECT * FROM t ORDER BY id";
    assert_finds(
        &[("a.csv", "id,price\n1,\n"), ("b.csv", "id,price\n2,5.75\n")],
        "*.csv",
        query,
        &["1\t", "2\t5.75"],
    );
    assert_finds(
        &[("a.csv", "id,price\n1,5\n"), ("b.csv", "price,id\n5.75,2\n")],
        "*.csv",
        query,
        &["1\t5.0", "2\t5.75"],
    );
    let files = [("2025.csv", "id,name\n1,Ada\n"), ("2026.csv", "id,name,town\n2,Bob,York\n")];
    assert_finds(&files, "*.csv", query, &["1\tAda\t", "2\tBob\tYork"]);
}

#[test]
fn values_stay_as_they_are_written() {
    assert_finds(
        &[("a.csv", "name,zip\nAda,01234\nBob,00501\n")],
        "a.csv",
        "SELECT zip FROM t",
        &["01234", "00501"],
    );
    let ids = "{\"id\":14857091259186476033}\n{\"id\":14857091259186476034}\n";
    assert_finds(&[("a.json", ids)], "a.json", "SELECT count(DISTINCT id) FROM t", &["2"]);
    let prices: String = (0..1000).map(|id| format!("{{\"id\":{id},\"price\":{}}}\n", id % 9)).collect();
    let prices = prices + "{\"id\":1000,\"price\":5.75}\n";
    assert_finds(&[("a.json", &prices)], "a.json", "SELECT sum(price) FROM t", &["4001.75"]);
    let zones = "at\n2026-01-05T10:00:00+02:00\n";
    assert_finds(&[("a.csv", zones)], "a.csv", "SELECT * FROM t", &["2026-01-05T10:00:00+02:00"]);
}

#[test]
fn names_of_files_mean_what_they_say() {
    let people = "id,name\n1,Ada\n2,Bob\n";
    let both = ["1\tAda", "2\tBob"];
    assert_finds(&[("DATA.CSV", people)], "DATA.CSV", "SELECT * FROM t", &both);
    // The brackets must be taken literally: as a glob pattern, this name would match `data1.csv`.
    assert_finds(
        &[("data[1].csv", people), ("data1.csv", "id\n3\n")],
        "data[1].csv",
        "SELECT * FROM t",
        &both,
    );
    let spark = [
        ("out/part-00000-1.csv", "id,name\n1,Ada\n"),
        ("out/part-00001-1.csv", "id,name\n2,Bob\n"),
        ("out/_SUCCESS", ""),
        ("out/.part-00000-1.csv.crc", "crc"),
    ];
    assert_finds(&spark, "out", "SELECT * FROM t ORDER BY id", &both);
    let mixed = folder(&[("a.csv", b"id\n1\n"), ("b.json", b"{}")]);
    let error = with_partitions(1).register_files("t", &below(&mixed, "")).unwrap_err().to_string();
    assert!(error.contains("files of several formats"), "{error}");
}

#[test]
fn records_of_every_dialect() {
    let spark = "id,text\n1,\"she said \\\"yes\\\", twice\"\n2,plain\n";
    assert_finds(&[("a.csv", spark)], "a.csv", "SELECT text FROM t", &["she said \"yes\", twice", "plain"]);
    let indented = "[\n  {\n    \"id\": 1\n  },\n  {\n    \"id\": 2\n  }\n]";
    assert_finds(&[("a.json", indented)], "a.json", "SELECT id FROM t", &["1", "2"]);
    // Enough rows that files are split, with some split points inside quotes.
    let text: String = (0..60_000).map(|id| format!("{id},\"a\n{id},b\"\n")).collect();
    assert_finds(
        &[("a.csv", &format!("id,text\n{text}"))],
        "a.csv",
        "SELECT count(*), sum(id) FROM t",
        &["60000\t1799970000"],
    );
}

#[test]
fn faults_name_file_line_and_cause() {
    let folder = folder(&[
        ("open.csv", b"id,name\n1,Ada\n2,\"Bob\n3,Eve\n4,Cyd\n"),
        ("wide.csv", b"id,name\n1,Ada\n2,Bob,x\n"),
        ("latin.csv", b"id,name\n1,Ren\xe9\n"),
        ("broken.json", b"{\"id\":1}\n{\"id\":}\n"),
        ("packed.parquet", b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x03\0\0\0\0\0\0\0\0\0"),
    ]);
    let cx = with_partitions(2);
    for (file, cause) in [
        ("open.csv", "open.csv, line 3: a quote is opened and never closed"),
        ("wide.csv", "wide.csv, line 3: there are 3 fields instead of 2"),
        ("latin.csv", "latin.csv, line 2: the byte 0xE9 is not valid UTF-8: say in which encoding"),
        ("broken.json", "broken.json, line 2: expected value"),
        ("packed.parquet", "It is compressed as a whole: unpack it"),
    ] {
        let error = cx.register_files("t", &below(&folder, file)).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    // A file in the format `text` is not inspected when it is registered, so only the query fails.
    cx.register_files_with("t", &below(&folder, "latin.csv"), &options("format", "text")).unwrap();
    let error = answer(&cx, "SELECT * FROM t").unwrap_err().to_string();
    assert!(error.contains("latin.csv, line 2: the byte 0xE9 is not valid UTF-8"), "{error}");
    let options = options("encoding", "windows-1252");
    cx.register_files_with("t", &below(&folder, "latin.csv"), &options).unwrap();
    assert_eq!(answer(&cx, "SELECT name FROM t").unwrap(), ["René"]);
    let names = cx.csv_with::<Text>(&below(&folder, "latin.csv"), &["name"], &options);
    assert_eq!(names.collect().unwrap(), ["René"]);
}

#[test]
fn functions_say_why_a_column_is_text() {
    let folder = folder(&[("a.csv", b"id,price\n1,5\n2,NA\n")]);
    let cx = with_partitions(1);
    cx.register_files("t", &below(&folder, "a.csv")).unwrap();
    for error in [
        answer(&cx, "SELECT sum(price) FROM t").unwrap_err(),
        cx.answer("SELECT sum(price) FROM t").unwrap_err(),
    ] {
        let error = error.to_string();
        assert!(
            error.contains("price is text because of \"NA\" in ") && error.contains("a.csv, line 3"),
            "{error}"
        );
    }
    assert_eq!(answer(&cx, "SELECT sum(TRY_CAST(price AS DOUBLE)) FROM t").unwrap(), ["5.0"]);

    std::fs::write(below(&folder, "b.csv"), "id;price\n1;1.234,50\n2;7,00\n").unwrap();
    cx.register_files("t", &below(&folder, "b.csv")).unwrap();
    let error = answer(&cx, "SELECT sum(price) FROM t").unwrap_err().to_string();
    assert!(error.contains("The option decimal=, reads numbers with a decimal comma"), "{error}");
    cx.register_files_with("t", &below(&folder, "b.csv"), &options("decimal", ",")).unwrap();
    assert_eq!(answer(&cx, "SELECT sum(price) FROM t").unwrap(), ["1241.50"]);
}

#[test]
fn names_are_found_in_any_case() {
    let folder = folder(&[("a.csv", b"ID,Last Name,town,Town\n1,Ada,x,y\n")]);
    let cx = with_partitions(1);
    cx.register_files("t", &below(&folder, "a.csv")).unwrap();
    assert_eq!(
        answer(&cx, "SELECT id, t.Id + 1, \"Last Name\" FROM t WHERE Id = 1 ORDER BY iD").unwrap(),
        ["1\t2\tAda"]
    );
    assert_eq!(answer(&cx, "SELECT town, \"Town\" FROM t").unwrap(), ["x\ty"]);
    assert!(answer(&cx, "SELECT \"id\" FROM t").unwrap_err().to_string().contains("No field named id"));
}

#[test]
fn sql_can_say_how_a_file_is_written() {
    let folder = folder(&[("a.txt", b"x;1\ny;2\n")]);
    let cx = with_partitions(1);
    let create = format!(
        "CREATE EXTERNAL TABLE t STORED AS CSV LOCATION '{}' OPTIONS ('header' 'no', 'format.delimiter' ';')",
        below(&folder, "a.txt")
    );
    cx.answer(&create).unwrap();
    assert_eq!(answer(&cx, "SELECT sum(column_2) FROM t").unwrap(), ["3"]);
    let declared = create
        .replace(" t ", " u (name VARCHAR, amount INT) ")
        .replace("'header' 'no'", "'has_header' 'false'");
    cx.answer(&declared).unwrap();
    assert_eq!(answer(&cx, "SELECT sum(amount) FROM u").unwrap(), ["3"]);
}

/// The `id` column of a long file has only integers, except in its last row. That row does not fit the
/// inferred type, so the query must run again with `id` as a float.
#[test]
fn late_values_run_a_query_again() {
    let rows: String = (0..40_000).map(|id| format!("{id},{}\n", "x".repeat(40))).collect();
    let folder = folder(&[("a.csv", format!("id,text\n{rows}0.5,y\n").as_bytes())]);
    for cx in [1, 3].map(with_partitions) {
        cx.register_files("t", &below(&folder, "a.csv")).unwrap();
        assert_eq!(answer(&cx, "SELECT sum(id) FROM t").unwrap(), ["799980000.5"]);
        let cx = with_partitions(2);
        cx.register_files("t", &below(&folder, "a.csv")).unwrap();
        let (schema, rows) = cx.answer("SELECT id FROM t ORDER BY id LIMIT 2").unwrap();
        assert_eq!(schema.field(0).data_type().to_string(), "Float64");
        assert_eq!(rows.iter().map(|batch| batch.num_rows()).sum::<usize>(), 2);
        assert_eq!(cx.sql::<f64>("SELECT id FROM t ORDER BY id").take(2).unwrap(), [0.0, 0.5]);
    }
}

#[test]
fn text_in_any_encoding() {
    let utf16: Vec<u8> = "\u{feff}öl\nöl\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let mut zipped = flate2::write::GzEncoder::new(vec![], flate2::Compression::fast());
    std::io::Write::write_all(&mut zipped, "\u{feff}öl\r\nöl".as_bytes()).unwrap();
    let folder =
        folder(&[("a", "\u{feff}öl\nöl".as_bytes()), ("b", &utf16), ("c", &zipped.finish().unwrap())]);
    for cx in &*CONTEXTS {
        assert_eq!(cx.text_file(&below(&folder, "*")).collect().unwrap(), ["öl"; 6]);
    }
}

#[test]
fn pipes_are_read_once() {
    let run = |arguments: &str| {
        let script = format!(
            "printf 'id,name\\n1,Ada\\n2,Bob\\n' | {} {arguments}",
            env!("CARGO_BIN_EXE_quorate-compute")
        );
        let output = Command::new("bash").args(["-c", &script]).stdin(Stdio::null()).output().unwrap();
        String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap()
    };
    assert_eq!(run("run word-count -"), "1,Ada\t1\n2,Bob\t1\nid,name\t1\n");
    assert_eq!(run("run word-count /dev/stdin"), "1,Ada\t1\n2,Bob\t1\nid,name\t1\n");
    assert_eq!(run("run word-count <(echo one)"), "one\t1\n");
    let joined = run("sql 'SELECT count(*) AS n FROM t a, t b' --table t=- --read t:format=csv");
    assert!(joined.contains("| 4 |"), "{joined}");
    let refused = run("run word-count - --cluster");
    assert!(refused.contains("/dev/stdin is a pipe, which other machines cannot read"), "{refused}");
}

#[test]
fn schema_tells_what_was_found_out() {
    let folder = folder(&[("a.csv", b"id;zip\n1;01234\n"), ("b.csv", b"zip;id\n5;2.5\n")]);
    let shown = printed(&["schema", &below(&folder, "*.csv")]);
    assert!(shown.contains("a.csv and 1 more files: CSV, separator ';', with a header"), "{shown}");
    assert!(
        shown.contains("| id     | double | \"2.5\" in ")
            && shown.contains("| zip    | text   | \"01234\" in "),
        "{shown}"
    );
    let shown =
        printed(&["schema", &below(&folder, "a.csv"), "--read", "type.column_1=text", "--read", "header=no"]);
    assert!(shown.contains("without a header") && shown.contains("column_2"), "{shown}");
    let refused = compute(&["schema", &below(&folder, "a.csv"), "--read", "color=red"]);
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains("there is no option color"), "{error}");
}

#[test]
fn each_query_reads_the_whole_of_the_current_file() {
    let shell = Shell::new(&[("a.csv", "x\n1\n")]);
    let script = "SELECT sum(x) AS x FROM t; \
        COPY (SELECT 5 AS y, 7 AS x) TO 'a.csv' OPTIONS ('overwrite' 'true'); SELECT sum(x) AS x FROM t; \
        COPY (SELECT 8 AS x, 60 AS y) TO 'a.csv' OPTIONS ('overwrite' 'true'); SELECT sum(x) AS x FROM t";
    assert_eq!(shell.answer("a.csv", script), "x\n1\ncount\n1\nx\n7\ncount\n1\nx\n8\n");
}
