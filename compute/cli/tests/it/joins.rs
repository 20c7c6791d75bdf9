//! The order of joins, their algorithms, and the statistics by which those are chosen.

use crate::cluster::Cluster;
use crate::parquet::of_query;
use crate::shell::Shell;

const TABLES: [&str; 2] = ["--table=lines=lines.parquet", "--table=orders=orders.parquet"];

fn tables() -> Shell {
    let shell = Shell::new(&[]);
    shell.write("orders.parquet", of_query("SELECT value AS id FROM range(6)"));
    shell.write(
        "lines.parquet",
        of_query("SELECT value % 7 AS of, value AS n, repeat('x', value) AS text FROM range(60)"),
    );
    shell
}

fn run(query: &str) -> String {
    let said = tables().run(&[&["sql", query, "--format=csv"], &TABLES[..]].concat());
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
    let query = "SELECT * FROM lines a JOIN lines b ON a.n = b.n JOIN orders ON id = a.of AND id % 5 = 2";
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

#[test]
fn the_smallest_join_comes_first() {
    let query =
        "SELECT count(*) FROM lines a, lines b, orders WHERE a.of = b.of AND b.of = id AND id % 5 = 2";
    let plan = run(&format!("EXPLAIN {query}"));
    let keys = Vec::from_iter(plan.split("on=[(").skip(1).map(|rest| rest.split('@').next().unwrap()));
    assert_eq!(keys, ["of", "id"], "{plan}");
    assert!(run(query).ends_with("\n81\n"));
}

const ABOVE_AVERAGE: &str = "SELECT n FROM orders JOIN lines ON id = of WHERE CAST(id AS TEXT) IN ('2') \
    AND n > (SELECT avg(n) FROM lines WHERE of = id)";

#[test]
fn a_subquery_aggregates_only_the_groups_that_can_match() {
    let scans = |query: &str| run(&format!("EXPLAIN {query}")).matches("ReadExec: id").count();
    assert_eq!(scans(ABOVE_AVERAGE), 2);
    assert_eq!(run(&format!("{ABOVE_AVERAGE} ORDER BY n")), "n\n37\n44\n51\n58\n");
    // A second scan would draw other rows.
    assert_eq!(scans(&format!("{ABOVE_AVERAGE} AND id < random() * 9")), 1);
}

/// Queries whose answers must not depend on the order and the algorithms of their joins.
fn varied_queries() -> Vec<String> {
    let mut queries = Vec::from([
        ABOVE_AVERAGE,
        "SELECT a.text, b.n FROM lines a JOIN lines b ON a.text = b.text JOIN orders ON id = a.of WHERE a.n < 20",
        "SELECT a.n, b.n AS m, id FROM lines a, lines b, orders WHERE a.of = b.of AND b.n = id AND a.n > b.n + 30",
        "SELECT count(*) FROM lines a, lines b, lines c WHERE a.n = b.of AND b.n = c.n AND c.of = a.of",
        // The division fails for the lines that the first join drops.
        "SELECT a.n FROM lines a JOIN orders ON id = a.of JOIN lines b ON a.n = b.n AND b.of > 2 AND b.of / (6 - a.of) > 1",
        "SELECT n FROM lines WHERE of NOT IN (SELECT id FROM orders)",
        "SELECT count(*) FROM lines WHERE of NOT IN (SELECT id FROM orders)",
        "SELECT of, count(*) FROM lines WHERE n NOT IN (SELECT id FROM orders) GROUP BY of",
        "SELECT count(*) FROM orders WHERE EXISTS (SELECT 1 FROM lines WHERE n > id + 55)",
        "SELECT id FROM orders WHERE NOT EXISTS (SELECT 1 FROM lines WHERE n > id + 55)",
        "SELECT n FROM lines WHERE NOT EXISTS (SELECT 1 FROM orders WHERE id = of AND n > 3)",
        "SELECT id FROM orders WHERE EXISTS (SELECT 1 FROM lines WHERE id = of AND n > 56 + id % 2)",
        "SELECT id FROM orders WHERE id = 5 OR EXISTS (SELECT 1 FROM lines WHERE id = of AND n > 56)",
        "SELECT n FROM lines JOIN orders ON id = of UNION ALL SELECT id FROM orders JOIN lines ON id = n",
    ]
    .map(String::from));
    for kind in ["LEFT", "RIGHT", "FULL"] {
        queries.push(format!("SELECT id, n FROM lines {kind} JOIN orders ON id = nullif(of, 2) AND n > id"));
        queries.push(format!("SELECT id, count(*) FROM orders {kind} JOIN lines ON n > id + 55 GROUP BY id"));
        queries.push(format!(
            "SELECT id, c FROM (SELECT * FROM orders WHERE CAST(id AS TEXT) = '2') \
             {kind} JOIN (SELECT of, count(*) AS c FROM lines GROUP BY of) ON id = of"
        ));
    }
    let ordered = |query: String| {
        let columns = query.split(" FROM ").next().unwrap().split(',').count();
        format!("{query} ORDER BY {}", ["1", "2", "3"][..columns].join(", "))
    };
    queries.into_iter().map(ordered).collect()
}

/// Queries that DataFusion's own plans answer wrongly, each with its rows.
const PITFALLS: [(&str, &str); 40] = [
    (
        "SELECT id, coalesce(id IN (SELECT nullif(n, 1) FROM lines WHERE n < 3), true) AS a, \
         id NOT IN (SELECT n FROM lines WHERE n < 3) AS b FROM orders WHERE id IN (2, 3) ORDER BY 1",
        "2,true,false 3,true,true",
    ),
    (
        "SELECT (SELECT count(*) FROM (VALUES ('5'), ('05')) t(s) WHERE s = id) AS c FROM orders WHERE id = 5",
        "2",
    ),
    ("SELECT sum(c) FROM orders, LATERAL (SELECT count(*) FROM lines WHERE of = id AND n < 4) t(c)", "4"),
    ("SELECT id FROM orders WHERE 2 IN (SELECT count(*) OVER () FROM lines WHERE of = id AND n < 8)", "0"),
    (
        "SELECT id FROM orders WHERE EXISTS (SELECT 1 FROM lines WHERE of = id AND n < 1 OR of = id AND n = 7 \
         GROUP BY n % 7 HAVING count(*) > 1 LIMIT 1 OFFSET 0)",
        "0",
    ),
    (
        "SELECT count(*) FROM (SELECT nullif(id, 1) AS k FROM orders) \
         WHERE NOT (0 IN (SELECT coalesce(of, 0) FROM (SELECT * FROM lines WHERE n = k) t))",
        "5",
    ),
    (
        "SELECT max(c) FROM (SELECT (SELECT count(*) FROM lines WHERE of = id GROUP BY of) AS c FROM orders)",
        "9",
    ),
    ("SELECT id FROM orders WHERE id >= ALL (SELECT id FROM orders)", "5"),
    ("SELECT of FROM lines GROUP BY of HAVING sum(n) >= ALL (SELECT sum(n) FROM lines GROUP BY of)", "3"),
    (
        "SELECT id FROM orders WHERE (id NOT IN (SELECT nullif(n, 0) FROM lines WHERE n < 5)) \
         IN (SELECT count(*) < 0 OR id > 3 FROM lines WHERE n = id) ORDER BY 1",
        "1 2 3",
    ),
    (
        "SELECT count(*) FROM orders WHERE nullif(id > 0, false) IS DISTINCT FROM (id > 1) IS DISTINCT FROM true",
        "4",
    ),
    (
        "SELECT (SELECT c FROM (SELECT count(*) AS c FROM lines WHERE n = id AND n < 1) t) AS c FROM orders \
         ORDER BY id LIMIT 2",
        "1 0",
    ),
    (
        "SELECT id, (SELECT count(*) FROM lines WHERE CAST(n AS BOOLEAN) = (id > 0)) AS c FROM orders \
         WHERE id < 2 ORDER BY 1",
        "0,1 1,59",
    ),
    (r"SELECT length(E'a\\b;') AS n, offset FROM (SELECT E'x\' OR \'' AS `offset`)", "4,x' OR '"),
    (
        "SELECT id FROM orders WHERE (nullif(id, 3) > 1) IS DISTINCT FROM (id > 1) IS FALSE ORDER BY 1",
        "0 1 2 4 5",
    ),
    (
        "SELECT id FROM orders WHERE 1 IN (SELECT 1 FROM lines WHERE n = id AND n < 5 HAVING count(*) < 1)",
        "5",
    ),
    ("SELECT id FROM orders WHERE 1 <= ALL (SELECT count(*) FROM lines WHERE n = id AND n < 1)", "0"),
    (
        "SELECT id, (SELECT 7 FROM lines WHERE n = id AND n < 1 HAVING count(*) = 0) AS c FROM orders \
         ORDER BY 1 LIMIT 2",
        "0, 1,7",
    ),
    (
        "SELECT id FROM orders WHERE EXISTS (SELECT 1 FROM lines WHERE of = id HAVING min(n) >= 2 * id LIMIT 1)",
        "0",
    ),
    (
        "SELECT count(*) FROM orders WHERE coalesce(9, id) NOT IN (SELECT nullif(n, 0) FROM lines WHERE n < 3)",
        "0",
    ),
    (
        "WITH t AS (SELECT id, nullif(id, 1) AS k FROM orders) \
         SELECT count(*) FROM t a JOIN t b ON a.id IS NOT DISTINCT FROM b.id WHERE a.k = b.k",
        "5",
    ),
    ("SELECT id FROM orders WHERE (id > 1) IS DISTINCT FROM true AND id = 1", "1"),
    (
        "SELECT id FROM orders WHERE id < 3 AND NOT id IS NOT DISTINCT FROM 1 AND id > 0 OR id = 5 ORDER BY 1",
        "2 5",
    ),
    ("SELECT count(*) FROM orders WHERE 9 NOT IN (SELECT nullif(n, 0) FROM lines WHERE n < 3)", "0"),
    ("SELECT id FROM orders WHERE 0 IN (SELECT count(*) FROM lines WHERE n = id AND n < 5)", "5"),
    ("SELECT id FROM orders WHERE 0 NOT IN (SELECT count(*) FROM lines WHERE n = id AND n < 1)", "0"),
    ("SELECT count(*) FROM orders WHERE EXISTS (SELECT max(n) FROM lines WHERE n = id AND n < 2)", "6"),
    (
        "SELECT id FROM orders WHERE EXISTS (SELECT 1 FROM lines WHERE n = id AND n < 5 HAVING count(*) = 0)",
        "5",
    ),
    (
        "SELECT count(*) FROM orders a JOIN orders b ON a.id = b.id \
         AND (a.id NOT IN (SELECT nullif(n, 0) FROM lines WHERE n < 3) OR b.id = 4)",
        "1",
    ),
    (
        "SELECT id, b.n FROM orders LEFT JOIN lines b ON id = b.n AND id + of < 3 ORDER BY 1 LIMIT 3",
        "0,0 1,1 2,",
    ),
    (
        "SELECT a.n, b.n AS m FROM lines a LEFT JOIN lines b ON a.n = b.n AND a.of > 5 WHERE a.n IN (6, 7) ORDER BY 1",
        "6,6 7,",
    ),
    (
        "SELECT n, one FROM lines LEFT JOIN (SELECT id, 1 AS one FROM orders WHERE id > 3) ON id = n ORDER BY 2, 1 LIMIT 3",
        "4,1 5,1 0,",
    ),
    (
        "SELECT k, n FROM (SELECT n, 2 AS k FROM lines) LEFT JOIN orders ON id = k ORDER BY 1, 2 LIMIT 2",
        "2,0 2,1",
    ),
    (
        "WITH t AS (SELECT nullif(id, 1) AS k, id % 2 AS v FROM orders) SELECT count(*) \
         FROM t a JOIN t b ON a.k IS NOT DISTINCT FROM b.k JOIN t c ON b.v = c.v",
        "18",
    ),
    ("SELECT id FROM orders WHERE id NOT IN (SELECT nullif(n, 0) FROM lines WHERE n < 3) OR id = 4", "4"),
    ("SELECT id FROM orders WHERE (nullif(id, 2) IN (SELECT n FROM lines WHERE n < 2)) IS NULL", "2"),
    (
        "SELECT id FROM orders WHERE id NOT IN (SELECT nullif(n, 2) FROM lines WHERE of = id AND n < 4) ORDER BY 1",
        "4 5",
    ),
    (
        "SELECT id FROM orders WHERE id NOT IN (SELECT nullif(n, 3) FROM lines WHERE n > id AND n < 5) ORDER BY 1",
        "3 4 5",
    ),
    ("SELECT count(*) FROM (SELECT DISTINCT ON (n) of FROM lines EXCEPT ALL SELECT id FROM orders)", "54"),
    (
        "SELECT id, (SELECT count(*) FROM (VALUES ('3'), ('03')) v(x) \
         WHERE x = id AND x <> 'a' OR x = id AND x <> 'b') AS n FROM orders WHERE id IN (2, 3) ORDER BY 1",
        "2,0 3,2",
    ),
];

fn check_pitfalls(run: impl Fn(&str) -> String) {
    for (query, rows) in PITFALLS {
        assert_eq!(Vec::from_iter(run(query).lines().skip(1)).join(" "), rows, "{query}");
    }
}

#[test]
fn nulls_and_constants_give_the_standard_answers() {
    check_pitfalls(run);
    check_pitfalls(|query| run(&format!("SET datafusion.optimizer.prefer_hash_join = false; {query}")));
}

#[test]
fn a_subquery_that_cannot_run_is_refused_with_a_remedy() {
    let refusals = [
        (
            "SELECT * FROM orders LEFT JOIN LATERAL (SELECT count(*), 7 FROM lines WHERE n = id) t ON true",
            "lateral total",
        ),
        (
            "SELECT id FROM orders FULL JOIN lines ON id = n AND of NOT IN (SELECT id FROM orders)",
            "into WHERE",
        ),
        (
            "SELECT id FROM orders WHERE 0 IN (SELECT count(*) FROM lines WHERE n = id GROUP BY ROLLUP (of))",
            "below grouping sets",
        ),
        ("SELECT id FROM orders WHERE EXISTS (SELECT 1 FROM lines WHERE n = id OFFSET 1)", "below LIMIT"),
        (
            "SELECT id FROM orders WHERE id IN (SELECT max(n) OVER () FROM lines WHERE n < id)",
            "a window function",
        ),
        (
            "SELECT (SELECT count(*) FROM (VALUES ('3'), ('03')) v(x) WHERE x IN (id)) FROM orders",
            "except by `inner = outer`",
        ),
        (
            "SELECT id FROM orders WHERE EXISTS \
             (SELECT unnest(x) FROM (SELECT range(n) AS x FROM lines WHERE of = id ORDER BY n LIMIT 1) t)",
            "below LIMIT",
        ),
        ("SELECT (SELECT of FROM lines WHERE n = id) FROM orders", "select max(…) of the value"),
        ("SELECT id FROM orders ORDER BY (SELECT count(*) FROM lines WHERE of = id)", "give it a name"),
        (
            "SELECT id FROM orders WHERE EXISTS (SELECT 1 FROM lines a \
             WHERE a.n = id AND EXISTS (SELECT 1 FROM lines b WHERE b.of = a.of AND b.n = id))",
            "refers to orders.id past the query",
        ),
    ];
    for (query, remedy) in refusals {
        let said = tables().run(&[&["sql", query], &TABLES[..]].concat());
        assert!(!said.is_success && format!("{said:?}").contains(remedy), "{query}: {said:?}");
    }
}

#[test]
fn deeply_nested_queries_are_planned() {
    let query = (0..20).fold("SELECT id FROM orders".to_owned(), |inner, at| {
        format!("SELECT id FROM ({inner}) t{at} WHERE id > 4")
    });
    assert_eq!(run(&query), "id\n5\n");
}

#[test]
fn chains_that_would_overflow_the_stack_are_refused_but_long_lists_are_not() {
    let shell = Shell::new(&[]);
    let chain = |item: &str, operator: &str, length: usize| vec![item; length].join(operator);
    shell.refused("", &chain("SELECT 1", " UNION ALL ", 2_001), "more than 2000 queries");
    shell.refused("", &format!("SELECT 1 FROM {}", chain("range(1)", ",", 2_001)), "more than 2000 queries");
    for expression in [
        chain("t.when", "+", 5_000),
        format!("NULL::{}", chain("STRUCT<a INT, b INT>", "::", 2_000)),
        chain("CASE WHEN true THEN 1 END", "+", 3_000),
        chain("1", "+", 20_000),
        chain("(1=1)", " OR ", 5_000),
        chain("abs(1)", "+", 5_000),
        (0..20).fold("1".into(), |inner, _| format!("({inner})+{}", chain("1", "+", 1_000))),
    ] {
        shell.refused("", &format!("SELECT {expression}"), "more than 10000 words and symbols");
    }
    let wide = Vec::from_iter((0..2_001).map(|at| format!("1 AS c{at}"))).join(",");
    assert!(shell.answer("", &format!("SELECT 1 IS DISTINCT FROM 2 AS a, {wide}")).starts_with("a,c0,"));
    let long_list = format!("SELECT value IN ({}) AS a FROM range(1)", chain("0", ",", 11_000));
    assert_eq!(shell.answer("", &long_list), "a\ntrue\n");
}

const AS_WRITTEN: &str = "SET datafusion.optimizer.join_reordering = false;";

#[test]
fn answers_do_not_depend_on_the_plan() {
    for query in varied_queries() {
        let expected = run(&format!("{AS_WRITTEN} {query}"));
        assert!(expected.lines().count() > 1, "{query}");
        for setting in ["", "SET datafusion.optimizer.prefer_hash_join = false;"] {
            assert_eq!(run(&format!("{setting} {query}")), expected, "{setting} {query}");
        }
    }
}

#[test]
fn a_cluster_gives_the_same_answers() {
    let shell = tables();
    let cluster = Cluster::start(env!("CARGO_BIN_EXE_quorate-compute").into(), 2);
    let tables = ["lines", "orders"].map(|it| format!("--table={it}={}.parquet", shell.path(it).display()));
    let on_cluster =
        |query: &str| cluster.printed(&["sql", query, "--format=csv", "--cluster", &tables[0], &tables[1]]);
    assert!(on_cluster("EXPLAIN SELECT n FROM lines JOIN orders ON id = of").contains("CollectLeft"));
    check_pitfalls(on_cluster);
    let recursive =
        "WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM r WHERE n < 3) SELECT n FROM r";
    assert!(cluster.error(&["sql", recursive, "--cluster"]).contains("only in one process"));
    for query in varied_queries() {
        assert_eq!(on_cluster(&query), run(&format!("{AS_WRITTEN} {query}")), "{query}");
    }
}

#[test]
fn a_join_that_exceeds_the_memory_limit_spills() {
    let shell = Shell::new(&[]);
    let count = |join: &str| {
        let query = format!("SELECT count(*) AS n FROM range(600000) a {join}");
        let said = shell.run(&["sql", &query, "--format=csv", "--memory=8"]);
        assert!(said.is_success, "{said:?}");
        said.output
    };
    assert_eq!(count("JOIN range(600000) b ON a.value * 11 = b.value * 22"), "n\n300000\n");
    assert_eq!(
        count("WHERE NOT EXISTS (SELECT 1 FROM range(600000) b WHERE a.value * 11 = b.value * 33)"),
        "n\n400000\n"
    );
}

#[test]
fn set_operations_with_all_count_duplicates() {
    let side = |values: &str| format!("SELECT * FROM (VALUES {values}) AS t(x)");
    let left = side("(1), (1), (1), (2), (NULL), (NULL), (3)");
    let right = side("(1), (1), (2), (2), (NULL)");
    for (operation, answer) in
        [("INTERSECT ALL", "0 1 1 2"), ("EXCEPT ALL", "0 1 3"), ("INTERSECT", "0 1 2"), ("EXCEPT", "3")]
    {
        let rows = "SELECT coalesce(x, 0) AS x FROM v ORDER BY 1";
        let said = run(&format!("CREATE VIEW v AS {left} {operation} {right}; {rows}"));
        assert_eq!(said, format!("x\n{}\n", answer.replace(' ', "\n")), "{operation}");
    }
}

#[test]
fn a_range_that_files_state_in_part_removes_no_sort() {
    let shell = Shell::new(&[]);
    // The last row group's bound is beyond the range that is kept for estimates.
    let values = "(5), (5), (5), (18446744073709551615), (18446744073709551614)";
    let query = format!("SELECT arrow_cast(u, 'UInt64') AS u FROM (VALUES {values}) AS t(u)");
    shell.write("a.parquet", of_query(&query));
    let answer = shell.answer("a.parquet", "SELECT u FROM t WHERE u > 0 ORDER BY u DESC LIMIT 1");
    assert_eq!(answer, "u\n18446744073709551615\n");
}
