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
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};

use crate::error::unreadable;

const READ_ONLY: &str =
    "the server runs only queries of its own tables: SELECT, EXPLAIN, SHOW TABLES, SHOW COLUMNS and DESCRIBE";

/// Marks a session as that of a server's client. It is an extension of the session's configuration.
pub struct Client {
    /// The values of a query's placeholders; `None` if the query is only planned.
    pub parameters: Option<Vec<ScalarValue>>,
}

pub fn parse(state: &SessionState, text: &str) -> Result<Statement> {
    let parse = |text: &str| state.sql_to_statement(text, &state.config().options().sql_parser.dialect);
    let rewritten = rewritten(text).and_then(|text| parse(&text).ok());
    let statement = rewritten.map_or_else(|| parse(text), Ok)?;
    if state.config().get_extension::<Client>().is_some() && !only_reads(&statement) {
        return Err(unreadable(READ_ONLY));
    }
    Ok(statement)
}

/// Rewrites what DataFusion does not parse. Returns `None` if there is nothing of the kind.
///
/// * The placeholders `?` of JDBC become `$1`, `$2` and so on.
/// * After a comma, `offset` is the column of a topic, and does not begin a clause.
fn rewritten(text: &str) -> Option<String> {
    let tokens = Tokenizer::new(&GenericDialect {}, text).with_unescape(false).tokenize().ok()?;
    let mut rewritten = String::new();
    let mut has_changed = false;
    let mut placeholders = 0;
    let mut is_after_comma = false;
    for token in &tokens {
        let other = match token {
            Token::Placeholder(name) if name == "?" => {
                placeholders += 1;
                Some(format!("${placeholders}"))
            }
            Token::Word(word) if is_after_comma && word.keyword == Keyword::OFFSET => {
                Some("\"offset\"".into())
            }
            _ => None,
        };
        has_changed |= other.is_some();
        rewritten += &other.unwrap_or_else(|| token.to_string());
        is_after_comma = *token == Token::Comma || is_after_comma && matches!(token, Token::Whitespace(_));
    }
    has_changed.then_some(rewritten)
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

/// Checks the plan of a client's statement, and fills in its parameters. Other plans stay as they are.
pub fn for_client(state: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    let Some(client) = state.config().get_extension::<Client>() else { return Ok(plan) };
    // A query can write, too: `SELECT … INTO`, and `WITH … INSERT`.
    let options = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    options.verify_plan(&plan).map_err(|_| unreadable(READ_ONLY))?;
    let Some(parameters) = &client.parameters else { return Ok(plan) };
    match (plan.get_parameter_names()?.len(), parameters.len()) {
        (0, 0) => Ok(plan),
        (wanted, given) if wanted == given => plan.with_param_values(parameters.clone()),
        (wanted, given) => {
            Err(unreadable(format!("the query has {wanted} parameters, but {given} values are given")))
        }
    }
}
