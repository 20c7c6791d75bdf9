//! Tests that a thousands separator is not taken for a decimal separator.

use quorate_dataset::reader::Options;

use crate::data::with_partitions;
use crate::shell::Shell;

const SUM: &str = "SELECT sum(v) AS v FROM t";
const CAUSE: &str = "the points in v may separate thousands";
const GROUPED: &str = "k;v;w\na;1.234;1,5\nb;2.500;2,5\nc;900;3,5\n";

#[test]
fn points_that_may_separate_thousands_need_an_option() {
    let shell = Shell::new(&[
        ("a.csv", GROUPED),
        ("a.tsv", &GROUPED.replace(';', "\t")),
        ("semicolon.csv", "k;v\na;-1.234\n"),
        ("mixed/a.csv", "k;v\na;1.234\n"),
        ("mixed/b.csv", "k,v\nb,1.5\n"),
        ("comma.csv", "k,v\na,1.234\n"),
        ("small.csv", "k;v\na;1.234\nb;0.125\n"),
    ]);
    for pattern in ["a.csv", "a.tsv", "semicolon.csv", "mixed"] {
        shell.refused(pattern, SUM, CAUSE);
    }
    let declared = "CREATE EXTERNAL TABLE t (k TEXT, v DOUBLE) STORED AS CSV LOCATION 'a.csv'";
    shell.refused("", &format!("{declared}; {SUM}"), CAUSE);
    assert!(shell.run(&["schema", "a.csv"]).output.contains(CAUSE));
    assert_eq!(shell.answer("a.csv", "SELECT max(k) AS k FROM t"), "k\nc\n");
    assert_eq!(shell.answer("a.csv decimal=,", SUM), "v\n4634\n");
    assert_eq!(shell.answer("a.csv decimal=.", SUM), "v\n903.734\n");
    assert_eq!(shell.answer("semicolon.csv type.v=double", SUM), "v\n-1.234\n");
    assert_eq!(shell.answer("comma.csv", SUM), "v\n1.234\n");
    assert_eq!(shell.answer("small.csv", "SELECT min(v) AS v FROM t"), "v\n0.125\n");
    shell.refused("small.csv decimal=, type.v=double", SUM, "\"0.125\" is not of type double");
}

#[test]
fn a_dataset_follows_the_option() {
    let shell = Shell::new(&[("a.csv", GROUPED)]);
    let path = shell.path("a.csv").display().to_string();
    let cx = with_partitions(1);
    let error = cx.csv::<(f64,)>(&path, &["v"]).collect().unwrap_err().to_string();
    assert!(error.contains(CAUSE), "{error}");
    let mut options = Options::default();
    options.set("decimal", ",").unwrap();
    let values = cx.csv_with::<(f64, f64)>(&path, &["v", "w"], &options).collect().unwrap();
    assert_eq!(values, [(1234.0, 1.5), (2500.0, 2.5), (900.0, 3.5)]);
}

#[test]
fn commas_that_may_separate_thousands_are_not_numbers() {
    let shell = Shell::new(&[("a.csv", "k;v;w\na;1,234;1.5\nb;2,500;2.5\nc;900;3.5\n")]);
    for query in [SUM, "SELECT max(v) FROM t", "SELECT k FROM t ORDER BY v"] {
        shell.refused("a.csv", query, "If its commas divide thousands");
    }
}

mod long {
    use super::*;

    #[test]
    fn values_beyond_the_sample_count() {
        let long =
            |row: &str, last: &str| format!("k|v|w\n{}{last}", format!("{:x<60}|{row}\n", "").repeat(30_000));
        let shell = Shell::new(&[
            ("point.csv", &long("7|1,5", "z|1.234|1,5\n")),
            ("comma.csv", &long("1.234|1", "z|1.234|1,5\n")),
            ("plain.csv", &long("1.234|1", "")),
        ]);
        for name in ["point.csv", "comma.csv"] {
            shell.refused(name, SUM, CAUSE);
            let declared =
                format!("CREATE EXTERNAL TABLE t (v DOUBLE) STORED AS CSV LOCATION '{name}'; {SUM}");
            shell.refused("", &declared, CAUSE);
            let values =
                with_partitions(1).csv::<(f64,)>(shell.path(name).to_str().unwrap(), &["v"]).collect();
            assert!(values.is_err_and(|error| error.to_string().contains(CAUSE)), "{name}");
        }
        assert_eq!(shell.answer("plain.csv", "SELECT max(v) AS v FROM t"), "v\n1.234\n");
        let values =
            with_partitions(1).csv::<(f64,)>(shell.path("plain.csv").to_str().unwrap(), &["v"]).collect();
        assert_eq!(values.unwrap().len(), 30_000);
    }
}
