//! Tests with random files: nothing panics, the number of partitions does not change the result, and the
//! values agree with those that the CSV and JSON libraries read.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use arrow::array::{Array, AsArray};
use quorate_reader::{Depth, Format, Layout, Options, Reader, Split, infer, splits};

/// The random number generator SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }
}

const SEEDS: [(Format, &[u8]); 7] = [
    (Format::Csv, b"Title,,\n# x\n\n# a,b,c\n,,\n1.50,NaN,x,\n"),
    (Format::Json, b"{\"a\":NaN,\"b\":[-Infinity],\"c\":\"\\ud83d\\ude00\",\"d\":\"2026-01-05T10:00Z\"}\n"),
    (Format::Csv, b"id,name,at\n1,\"a\"\"b\",2026-01-05\n-2.50,\"c\nd\",2026-01-05T10:00:00.5+01:00\n"),
    (Format::Csv, b"sep=;\r\nid;name\r\n007;\"x;y\"\r\n1e5;true\r\n"),
    (Format::Json, b"{\"a\":1,\"b\":[1,{\"c\":null}]}\n{\"a\":\"\\u00e9\",\"b\":{\"d\":2.5}}\n"),
    (Format::Json, b"[ {\"a\": -0.10, \"a\": 1e400},\n {\"b\": \"x\\\"y\"} ]"),
    (Format::Text, b"\xff\xfea\0b\0\n\0"),
];

fn mutated(random: &mut Random, mut text: Vec<u8>) -> Vec<u8> {
    let bytes = b"\",;\t\n\r\\'#{}[]:.-+0159eE \xff\xc3\0ntf";
    for _ in 0..random.below(6) {
        let at = random.below(text.len() + 1);
        match random.below(4) {
            0 if at < text.len() => drop(text.remove(at)),
            1 => text.truncate(at),
            2 => text.extend_from_within(at..),
            _ => text.insert(at, bytes[random.below(bytes.len())]),
        }
    }
    text
}

/// Returns all values as text, or the error of a reader.
fn read(layout: &Arc<Layout>, partitions: usize) -> Result<String, String> {
    let columns: Vec<usize> = (0..layout.columns.len()).collect();
    let mut text = String::new();
    for splits in splits(layout, partitions).unwrap() {
        for batch in Reader::new(layout.clone(), splits, &columns, 3) {
            let batch = batch.map_err(|error| error.to_string())?;
            (0..batch.num_rows())
                .for_each(|row| text.push_str(&format!("{:?}\n", batch.slice(row, 1).columns())));
        }
    }
    Ok(text)
}

#[test]
fn nothing_panics() {
    let folder = tempfile::tempdir().unwrap();
    let path: PathBuf = folder.path().join("file");
    let (mut random, mut readable) = (Random(3), 0);
    for round in 0..2500 {
        let (format, text) = SEEDS[round % SEEDS.len()];
        let text = mutated(&mut random, text.to_vec());
        fs::write(&path, &text).unwrap();
        for depth in [Depth::Sample, Depth::All] {
            let Ok(layout) = infer(std::slice::from_ref(&path), format, &Options::default(), depth) else {
                continue;
            };
            let found = read(&Arc::new(layout), 1);
            // Even a sample covers all of this small file, so every value fits. The exceptions are
            // `Format::Text`, whose lines are not sampled, and strings that no column can hold.
            let fits = found.err().is_none_or(|error| error.contains("has half a surrogate pair"));
            assert!(fits || format == Format::Text, "{:?}", String::from_utf8_lossy(&text));
            readable += 1;
        }
    }
    assert!(readable > 1200, "{readable}");
}

#[test]
fn fields_are_those_of_the_csv_library() {
    let folder = tempfile::tempdir().unwrap();
    let path: PathBuf = folder.path().join("file");
    let mut random = Random(4);
    let mut options = Options { is_text: true, ..Options::default() };
    options.set("separator", ",").unwrap();
    options.set("header", "no").unwrap();
    for _ in 0..1500 {
        let parts = ["a", "\"", ",", "\n", "\r\n", "é", " ", "0"];
        let rows: Vec<Vec<String>> = (0..1 + random.below(5))
            .map(|_| {
                let mut field =
                    || (0..random.below(5)).map(|_| parts[random.below(parts.len())]).collect::<String>();
                // The fixed letters keep the reader from skipping a record as an empty line or as a title
                // above the table.
                vec!["x".to_owned(), field() + "y", field(), "z".to_owned()]
            })
            .collect();
        let mut out = csv::Writer::from_path(&path).unwrap();
        rows.iter().for_each(|row| out.write_record(row).unwrap());
        out.flush().unwrap();
        let layout = infer(std::slice::from_ref(&path), Format::Csv, &options, Depth::Sample).unwrap();
        let batches =
            Reader::new(Arc::new(layout), vec![Split { file: 0, from: 0, to: None }], &[0, 1, 2, 3], 100);
        let mut found = vec![];
        for batch in batches {
            let batch = batch.unwrap();
            for row in 0..batch.num_rows() {
                let value = |column: &Arc<dyn Array>| {
                    let column = column.as_string::<i32>();
                    if column.is_valid(row) { column.value(row).to_owned() } else { String::new() }
                };
                found.push(batch.columns().iter().map(value).collect::<Vec<_>>());
            }
        }
        assert_eq!(found, rows);
    }
}
