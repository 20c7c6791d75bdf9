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
}

/// Checks the tokens of a statement, which come without spaces and comments.
pub fn check<'a>(tokens: impl Iterator<Item = &'a Token>) -> Result<()> {
    let mut queries = 0;
    let mut items = Items::default();
    let mut enclosing = vec![];
    for token in tokens {
        let keyword = if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword };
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
            (Token::Comma, _) | (_, Keyword::WHEN) => {
                queries += usize::from(items.are_tables);
                items.current = 0;
            }
            (_, Keyword::SELECT | Keyword::VALUES | Keyword::JOIN) => {
                queries += 1;
                items.current = 0;
                items.are_tables = keyword == Keyword::JOIN;
            }
            (_, Keyword::FROM | Keyword::BY) => {
                items.current += 1;
                items.are_tables = keyword == Keyword::FROM && !items.is_case;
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
