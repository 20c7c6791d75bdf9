//! Tests that each file of a folder is read, refused, or known to add no rows.

use crate::shell::Shell;

const SUM: &str = "SELECT sum(x) AS x FROM t";

#[test]
fn folders_are_read_to_any_depth() {
    let shell = Shell::new(&[
        ("d/a.csv", "x\n1\n"),
        ("d/late/b.csv", "x\n2\n"),
        ("d/late/later/c.csv", "x\n4\n"),
        ("d/_SUCCESS", ""),
    ]);
    assert_eq!(shell.answer("d", SUM), "x\n7\n");
    shell.write("d/.gitignore", "*");
    shell.write("d/_temporary/0/_e.csv", "x\n8\n");
    std::os::unix::fs::symlink("late", shell.path("d/latest")).unwrap();
    assert_eq!(shell.warned("d", SUM, "not read: d/.gitignore, d/_temporary, d/latest"), "x\n7\n");
    assert_eq!(shell.warned("d/*", SUM, "not read: d/_temporary"), "x\n7\n");
    assert!(shell.run(&["schema", "d"]).output.contains("d/_temporary: not read\nd/latest: not read\n"));
    shell.write("d/late/part-00000", "x\n8\n");
    for pattern in ["d", "d format=csv"] {
        shell.refused(pattern, SUM, "d/late/part-00000: name those of one, such as d/**/*.csv");
    }
}

#[test]
fn partitions_may_begin_with_an_underscore() {
    for name in ["_src", "_started_at"] {
        let shell = Shell::new(&[]);
        let rows = format!("SELECT * FROM (VALUES (1, 'a'), (2, 'b')) AS v (x, {name})");
        let said = shell.sql("", &format!("COPY ({rows}) TO 'p/' STORED AS CSV PARTITIONED BY ({name})"));
        assert!(said.is_success, "{said:?}");
        shell.write("p/x/c.csv", "x\n4\n");
        for pattern in ["p", "p/*"] {
            let query = format!("SELECT sum(x) AS x, max({name}) AS last FROM t");
            assert_eq!(shell.answer(pattern, &query), "x,last\n7,b\n");
        }
    }
}

#[test]
fn hidden_names_that_may_hold_data_are_refused() {
    for (file, hidden) in [
        ("d/_b.csv", "d/_b.csv"),
        ("d/.b.csv", "d/.b.csv"),
        ("d/_old/b.csv", "d/_old"),
        ("d/late/_started_jobs.csv", "d/late/_started_jobs.csv"),
    ] {
        let shell = Shell::new(&[(file, "x\n2\n")]);
        let cause = format!("{hidden} has a hidden name");
        let declared = format!("CREATE EXTERNAL TABLE t (x INT) STORED AS CSV LOCATION 'd'; {SUM}");
        shell.refused("", &declared, &cause);
        shell.write("d/a.csv", "x\n1\n");
        shell.refused("d", SUM, &cause);
        let said = shell.run(&["mapreduce", "--input", "d", "--map", "cat", "--reduce", "cat"]);
        assert!(!said.is_success && said.errors.contains(&cause), "{said:?}");
        assert_eq!(shell.answer(hidden, SUM), "x\n2\n");
        assert_eq!(shell.answer("d/**/*", SUM), if file == "d/.b.csv" { "x\n1\n" } else { "x\n3\n" });
    }
}

#[test]
fn a_link_to_a_file_of_the_table_adds_no_rows() {
    let shell = Shell::new(&[("d/a.csv", "x\n1\n"), ("old/b.csv", "x\n2\n")]);
    std::os::unix::fs::symlink("a.csv", shell.path("d/latest.csv")).unwrap();
    std::os::unix::fs::symlink("../old/b.csv", shell.path("d/b.csv")).unwrap();
    for pattern in ["d", "d/*.csv"] {
        assert_eq!(shell.warned(pattern, SUM, "not read: d/latest.csv"), "x\n3\n");
    }
    std::os::unix::fs::symlink("b.csv", shell.path("d/c.csv")).unwrap();
    assert_eq!(shell.warned("d", SUM, "not read: d/c.csv, d/latest.csv"), "x\n3\n");
}

#[test]
fn rows_are_neither_left_out_nor_read_twice() {
    let shell = Shell::new(&[("d/a/a.csv", "x\n1\n"), ("old/b.csv", "x\n2\n")]);
    std::os::unix::fs::symlink("a", shell.path("d/latest")).unwrap();
    for pattern in ["d/*", "d/*/*.csv"] {
        assert_eq!(shell.warned(pattern, SUM, "not read: d/latest"), "x\n1\n");
    }
    std::os::unix::fs::symlink("../old", shell.path("d/old")).unwrap();
    shell.refused("d", SUM, "d/old is a link out of its folder");
    assert_eq!(shell.warned("d/*", SUM, "not read: d/latest"), "x\n3\n");
    shell.write("broken/a.csv", "x\n1\n");
    std::os::unix::fs::symlink("gone.csv", shell.path("broken/b.csv")).unwrap();
    shell.refused("broken", SUM, "broken/b.csv is a broken link");
    shell.write("old/late/c.json", "{\"x\":4}");
    shell.refused("old", SUM, "files of several formats");
    shell.refused("old format=csv", SUM, "files of several formats");
    shell.write("piped/a.csv", "x\n1\n");
    assert!(std::process::Command::new("mkfifo").arg(shell.path("piped/b.csv")).status().unwrap().success());
    shell.refused("piped", SUM, "piped/b.csv is not a regular file");
}

#[test]
fn pictures_below_a_folder_of_text_are_left_out() {
    let shell = Shell::new(&[("d/a.md", "one\n"), ("d/more/b.txt", "one\n")]);
    shell.write("d/more/c.png", b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR");
    let said = shell.run(&["run", "word-count", "d"]);
    assert!(said.output == "one\t2\n" && said.errors.contains("not read: d/more/c.png"), "{said:?}");
    shell.write("d/more/e.log", "\0\0one\n");
    let said = shell.run(&["run", "word-count", "d"]);
    assert!(!said.is_success && said.errors.contains("d/more/e.log is not text"), "{said:?}");
}

#[test]
fn the_names_of_folders_give_columns() {
    let shell = Shell::new(&[]);
    let folders = ["year=2025/town=St%20Ives", "year=2026/town=__HIVE_DEFAULT_PARTITION__"];
    for (x, folder) in folders.iter().enumerate() {
        shell.write(&format!("csv/{folder}/a.csv"), format!("x\n{x}\n"));
        shell.write(&format!("json/{folder}/a.json"), format!("{{\"x\":{x}}}"));
        shell.write(
            &format!("parquet/{folder}/a.parquet"),
            crate::parquet::of_query(&format!("SELECT {x} AS x")),
        );
    }
    for pattern in ["csv", "json", "parquet", "./csv/*/*/*.csv", "parquet/**/*.parquet"] {
        assert_eq!(
            shell.answer(pattern, "SELECT * FROM t ORDER BY year + 1"),
            "x,year,town\n0,2025,St Ives\n1,2026,\n"
        );
        assert_eq!(shell.answer(pattern, "SELECT x FROM t WHERE year > 2025 AND town IS NULL"), "x\n1\n");
        assert_eq!(shell.answer(pattern, "SELECT x FROM t WHERE town LIKE 'St%'"), "x\n0\n");
    }
    assert!(
        shell.answer("csv", "EXPLAIN ANALYZE SELECT x FROM t WHERE year = 1999").contains("output_rows=0")
    );
}

#[test]
fn tables_with_a_log_are_refused_by_name() {
    let (shell, file) = (Shell::new(&[]), crate::parquet::of_query("SELECT 1 AS x"));
    for name in
        ["delta/old.parquet", "delta/new.parquet", "parted/y=1/a.parquet", "iceberg/data/y=1/a.parquet"]
    {
        shell.write(name, &file);
    }
    for name in ["delta/_delta_log/0.json", "parted/_delta_log/0.json", "iceberg/metadata/v1.metadata.json"] {
        shell.write(name, "{}");
    }
    for pattern in ["delta", "delta/*.parquet", "delta/*", "parted/y=1", "*ed/*/*.parquet"] {
        shell.refused(pattern, SUM, "is a table of Delta Lake");
    }
    for pattern in ["iceberg", "iceberg/data"] {
        shell.refused(pattern, SUM, "iceberg is a table of Apache Iceberg");
    }
    assert_eq!(shell.answer("delta/new.parquet", SUM), "x\n1\n");
    assert_eq!(shell.answer("delta/*.parquet table-log=ignore", SUM), "x\n2\n");
}

#[test]
fn a_star_passes_over_the_marks_of_spark() {
    let shell = Shell::new(&[
        ("d/_SUCCESS", ""),
        ("d/_committed_1", "{}"),
        ("mixed/a.csv", "x\n1\n"),
        ("mixed/b.json", "{}"),
    ]);
    shell.write("d/a.parquet", crate::parquet::of_query("SELECT 1 AS x"));
    assert_eq!(shell.warned("d/*", SUM, "not read: d/_committed_1\n"), "x\n1\n");
    shell.refused("mixed/*", SUM, "name those of one, such as mixed/*.csv");
}
