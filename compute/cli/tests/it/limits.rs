//! Data that is larger than the memory limit.

use std::path::Path;

use quorate_dataset::datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use quorate_dataset::{Context, Dataset, Error, Settings, Text};

use crate::data::{Random, below, folder};

const MEMORY_BYTES: usize = 4 << 20;
const RECORDS: u64 = 150_000;

/// Returns more than 20 MB of pairs. There are `RECORDS` distinct keys, and each occurs twice.
fn pairs(cx: &Context) -> Dataset<(Text, u64)> {
    cx.parallelize(0..2 * RECORDS).map(|number| {
        let key = Random(number % RECORDS).below(u64::MAX);
        (Text::from(format!("{key:020} {:040}", number % RECORDS)), 1)
    })
}

fn limited(scratch: &Path) -> Context {
    Context::with(&Settings { partitions: 2, memory_bytes: MEMORY_BYTES, scratch: Some(scratch.to_owned()) })
}

/// Asserts that a job spills to disk: it must succeed with a scratch folder, and fail without one.
#[track_caller]
fn spills(job: impl Fn(&Context) -> Result<(), Error>) {
    let scratch = folder(&[]);
    job(&limited(scratch.path())).unwrap();

    let scratch = folder(&[]);
    let without_disk = limited(scratch.path());
    drop(scratch);
    assert!(job(&without_disk).is_err(), "everything was in memory");
}

#[test]
fn combining() {
    spills(|cx| {
        let counts =
            pairs(cx).reduce_by_key(|a, b| a + b).map(|(_, count)| (count, 1u64)).reduce_by_key(|a, b| a + b);
        assert_eq!(counts.collect()?, [(2, RECORDS)]);
        Ok(())
    });
}

#[test]
fn grouping() {
    spills(|cx| {
        let groups = pairs(cx).group_by_key().filter(|(_, values)| *values == [1, 1]);
        assert_eq!(groups.count()?, RECORDS);
        Ok(())
    });
}

#[test]
fn sorting() {
    spills(|cx| {
        let folder = folder(&[]);
        pairs(cx).sort_by(|(key, _)| key.clone()).save_as_text(below(&folder, "out"))?;
        let mut lines = vec![];
        for part in ["part-00000", "part-00001"] {
            lines.extend(
                std::fs::read_to_string(folder.path().join("out").join(part))
                    .unwrap()
                    .lines()
                    .map(str::to_owned),
            );
        }
        assert!(lines.len() as u64 == 2 * RECORDS && lines.is_sorted());
        Ok(())
    });
}

/// The records are so long that a batch of the default size, 8,192 records, would be eight
/// times the memory limit.
#[test]
fn long_records() {
    const RECORDS: u64 = 20_000;
    spills(|cx| {
        let long = cx.parallelize(0..RECORDS).map(|number| {
            let key = Random(number).below(u64::MAX);
            (key, Text::from(format!("{key:4000}")))
        });
        let sorted = long.sort_by(|(key, _)| *key).map(|(key, text)| (key, text.len() as u64)).collect()?;
        assert!(sorted.len() as u64 == RECORDS && sorted.is_sorted());
        assert!(sorted.iter().all(|(_, bytes)| *bytes == 4000));
        assert_eq!(long.group_by_key().count()?, RECORDS);
        Ok(())
    });
}

#[test]
fn joining() {
    spills(|cx| {
        let joined = pairs(cx).join(&pairs(cx).map_values(|value| value + 1));
        assert_eq!(joined.filter(|(_, values)| *values == (1, 2)).count()?, 4 * RECORDS);
        Ok(())
    });
}

#[test]
fn persisting() {
    spills(|cx| {
        let kept = pairs(cx).persist();
        assert_eq!(kept.count()?, 2 * RECORDS);
        assert_eq!(kept.map(|(_, value)| value).reduce(|a, b| a + b)?, Some(2 * RECORDS));
        Ok(())
    });
}

/// `sort_lines` counts equal lines in a hash table before the shuffle. Here the table fills up before any
/// line repeats, so `sort_lines` stops counting after it has flushed the table once.
#[test]
fn sorting_lines() {
    spills(|cx| {
        let parts = pairs(cx).map(|(line, _)| line).sort_lines().collect_partitions()?;
        assert_eq!(parts.iter().map(Vec::len).sum::<usize>() as u64, 2 * RECORDS);
        for part in parts {
            assert!(part.is_sorted() && part.chunk_by(|a, b| a == b).all(|equal| equal.len() == 2));
        }
        Ok(())
    });
}

/// Takes all memory for another operator, as the merge of a concurrent sort can.
fn take_all_memory(cx: &Context, other: MemoryConsumer) -> MemoryReservation {
    let pool = &cx.session().runtime_env().memory_pool;
    let MemoryLimit::Finite(bytes) = pool.memory_limit() else { panic!("the pool has a limit") };
    let reservation = other.register(pool);
    reservation.grow(bytes);
    reservation
}

#[test]
fn a_sort_merges_its_spill_files_while_others_hold_all_memory() {
    let scratch = folder(&[]);
    let cx = limited(scratch.path());
    let _taken = take_all_memory(&cx, MemoryConsumer::new("other"));
    let line = |number| (Random(number).below(u64::MAX), Text::from(format!("{number:4000}")));
    cx.parallelize(0..2_000).map(line).register("lines", &["key", "line"]).unwrap();
    let sorted = cx.sql::<(u64, Text)>("SELECT * FROM lines ORDER BY key").collect().unwrap();
    assert!(sorted.len() == 2_000 && sorted.is_sorted());
}

/// An operator that can spill leaves the sort its share, so the sort collects many batches before it merges.
#[test]
fn a_sort_merges_its_batches_while_others_hold_all_memory() {
    let cx = Context::with(&Settings { partitions: 1, memory_bytes: MEMORY_BYTES, scratch: None });
    let _taken = take_all_memory(&cx, MemoryConsumer::new("other").with_can_spill(true));
    let query = "SELECT value % 1000 AS rest, value FROM generate_series(1, 100000) ORDER BY rest, value";
    let sorted = cx.sql::<(i64, i64)>(query).collect().unwrap();
    assert!(sorted.len() == 100_000 && sorted.is_sorted());
}

/// The writer cannot spill, and holds its whole output, which is more than a sort's workspace.
#[test]
fn parquet_is_written_while_the_merge_of_a_sort_holds_all_memory() {
    let scratch = folder(&[]);
    let cx = limited(scratch.path());
    let _taken = take_all_memory(&cx, MemoryConsumer::new("ExternalSorterMerge[0]"));
    cx.parallelize(0..RECORDS / 4)
        .map(|number| Random(number).below(u64::MAX))
        .register("keys", &["key"])
        .unwrap();
    let file = below(&scratch, "keys.parquet");
    cx.answer(&format!("COPY keys TO '{file}'")).unwrap();
    assert_eq!(cx.parquet::<u64>(&file, &["key"]).count().unwrap(), RECORDS / 4);
}

/// The encoded keys take more memory than the rows.
#[test]
fn narrow_rows_are_sorted_by_several_keys_beyond_the_memory_limit() {
    const ROWS: i64 = 400_000;
    for (partitions, divisors) in [(1, &[1000][..]), (2, &[1000]), (1, &[7, 11, 13])] {
        let cx = Context::with(&Settings { partitions, memory_bytes: 4 << 20, scratch: None });
        let keys: String = divisors.iter().map(|divisor| format!("value % {divisor}, ")).collect();
        let query = format!("SELECT value FROM generate_series(1, {ROWS}) ORDER BY {keys} value");
        let mut expected = Vec::from_iter(1..=ROWS);
        expected.sort_by_cached_key(|value| Vec::from_iter(divisors.iter().map(|divisor| value % divisor)));
        assert!(cx.sql::<i64>(&query).collect().unwrap() == expected, "{query}");
    }
}

#[test]
fn a_sort_whose_keys_are_far_larger_than_its_rows_fails_at_the_memory_limit() {
    let cx = Context::with(&Settings { partitions: 1, memory_bytes: 4 << 20, scratch: None });
    let query = "SELECT value FROM generate_series(1, 400000) ORDER BY lpad(value::text, 300), value";
    let error = cx.sql::<i64>(query).collect().unwrap_err().to_string();
    assert!(error.contains("the memory limit is too low"), "{error}");
}
