//! A row that holds the sum of the rows above it is refused with its line, unless an option keeps it.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::shell::Shell;

const SUM: &str = "SELECT sum(amount) AS s FROM t";

#[test]
fn a_total_above_its_rows_is_named() {
    let shell = Shell::new(&[("a.csv", "item,amount\nTotal,7\nx,3\ny,4\n")]);
    shell.refused("a.csv", SUM, "line 2 holds the sum of other rows");
    shell.write("a.csv", "item,amount\nTotal,7\nx,3\ny,5\n");
    assert_eq!(shell.answer("a.csv", SUM), "s\n15\n");
}

#[test]
fn a_total_is_named() {
    for (rest, cause) in [
        ("Total,,30.5\n", "a.csv: line 4 (\"Total\") holds the sum"),
        (",GRAND TOTAL:,30.5\n\n", "line 4 (\"GRAND TOTAL:\")"),
        ("2026,Total,30.5\n", "line 4 (\"Total\")"),
        ("ИТОГО,,30.5\n", "line 4 (\"ИТОГО\")"),
        ("Summe,,30.51\n", "line 4 (\"Summe\")"),
        ("North Total,,30.5\nSouth,Ely,1\n", "line 4 (\"North Total\")"),
        (",,30.5\n", "line 4 holds the sum"),
    ] {
        let shell =
            Shell::new(&[("a.csv", &format!("region,town,amount\nNorth,York,10\nNorth,Hull,20.5\n{rest}"))]);
        shell.refused("a.csv", SUM, cause);
    }
}

#[test]
fn a_name_or_a_coincidence_is_no_total() {
    for rows in ["Shell,10\nBP,20\nTotal,25\n", "a,1\nb,2\nc,3\n", "a,1\n,2\n,3\n"] {
        Shell::new(&[("a.csv", &format!("company,amount\n{rows}"))]).answer("a.csv", SUM);
    }
}

#[test]
fn a_total_beyond_the_sample_is_named() {
    let text = format!("item,amount\n{}Total,120000\n", "some text to fill the sample,2\n".repeat(60_000));
    let mut zipped = GzEncoder::new(vec![], Compression::fast());
    zipped.write_all(text.as_bytes()).unwrap();
    let shell = Shell::new(&[("a.csv", &text)]);
    shell.write("a.csv.gz", zipped.finish().unwrap());
    for file in ["a.csv", "a.csv.gz"] {
        shell.refused(file, SUM, "line 60002 (\"Total\")");
    }
    assert_eq!(shell.answer("a.csv totals=keep", &format!("{SUM} WHERE item <> 'Total'")), "s\n120000\n");
    for label in ["Total of 2026", ""] {
        shell.write("a.csv", text.replace("Total", label));
        shell.refused("a.csv", SUM, "totals=keep");
    }
}

#[test]
fn a_total_in_json_is_named() {
    let row = |item: &str, amount: u32| format!("{{\"item\":{item},\"amount\":{amount}}}\n");
    for (count, label) in [(2, "\"Total\""), (2, "null"), (2, r#""\u5408\u8a08""#), (60_000, "\"Total\"")] {
        let rows = row("\"some text to fill the sample\"", 2).repeat(count as usize) + &row(label, 2 * count);
        Shell::new(&[("a.json", &rows)]).refused("a.json", SUM, &format!("a.json: line {} ", count + 1));
    }
    Shell::new(&[("a.json", &(row("\"BP\"", 20) + &row("\"Total\"", 25)))]).answer("a.json", SUM);
}

#[test]
fn the_year_of_the_first_row_makes_the_second_no_total() {
    let shell = Shell::new(&[("a.csv", "year,item,amount\n2026,revenue,10\n2026,total cost,7\n")]);
    assert_eq!(shell.answer("a.csv", SUM), "s\n17\n");
    for rows in ["2026,North,2000\n2026,Total North,2000\n", "1,North,2000\n2,Total,2000\n"] {
        shell.write("a.csv", format!("year,item,amount\n{rows}"));
        shell.refused("a.csv", SUM, "holds the sum of other rows");
    }
}

#[test]
fn a_value_that_recurs_in_a_sparse_column_is_no_total() {
    let shell = Shell::new(&[("a.csv", "item,amount,fee\na,1,\nb,2,5\n,7,5\n")]);
    assert_eq!(shell.answer("a.csv", SUM), "s\n10\n");
    shell.write("a.csv", "item,amount\na,\nb,5\n,5\n");
    shell.refused("a.csv", SUM, "line 4 holds the sum");
}
