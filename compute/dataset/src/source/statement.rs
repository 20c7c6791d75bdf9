//! Parses statements, and refuses those that a client of a server must not run.

use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::execution::context::SQLOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::Statement as Sql;
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, Tokenizer, TokenizerError};

use crate::error::{Error, unreadable};
use crate::source::nesting;

const READ_ONLY: &str =
    "the server runs only queries of its own tables: SELECT, EXPLAIN, SHOW TABLES, SHOW COLUMNS and DESCRIBE";

/// Marks a session as that of a server's client. It is an extension of the session's configuration.
pub struct Client {
    /// The values of a query's placeholders; `None` if the query is only planned.
    pub parameters: Option<Vec<ScalarValue>>,
}

pub fn parse(state: &SessionState, text: &str) -> Result<Statement> {
    let parse = |text: &str| state.sql_to_statement(text, &state.config().options().sql_parser.dialect);
    // The parser reports what cannot be tokenized.
    let tokens = tokens(text).unwrap_or_default();
    nesting::check(tokens.iter().map(|(token, _)| token))?;
    let rewritten = rewritten(text, &tokens)?.and_then(|text| parse(&text).ok());
    let statement = rewritten.map_or_else(|| parse(text), Ok)?;
    if state.config().get_extension::<Client>().is_some() && !only_reads(&statement) {
        return Err(unreadable(READ_ONLY));
    }
    Ok(statement)
}

/// Returns the tokens of a text other than spaces and comments, each with its offset in bytes. Edit the text
/// at these offsets: a token that is printed may have lost its escapes.
fn tokens(text: &str) -> Result<Vec<(Token, usize)>, TokenizerError> {
    let mut characters = text.chars();
    let mut location = Location::new(1, 1);
    let mut tokens = vec![];
    for token in Tokenizer::new(&GenericDialect {}, text).tokenize_with_location()? {
        while location < token.span.start
            && let Some(character) = characters.next()
        {
            let Location { line, column } = location;
            location =
                if character == '\n' { Location::new(line + 1, 1) } else { Location::new(line, column + 1) };
        }
        if !matches!(token.token, Token::Whitespace(_)) {
            tokens.push((token.token, text.len() - characters.as_str().len()));
        }
    }
    Ok(tokens)
}

/// Returns true if a token is spelled like this at an offset. Within `/*! … */` the offsets are inexact.
fn is_at(text: &str, at: usize, spelling: &str) -> bool {
    text.get(at..at + spelling.len()).is_some_and(|found| found.eq_ignore_ascii_case(spelling))
}

/// Splits a text into statements. A semicolon in a string or a comment does not end one.
///
/// # Errors
/// Fails if a string or a comment is not closed.
pub fn split_statements(text: &str) -> Result<Vec<&str>, Error> {
    let mut statements = vec![];
    let mut from = 0;
    let mut has_tokens = false;
    for (token, at) in tokens(text).map_err(|error| Error::Engine(error.to_string()))? {
        let is_end = token == Token::SemiColon && is_at(text, at, ";") && at >= from;
        if is_end {
            statements.extend(has_tokens.then(|| &text[from..at]));
            from = at + 1;
        }
        has_tokens = !is_end;
    }
    statements.extend(has_tokens.then(|| &text[from..]));
    Ok(statements)
}

/// Rewrites what DataFusion does not parse. Returns `None` if there is nothing of the kind.
///
/// * The placeholders `?` of JDBC become `$1`, `$2` and so on.
/// * After a comma, `offset` is the column of a topic, and does not begin a clause.
fn rewritten(text: &str, tokens: &[(Token, usize)]) -> Result<Option<String>> {
    let mut rewritten = String::new();
    let mut copied = 0;
    let mut placeholders = 0;
    for (before, (token, at)) in tokens.iter().map(|(token, _)| token).zip(tokens.iter().skip(1)) {
        let (spelling, other) = match token {
            Token::Placeholder(name) if name == "?" => {
                placeholders += 1;
                ("?", format!(" ${placeholders} "))
            }
            Token::Word(word) if *before == Token::Comma && word.keyword == Keyword::OFFSET => {
                ("offset", "\"offset\"".into())
            }
            _ => continue,
        };
        if *at >= copied && is_at(text, *at, spelling) {
            rewritten.extend([&text[copied..*at], &other]);
            copied = at + spelling.len();
        }
    }
    let is_named = |(token, _): &(Token, _)| matches!(token, Token::Placeholder(name) if name != "?");
    if placeholders > 0 && tokens.iter().any(is_named) {
        return Err(unreadable(
            "write the parameters of a query either all as `?`, or all as `$1`, `$2` and so on",
        ));
    }
    Ok((copied > 0).then(|| rewritten + &text[copied..]))
}

fn only_reads(statement: &Statement) -> bool {
    match statement {
        Statement::Explain(explain) => only_reads(&explain.statement),
        Statement::Statement(statement) => matches!(
            **statement,
            Sql::Query(_) | Sql::ExplainTable { .. } | Sql::ShowTables { .. } | Sql::ShowColumns { .. }
        ),
        _ => false,
    }
}

/// Returns true if a client's statement is planned, but not run.
pub fn is_only_prepared(state: &SessionState) -> bool {
    state.config().get_extension::<Client>().is_some_and(|client| client.parameters.is_none())
}

pub fn check_only_reads(plan: &LogicalPlan, refusal: &str) -> Result<()> {
    let options = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    options.verify_plan(plan).map_err(|_| unreadable(refusal))
}

/// Checks the plan of a client's statement, and fills in its parameters. Other plans stay as they are.
pub fn for_client(state: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    let Some(client) = state.config().get_extension::<Client>() else { return Ok(plan) };
    // A query can write, too: `SELECT … INTO`, and `WITH … INSERT`.
    check_only_reads(&plan, READ_ONLY)?;
    let Some(parameters) = &client.parameters else { return Ok(plan) };
    match (plan.get_parameter_names()?.len(), parameters.len()) {
        (0, 0) => Ok(plan),
        (wanted, given) if wanted == given => plan.with_param_values(parameters.clone()),
        (wanted, given) => {
            Err(unreadable(format!("the query has {wanted} parameters, but {given} values are given")))
        }
    }
}
