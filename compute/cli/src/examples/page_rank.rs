//! PageRank (Brin and Page, 1998): a page is important if important pages link to it.
//!
//! In every iteration, each page divides its rank among the pages that it links to. A page's new rank is
//! computed from the shares that it receives. The links are persisted (cached), since each iteration would
//! otherwise read them again. The ranks of an iteration are read only once, so they are not persisted. The
//! final ranks are the exception, because sorting reads its input twice.

use quorate_dataset::{Context, Dataset, Text};

const DAMPING: f64 = 0.85;

pub fn page_rank(cx: &Context, files: &str, rounds: usize) -> Dataset<(Text, f64)> {
    let links = cx
        .text_file(files)
        .map(|line| {
            let (page, target) = line.split_once('\t').expect("a page, a tab, and a page");
            (Text::new(page), Text::new(target))
        })
        .distinct()
        .group_by_key()
        .persist();
    let mut ranks = links.map_values(|_| 1.0);
    for _ in 0..rounds {
        ranks = links
            .join(&ranks)
            .emit(|(page, (targets, rank)), out| {
                let share = rank / targets.len() as f64;
                // Emit a share of zero for the page itself, so that it stays in the result even if no page
                // links to it.
                out((page, 0.0));
                targets.into_iter().for_each(|target| out((target, share)));
            })
            .reduce_by_key(|a, b| a + b)
            .map_values(|given| 1.0 - DAMPING + DAMPING * given);
    }
    ranks.persist().sort_by(|(page, _)| page.clone())
}
