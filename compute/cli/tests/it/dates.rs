//! Dates that are not written as 2026-12-31 compare as dates, or the query is refused.

use crate::shell::Shell;

const LATEST: &str = "SELECT max(day) AS day FROM t";

fn with_days(days: &str) -> Shell {
    let rows: String = days.split('|').map(|day| format!("x,\"{day}\"\n")).collect();
    Shell::new(&[("a.csv", &format!("name,day\n{rows}"))])
}

#[test]
fn dates_that_can_be_read_in_one_way_are_dates() {
    for days in [
        "14 Mar 2026|23 Nov 2026|30 Jan 2026",
        "14-MAR-2026|23-NOV-2026|30-JAN-2026",
        "March 14, 2026|November 23, 2026|Sept 3, 2026",
        "01/03/2026|23/11/2026|30/01/2026",
        "1.3.2026|23.11.2026|30.1.2026",
        "3/1/2026|11/23/2026|9/30/2026",
        "2026/3/14|2026/11/23",
        "2026-03-14|23/11/2026|30 Jan 2026",
    ] {
        assert_eq!(with_days(days).answer("a.csv", LATEST), "day\n2026-11-23\n", "{days}");
    }
}

#[test]
fn other_dates_are_not_ordered() {
    for (days, remedy) in [
        ("1/3/2026|2/1/2026", "dates=day-first"),
        ("23/11/2026|11/24/2026", "dates=day-first"),
        ("10.1.2019|10.13.2020", "dates=day-first"),
        ("31.12.2025 10:00|15.01.2026 10:00", "to_date"),
        ("14-Mar-26|30-Jan-26", "to_date"),
        ("Mar 2026|Nov 2026", "to_date"),
        ("14. März 2026|30. Dezember 2025", "to_date"),
        ("Sat, 14 Mar 2026 10:00:00 GMT|Mon, 23 Nov 2026 10:00:00 GMT", "to_date"),
        ("11/23/2026 2:30 PM|3/14/2026 9:00 AM", "to_date"),
    ] {
        with_days(days).refused("a.csv", LATEST, remedy);
    }
    let shell = with_days("14-Mar-26|30-Jan-26");
    assert_eq!(
        shell.answer("a.csv", "SELECT max(to_date(day, '%d-%b-%y')) AS day FROM t"),
        "day\n2026-03-14\n"
    );
}

#[test]
fn times_of_day_are_ordered_as_text_only_if_that_is_their_order() {
    for times in ["9:05|10:05|11:05|12:05|13:05", "11:05 AM|01:05 PM"] {
        with_days(times).refused("a.csv", LATEST, "CAST(... AS TIME)");
    }
    assert_eq!(with_days("09:05|10:05").answer("a.csv", LATEST), "day\n10:05\n");
}

#[test]
fn an_ambiguous_date_is_not_compared_with_one_of_another_form() {
    let shell = with_days("05/03/2026|06/03/2026");
    let query = "SELECT count(*) AS n FROM t WHERE day = '2026-03-05'";
    shell.refused("a.csv", query, "dates=day-first");
    assert_eq!(shell.answer("a.csv dates=day-first", query), "n\n1\n");
    assert_eq!(shell.answer("a.csv", &query.replace("2026-03-05", "05/03/2026")), "n\n1\n");
}

fn with_json_days(days: &str) -> Shell {
    let row = |day| format!("{{\"day\":\"{day}\",\"order\":{{\"day\":\"{day}\"}}}}\n");
    Shell::new(&[("a.json", &String::from_iter(days.split('|').map(row)))])
}

#[test]
fn other_dates_in_json_need_an_option() {
    let late = "2026-01-30|".repeat(25_000) + "14 Mar 2026";
    for (days, options) in
        [("14 Mar 2026|30 Jan 2026", ""), ("14.03.2026|30.01.2026", "dates=day-first"), (&late, "")]
    {
        let shell = with_json_days(days);
        shell.refused("a.json", LATEST, "The option type.day=date");
        shell.refused("a.json", "SELECT max(t.\"order\"['day']) FROM t", "order.day is text");
        assert_eq!(shell.answer(&format!("a.json type.day=date {options}"), LATEST), "day\n2026-03-14\n");
    }
}

#[test]
fn times_in_json_compare_as_times() {
    for (days, latest) in [
        ("2026-01-05T10:00:00Z|2026-01-05T10:00:00.5Z", "2026-01-05T10:00:00.500Z"),
        ("2026-01-05T09:00:00|2026-01-05 10:00:00", "2026-01-05T10:00:00"),
        ("2026-01-05 09:00:00|2026-01-05 10:00:00", "2026-01-05 10:00:00"),
    ] {
        assert_eq!(with_json_days(days).answer("a.json", LATEST), format!("day\n{latest}\n"));
    }
    let shell = with_json_days("2026-01-05T00:00:00Z|2026-01-05T11:00:00Z|2026-02-01T09:00:00Z");
    for (condition, count) in [
        ("day > '2026-01-05 10:00:00'", 2),
        ("t.\"order\"['day'] > '2026-01-05 10:00:00'", 2),
        ("day > '2026-01-05T12:00:00+02:00'", 2),
        ("day <= '2026-01-05'", 1),
        ("day BETWEEN '2026-01-05 10:00:00' AND '2026-01-05 12:00:00'", 1),
        ("day IN ('2026-01-05 11:00:00', '2026-02-01T09:00:00Z')", 2),
        ("day >= '2026-02' AND day <> 'never' AND substr(day, 12, 2) = '09'", 1),
    ] {
        let query = format!("SELECT count(*) AS n FROM t WHERE {condition}");
        assert_eq!(shell.answer("a.json", &query), format!("n\n{count}\n"), "{condition}");
    }
    shell.write("b.json", r#"{"a":"2026-01-05T09:00:00","b":"2026-01-05 10:00:00"}"#);
    assert_eq!(shell.answer("b.json", "SELECT a < b AS x FROM t"), "x\ntrue\n");
    shell.refused("b.json", "SELECT least(a, b) FROM t", "CAST(… AS TIMESTAMP)");
}

#[test]
fn a_cast_of_the_answer_leaves_the_dates_as_they_are() {
    let shell = with_days("23 Nov 2026|4 Jul 2026");
    assert_eq!(shell.answer("a.csv", "SELECT max(day)::varchar AS x FROM t"), "x\n2026-11-23\n");
    assert_eq!(
        shell.answer("a.csv", "SELECT day::varchar AS x FROM t ORDER BY day LIMIT 1"),
        "x\n2026-07-04\n"
    );
    let query = "SELECT max(day) || '!' AS x FROM t";
    shell.refused("a.csv", query, "type.day=date");
    assert_eq!(shell.answer("a.csv type.day=date", query), "x\n2026-11-23!\n");
}

#[test]
fn names_and_versions_are_no_dates() {
    for (values, last) in [
        ("May|April|June", "May"),
        ("14 Mar Street|3 May Road", "3 May Road"),
        ("v1 2026|v2 2026", "v2 2026"),
    ] {
        assert_eq!(with_days(values).answer("a.csv", LATEST), format!("day\n{last}\n"));
    }
}

#[test]
fn a_late_date_decides_on_the_order_of_all() {
    let shell = with_days(&("01/12/2026|".repeat(80_000) + "23/11/2026"));
    assert_eq!(shell.answer("a.csv", LATEST), "day\n2026-12-01\n");
    assert_eq!(shell.answer("a.csv type.day=text", LATEST), "day\n23/11/2026\n");
    shell.refused("a.csv dates=month-first", LATEST, "day is text because of \"23/11/2026\"");
}

#[test]
fn a_query_that_takes_dates_for_text_gets_their_text() {
    let shell = with_days("23.11.2026|01.02.2026");
    for (query, answer) in [
        ("SELECT substr(day, 4) AS x FROM t", "11.2026\n02.2026"),
        ("SELECT day || '!' AS x FROM t", "23.11.2026!\n01.02.2026!"),
        ("SELECT concat(day, '!') AS x FROM t", "23.11.2026!\n01.02.2026!"),
        ("SELECT count(*) AS x FROM t WHERE day LIKE '23.%'", "1"),
        ("SELECT count(*) AS x FROM t WHERE day = '01.02.2026'", "1"),
        ("SELECT count(*) AS x FROM t WHERE day IN ('01.02.2026', '23.11.2026')", "2"),
        ("SELECT max(to_date(day, '%d.%m.%Y')) AS x FROM t", "2026-11-23"),
        ("SELECT max(to_timestamp(day || ' 10:00', '%d.%m.%Y %R')) AS x FROM t", "2026-11-23T10:00:00"),
        ("SELECT max(to_timestamp(day, '%d.%m.%Y')) AS x FROM t", "2026-11-23T00:00:00"),
        ("SELECT count(*) AS x FROM t WHERE day <> 'none'", "2"),
        ("SELECT left(d, 2) AS x FROM (SELECT lag(day) OVER () AS d FROM t) WHERE d IS NOT NULL", "23"),
    ] {
        assert_eq!(shell.answer("a.csv", query), format!("x\n{answer}\n"), "{query}");
    }
    for rest in [
        "ORDER BY day",
        "AND day = '2026-11-23'",
        "AND day IN ('2026-11-23', '2026-02-01')",
        "QUALIFY lag(day) OVER () > '01.02.2026'",
        "AND EXISTS (SELECT 1 FROM t u WHERE u.name = t.name AND t.day > '01.02.2026')",
    ] {
        shell.refused("a.csv", &format!("SELECT 1 FROM t WHERE day LIKE '%2026' {rest}"), "in day as text");
    }
}

#[test]
fn literals_may_be_written_as_the_file_writes_dates() {
    let shell = Shell::new(&[(
        "a.csv",
        "d,e,s\n31.12.2025,15.01.2026,2025/12/31\n02.03.2026,25.01.2026,2026/03/02\n",
    )]);
    for condition in [
        "d > '01.02.2026'",
        "d = '2026-03-02'",
        "d BETWEEN '01.03.2026' AND '03.03.2026'",
        "d IS DISTINCT FROM '31.12.2025'",
        "nullif(d, '31.12.2025') IS NOT NULL",
        "CASE d WHEN '02.03.2026' THEN true END",
        "s >= '2026/01/01'",
        "d + INTERVAL '1 day' > '01.02.2026'",
        "greatest(d, e) > '01.02.2026'",
        "EXISTS (SELECT 1 FROM t u WHERE u.s = t.s AND t.d > '01.02.2026')",
        "true GROUP BY d HAVING max(d) > '01.02.2026'",
        "true QUALIFY lag(d) OVER (ORDER BY s) < '01.02.2026'",
        // Only the column that is used as text becomes text.
        "d > '2026-01-01' AND e LIKE '%2026'",
    ] {
        let query = format!("SELECT d FROM t WHERE {condition}");
        assert_eq!(shell.answer("a.csv", &query), "d\n2026-03-02\n", "{condition}");
    }
}

#[test]
fn dates_are_matched_with_ambiguous_ones_only_with_an_option() {
    let shell = Shell::new(&[("a.csv", "d,e\n31.12.2025,02.03.2026\n02.03.2026,01.02.2026\n")]);
    for (query, count) in
        [("SELECT 1 FROM t a JOIN t b ON a.d = b.e", 1), ("SELECT 1 FROM t WHERE d IN (SELECT e FROM t)", 1)]
    {
        let query = format!("SELECT count(*) AS n FROM ({query})");
        shell.refused("a.csv", &query, "dates=day-first");
        assert_eq!(shell.answer("a.csv dates=day-first", &query), format!("n\n{count}\n"));
    }
    let united = "SELECT count(*) AS n FROM (SELECT d FROM t UNION SELECT e FROM t)";
    assert_eq!(shell.answer("a.csv", united), "n\n3\n");
}

#[test]
fn any_of_many_columns_may_be_taken_for_text() {
    let names = Vec::from_iter((0..12).map(|at| format!("d{at}")));
    let shell = Shell::new(&[("a.csv", &format!("{}\n{}\n", names.join(","), ["31.12.2025"; 12].join(",")))]);
    let query = format!("SELECT {}, left(d9, 2) FROM t", names[..9].join(", "));
    assert!(shell.answer("a.csv", &query).ends_with("2025-12-31,31\n"));
    let query = format!("SELECT left({}, 2) FROM t", names.join(" || "));
    assert!(shell.answer("a.csv", &query).ends_with("\n31\n"));
}

#[test]
fn a_column_of_the_same_name_in_another_table_keeps_its_dates() {
    let shell = Shell::new(&[("t.csv", "d\n31.12.2025\n"), ("u.csv", "d\n20.12.2025\n13.01.2026\n")]);
    let query = "SELECT max(u.d), min(substr(t.d, 7)) FROM t, u";
    let said = shell.run(&["sql", query, "--format=csv", "--table=t=t.csv", "--table=u=u.csv"]);
    assert!(said.output.ends_with("\n2026-01-13,2025\n"), "{said:?}");
}
