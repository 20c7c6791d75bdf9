//! The order of joins, and the side that each holds in memory.

use crate::parquet::of_query;
use crate::shell::Shell;

const TABLES: [&str; 2] = ["--table=lines=lines.parquet", "--table=orders=orders.parquet"];

fn run(query: &str) -> String {
    let shell = Shell::new(&[]);
    shell.write("orders.parquet", of_query("SELECT value AS id FROM range(6)"));
    shell.write("lines.parquet", of_query("SELECT value % 7 AS of, value AS n FROM range(60)"));
    let said = shell.run(&[&["sql", query, "--format=csv"], &TABLES[..]].concat());
    assert!(said.is_success, "{said:?}");
    said.output
}

/// Returns the types of the joins in a query's plan, from its root down, and the columns of its first scan.
fn joins(query: &str) -> (Vec<String>, String) {
    let plan = run(&format!("EXPLAIN {query}"));
    let word = |rest: &str| rest.split([',', ' ']).next().unwrap().to_owned();
    (plan.split("join_type=").skip(1).map(word).collect(), word(plan.split_once("ReadExec: ").unwrap().1))
}

#[test]
fn a_join_holds_the_side_with_fewer_rows() {
    // The result of a join has no size in bytes, so only an estimate of its rows can decide.
    let query = "SELECT * FROM lines a JOIN lines b ON a.n = b.n JOIN orders ON id = a.of";
    assert_eq!(joins(query).1, "id");
}

#[test]
fn in_filters_a_table_before_it_is_joined() {
    let query = |key: &str| {
        format!(
            "SELECT sum(n) AS s FROM orders JOIN lines ON id = of WHERE {key} IN (SELECT n FROM lines WHERE n < 2)"
        )
    };
    assert_eq!(joins(&query("id")).0[0], "Inner");
    assert_eq!(run(&query("id")), "s\n513\n");
    assert_eq!(run(&query("n")), "s\n1\n");
    // This cast fails for the lines that the join drops.
    let failing = "CAST(CASE WHEN of < 6 THEN '1' ELSE 'x' END AS BIGINT)";
    assert_eq!(run(&query(failing)), run("SELECT sum(n) AS s FROM lines WHERE of < 6"));
}
