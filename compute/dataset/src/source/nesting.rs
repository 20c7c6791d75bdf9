//! Refuses statements whose trees would overflow the stack. The parser limits the nesting of parentheses, but
//! chains such as `a OR b OR c` and `… UNION … UNION …` become as deep as they are long.

use datafusion::error::Result;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::error::unreadable;

/// The most queries and joins of one statement.
const MAX_QUERIES: usize = 2_000;
/// The most tokens of one expression. Of a list within it, only the longest item counts.
const MAX_TOKENS: usize = 10_000;

/// The items between a pair of brackets, or between `CASE` and `END`. Lengths are in tokens.
#[derive(Default)]
struct Items {
    current: usize,
    longest: usize,
    is_case: bool,
    /// True within `FROM`, where a comma is a join.
    are_tables: bool,
    /// The open brackets of types such as `STRUCT<a INT, b INT>`, whose commas end no item.
    open_types: usize,
}

impl Items {
    fn count_open_types(&mut self, before: Keyword, token: &Token) {
        let is_type = matches!(before, Keyword::STRUCT | Keyword::ARRAY | Keyword::MAP);
        self.open_types = match token {
            Token::Lt if is_type => self.open_types + 1,
            Token::Gt => self.open_types.saturating_sub(1),
            Token::ShiftRight => self.open_types.saturating_sub(2),
            _ => self.open_types,
        };
    }
}

/// Checks the tokens of a statement, which come without spaces and comments.
pub fn check<'a>(tokens: impl Iterator<Item = &'a Token>) -> Result<()> {
    let mut queries = 0;
    let mut items = Items::default();
    let mut enclosing = vec![];
    let mut previous = (&Token::EOF, Keyword::NoKeyword);
    for token in tokens {
        let keyword = match token {
            Token::Word(word) if *previous.0 != Token::Period => word.keyword,
            _ => Keyword::NoKeyword,
        };
        let (_, before) = std::mem::replace(&mut previous, (token, keyword));
        items.count_open_types(before, token);
        let closes = matches!(token, Token::RParen | Token::RBracket | Token::RBrace)
            || keyword == Keyword::END && items.is_case;
        match (token, keyword) {
            (Token::LParen | Token::LBracket | Token::LBrace, _) | (_, Keyword::CASE) => {
                let inner = Items { is_case: keyword == Keyword::CASE, ..Items::default() };
                enclosing.push(std::mem::replace(&mut items, inner));
            }
            _ if closes => {
                let inner = std::mem::replace(&mut items, enclosing.pop().unwrap_or_default());
                items.current += inner.longest + 2;
            }
            (_, Keyword::WHEN) if items.is_case => items.current = 0,
            (Token::Comma, _) if items.open_types == 0 => {
                queries += usize::from(items.are_tables);
                items.current = 0;
            }
            (_, Keyword::SELECT | Keyword::VALUES | Keyword::JOIN) => {
                queries += 1;
                items.current = 0;
                items.are_tables = keyword == Keyword::JOIN;
            }
            (_, Keyword::FROM | Keyword::BY) if before != Keyword::DISTINCT => {
                items.current += 1;
                items.are_tables = keyword == Keyword::FROM;
            }
            _ => items.current += 1,
        }
        items.longest = items.longest.max(items.current);
        if items.longest > MAX_TOKENS {
            return Err(unreadable(format!(
                "an expression has more than {MAX_TOKENS} words and symbols: use `IN (…)` or a join instead \
                 of a long chain of operators"
            )));
        }
    }
    if queries > MAX_QUERIES {
        return Err(unreadable(format!(
            "the statement has more than {MAX_QUERIES} queries and joins: list rows with `VALUES (…), (…)`, \
             and read many files as one table"
        )));
    }
    Ok(())
}
