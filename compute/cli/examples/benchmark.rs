//! The programs that `compute/benches/compare.py` measures besides the worked examples.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use ahash::AHashMap;
use quorate_dataset::{Context, Error, Text};

/// Counts words with plain threads, one for each processor. Each thread counts in a hash map of its own.
fn by_hand(folder: &Path) -> usize {
    let files: Vec<PathBuf> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    let (files, total) = (Mutex::new(files), Mutex::new(AHashMap::<String, u64>::new()));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                let mut counts = AHashMap::<String, u64>::new();
                while let Some(file) = { files.lock().unwrap().pop() } {
                    let (mut reader, mut line) =
                        (BufReader::with_capacity(1 << 20, File::open(file).unwrap()), String::new());
                    while reader.read_line(&mut line).unwrap() > 0 {
                        for word in line.split_ascii_whitespace() {
                            match counts.get_mut(word) {
                                Some(count) => *count += 1,
                                None => drop(counts.insert(word.to_owned(), 1)),
                            }
                        }
                        line.clear();
                    }
                }
                let mut total = total.lock().unwrap();
                counts.into_iter().for_each(|(word, count)| *total.entry(word).or_default() += count);
            });
        }
    });
    let mut words: Vec<(String, u64)> = total.into_inner().unwrap().into_iter().collect();
    words.sort_by(|(a, x), (b, y)| y.cmp(x).then_with(|| a.cmp(b)));
    words.len()
}

fn main() -> Result<(), Error> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let cx = Context::local();
    let columns = ["id", "key", "value"];
    match arguments[..] {
        ["by-hand", folder] => println!("{} words", by_hand(Path::new(folder))),
        ["sort", rows, output] => {
            let rows = cx.parquet::<(u64, u64, Text)>(rows, &columns);
            rows.sort_by(|(id, ..)| *id).save_as_parquet(output, &columns)?;
        }
        ["join", rows, names, output] => {
            let rows = cx.parquet::<(u64, Text)>(rows, &["key", "value"]);
            let names = cx.parquet::<(u64, Text)>(names, &["key", "name"]);
            let lengths = rows.map_values(|value| value.len() as u64).join(&names);
            lengths
                .map(|(_, (length, name))| (name, length))
                .reduce_by_key(|a, b| a + b)
                .save_as_text(output)?;
        }
        _ => eprintln!("usage: benchmark by-hand FOLDER | sort ROWS OUTPUT | join ROWS NAMES OUTPUT"),
    }
    Ok(())
}
