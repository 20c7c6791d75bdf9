//! Tests of reading text files, which may be split among tasks at any offset.

use quorate_dataset::Text;

use crate::data::{CONTEXTS, Random, below, folder, with_partitions};

fn lines(text: &str) -> Vec<Text> {
    text.lines().map(Text::new).collect()
}

#[test]
fn every_line_belongs_to_one_split() {
    let mut random = Random(11);
    for round in 0..40 {
        let mut text = String::new();
        for _ in 0..random.below(30) {
            text.push_str(&"é".repeat(random.below(12) as usize));
            text.push_str(["\n", "\r\n", "\n\n", "\r \n"][random.below(4) as usize]);
        }
        if round % 2 == 0 {
            text.push_str("no newline at the end");
        }
        let folder = folder(&[("a.txt", text.as_bytes()), ("b.txt", b""), ("c.txt", b"x\ny")]);
        let expected = [lines(&text), lines("x\ny")].concat();
        for cx in &*CONTEXTS {
            let found = cx.text_file(&below(&folder, "*.txt")).collect().unwrap();
            assert_eq!(found, expected, "{text:?}");
        }
    }
}

#[test]
fn splits_as_small_as_bytes() {
    let text = "one\ntwo\r\n\nfour\nfive";
    let folder = folder(&[("a", text.as_bytes())]);
    for partitions in 1..=text.len() + 3 {
        let cx = with_partitions(partitions);
        assert_eq!(cx.text_file(&below(&folder, "a")).collect().unwrap(), lines(text), "{partitions}");
    }
}

#[test]
fn records_of_more_than_a_mebibyte() {
    let long = "long ".repeat(500_000);
    let text = format!("a\n{long}\nb\r\n{long}x\n{}", "c\n".repeat(1000));
    let folder = folder(&[("a", text.as_bytes())]);
    for cx in &*CONTEXTS {
        let read = cx.text_file(&below(&folder, "a"));
        assert!(read.collect().unwrap() == lines(&text));
        let by_length = read.map(|line| (line, 1u64)).reduce_by_key(|a, b| a + b);
        let mut found =
            by_length.sort_by(|(line, _)| line.clone()).map(|(line, count)| (line.len() as u64, count));
        assert_eq!(found.collect().unwrap(), [(1, 1), (1, 1), (1, 1000), (2_500_000, 1), (2_500_001, 1)]);
        found = read.filter(|line| line.len() > 1).pipe("cat").map(|line| (line.len() as u64, 0));
        assert_eq!(found.collect().unwrap(), [(2_500_000, 0), (2_500_001, 0)]);
    }
}

#[test]
fn a_folder_means_its_visible_files() {
    let folder = folder(&[("b", b"2"), ("a", b"1\n"), (".gitignore", b"x"), ("_SUCCESS", b"x")]);
    std::fs::create_dir(folder.path().join("below")).unwrap();
    for cx in &*CONTEXTS {
        assert_eq!(cx.text_file(&below(&folder, "")).collect().unwrap(), ["1", "2"]);
        let named = cx.named_text_file(&below(&folder, "[ab]")).collect().unwrap();
        assert_eq!(named[1], (Text::from(below(&folder, "b")), Text::new("2")));
    }
}
