//! Writes one table in many dialects and formats, and checks that each is read back as the same table.

use std::fs;
use std::path::Path;
use std::process::Command;

use quorate_dataset::{Context, Text};
use tempfile::TempDir;

use crate::cluster::Cluster;
use crate::data::{Random, below, folder, with_partitions};

const COLUMNS: [&str; 8] = ["id", "amount", "code", "big", "day", "at", "note", "flag"];

type Row =
    (i64, Option<f64>, Option<Text>, Option<Text>, Option<Text>, Option<Text>, Option<Text>, Option<bool>);

/// Generates rows that mislead type inference if it sees only the first ones: the first three quarters of the
/// rows have no fractions, no leading zeros and no large numbers.
fn rows(seed: u64, count: i64, padding: usize) -> Vec<Row> {
    let mut random = Random(seed);
    let notes = [
        "plain",
        "a, b; c | d",
        "say \"yes\"",
        "two\nlines",
        "tab\tbed",
        "Zoë",
        "back\\slash",
        "it's",
        "5,5\n6,6",
    ];
    let row = |id: i64| {
        let is_late = id > count * 3 / 4;
        let mut some = |chance: u64| random.below(100) < chance;
        let (has_amount, has_code, has_big, has_day) = (some(90), some(90), some(20), some(80));
        let (has_time, has_note, has_flag, is_odd) = (some(80), some(90), some(50), some(50));
        let amount = random.below(1000) as f64 - 500.0 + if is_late { 0.25 } else { 0.0 };
        let code = if is_late && is_odd { format!("{:05}", id % 999) } else { (id + 10_000).to_string() };
        let big = if is_late { (1u64 << 63) + id as u64 } else { id as u64 };
        let day = format!("2026-{:02}-{:02}", 1 + id % 12, 1 + random.below(28));
        let time = format!("{day}T{:02}:30:00", random.below(24));
        let note = notes[random.below(notes.len() as u64) as usize].to_owned() + &" long".repeat(padding);
        (
            id,
            has_amount.then_some(amount),
            has_code.then(|| code.into()),
            (has_big && is_late).then(|| big.to_string().into()),
            has_day.then(|| day.into()),
            has_time.then(|| time.into()),
            has_note.then(|| note.into()),
            has_flag.then_some(is_odd),
        )
    };
    (0..count).map(row).collect()
}

/// Returns the values of a row as strings: `Ok` for numbers and booleans, `Err` for text, `None` for null.
fn values(row: &Row) -> [Option<Result<String, String>>; 8] {
    let (id, amount, code, big, day, at, note, flag) = row;
    let text = |value: &Option<Text>| value.as_ref().map(|text| Err(text.to_string()));
    [
        Some(Ok(id.to_string())),
        amount.map(|amount| Ok(amount.to_string())),
        text(code),
        big.as_ref().map(|big| Ok(big.to_string())),
        text(day),
        text(at),
        text(note),
        flag.map(|flag| Ok(flag.to_string())),
    ]
}

#[derive(Clone, Copy, Debug)]
struct Csv {
    separator: char,
    end: &'static str,
    before: &'static str,
    /// The text after each record.
    after: &'static str,
    quotes_all: bool,
    escape: char,
}

const PLAIN: Csv = Csv { separator: ',', end: "\n", before: "", after: "", quotes_all: false, escape: '"' };

const DIALECTS: [Csv; 12] = [
    PLAIN,
    Csv { separator: ';', end: "\r\n", ..PLAIN },
    Csv { separator: '\t', ..PLAIN },
    Csv { separator: '|', ..PLAIN },
    Csv { separator: ';', before: "sep=;\r\n", end: "\r\n", ..PLAIN },
    Csv { quotes_all: true, ..PLAIN },
    Csv { before: "\u{feff}", ..PLAIN },
    Csv { escape: '\\', ..PLAIN },
    Csv { escape: '\\', quotes_all: true, separator: '|', ..PLAIN },
    Csv { before: "Amounts of 2026\n\n", ..PLAIN },
    Csv { before: "# made by a program\n# in 2026, too\n", ..PLAIN },
    Csv { after: ",,", end: "\n\n", ..PLAIN },
];

fn csv(rows: &[Row], order: &[usize], dialect: Csv) -> String {
    let Csv { separator, end, before, after, quotes_all, escape } = dialect;
    let quoted = |value: &str| {
        let special = [separator, '"', '\n', '\r', '\\'];
        if !quotes_all && !value.contains(special) {
            return value.to_owned();
        }
        let value = if escape == '\\' { value.replace('\\', "\\\\") } else { value.to_owned() };
        format!("\"{}\"", value.replace('"', &format!("{escape}\"")))
    };
    let record = |values: Vec<String>| values.join(&separator.to_string()) + after + end;
    let mut text = before.to_owned() + &record(order.iter().map(|at| quoted(COLUMNS[*at])).collect());
    for row in rows {
        let values = values(row);
        let value = |at: &usize| match &values[*at] {
            Some(Ok(value) | Err(value)) => quoted(value),
            None => String::new(),
        };
        text.push_str(&record(order.iter().map(value).collect()));
    }
    text
}

fn json(rows: &[Row], order: &[usize], (begin, between, end): (&str, &str, &str)) -> String {
    let object = |row: &Row| {
        let values = values(row);
        let member = |at: &usize| match &values[*at] {
            Some(Ok(value)) => Some(format!("\"{}\":{value}", COLUMNS[*at])),
            Some(Err(text)) => Some(format!("\"{}\":{}", COLUMNS[*at], serde_json::to_string(text).unwrap())),
            // Omit some nulls: a missing JSON field must be read as null, too.
            None if at.is_multiple_of(2) => None,
            None => Some(format!("\"{}\": null", COLUMNS[*at])),
        };
        format!("{{{}}}", order.iter().filter_map(member).collect::<Vec<_>>().join(","))
    };
    begin.to_owned() + &rows.iter().map(object).collect::<Vec<_>>().join(between) + end
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut out = flate2::write::GzEncoder::new(vec![], flate2::Compression::fast());
    std::io::Write::write_all(&mut out, text).unwrap();
    out.finish().unwrap()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

type Writer = Box<dyn Fn(&[Row], &[usize]) -> Vec<u8>>;

/// Returns a writer for each file format and dialect under test, with the extension of its files.
fn writers() -> Vec<(&'static str, Writer)> {
    let mut writers: Vec<(&str, Writer)> = vec![];
    for dialect in DIALECTS {
        writers.push(("csv", Box::new(move |rows, order| csv(rows, order, dialect).into_bytes())));
        writers.push(("csv.gz", Box::new(move |rows, order| gzip(csv(rows, order, dialect).as_bytes()))));
    }
    let unicode = Csv { separator: '\t', before: "\u{feff}", end: "\r\n", ..PLAIN };
    writers.push(("csv", Box::new(move |rows, order| utf16(&csv(rows, order, unicode)))));
    for arrangement in [("", "\n", "\n"), ("[", ",", "]"), ("[\n  ", ",\n  ", "\n]\n")] {
        writers.push(("json", Box::new(move |rows, order| json(rows, order, arrangement).into_bytes())));
        writers
            .push(("json.gz", Box::new(move |rows, order| gzip(json(rows, order, arrangement).as_bytes()))));
    }
    writers
}

/// Divides the rows among files, whose columns are in different orders.
fn write(folder: &Path, rows: &[Row], files: usize, (extension, writer): &(&str, Writer)) {
    for (at, rows) in rows.chunks(rows.len().div_ceil(files)).enumerate() {
        let mut order: Vec<usize> = (0..COLUMNS.len()).collect();
        order.rotate_left(at % COLUMNS.len());
        if at % 3 == 1 {
            order.reverse();
        }
        fs::write(folder.join(format!("{at:02}.{extension}")), writer(rows, &order)).unwrap();
    }
}

fn read(cx: &Context, pattern: &str) -> Vec<Row> {
    cx.register_files("t", pattern).unwrap();
    cx.sql::<Row>(&format!("SELECT {} FROM t ORDER BY id", COLUMNS.join(", "))).collect().unwrap()
}

#[test]
fn one_answer_for_all_dialects() {
    let contexts = [1, 3, 16].map(with_partitions);
    for seed in 0..2 {
        let rows = rows(seed, 300, 0);
        for (number, writer) in writers().iter().enumerate() {
            for files in [1, 50] {
                let folder = folder(&[]);
                write(folder.path(), &rows, files, writer);
                for cx in &contexts {
                    let found = read(cx, &below(&folder, ""));
                    assert!(
                        found == rows,
                        "seed {seed}, writer {number}, {files} files: {:?}",
                        difference(&found, &rows)
                    );
                }
            }
        }
    }
}

fn difference<'a>(found: &'a [Row], expected: &'a [Row]) -> Option<(&'a Row, &'a Row)> {
    found.iter().zip(expected).find(|(a, b)| a != b)
}

/// These files are longer than the sample from which the reader infers column types, and the inferred types
/// do not fit the later rows.
#[test]
fn one_answer_for_long_files() {
    let rows = rows(7, 3000, 100);
    let writers = writers();
    for writer in [0, 1, 15, 25, 27] {
        let folder = folder(&[]);
        write(folder.path(), &rows, 1, &writers[writer]);
        for cx in [1, 3].map(with_partitions) {
            let found = read(&cx, &below(&folder, ""));
            assert!(found == rows, "writer {writer}: {:?}", difference(&found, &rows));
        }
    }
}

fn parquet(folder: &TempDir, rows: &[Row], files: usize, compression: &str) {
    let cx = with_partitions(1);
    for (at, rows) in rows.chunks(rows.len().div_ceil(files)).enumerate() {
        let source = below(folder, "source.csv");
        fs::write(&source, csv(rows, &[0, 1, 2, 3, 4, 5, 6, 7], PLAIN)).unwrap();
        cx.register_files("source", &source).unwrap();
        let mut columns = [
            "id",
            "amount",
            "CAST(code AS VARCHAR) code",
            "CAST(big AS DECIMAL(38, 0)) big",
            "CAST(day AS DATE) day",
            "CAST(at AS TIMESTAMP) at",
            "note",
            "CAST(flag AS BOOLEAN) flag",
        ];
        columns.rotate_left(at % COLUMNS.len());
        let target = below(folder, &format!("{at:02}.parquet"));
        let copy = format!(
            "COPY (SELECT {} FROM source) TO '{target}' STORED AS PARQUET OPTIONS ('format.compression' '{compression}')",
            columns.join(", ")
        );
        cx.answer(&copy).unwrap();
    }
}

#[test]
fn one_answer_for_parquet() {
    let rows = rows(8, 300, 0);
    for (files, compression) in [(1, "snappy"), (20, "zstd(3)"), (20, "gzip(6)")] {
        let folder = folder(&[]);
        parquet(&folder, &rows, files, compression);
        for cx in [1, 3, 16].map(with_partitions) {
            let found = read(&cx, &below(&folder, "*.parquet"));
            assert!(found == rows, "{compression}: {:?}", difference(&found, &rows));
        }
    }
}

const QUERY: &str = "SELECT count(*), count(amount), sum(amount), min(code), max(code), count(DISTINCT big), max(day), \
                     sum(length(note)), count(DISTINCT note) FROM t";

#[test]
fn one_answer_on_a_cluster() {
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 2);
    let (short, long, writers) = (rows(9, 300, 0), rows(9, 3000, 100), writers());
    for (rows, files, writer) in
        [(&short, 1, 1), (&short, 50, 2), (&short, 50, 26), (&short, 1, 27), (&long, 1, 0), (&long, 1, 25)]
    {
        let folder = folder(&[]);
        write(folder.path(), rows, files, &writers[writer]);
        let cx = with_partitions(3);
        cx.register_files("t", &below(&folder, "")).unwrap();
        let expected = cx.sql_as_text(QUERY).collect().unwrap();
        let table = format!("t={}", below(&folder, ""));
        let output = cluster.command(&["sql", QUERY, "--cluster", "--table", &table]).output().unwrap();
        let found = String::from_utf8_lossy(&output.stdout);
        assert_eq!(
            found.lines().collect::<Vec<_>>(),
            expected,
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

/// A script that runs a query in DuckDB. It makes DuckDB read all columns as text, because DuckDB would
/// otherwise take 00123 for a number.
const DUCKDB: &str = r#"
import sys, duckdb
table = "(SELECT * REPLACE (amount::DOUBLE AS amount) FROM read_csv(?, all_varchar=true, union_by_name=true, header=true))"
print(*duckdb.execute(sys.argv[1].replace("FROM t", "FROM " + table), [sys.argv[2]]).fetchone(), sep="\t")
"#;

#[test]
fn duckdb_agrees() {
    let is_there = Command::new("python3")
        .args(["-c", "import duckdb"])
        .output()
        .is_ok_and(|output| output.status.success());
    if !is_there {
        crate::skip::skip("Python has no package duckdb");
        return;
    }
    for seed in 20..24 {
        let (rows, folder) = (rows(seed, 1000, 0), folder(&[]));
        write(folder.path(), &rows, [1, 50][seed as usize % 2], &writers()[0]);
        let pattern = below(&folder, "*.csv");
        let output = Command::new("python3").args(["-c", DUCKDB, QUERY, &pattern]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let cx = with_partitions(3);
        cx.register_files("t", &pattern).unwrap();
        let found = cx.sql_as_text(QUERY).collect().unwrap();
        assert_eq!(found, [String::from_utf8_lossy(&output.stdout).trim_end()], "seed {seed}");
    }
}
