//! Measured numbers next to the published ones.

use std::fmt;

use crate::svg::Chart;

/// A published number and the measured one.
#[derive(Clone, Debug, Default)]
pub struct Row {
    pub what: String,
    /// The number as published.
    pub published: String,
    /// How far `measured` may deviate from `published`, as text for the table.
    pub tolerance: &'static str,
    /// The result with the algorithm exactly as in the paper: Raft runs without PreVote, and Chord's lookups
    /// use only the finger table.
    pub measured: String,
    /// The result with the core as shipped: Raft uses PreVote, and Chord's lookups use successor lists and
    /// are retried. Empty if this does not apply to the experiment.
    pub as_shipped: String,
    /// Whether `measured` is within the tolerance. `None` if there is no published number.
    pub agrees: Option<bool>,
}

/// A chart and the name of its file.
#[derive(Clone, Debug)]
pub struct Drawing {
    pub file: &'static str,
    pub svg: String,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub rows: Vec<Row>,
    pub drawings: Vec<Drawing>,
}

impl Report {
    pub(crate) fn draw(&mut self, file: &'static str, chart: &Chart) {
        self.drawings.push(Drawing { file, svg: chart.to_svg() });
    }

    /// Returns true if all numbers are within their tolerances. Rows whose tolerance is the word "shape" are
    /// shown, but ignored here.
    pub fn agrees(&self) -> bool {
        self.rows.iter().all(|row| row.agrees != Some(false) || row.tolerance == "shape")
    }
}

/// Prints the table in Markdown.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| experiment | published | tolerance | measured | as shipped | agrees |")?;
        writeln!(f, "|---|---|---|---|---|---|")?;
        for row in &self.rows {
            let agrees = match row.agrees {
                Some(true) => "yes",
                Some(false) => "no",
                None => "",
            };
            let Row { what, published, tolerance, measured, as_shipped, .. } = row;
            writeln!(f, "| {what} | {published} | {tolerance} | {measured} | {as_shipped} | {agrees} |")?;
        }
        Ok(())
    }
}
