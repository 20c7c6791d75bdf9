//! The warnings that accompany a result: input that was skipped because it holds no rows. What may have
//! been misread is an error instead.

use std::path::PathBuf;

use parking_lot::Mutex;
use quorate_reader::Layout;

/// The maximum number of files that a warning names. The command `schema` lists all of them.
const NAMED_FILES: usize = 5;

#[derive(Debug, Default)]
pub struct Warnings {
    /// If true, each warning is printed to standard error at once. It is false for a job on a cluster, whose
    /// warnings are sent to its client instead.
    is_printed: bool,
    given: Mutex<Vec<String>>,
}

impl Warnings {
    pub fn new(is_printed: bool) -> Self {
        Warnings { is_printed, given: Mutex::default() }
    }

    /// Adds a warning. Duplicates are ignored, so a warning appears once even if a query is planned several
    /// times.
    pub fn add(&self, text: String) {
        let mut given = self.given.lock();
        if !given.contains(&text) {
            if self.is_printed {
                eprintln!("warning: {text}");
            }
            given.push(text);
        }
    }

    pub fn add_left_out(&self, paths: &[PathBuf]) {
        if paths.is_empty() {
            return;
        }
        let named: Vec<String> =
            paths.iter().take(NAMED_FILES).map(|path| path.display().to_string()).collect();
        let more = if paths.len() > named.len() {
            format!(" and {} more", paths.len() - named.len())
        } else {
            String::new()
        };
        self.add(format!("not read: {}{more}", named.join(", ")));
    }

    pub fn add_layout(&self, layout: &Layout) {
        self.add_left_out(&layout.left_out);
        let mut all = layout.warnings();
        all.by_ref().take(NAMED_FILES).for_each(|text| self.add(text));
        if let more @ 1.. = all.count() {
            self.add(format!(
                "there are {more} more warnings about files, which `quorate-compute schema` shows"
            ));
        }
    }

    pub fn all(&self) -> Vec<String> {
        self.given.lock().clone()
    }

    pub fn clear(&self) {
        self.given.lock().clear();
    }
}
