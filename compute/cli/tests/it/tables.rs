//! Files with columns, and SQL.

use quorate_dataset::{Context, Settings, Text};

use crate::data::{CONTEXTS, assert_same, below, folder, for_all};

#[test]
fn reads_columns_by_name() {
    let csv = b"id,name,share\n007,\"Bond, James\",0.5\n008,,1\n";
    let json = b"{\"share\":0.5,\"id\":\"007\",\"name\":\"Bond, James\"}\n{\"id\":\"008\",\"share\":1}\n";
    let folder = folder(&[("a.csv", csv), ("a.json", json)]);
    let expected = [(0.5, Text::new("007"), Some(Text::new("Bond, James"))), (1.0, Text::new("008"), None)];
    for cx in &*CONTEXTS {
        let columns = ["share", "id", "name"];
        let from_csv = cx.csv::<(f64, Text, Option<Text>)>(&below(&folder, "*.csv"), &columns);
        let from_json = cx.json::<(f64, Text, Option<Text>)>(&below(&folder, "a.json"), &columns);
        assert_eq!(from_csv.collect().unwrap(), expected);
        assert_eq!(from_json.collect().unwrap(), expected);
    }
}

#[test]
fn parquet_keeps_every_kind_of_record() {
    for_all(41, |cx, pairs| {
        let folder = folder(&[]);
        let rich = cx.parallelize(pairs).map(|(key, value)| {
            let list: Vec<(u32, Option<Text>)> =
                (0..value as u32 % 3).map(|at| (at, (at == 1).then(|| key.clone()))).collect();
            (key, list, value % 2 == 0, (value as f32 / 3.0, -(value as i64)))
        });
        let columns = ["key", "list", "even", "share", "negative"];
        let saved = rich.save_as_parquet(below(&folder, "out"), &columns).unwrap();
        assert_eq!(saved, rich.count().unwrap());
        let read = cx
            .parquet::<(Text, Vec<(u32, Option<Text>)>, bool, (f32, i64))>(&below(&folder, "out"), &columns);
        let text = |record: &_| format!("{record:?}");
        assert_same(
            read.collect().unwrap().iter().map(text).collect(),
            rich.collect().unwrap().iter().map(text),
        );
    });
}

#[test]
fn datasets_and_tables_are_the_same_data() {
    for_all(42, |cx, pairs| {
        let data = cx.parallelize(pairs.clone()).reduce_by_key(|a, b| a + b);
        data.register("sums", &["name", "total"]).unwrap();
        let large =
            cx.sql::<(u64, Text)>("SELECT total, name FROM sums WHERE total > 100 ORDER BY total, name");
        let mut expected =
            data.map(|(name, total)| (total, name)).filter(|(total, _)| *total > 100).collect().unwrap();
        expected.sort();
        assert_eq!(large.collect().unwrap(), expected);
        // Convert the query's result to a table, and that table back to a dataset.
        let table = large.map(|(total, name)| (name, total)).to_table(&["name", "total"]).unwrap();
        let back = cx.table::<(Text, u64)>(table).map(|(name, total)| (total, name));
        assert_same(back.collect().unwrap(), expected);
    });
}

#[test]
fn says_what_is_wrong_with_columns() {
    let folder = folder(&[("a.csv", b"id,name\n1,x\ny,z\n3,\n")]);
    let cx = Context::with(&Settings { partitions: 2, ..Settings::default() });
    let (path, line) = (below(&folder, "a.csv"), line!() + 1);
    let read = |columns: &[&str]| cx.csv::<(u64, Text)>(&path, columns).collect().unwrap_err().to_string();
    let place = format!("csv ({}:{line}:", file!());
    for (columns, problem) in
        [(&["id", "nam"][..], "nam"), (&["id", "name"], "'y'"), (&["id"], "1 columns for a record of 2")]
    {
        let error = read(columns);
        assert!(error.starts_with(&place) && error.contains(problem), "{error}");
    }
    let nulls = cx.csv::<Text>(&path, &["name"]).collect().unwrap_err().to_string();
    assert!(nulls.contains("read it as an Option"), "{nulls}");
    let query = cx.sql::<u64>("SELECT 1 FROM nowhere").collect().unwrap_err().to_string();
    assert!(query.starts_with("sql (") && query.contains("nowhere"), "{query}");
}
