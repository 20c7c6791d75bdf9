//! Which queues a list has, by the parameters `name`, `use_regex`, `page` and `page_size`.

use percent_encoding::percent_decode_str;
use regex_automata::Input;
use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;

/// As in RabbitMQ.
const DEFAULT_PAGE_SIZE: u64 = 100;
const MAX_PAGE_SIZE: u64 = 500;

/// These keep the time for compiling a pattern to milliseconds. Matching takes one step for each byte.
const MAX_PATTERN_BYTES: usize = 1 << 10;
const MAX_AUTOMATON_BYTES: usize = 512 << 10;

pub struct Selection {
    filter: Filter,
    /// Counts from 1. `None` stands for all queues.
    page: Option<u64>,
    page_size: u64,
    total: u64,
    matching: u64,
    taken: u64,
}

/// Matches any part of a name, and ignores the case of ASCII's letters.
enum Filter {
    Text(String),
    Pattern(Box<dense::DFA<Vec<u32>>>),
}

impl Selection {
    /// Ignores the parameters that only leave out fields or add statistics.
    pub fn parse(query: &str) -> Result<Selection, String> {
        let parameter = |name: &str| {
            let value = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
            let value = percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned();
            Some(value).filter(|value| !value.is_empty())
        };
        let is_set = |name| parameter(name).is_some_and(|value| value == "true");
        let number = |name, max: u64| {
            let parse = |text: String| text.parse().ok().filter(|number| (1..=max).contains(number));
            parameter(name)
                .map(|text| parse(text).ok_or(format!("{name} must be from 1 to {max}")))
                .transpose()
        };
        if parameter("sort").is_some_and(|column| column != "name") || is_set("sort_reverse") {
            return Err("queues are sorted only by name".into());
        }
        let name = parameter("name").unwrap_or_default();
        Ok(Selection {
            filter: if is_set("use_regex") {
                compile(&name)?
            } else {
                Filter::Text(name.to_ascii_lowercase())
            },
            page: number("page", u32::MAX.into())?,
            page_size: number("page_size", MAX_PAGE_SIZE)?.unwrap_or(DEFAULT_PAGE_SIZE),
            total: 0,
            matching: 0,
            taken: 0,
        })
    }

    pub fn is_paginated(&self) -> bool {
        self.page.is_some()
    }

    /// Must be called once for each queue, in their order.
    pub fn takes(&mut self, name: &str) -> bool {
        let is_on_page = self.page.is_none_or(|page| self.matching / self.page_size + 1 == page);
        let is_match = match &self.filter {
            Filter::Text(text) => name.to_ascii_lowercase().contains(text),
            Filter::Pattern(pattern) => matches!(pattern.try_search_fwd(&Input::new(name)), Ok(Some(_))),
        };
        self.total += 1;
        self.matching += u64::from(is_match);
        self.taken += u64::from(is_match && is_on_page);
        is_match && is_on_page
    }

    /// Returns the fields that describe a page, after the last queue. Fails for a page beyond the last.
    pub fn counts(&self) -> Result<[(&'static str, u64); 6], String> {
        let page = self.page.unwrap_or(1);
        let page_count = self.matching.div_ceil(self.page_size);
        if page > page_count.max(1) {
            return Err(format!("page {page} is out of range: there are {page_count}"));
        }
        Ok([
            ("page", page),
            ("page_size", self.page_size),
            ("page_count", page_count),
            ("item_count", self.taken),
            ("filtered_count", self.matching),
            ("total_count", self.total),
        ])
    }
}

fn compile(pattern: &str) -> Result<Filter, String> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(format!("a pattern has at most {MAX_PATTERN_BYTES} bytes"));
    }
    let limit = Some(MAX_AUTOMATON_BYTES);
    let config = dense::Config::new().start_kind(StartKind::Unanchored).accelerate(false);
    let built = dense::Builder::new()
        .configure(config.dfa_size_limit(limit).determinize_size_limit(limit))
        .syntax(syntax::Config::new().unicode(false).utf8(false).case_insensitive(true))
        .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
        .build(pattern);
    built.map(|automaton| Filter::Pattern(Box::new(automaton))).map_err(|error| {
        let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
        format!("the pattern is invalid or too complex: {}", causes.last().unwrap_or(&error))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 5] = ["Orders.eu", "mail", "my orders", "orders.us", "订单"];

    fn chosen(query: &str) -> Result<(Vec<&'static str>, [u64; 6]), String> {
        let mut selection = Selection::parse(query)?;
        let names = NAMES.into_iter().filter(|name| selection.takes(name)).collect();
        Ok((names, selection.counts()?.map(|(_, count)| count)))
    }

    #[test]
    fn a_filter_matches_any_part_of_a_name_in_any_case() {
        let names = |query| chosen(query).expect(query).0;
        assert_eq!(names("columns=name&name="), NAMES);
        assert_eq!(names("name=ORDERS"), ["Orders.eu", "my orders", "orders.us"]);
        assert_eq!(names("name=y+o"), ["my orders"]);
        assert_eq!(names("name=%5Eorders"), [""; 0]);
        assert_eq!(names("name=%5Eorders%5C.%5Cw%2B%24&use_regex=true"), ["Orders.eu", "orders.us"]);
        assert_eq!(names("use_regex=true&name=ai|%E5%8D%95"), ["mail", "订单"]);
    }

    #[test]
    fn pages_divide_the_matching_queues() {
        let page = |number| chosen(&format!("page={number}&page_size=2&name=orders"));
        assert_eq!(page(1), Ok((vec!["Orders.eu", "my orders"], [1, 2, 2, 2, 3, 5])));
        assert_eq!(page(2), Ok((vec!["orders.us"], [2, 2, 2, 1, 3, 5])));
        assert_eq!(page(3), Err("page 3 is out of range: there are 2".into()));
        assert_eq!(chosen("page=1&name=none"), Ok((vec![], [1, 100, 0, 0, 0, 5])));
    }

    #[test]
    fn any_query_gets_consistent_counts_or_a_refusal() {
        const PIECES: [&str; 11] =
            ["%", "%FF", "单", "(?u)", "%5Cb", "[^", "|", "*", "&page=1", "&page=4294967295", "&page_size="];
        let count = PIECES.len();
        for number in 0..count.pow(3) {
            let pieces = [1, count, count * count].map(|unit| PIECES[number / unit % count]);
            let query = format!("use_regex=true&name={}", pieces.concat());
            if let Ok((names, [.., taken, matching, total])) = chosen(&query) {
                assert_eq!([taken, matching, total], [names.len() as u64, taken, 5], "{query}");
            }
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (query, cause) in [
            ("page=0", "page must be"),
            ("page=1&page_size=501", "from 1 to 500"),
            ("sort=messages", "only by name"),
            ("use_regex=true&name=(", "unclosed group"),
            ("use_regex=true&name=^(?!dead)", "look-around"),
            ("use_regex=true&name=a[ab]{40}c", "too complex"),
            (&format!("use_regex=true&name={}", "a".repeat(1_025)), "1024 bytes"),
        ] {
            assert!(chosen(query).is_err_and(|why| why.contains(cause)), "{query}: {:?}", chosen(query));
        }
    }
}
