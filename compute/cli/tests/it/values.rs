//! Tests of how the values in text files are interpreted. A query must either read a value as its author
//! meant it, or fail with a message that says what is wrong.

use crate::shell::Shell;

const ALL: &str = "SELECT * FROM t";

#[test]
fn a_number_is_a_number() {
    let shell = Shell::new(&[
        ("prices.csv", "id,price\n1,9.5\n2,10.25\n3,100.10\n"),
        ("nan.csv", "id,x\n1,9.5\n2,NaN\n3,100.5\n4,inf\n"),
        ("mixed.csv", "id,x\n1,9.50\n2,1.000000000000000056e-01\n3,-nan\n"),
        ("tiny.csv", "gene,p\na,1e-400\nb,3e-350\nc,0.5\n"),
        ("nan.json", "{\"id\":1,\"x\":1.5}\n{\"id\":2,\"x\":NaN}\n{\"x\":-Infinity,\"NaN\":[NaN,\"NaN\"]}\n"),
    ]);
    let query = "SELECT max(price) AS a, sum(price) AS b, count(*) FILTER (WHERE price > 20) AS c FROM t";
    assert_eq!(shell.answer("prices.csv", query), "a,b,c\n100.10,119.85,1\n");
    assert_eq!(shell.answer("nan.csv", "SELECT min(x) AS x FROM t"), "x\n9.5\n");
    assert_eq!(shell.answer("mixed.csv", "SELECT x FROM t ORDER BY x"), "x\n0.1\n9.5\nNaN\n");
    assert_eq!(shell.answer("tiny.csv", ALL), shell.read("tiny.csv"));
    assert_eq!(shell.answer("nan.json", ALL), "id,x,NaN\n1,1.5,\n2,NaN,\n,-inf,\"[NaN, NaN]\"\n");
}

#[test]
fn prices_are_the_same_as_decimals_and_as_doubles() {
    let shell = Shell::new(&[("a.csv", "a,b,c\n8.2,8.2,NaN\n4.07,4.07,1\n25000.50,25000.5,2\n0.10,0.1,3\n")]);
    let count = |filter: &str| shell.answer("a.csv", &format!("SELECT count(*) AS n FROM t WHERE {filter}"));
    for filter in ["a = b", "a IN (SELECT b FROM t)", "a < 1e25", "a <> c", "a IN (8.2, 4.07, 25000.5, 0.1)"]
    {
        assert_eq!(count(filter), "n\n4\n", "{filter}");
    }
    for filter in ["a = 8.2", "a BETWEEN 8.2 AND 8.2", "1 / a BETWEEN 0.00003 AND 0.00004"] {
        assert_eq!(count(filter), "n\n1\n", "{filter}");
    }
    for rows in ["t JOIN (SELECT b AS a FROM t) AS u USING (a)", "(SELECT a FROM t UNION SELECT b FROM t)"] {
        assert_eq!(shell.answer("a.csv", &format!("SELECT count(*) AS n FROM {rows}")), "n\n4\n");
    }
    assert_eq!(shell.answer("a.csv", "SELECT median(a) = median(b) AS same FROM t"), "same\ntrue\n");
    for query in [
        "SELECT a / 2, sum(a / b) OVER () FROM t ORDER BY a / 3",
        "SELECT a / 2, max(a + b) FROM t GROUP BY ROLLUP (a / 2)",
        "SELECT DISTINCT a / 2 FROM t GROUP BY a / 2",
    ] {
        assert!(shell.answer("a.csv", query).contains("\n4.1"), "{query}");
    }
}

#[test]
fn a_long_integer_keeps_its_digits() {
    let ids = "id\n123456789012345678901\n123456789012345678902\n123456789012345678904\n";
    let shell = Shell::new(&[("ids.csv", ids)]);
    for filter in
        ["id = 123456789012345678902", "id IN (123456789012345678902, 1)", "id > 123456789012345678902"]
    {
        assert_eq!(shell.answer("ids.csv", &format!("SELECT count(*) AS n FROM t WHERE {filter}")), "n\n1\n");
    }
    let computed = "SELECT count(*) AS n FROM t WHERE id = 123456789012345678901 + 1";
    assert_eq!(shell.answer("ids.csv", computed), "n\n1\n");
    let negative = "SELECT -9223372036854775809 = -9223372036854775810 AS same";
    assert_eq!(shell.answer("", negative), "same\nfalse\n");
    assert_eq!(shell.answer("ids.csv", "SELECT median(id) AS m FROM t"), "m\n123456789012345678902.0\n");
}

#[test]
fn a_double_rounds_no_value_without_an_option() {
    let distinct = "SELECT count(DISTINCT x) AS n FROM t";
    let late = "2.5e0,some text to fill the sample\n".repeat(40_000) + "9007199254740993e0,\n";
    for (rows, value) in [
        ("1.00000000000000000001e3,\n1.00000000000000000002e3,\n", "1.00000000000000000001e3"),
        ("9.007199254740992E+15,\n9.007199254740993E+15,\n", "9.007199254740993E+15"),
        ("NaN,\n1.0,\n1.0000000000000001,\n", "1.0000000000000001"),
        ("1.2345678e-320,\n1.2345679e-320,\n", "1.2345678e-320"),
        (&late, "9007199254740993e0"),
    ] {
        let shell = Shell::new(&[("a.csv", &format!("x,note\n{rows}"))]);
        shell.refused("a.csv", distinct, &format!("\"{value}\" in a.csv"));
        shell.answer("a.csv type.x=text", distinct);
        shell.answer("a.csv type.x=double", distinct);
        shell.answer("a.csv", "SELECT count(note) FROM t");
    }
    let shell = Shell::new(&[("a.json", "{\"x\":[{\"y\":1.00000000000000000001e3}]}\n")]);
    shell.refused("a.json", ALL, "has more digits than a double holds");
}

#[test]
fn long_fractions_are_compared_exactly() {
    let shell = Shell::new(&[("a.csv", "x\n0.1\n0.10000000000000000001\n0.10000000000000000002\n")]);
    for filter in [
        "x = 0.1",
        "0.1 = x",
        "x = 0.10000000000000000001",
        "x > 0.10000000000000000001",
        "x IN (0.10000000000000000001, 5)",
    ] {
        assert_eq!(
            shell.answer("a.csv", &format!("SELECT count(*) AS n FROM t WHERE {filter}")),
            "n\n1\n",
            "{filter}"
        );
    }
}

#[test]
fn a_function_of_text_names_the_column_that_is_a_number() {
    let shell = Shell::new(&[("a.csv", "town,zip\nYork,12345\nBath,54321\n")]);
    for query in [
        "SELECT substr(zip, 1, 2) FROM t",
        "SELECT town FROM t WHERE substr(zip, 1, 2) = '12'",
        "SELECT town FROM t WHERE town IN (SELECT substring(zip FROM 1 FOR 2) FROM t)",
        "SELECT town FROM t WHERE zip LIKE '12%'",
        "SELECT town FROM t WHERE starts_with(zip, '12')",
    ] {
        shell.refused(
            "a.csv",
            query,
            "zip is bigint because of \"12345\" in a.csv, line 2. The option type.zip=text",
        );
        shell.answer("a.csv type.zip=text", query);
    }
}

#[test]
fn deeply_nested_json_is_text_below_some_depth() {
    let shell =
        Shell::new(&[("a.json", &format!("{{\"x\":{}1{}}}", "[".repeat(50_000), "]".repeat(50_000)))]);
    assert_eq!(shell.answer("a.json", "SELECT count(x) AS n FROM t"), "n\n1\n");
}

#[test]
fn a_median_has_the_digit_that_it_needs_and_is_not_made_of_times() {
    let shell = Shell::new(&[("a.csv", "p,n,at\n1.10,1,2026-01-01T00:00:00\n1.15,2,2026-01-01T00:00:05\n")]);
    let medians = shell.answer("a.csv", "SELECT median(p), median(n) FROM t");
    assert_eq!(medians, "median(t.p),median(t.n)\n1.125,1.5\n");
    assert_eq!(shell.answer("a.csv", "SELECT median(p) OVER () AS m FROM t"), "m\n1.125\n1.125\n");
    shell.refused("a.csv", "SELECT median(at) FROM t", "median");
}

#[test]
fn conversions_of_decimals_hide_no_loss() {
    let shell = Shell::new(&[("a.csv", "p,x\n0.00,1e-20\n1.50,3.5\n")]);
    shell.refused("a.csv", "SELECT avg(1 / p) FROM t", "Divide by zero");
    let guarded = "SELECT sum(CASE WHEN p <> 0 THEN 3 / p END) AS s FROM t";
    assert_eq!(shell.answer("a.csv", guarded), "s\n2.0\n");
    let united = "SELECT x / 3 AS x FROM t UNION SELECT p FROM t UNION ALL SELECT p + 1 FROM t WHERE p > 0";
    assert_eq!(
        shell.answer("a.csv", &format!("SELECT x FROM ({united}) WHERE x > 0 ORDER BY x")),
        "x\n3.3333333333333333e-21\n1.1666666666666667\n1.5\n2.5\n"
    );
    shell.refused("a.csv", "SELECT coalesce(x, p) FROM t", "1e-20 would lose its digits");
    shell.refused("a.csv", "SELECT coalesce(x / 3, p) FROM t WHERE x > 1", "would lose its digits");
    let casts = "SELECT TRY_CAST(1.005 AS DECIMAL(10, 2)) AS a, TRY_CAST(1e20 AS DECIMAL(10, 2)) AS b";
    assert_eq!(shell.answer("", casts), "a,b\n1.01,\n");
}

#[test]
fn an_empty_column_is_a_number_only_where_the_query_needs_one() {
    let shell = Shell::new(&[("a.csv", "id,e,g\n1,,\n")]);
    let query = "SELECT coalesce(g, '007') AS code, sum(e) AS s FROM t GROUP BY 1";
    assert_eq!(shell.answer("a.csv", query), "code,s\n007,\n");
}

#[test]
fn two_tables_with_semicolons_are_not_one_column() {
    let shell = Shell::new(&[
        ("two.csv", "a;b\n1;2\n3;4\n\nc;d;e\n5;6;7\n8;9;10\n11;12;13\n"),
        ("bank.csv", "Account;123\n2026-01-01;opened\n\nday;text;sum\n2026-01-01;x;5\n2026-01-02;y;6\n"),
    ]);
    shell.refused("two.csv", ALL, "line 5: there are 3 fields instead of 2");
    shell.refused("bank.csv", ALL, "line 4: there are 3 fields instead of 2");
}

#[test]
fn a_doubtful_header_needs_an_option() {
    let shell = Shell::new(&[
        ("years.csv", "item,2026\na,5\n"),
        ("pandas.csv", ",0\n0,1.5\n"),
        ("sizes.csv", "item,5,10\na,4,6\n"),
        ("counted.csv", "1,2,3\n4,5,6\n"),
        ("words.tsv", "Ada\tYork\nBob\tBath\n"),
        ("words.csv", "Ada,York\nBob,Bath\nCy,York\n"),
        ("two.csv", "a,b\n1,2\n3,4\n\nc,d,e\n5,6,7\n8,9,10\n11,12,13\n"),
    ]);
    for file in ["years.csv", "pandas.csv", "sizes.csv", "counted.csv", "words.tsv", "words.csv"] {
        let rows = shell.read(file).lines().count();
        let count = "SELECT count(*) AS n FROM t";
        shell.refused(file, count, "may be a row or the header. The option header");
        assert_eq!(shell.answer(&format!("{file} header=yes"), count), format!("n\n{}\n", rows - 1));
        assert_eq!(shell.answer(&format!("{file} header=no"), count), format!("n\n{rows}\n"));
    }
    shell.refused("two.csv", ALL, "line 5: there are 3 fields instead of 2");
    let declared = |columns: &str| {
        format!("CREATE EXTERNAL TABLE u ({columns}) STORED AS CSV LOCATION 'words.tsv'; SELECT * FROM u")
    };
    shell.refused("", &declared("name TEXT, town TEXT"), "line 1 has none of the declared names");
    shell.refused("", &declared("york TEXT, other TEXT"), "York is declared at another place");
}

#[test]
fn times_with_different_offsets_are_instants() {
    let late = "{\"id\":1,\"at\":\"2026-10-25T02:30:00+02:00\"}\n".repeat(30_000);
    let shell = Shell::new(&[
        ("a.csv", "id,at\n1,2026-10-25 02:30:00+02\n2,2026-10-25 02:10:00+01\n"),
        ("a.json", &(late + "{\"id\":2,\"at\":\"2026-10-25T02:10:00+01:00\"}\n")),
    ]);
    for file in ["a.csv", "a.json"] {
        assert_eq!(
            shell.answer(file, "SELECT * FROM t ORDER BY \"at\" DESC LIMIT 1"),
            "id,at\n2,2026-10-25T01:10:00Z\n"
        );
    }
}

#[test]
fn numbers_are_not_ordered_as_text() {
    let shell = Shell::new(&[
        (
            "a.csv",
            "town,price,zip,month\nYork,9.5,01234,2026-01\nBath,NA,00501,2026-02\nEly,100,02134,2026-03\n",
        ),
        ("comma.csv", "id;price\n1;9,5\n2;100,25\n"),
        ("a.json", "{\"price\":\"9.5\"}\n{\"price\":\"100\"}\n"),
    ]);
    for query in [
        "SELECT max(price) FROM t",
        "SELECT town FROM t ORDER BY price",
        "SELECT town FROM t WHERE price > '20'",
        "SELECT town FROM t WHERE price BETWEEN '1' AND '20'",
        "SELECT max(CASE WHEN price <> 'NA' THEN price END) FROM t",
        "SELECT DISTINCT ON (town) price FROM t ORDER BY town, price",
        "SELECT rank() OVER (ORDER BY price) FROM t",
        "SELECT p FROM (SELECT price AS p FROM t GROUP BY 1) AS renamed ORDER BY 1",
        "SELECT a.town FROM t a JOIN t b USING (price)",
        "SELECT 1 FROM t WHERE EXISTS (SELECT 1 FROM t u WHERE u.town = t.town AND t.price > '20')",
    ] {
        shell.refused(
            "a.csv",
            query,
            "price is text because of \"NA\" in a.csv, line 3, so it would be ordered and compared as text",
        );
    }
    shell.answer(
        "a.csv",
        "SELECT price FROM t WHERE price <> 'NA' ORDER BY town, zip, month, TRY_CAST(price AS DOUBLE)",
    );
    shell.refused("a.csv", "SELECT town FROM t WHERE price > 20", "price is text because of \"NA\"");
    shell.answer("a.csv type.price=text", "SELECT max(price) FROM t");
    shell.refused("comma.csv", "SELECT max(price) FROM t", "The option decimal=,");
    shell.write("thousands.csv", "price\n\"1,200\"\n950\n");
    shell.refused("thousands.csv", "SELECT max(price) FROM t", "If its commas divide thousands");
    shell.refused("a.json", "SELECT max(price) FROM t", "price is text");
}

#[test]
fn codes_and_ids_are_ordered_and_joined_without_an_option() {
    let codes = format!("zip,note\n01234,\n{}", "54321,some text to fill the sample\n".repeat(40_000));
    let shell = Shell::new(&[
        ("a.csv", &codes),
        ("late.csv", &format!("{codes}999,\n")),
        ("a.json", "{\"id\":\"9\",\"ip\":\"10.0.0.1\"}\n{\"id\":\"10\",\"ip\":\"10.0.0.2\"}\n"),
    ]);
    assert_eq!(shell.answer("a.csv", "SELECT max(zip) AS x FROM t"), "x\n54321\n");
    shell.refused("late.csv", "SELECT max(zip) AS x FROM t", "type.zip=text");
    let query = "SELECT id FROM t a JOIN t b USING (id, ip) ORDER BY CAST(id AS BIGINT)";
    assert_eq!(shell.answer("a.json", query), "id\n9\n10\n");
}

#[test]
fn a_revenue_is_no_version() {
    let shell = Shell::new(&[("a.csv", "rev\n12.5\n13.75\n")]);
    assert_eq!(shell.answer("a.csv", "SELECT sum(rev) AS s FROM t"), "s\n26.25\n");
}

#[test]
fn a_copy_of_a_table_is_checked_as_its_files_are() {
    let shell = Shell::new(&[("a.csv", "id,price\n1,9.5\n2,100\n3,20\n4,NA\n")]);
    let copy = "CREATE TABLE u AS SELECT id, price AS p FROM t";
    for rest in [
        "SELECT max(p) FROM u",
        "SELECT * INTO v FROM u; SELECT id FROM v ORDER BY p",
        "CREATE TABLE IF NOT EXISTS u AS SELECT 'a' AS p; SELECT max(p) FROM u",
    ] {
        shell.refused("a.csv", &format!("{copy}; {rest}"), "would be ordered and compared as text");
    }
    assert_eq!(
        shell.answer("a.csv type.price=text", &format!("{copy}; SELECT min(p) AS m FROM u")),
        "m\n100\n"
    );
    let changes =
        "INSERT INTO u VALUES (5, '1'); DELETE FROM u WHERE id = 1; UPDATE u SET id = 0 WHERE id = 2";
    let answer = shell.answer("a.csv", &format!("{copy}; {changes}; SELECT sum(id) AS s FROM u"));
    assert!(answer.ends_with("s\n12\n"), "{answer}");
}

#[test]
fn versions_are_not_fractions() {
    let late = "1.10,some text to fill the sample\n".repeat(40_000) + "1.1,\n";
    for (name, rows) in
        [("x", "1.1,\n1.10,\n"), ("python", "3.9,\n3.10,\n"), ("app_version", "1.9,\n1.11,\n"), ("x", &late)]
    {
        let shell = Shell::new(&[("a.csv", &format!("{name},note\n{rows}"))]);
        assert_eq!(shell.answer("a.csv", &format!("SELECT count(DISTINCT {name}) AS n FROM t")), "n\n2\n");
        for query in
            [format!("SELECT max({name}) FROM t"), format!("SELECT 1 FROM t WHERE {name} = 1.10 LIMIT 99999")]
        {
            shell.refused("a.csv", &query, &format!("type.{name}=double"));
        }
    }
    let shell = Shell::new(&[("a.csv", "v,price,x\n1.9,1.1,9.5\n1.10,1.10,100.10\n1.1,1.9,100.1\n")]);
    let latest = "SELECT v FROM t ORDER BY string_to_array(v, '.')::INT[] DESC LIMIT 1";
    assert_eq!(shell.answer("a.csv", latest), "v\n1.10\n");
    let numbers = "SELECT count(DISTINCT price) AS a, count(DISTINCT x) AS b, sum(x) AS c FROM t";
    assert_eq!(shell.answer("a.csv", numbers), "a,b,c\n2,2,209.70\n");
    assert_eq!(shell.answer("a.csv type.v=double", "SELECT max(v) AS v FROM t"), "v\n1.9\n");
}

#[test]
fn a_misspelt_option_or_location_gives_no_answer() {
    let shell = Shell::new(&[("a.csv", "zip\n01234\n")]);
    shell.refused("a.csv u:header=no", ALL, "--read names the table u");
    let create =
        |rest: &str| format!("CREATE EXTERNAL TABLE t (zip INT) STORED AS CSV LOCATION {rest}; {ALL}");
    shell.refused("", &create("'b.csv'"), "no file matches b.csv");
    shell.refused("", &create("'a.csv' OPTIONS ('null_regex' 'NA')"), "OPTIONS ('reader' 'datafusion')");
    assert_eq!(
        shell.answer("", &create("'a.csv' OPTIONS ('null_regex' 'NA', 'reader' 'datafusion')")),
        "zip\n1234\n"
    );
}

#[test]
fn no_line_is_dropped_without_a_word() {
    let shell = Shell::new(&[
        ("ends.csv", "name,town,phone\nAda,York,01904 1,\nBob,Bath,01225 2,\nCy,Ely,01353 3,\n"),
        ("gain.csv", "name,town\nAda,York\nBob,Bath\nCy,York,UK\nDi,Bath,UK\nEd,Hull,UK\nFlo,Ely,UK\n"),
        ("hash.csv", "# name,town\nAda,York\nBob,Bath\n"),
        ("title.csv", "Sales\nof 2026\n\nid,x\n1,2\n"),
        ("doubt.csv", "name,\nAda,York\nBob,Bath\n"),
        ("gap.csv", &format!("a,b\n{},\n", "1,some text to fill the sample\n".repeat(50_000))),
    ]);
    assert_eq!(
        shell.answer("ends.csv", ALL),
        "name,town,phone\nAda,York,01904 1\nBob,Bath,01225 2\nCy,Ely,01353 3\n"
    );
    shell.refused("gain.csv", ALL, "gain.csv, line 4: there are 3 fields instead of 2. If the table begins in line 4, use the option skip=3");
    shell.refused("hash.csv", ALL, "line 1 may be the header or a comment");
    assert_eq!(shell.answer("hash.csv header=yes", ALL), "name,town\nAda,York\nBob,Bath\n");
    let warning = "title.csv: lines 1 to 2 are left out as a title or a comment (\"Sales\")";
    assert_eq!(shell.warned("title.csv", ALL, warning), "id,x\n1,2\n");
    assert!(shell.run(&["schema", "title.csv"]).output.contains(warning));
    assert_eq!(shell.answer("title.csv skip=3", ALL), "id,x\n1,2\n");
    shell.refused(
        "doubt.csv",
        ALL,
        "line 1: this may be a title or the header: the option skip=1 leaves it out, and skip=0",
    );
    assert_eq!(shell.answer("doubt.csv skip=0", ALL), "name,column_2\nAda,York\nBob,Bath\n");
    for above in
        ["name,town\nAda,York\n\nid,x,y\n1,2,3\n4,5,6\n7,8,9\n", "name,\nAda,\n\nBob,York\nCy,Bath\n"]
    {
        shell.write("above.csv", above);
        shell.refused("above.csv", ALL, "line 1 may be a title or belong to the table. The option skip=3");
    }
    let count = "SELECT count(*) AS n FROM t";
    shell.refused("gap.csv", count, "rows without any value, the first in line 50002");
    assert_eq!(shell.answer("gap.csv empty-rows=keep", count), "n\n50001\n");
    shell.write("gap.csv", "a,b\n1,2\n,\n3,4\n");
    shell.refused("gap.csv", count, "the first in line 3. The option empty-rows=skip");
    assert_eq!(shell.answer("gap.csv empty-rows=skip", count), "n\n2\n");
}

#[test]
fn json_that_is_cut() {
    let long = format!("[{}", "{\"id\":1,\"text\":\"some text to fill the sample\"},\n".repeat(30_000));
    let shell = Shell::new(&[
        ("emoji.json", "{\"id\":1,\"s\":\"ok \\ud83d\\ude00\"}\n{\"id\":2,\"s\":\"cut \\ud83d\"}\n"),
        ("short.json", "[{\"id\":1},{\"id\":2}"),
        ("long.json", &long),
    ]);
    shell.refused("emoji.json", ALL, "has half a surrogate pair");
    assert_eq!(shell.answer("emoji.json", "SELECT id FROM t"), "id\n1\n2\n");
    for value in [r#""\ude00""#, r#"["\ud83d \ude00"]"#, r#"{"a":"\ud83d\n"}"#] {
        shell.write("half.json", format!("{{\"s\":{value}}}\n"));
        shell.refused("half.json", ALL, "has half a surrogate pair");
    }
    shell.write("whole.json", r#"{"s":"\ud83d\ude00 \\ud83d \ufffd"}"#);
    assert_eq!(shell.answer("whole.json", ALL), "s\n😀 \\ud83d \u{fffd}\n");
    for file in ["short.json", "long.json"] {
        shell.refused(file, "SELECT count(*) FROM t", "the file ends within an array");
    }
}

#[test]
fn declared_columns_change_no_value() {
    let shell = Shell::new(&[
        ("a.json", "{\"p\":2.0,\"other\":1}\n{\"p\":1.75}\n"),
        ("a.csv", "price,id\n1.255,7\n"),
        ("bare.csv", "1,2026-01-05 10:00\n2,2026-01-06\n"),
    ]);
    let ask = |columns: &str, file: &str| {
        let format = file.rsplit('.').next().unwrap();
        format!("CREATE EXTERNAL TABLE u ({columns}) STORED AS {format} LOCATION '{file}'; SELECT * FROM u")
    };
    shell.refused("", &ask("p BIGINT", "a.json"), "a.json, line 2: \"1.75\" is not of type bigint");
    assert_eq!(shell.answer("", &ask("p DECIMAL(4, 2)", "a.json")), "p\n2.00\n1.75\n");
    shell.refused("", &ask("q INT", "a.json"), "it has none of the declared columns, but p, other");
    shell.refused(
        "",
        &ask("id INT, price DECIMAL(4, 2)", "a.csv"),
        "a.csv, line 2: \"1.255\" is not of type decimal(4, 2)",
    );
    assert_eq!(shell.answer("", &ask("id INT, price REAL", "a.csv")), "id,price\n7,1.255\n");
    shell.refused("", &ask("id INT, day VARCHAR", "bare.csv"), "line 1 may be a row or the header");
    let bare = |columns: &str| ask(columns, "bare.csv").replace(';', " OPTIONS ('header' 'no');");
    shell.refused(
        "",
        &bare("id INT, day DATE"),
        "bare.csv, line 1: \"2026-01-05 10:00\" is not of type date",
    );
    assert_eq!(shell.answer("", &bare("id INT, day VARCHAR")), "id,day\n1,2026-01-05 10:00\n2,2026-01-06\n");
}

#[test]
fn rows_are_inserted_into_declared_tables() {
    let shell = Shell::new(&[]);
    for format in ["CSV", "JSON", "PARQUET"] {
        let script = format!(
            "CREATE EXTERNAL TABLE u (id INT, name VARCHAR, year INT) STORED AS {format} PARTITIONED BY (year) LOCATION '{format}/'; \
             INSERT INTO u VALUES (1, 'Ada', 2025); INSERT INTO u VALUES (2, 'Bob', 2026); SELECT * FROM u ORDER BY id"
        );
        assert!(shell.answer("", &script).ends_with("id,name,year\n1,Ada,2025\n2,Bob,2026\n"), "{format}");
    }
    shell.refused(
        "",
        "COPY (SELECT 1 AS id, NULL::INT AS year) TO 'nulls/' STORED AS CSV PARTITIONED BY (year)",
        "NULL",
    );
}

#[test]
fn tsv_has_columns_and_lines() {
    let shell =
        Shell::new(&[("a.tsv", "Name\tsize\nAda, B\t5\nBob\t7\n"), ("ragged.tsv", "a\tb\n1\n2\t3\t4\n")]);
    assert_eq!(shell.answer("a.tsv", "SELECT min(name) AS a, sum(size) AS b FROM t"), "a,b\n\"Ada, B\",12\n");
    assert_eq!(shell.answer("a.tsv", "SELECT count(line) AS n FROM t"), "n\n3\n");
    assert_eq!(shell.warned("ragged.tsv", "SELECT count(line) AS n FROM t", "lines, not columns"), "n\n3\n");
    shell.refused("ragged.tsv", "SELECT count(*) FROM t", "The option format=text");
    shell.refused("ragged.tsv", "SELECT a FROM t", "ragged.tsv, line 2: there are 1 fields instead of 2");
}

#[test]
fn messages_name_the_cause() {
    let sparse = format!("text,x\n{}last,1.5\n", "some text to fill the sample,\n".repeat(50_000));
    let shell = Shell::new(&[
        ("a.csv", "town,price\nYork,5\nBath,NA\n"),
        ("header.csv", "town,price\n"),
        ("empty.csv", ""),
        ("sparse.csv", &sparse),
    ]);
    shell.refused(
        "a.csv",
        "SELECT town, sum(price) FROM t GROUP BY town",
        "sum does not take text: price is text because of \"NA\" in a.csv, line 3. TRY",
    );
    assert_eq!(
        shell.answer("header.csv", "SELECT count(town) AS n, sum(price) AS s, max(upper(town)) AS t FROM t"),
        "n,s,t\n0,,\n"
    );
    assert_eq!(shell.answer("sparse.csv", "SELECT sum(x) AS x FROM t"), "x\n1.5\n");
    for query in ["SELECT town FROM t", "SELECT * FROM t ORDER BY 1"] {
        shell.refused("empty.csv", query, "empty.csv is empty");
    }
}
