//! Tests that files, in the many forms in which people write them, are read as the expected tables.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use quorate_reader::{Depth, Error, Format, Layout, Options, Reader, infer, splits};
use tempfile::TempDir;

/// A temporary folder, which is removed on drop, and the paths of its files.
struct Files(#[expect(dead_code)] TempDir, Vec<PathBuf>);

fn files(texts: &[&[u8]]) -> Files {
    let folder = tempfile::tempdir().unwrap();
    let write = |(at, text): (usize, &&[u8])| {
        let path = folder.path().join(format!("{at:02}"));
        fs::write(&path, text).unwrap();
        path
    };
    let paths = texts.iter().enumerate().map(write).collect();
    Files(folder, paths)
}

fn options(text: &str) -> Options {
    let mut options = Options::default();
    for option in text.split_whitespace() {
        let (name, value) = option.split_once('=').unwrap();
        options.set(name, value).unwrap();
    }
    options
}

/// Returns a table as text: a line with names and types, then a line for each row.
fn table(layout: &Arc<Layout>, partitions: usize) -> Result<String, Error> {
    let all: Vec<usize> = (0..layout.columns.len()).collect();
    let mut text: Vec<String> = vec![
        layout
            .columns
            .iter()
            .map(|column| format!("{} {}", column.name, column.seen.type_name()))
            .collect::<Vec<_>>()
            .join(", "),
    ];
    for splits in splits(layout, partitions).unwrap() {
        for batch in Reader::new(layout.clone(), splits, &all, 100) {
            text.extend(rows(&batch?));
        }
    }
    Ok(text.join("\n"))
}

fn rows(batch: &RecordBatch) -> Vec<String> {
    let options = FormatOptions::default().with_null("-");
    let columns: Vec<_> =
        batch.columns().iter().map(|column| ArrayFormatter::try_new(column, &options).unwrap()).collect();
    assert!(batch.columns().iter().all(|column| column.len() == batch.num_rows()));
    (0..batch.num_rows())
        .map(|row| columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<_>>().join(" | "))
        .collect()
}

fn read(texts: &[&[u8]], format: Format, given: &str) -> Result<String, Error> {
    let files = files(texts);
    let layout = Arc::new(infer(&files.1, format, &options(given), Depth::Sample)?);
    table(&layout, 1)
}

#[track_caller]
fn assert_csv(text: &str, given: &str, expected: &str) {
    let found = read(&[text.as_bytes()], Format::Csv, given);
    assert_eq!(found.unwrap_or_else(|error| error.cause), expected, "{text:?}");
}

#[test]
fn dialects() {
    let expected = "id bigint, name text\n1 | Ada\n2 | Bob, \"B\"";
    for text in [
        "id,name\n1,Ada\n2,\"Bob, \"\"B\"\"\"",
        "id;name\r\n1;Ada\r\n2;\"Bob, \"\"B\"\"\"\r\n",
        "id\tname\n1\tAda\n2\t\"Bob, \"\"B\"\"\"\n",
        "id|name\n1|Ada\n2|\"Bob, \"\"B\"\"\"\n",
        "sep=;\nid;name\n1;Ada\n2;\"Bob, \"\"B\"\"\"\n",
        "SEP=,\r\nid,name\r\n1,Ada\r\n2,\"Bob, \"\"B\"\"\"\r\n",
        "\"id\",\"name\"\n\"1\",\"Ada\"\n\"2\",\"Bob, \\\"B\\\"\"\n",
        "# made by hand, in 2026\nid,name\n1,Ada\n2,\"Bob, \"\"B\"\"\"\n",
        "People of 2026\n\nid,name\n1,Ada\n2,\"Bob, \"\"B\"\"\"\n",
        "People,\n,\nid,name\n1,Ada\n\n2,\"Bob, \"\"B\"\"\"\n,\n",
        "id,name,,\n1,Ada,,\n2,\"Bob, \"\"B\"\"\",,\n",
        "\u{feff}id,name\n1,Ada\n2,\"Bob, \"\"B\"\"\"\n",
        " id , name \n 1 ,Ada\n2,\"Bob, \"\"B\"\"\"\n",
        "id, name\n1, Ada\n2, \"Bob, \"\"B\"\"\"\n",
        "id,name\n  \n1,Ada\n \t\n2,\"Bob, \"\"B\"\"\"\n",
        "id,name\r1,Ada\r2,\"Bob, \"\"B\"\"\"\r",
    ] {
        assert_csv(text, "", expected);
    }
    let given = "separator=: quote=' comment=% skip=1";
    assert_csv("x\nid:name\n% no\n1:Ada\n2:'Bob, \"B\"'", given, expected);
}

#[test]
fn values_keep_their_digits() {
    for (values, expected) in [
        ("01234\n00501", "text\n01234\n00501"),
        (
            "14857091259186476033\n14857091259186476034",
            "decimal(38, 0)\n14857091259186476033\n14857091259186476034",
        ),
        ("5\n5.75", "double\n5.0\n5.75"),
        ("5.50\n12.25\n3", "decimal(38, 2)\n5.50\n12.25\n3.00"),
        ("1.9\n1.10", "text\n1.9\n1.10"),
        ("1.9\n1.10\n1.05", "decimal(38, 2)\n1.90\n1.10\n1.05"),
        ("1.50\nNaN\n2e1", "double\n1.5\nNaN\n20.0"),
        ("9007199254740993\nNaN", "text\n9007199254740993\nNaN"),
        ("1e-400\n0e9", "text\n1e-400\n0e9"),
        ("2026-01-05\n2026-01-05 10:00", "timestamp\n2026-01-05T00:00:00\n2026-01-05T10:00:00"),
        ("0.12345678901234567\n2", "decimal(38, 17)\n0.12345678901234567\n2.00000000000000000"),
        ("0.1\n0.30000000000000004", "double\n0.1\n0.30000000000000004"),
        ("1e3\n2.5", "double\n1000.0\n2.5"),
        ("+49123\n5", "text\n+49123\n5"),
        ("-0\n5", "bigint\n0\n5"),
        ("1,5\n2", "text\n1,5\n2"),
        ("NA\n5", "text\nNA\n5"),
        ("True\nFALSE", "boolean\ntrue\nfalse"),
        ("2026-01-05\n2026-02-28", "date\n2026-01-05\n2026-02-28"),
        ("2026-01-05\n2026-02-30", "text\n2026-01-05\n2026-02-30"),
        (
            "2026-01-05 10:00\n2026-01-05T10:00:00.5",
            "timestamp\n2026-01-05T10:00:00\n2026-01-05T10:00:00.500",
        ),
        (
            "2026-01-05T10:00:00+02:00\n2026-01-06T10:00:00+02:00",
            "timestamp (+02:00)\n2026-01-05T10:00:00+02:00\n2026-01-06T10:00:00+02:00",
        ),
        (
            "2026-01-05T10:00:00+02:00\n2026-01-06T10:00:00Z",
            "timestamp (+00:00)\n2026-01-05T08:00:00Z\n2026-01-06T10:00:00Z",
        ),
        (
            "1677-01-05 10:00:00\n2026-01-05 10:00:00.123456789",
            "text\n1677-01-05 10:00:00\n2026-01-05 10:00:00.123456789",
        ),
        ("05.01.2026\n31.12.2026", "date\n2026-01-05\n2026-12-31"),
        ("05.01.2026\n01.12.2026", "text\n05.01.2026\n01.12.2026"),
    ] {
        let quoted = values.replace('\n', "\"\n\"");
        assert_csv(&format!("x\n\"{quoted}\"\n"), "", &format!("x {expected}"));
        // Reversing the values does not change the inferred type.
        let reversed: Vec<&str> = values.split('\n').rev().collect();
        let reversed = format!("x\n\"{}\"\n", reversed.join("\"\n\""));
        let found = read(&[reversed.as_bytes()], Format::Csv, "").unwrap();
        assert_eq!(found.lines().next(), format!("x {expected}").lines().next(), "{reversed}");
    }
}

#[test]
fn headers() {
    for (text, expected) in [
        (
            "1,Ada,2026-01-05\n2,Bob,2026-01-06\n",
            "column_1 bigint, column_2 text, column_3 date\n1 | Ada | 2026-01-05\n2 | Bob | 2026-01-06",
        ),
        ("name,2024,2025\nAda,5,6\n", "name text, 2024 bigint, 2025 bigint\nAda | 5 | 6"),
        ("name,1,2,3\nAda,5,6,7\n", "name text, 1 bigint, 2 bigint, 3 bigint\nAda | 5 | 6 | 7"),
        ("id,id,\n1,2,3\n", "id bigint, id_2 bigint, column_3 bigint\n1 | 2 | 3"),
        ("id,name\n", "id text, name text"),
        ("a,b,\n1,2\n3,4\n", "a bigint, b bigint\n1 | 2\n3 | 4"),
        ("# x,y\n1,2\n", "x bigint, y bigint\n1 | 2"),
        ("# by hand, today\na,b\nx,y\n", "a text, b text\nx | y"),
        ("Title,,\nSubtitle,,\n,,\na,b,c\nx,y,z\n", "a text, b text, c text\nx | y | z"),
        (
            "Account;1\nYear;2026\n\nday;text;sum\n1.2.2026;x;5\n2.2.2026;y;6\n",
            "day text, text text, sum bigint\n1.2.2026 | x | 5\n2.2.2026 | y | 6",
        ),
        ("name,\nAda,\nBob,x\n", "name text, column_2 text\nAda | -\nBob | x"),
        ("Sales\nby town\n\na|b\n1|2|\n", "a bigint, b bigint\n1 | 2"),
        ("# one\n# two, three\na;b\n1;2;\n", "a bigint, b bigint\n1 | 2"),
        ("x,inf\n1,2.5\n", "x bigint, inf double\n1 | 2.5"),
        // Programs write an empty value as `""` if the line would otherwise be blank. Such a line is a row.
        ("x\n1\n\"\"\n2\n", "x bigint\n1\n-\n2"),
        ("x,y\n1,2\n\"\",\"\"\n,\n\n3,4\n", "x bigint, y bigint\n1 | 2\n- | -\n3 | 4"),
        ("", ""),
        ("path\na|b\nc|d\n", "path text\na|b\nc|d"),
        ("a, b\nx, y\nz,w\n", "a text, b text\nx |  y\nz | w"),
    ] {
        assert_csv(text, "", expected);
    }
    assert_csv("a,b\nc,d\n", "header=no", "column_1 text, column_2 text\na | b\nc | d");
    assert_csv(
        "Ada,,\nBob,x,y\n",
        "header=no",
        "column_1 text, column_2 text, column_3 text\nAda | - | -\nBob | x | y",
    );
    assert_csv("BZhang,town\nx,y\n", "", "BZhang text, town text\nx | y");
    assert_csv("1,2\n3,4\n", "header=yes", "1 bigint, 2 bigint\n3 | 4");
    assert_csv("id\n007\n8\n", "type.id=bigint", "id bigint\n7\n8");
    assert_csv(
        "at;price\n31.12.2026;1.234,50\n1.2.2026;7\n",
        "dates=day-first decimal=,",
        "at date, price decimal(38, 2)\n2026-12-31 | 1234.50\n2026-02-01 | 7.00",
    );
}

#[test]
fn columns_are_matched_by_name() {
    let read = |texts: &[&str]| {
        let texts: Vec<&[u8]> = texts.iter().map(|text| text.as_bytes()).collect();
        read(&texts, Format::Csv, "").unwrap_or_else(|error| error.cause)
    };
    assert_eq!(read(&["id,price\n1,", "id,price\n2,5.75"]), "id bigint, price double\n1 | -\n2 | 5.75");
    assert_eq!(read(&["a,b\n1,x", "b;a\ny;2.5"]), "a double, b text\n1.0 | x\n2.5 | y");
    assert_eq!(read(&["id\n1", "id,town\n2,York"]), "id bigint, town text\n1 | -\n2 | York");
    assert_eq!(
        read(&["Id,Town\n1,York", "ID,town,id\n2,Hull,3"]),
        "Id bigint, Town text, ID bigint, id bigint\n1 | York | - | -\n- | Hull | 2 | 3"
    );
    assert_eq!(read(&["Id\n1", "ID\n2.5"]), "Id double\n1.0\n2.5");
    for rows in ["Bob,York\nCyd,Hull", "2,Bob\n3,Cyd"] {
        assert!(
            read(&["id,name\n1,Ada", rows]).starts_with("its first line has none of the names"),
            "{rows}"
        );
    }
}

#[test]
fn faults_name_the_line() {
    for (text, line, cause) in [
        ("id,name\n1,Ada\n2,\"Bob\n3,Eve\n4,Cyd\n", 3, "a quote is opened and never closed"),
        ("Sales\n\na|b\n1|2|\nTotal\n", 5, "there are 1 fields instead of 2"),
        ("a;b\n1;2;\n3;4;\nTotal\n", 4, "there are 1 fields instead of 2"),
        ("id,name\n1,Ada\n\n2,Bob,x\n", 4, "there are 3 fields instead of 2"),
        ("id,name\n\"1\n\",Ada\n2\n", 4, "there are 1 fields instead of 2"),
        ("id,name\n1,\"Ada\" B\n", 2, "there is text between a closing quote and the next separator"),
    ] {
        let error = read(&[text.as_bytes()], Format::Csv, "").unwrap_err();
        assert!(error.line == Some(line) && error.cause.starts_with(cause), "{error}");
    }
    let chosen = files(&[b"id,name\n7,Ada\nNA,Bob\n"]);
    let error = infer(&chosen.1, Format::Csv, &options("type.id=bigint"), Depth::All).unwrap_err();
    assert!(error.line == Some(3) && error.cause == "\"NA\" is not of type bigint", "{error}");
    let error = read(&[b"id,name\n1,Ren\xe9\n"], Format::Csv, "").unwrap_err();
    assert!(error.line == Some(2) && error.cause.contains("encoding=windows-1252"), "{error}");
    assert_eq!(
        read(&[b"id,name\n1,Ren\xe9\n"], Format::Csv, "encoding=windows-1252").unwrap(),
        "id bigint, name text\n1 | René"
    );
    let error = read(&[b"PK\x03\x04rest"], Format::Csv, "").unwrap_err();
    assert!(error.cause.contains("save the sheet as CSV"), "{error}");
    let error = read(&[b"{\"a\":1}\n{\"a\":2\n{\"a\":3}\n"], Format::Json, "").unwrap_err();
    assert!(error.line == Some(2), "{error}");
    let error = read(&[b"[1,2]"], Format::Json, "").unwrap_err();
    assert!(error.cause.contains("expected an object"), "{error}");
}

#[test]
fn json_in_every_arrangement() {
    let expected = "id bigint, name text, at struct\n1 | Ada | {x: 1.0}\n2 | - | {x: 2.5}";
    for text in [
        "{\"id\":1,\"name\":\"Ada\",\"at\":{\"x\":1}}\n{\"at\":{\"x\":2.5},\"id\":2}\n",
        "[{\"id\":1,\"name\":\"Ada\",\"at\":{\"x\":1}},{\"id\":2,\"name\":null,\"at\":{\"x\":2.5}}]",
        "[\n  {\n    \"id\": 1,\n    \"name\": \"Ada\", \"at\": {\"x\": 1}\n  },\n  {\n\"id\": 2, \"at\": {\"x\":2.5}}\n]\n",
        "\u{feff}{\n\"id\": 1, \"name\": \"Ada\",\n \"at\": {\"x\":1}}\n\n{\"id\":2,\"at\":{\"x\":2.5}}",
    ] {
        let found = read(&[text.as_bytes()], Format::Json, "").unwrap();
        let found = found.replace("Struct(\"x\": Float64)", "struct");
        assert_eq!(found, expected, "{text}");
    }
    let values = "{\"a\":\"5\",\"b\":[1,2],\"c\":\"\",\"d\":true}\n{\"a\":5,\"b\":[0.5],\"c\":\"\\u00e9\\n\",\"d\":\"no\"}";
    let found = read(&[values.as_bytes()], Format::Json, "").unwrap();
    assert_eq!(found.split_once('\n').unwrap().1, "5 | [1.0, 2.0] |  | true\n5 | [0.5] | é\n | no");
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut out = flate2::write::GzEncoder::new(vec![], flate2::Compression::fast());
    std::io::Write::write_all(&mut out, text).unwrap();
    out.finish().unwrap()
}

#[test]
fn compression_and_encodings() {
    let text = "id,name\n1,Renée\n2,Bob\n";
    let expected = "id bigint, name text\n1 | Renée\n2 | Bob";
    let mut bzip2 = bzip2::write::BzEncoder::new(vec![], bzip2::Compression::fast());
    std::io::Write::write_all(&mut bzip2, text.as_bytes()).unwrap();
    let mut xz = liblzma::write::XzEncoder::new(vec![], 1);
    std::io::Write::write_all(&mut xz, text.as_bytes()).unwrap();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let halves = text.split_at(12);
    for bytes in [
        gzip(text.as_bytes()),
        // Two gzip files, concatenated.
        [gzip(halves.0.as_bytes()), gzip(halves.1.as_bytes())].concat(),
        bzip2.finish().unwrap(),
        xz.finish().unwrap(),
        zstd::encode_all(text.as_bytes(), 1).unwrap(),
        utf16(&format!("\u{feff}{text}")),
        utf16(text),
        gzip(&utf16(&format!("\u{feff}{text}"))),
    ] {
        assert_eq!(read(&[&bytes], Format::Csv, "").unwrap(), expected, "{bytes:?}");
    }
    let broken = gzip(text.as_bytes());
    assert!(read(&[&broken[..broken.len() - 12]], Format::Csv, "").is_err());
}

/// A reader fails on a value that does not fit the types inferred from a sample. Inference from all values
/// then finds a layout that works.
#[test]
fn late_values() {
    let long = "x".repeat(1000);
    let rows: String = (0..1500).map(|at| format!("{at},{long}\n")).collect();
    let objects: String = (0..1500).map(|at| format!("{{\"id\":{at}}}{}\n", " ".repeat(1000))).collect();
    for (format, text, late, expected) in [
        (Format::Csv, format!("id,name\n{rows}"), "0.5,x\n", "id double, name text"),
        (Format::Csv, format!("id,name\n{rows}"), "007,x\n", "id text, name text"),
        (
            Format::Csv,
            format!("id,name,\n{}", rows.replace("x\n", "x,\n")),
            "7,x,y\n",
            "id bigint, name text, column_3 text",
        ),
        (Format::Csv, format!("id,name\n{rows}"), "7,\"\\\"x\\\", y\"\n", "id bigint, name text"),
        (Format::Json, objects.clone(), "{\"id\":0.5}\n", "id double"),
        (Format::Json, objects.clone(), "{\"id\":\"5\"}\n", "id text"),
        (Format::Json, objects.clone(), "{\"id\":5,\"more\":1}\n", "id bigint, more bigint"),
        (Format::Json, objects, "{\n\"id\":5}\n", "id bigint"),
    ] {
        let files = files(&[(text + late).as_bytes()]);
        let sampled = Arc::new(infer(&files.1, format, &Options::default(), Depth::Sample).unwrap());
        assert!(!sampled.is_complete);
        for partitions in [1, 3] {
            assert!(table(&sampled, partitions).is_err(), "{late}");
        }
        let complete = Arc::new(infer(&files.1, format, &Options::default(), Depth::All).unwrap());
        for partitions in [1, 3] {
            assert_eq!(table(&complete, partitions).unwrap().lines().next(), Some(expected), "{late}");
        }
    }
}

#[test]
fn only_the_version_that_was_examined_is_read() {
    let files = files(&[b"x\n1\n"]);
    let layout = Arc::new(infer(&files.1, Format::Csv, &Options::default(), Depth::All).unwrap());
    fs::write(&files.1[0], "y\n2\n").unwrap();
    fs::File::open(&files.1[0]).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(table(&layout, 1).unwrap_err().cause.contains("it was changed"));
}

#[test]
fn records_are_never_cut() {
    // The quoted values contain lines that look like records. Some values are longer than the window that is
    // searched for a split point.
    let mut text = "id,text\n".to_owned();
    for at in 0..800 {
        let lines = if at % 200 == 9 { 9000 } else { [0, 1, 3, 20][at % 4] };
        text.push_str(&format!("{at},\"{}\"\n", "5,not a record\n".repeat(lines)));
    }
    let files = files(&[text.as_bytes()]);
    let [sampled, complete] = [Depth::Sample, Depth::All]
        .map(|depth| Arc::new(infer(&files.1, Format::Csv, &Options::default(), depth).unwrap()));
    let expected = table(&complete, 1).unwrap();
    let (mut parts, mut wrong) = (0, 0);
    for partitions in (2..40).step_by(3) {
        assert!(table(&complete, partitions).unwrap() == expected, "{partitions}");
        parts += splits(&sampled, partitions).unwrap().iter().filter(|splits| !splits.is_empty()).count() - 1;
        match table(&sampled, partitions) {
            Ok(found) => assert!(found == expected, "{partitions}"),
            // A split point that was guessed wrongly must cause this error, and never a wrong table.
            Err(error) => {
                assert_eq!(error.cause, "a quote is opened and never closed");
                wrong += 1;
            }
        }
    }
    assert!(parts > 40 && wrong > 0, "{parts} parts, {wrong} times a wrong cut");
}
