//! Plans queries leniently. A query that cannot be planned is tried again in four ways: with its column
//! names changed to the letter case that they have in the files; with `.tsv` files read as plain lines of
//! text; with columns that have no values treated as numeric; and with dates such as 31.12.2026 read as text.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::catalog::{
    CatalogProvider, CatalogProviderList, MemoryCatalogProvider, MemoryCatalogProviderList,
    MemorySchemaProvider, TableProvider,
};
use datafusion::common::TableReference;
use datafusion::dataframe::DataFrame;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::{CreateMemoryTable, DdlStatement, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;
use datafusion::prelude::SessionContext;
use datafusion::sql::parser::{CopyToSource, Statement};
use datafusion::sql::sqlparser::ast::{Expr, Ident, visit_expressions_mut};
use quorate_reader::ColumnLayout;

use crate::decimals::unite_as_doubles;
use crate::source::explain::{
    explain, inferred_columns, is_unknown_name, mentions, refusing_function, unsampled_field,
};
use crate::source::files::{FileTable, is_empty};
use crate::source::inputs::Inputs;
use crate::source::literals::keep_digits;
use crate::source::memory_table::MemoryTable;
use crate::source::ordering::{StoresTypes, check_stored_types, of_output};
use crate::source::set_operations::count_duplicates;
use crate::source::subqueries::correct_subqueries;
use crate::source::topic::TopicTable;
use crate::source::{copy, dates, statement};

/// Plans a query. A statement that changes something is also run.
pub async fn plan(session: &SessionContext, query: &str) -> Result<DataFrame> {
    match logical_plan(session, query).await? {
        (LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(table)), _) => create_table(session, table).await,
        (plan, allowed) => copy::execute(session, plan, allowed).await,
    }
}

async fn create_table(session: &SessionContext, statement: CreateMemoryTable) -> Result<DataFrame> {
    let name = statement.name.clone();
    let fields = statement.input.schema().fields().iter().enumerate();
    let sources = fields.map(|(at, it)| (it.name().clone(), of_output(&statement.input, at))).collect();
    let is_kept = statement.if_not_exists && session.table_exist(name.clone())?;
    let plan = LogicalPlan::Ddl(DdlStatement::CreateMemoryTable(statement));
    let answer = session.execute_logical_plan(plan).await?;
    if !is_kept && let Some(rows) = session.deregister_table(name.clone())? {
        session.register_table(name, Arc::new(MemoryTable { rows, sources }))?;
    }
    Ok(answer)
}

/// Plans a statement, and runs nothing.
pub async fn logical_plan(session: &SessionContext, query: &str) -> Result<(LogicalPlan, copy::Allowed)> {
    let state = session.state();
    let mut statement = statement::parse(&state, query)?;
    for_each_expression(&mut statement, &mut keep_digits);
    let allowed = copy::take_options(&mut statement)?;
    let plan = Planner::new(session, state, statement).await?.plan().await?;
    let has_types = |extension: String| extension != "csv" && extension != "json";
    match if let LogicalPlan::Analyze(analyze) = &plan { &*analyze.input } else { &plan } {
        LogicalPlan::Copy(copy) if has_types(copy.file_type.get_ext()) => check_stored_types(&copy.input)?,
        _ if session.copied_config().get_extension::<StoresTypes>().is_some() => check_stored_types(&plan)?,
        _ => {}
    }
    Ok((plan, allowed))
}

/// Plans a statement, and checks the arguments of its functions. DataFusion would check those outside the
/// select list only later, when the statement can no longer be explained or planned again.
async fn typed_plan(state: &SessionState, statement: Statement) -> Result<LogicalPlan> {
    let plan = statement::for_client(state, state.statement_to_plan(statement).await?)?;
    let plan = count_duplicates(unite_as_doubles(plan)?)?;
    let corrected = correct_subqueries(plan.clone())?;
    // A correction may drop placeholders, whose types a client asks for.
    let plan = if statement::is_only_prepared(state) { plan } else { corrected };
    match coerced(state, &plan) {
        Err(error) if refusing_function(&error).is_some() => Err(error),
        _ => Ok(plan),
    }
}

fn coerced(state: &SessionState, plan: &LogicalPlan) -> Result<LogicalPlan> {
    TypeCoercion::new().analyze(plan.clone(), state.config_options())
}

/// A SQL statement, with what is needed to adjust it and plan it again.
struct Planner {
    state: SessionState,
    statement: Statement,
    tables: Vec<(TableReference, Arc<dyn TableProvider>)>,
}

impl Planner {
    async fn new(session: &SessionContext, state: SessionState, statement: Statement) -> Result<Self> {
        let mut tables = vec![];
        for name in state.resolve_table_references(&statement)? {
            if let Ok(table) = session.table_provider(name.clone()).await {
                tables.push((name, table));
            }
        }
        Ok(Planner { state, statement, tables })
    }

    fn files(&self) -> Vec<FileTable> {
        self.tables.iter().filter_map(|(_, table)| table.downcast_ref().cloned()).collect()
    }

    async fn plan(mut self) -> Result<LogicalPlan> {
        let files = self.files();
        for topic in self.tables.iter().filter_map(|(_, table)| table.downcast_ref::<TopicTable>()) {
            topic.check_names(&exact_names(&self.statement))?;
        }
        for table in &files {
            table.layouts.renew().await?;
            // A date beyond the sample may tell day and month apart, and so turn the text into dates.
            let is_open = |it: &ColumnLayout| it.has_ambiguous_dates() && mentions(&self.statement, &it.name);
            if table.layout().columns.iter().any(is_open) {
                table.layouts.complete().await?;
            }
        }
        let plan = match typed_plan(&self.state, self.statement.clone()).await {
            Ok(plan) => Ok(plan),
            Err(error) => self.plan_again(error).await,
        };
        let mut columns = Vec::from_iter(
            files.iter().flat_map(|table| table.local_dates().into_iter().map(move |column| (table, column))),
        );
        columns.sort_by_cached_key(|(_, column)| !mentions(&self.statement, &column.name));
        if columns.is_empty() { plan } else { self.plan_with_dates(plan, &columns).await }
    }

    /// Decides which of these columns with dates such as 31.12.2026 are read as text: as few as it takes to
    /// give the statement text wherever it wants text. In `as_dates`, none is.
    async fn plan_with_dates(
        &self,
        as_dates: Result<LogicalPlan>,
        columns: &[(&FileTable, ColumnLayout)],
    ) -> Result<LogicalPlan> {
        let layouts = Vec::from_iter(columns.iter().map(|(_, column)| column));
        let judged = |plan: &LogicalPlan| {
            let plan = dates::read_literals(coerced(&self.state, plan).ok()?, &layouts).ok()?;
            Some((dates::count_uses_as_text(&plan, &layouts).ok()?, plan))
        };
        let mut best = as_dates.as_ref().ok().and_then(judged);
        for choice in dates::choices(columns.len()) {
            let uses = best.as_ref().map_or(usize::MAX, |(uses, _)| *uses);
            if uses == 0 {
                break;
            }
            let as_text = |table: &FileTable| {
                let chosen = choice.iter().map(|at| &columns[*at]);
                let own = chosen.filter(|(of, _)| Arc::ptr_eq(&of.layouts, &table.layouts));
                Some(table.with_dates_as_text(own.map(|(_, column)| column.name.clone()).collect()))
            };
            let plan = self.plan_with(as_text).await;
            best = plan.as_ref().ok().and_then(judged).filter(|(fewer, _)| *fewer < uses).or(best);
        }
        best.map_or(as_dates, |(_, plan)| Ok(plan))
    }

    async fn plan_again(&mut self, mut error: DataFusionError) -> Result<LogicalPlan> {
        let files = self.files();
        let mut names = Inputs::of(&self.state.task_ctx()).names();
        for (_, table) in &self.tables {
            names.extend(table.schema().fields().iter().map(|field| field.name().clone()));
        }
        // SQL lowercases an unquoted `Name`, which then does not match the column `Name` of a file.
        if is_unknown_name(&error) && as_in_files(&mut self.statement, &names) {
            match self.plan_with(|_| None).await {
                Ok(plan) => return Ok(plan),
                Err(next) => error = next,
            }
        }
        if is_unknown_name(&error)
            && mentions(&self.statement, "line")
            && let Ok(plan) = self.plan_with(FileTable::as_lines).await
        {
            return Ok(plan);
        }
        if !is_unknown_name(&error)
            && let Some(plan) = self.plan_with_empty_columns(&files).await?
        {
            return Ok(plan);
        }
        if is_unknown_name(&error) && self.tables.iter().any(|(_, table)| table.is::<TopicTable>()) {
            return Err(unsampled_field(&error));
        }
        let columns = self.tables.iter().flat_map(|(_, table)| inferred_columns(&**table)).collect();
        Err(explain(&self.statement, &files, columns, error))
    }

    /// Plans the statement with empty columns treated as numeric. By default a column without any value has
    /// the type text, which may cause a type error in the statement.
    async fn plan_with_empty_columns(&self, tables: &[FileTable]) -> Result<Option<LogicalPlan>> {
        /// The maximum number of attempts to plan the statement. Each attempt treats a different subset of
        /// the empty columns as numeric. The first attempt treats all of them as numeric.
        const CHOICES: usize = 64;
        let empty = |table: &FileTable| -> Vec<String> {
            let columns = table.layout().columns.clone().into_iter().filter(is_empty);
            columns.map(|column| column.name).filter(|name| mentions(&self.statement, name)).collect()
        };
        let sparse: Vec<&FileTable> = tables.iter().filter(|table| !empty(table).is_empty()).collect();
        for table in &sparse {
            // A column that is empty in the sample may have values later, so infer its type from all rows.
            table.layouts.complete().await?;
        }
        let names: Vec<String> = sparse.iter().flat_map(|table| empty(table)).collect();
        for choice in (0..CHOICES.min(1 << names.len().min(16))).filter(|_| !sparse.is_empty()) {
            let is_number = |(at, _): &(usize, &String)| choice.checked_shr(*at as u32).unwrap_or(0) & 1 == 0;
            let numbers: Vec<String> =
                names.iter().enumerate().filter(is_number).map(|(_, name)| name.clone()).collect();
            if let Ok(plan) = self.plan_with_numbers(&numbers).await {
                return Ok(Some(self.plan_with_fewer_numbers(plan, numbers).await));
            }
        }
        Ok(None)
    }

    /// Changes each empty column back from numeric to text, if the statement can still be planned that way. A
    /// needless numeric type does harm: if text is compared or combined with the column, DataFusion casts
    /// that text to a number.
    async fn plan_with_fewer_numbers(&self, mut plan: LogicalPlan, mut numbers: Vec<String>) -> LogicalPlan {
        for name in numbers.clone() {
            let fewer: Vec<String> = numbers.iter().filter(|other| **other != name).cloned().collect();
            if let Ok(better) = self.plan_with_numbers(&fewer).await {
                (plan, numbers) = (better, fewer);
            }
        }
        plan
    }

    async fn plan_with_numbers(&self, empty_columns: &[String]) -> Result<LogicalPlan> {
        self.plan_with(|table| Some(table.with_empty_numbers(empty_columns))).await
    }

    /// Plans the statement. `other` is called for each file-based table, and may return a table to use in its
    /// place.
    async fn plan_with(&self, other: impl Fn(&FileTable) -> Option<FileTable>) -> Result<LogicalPlan> {
        let (catalogs, defaults) = (MemoryCatalogProviderList::new(), &self.state.config().options().catalog);
        for (name, table) in &self.tables {
            let name = name.clone().resolve(&defaults.default_catalog, &defaults.default_schema);
            let catalog: Arc<dyn CatalogProvider> =
                catalogs.catalog(&name.catalog).unwrap_or_else(|| Arc::new(MemoryCatalogProvider::new()));
            let schema =
                catalog.schema(&name.schema).unwrap_or_else(|| Arc::new(MemorySchemaProvider::new()));
            let other = table.downcast_ref().and_then(&other).map(|other| Arc::new(other) as _);
            schema.deregister_table(&name.table)?;
            schema.register_table(name.table.to_string(), other.unwrap_or_else(|| table.clone()))?;
            catalog.register_schema(&name.schema, schema)?;
            catalogs.register_catalog(name.catalog.to_string(), catalog);
        }
        let state =
            SessionStateBuilder::new_from_existing(self.state.clone()).with_catalog_list(Arc::new(catalogs));
        typed_plan(&state.build(), self.statement.clone()).await
    }
}

/// Calls a function with each expression of a statement.
pub fn for_each_expression(statement: &mut Statement, each: &mut dyn FnMut(&mut Expr)) {
    let visit = |expression: &mut Expr| {
        each(expression);
        ControlFlow::<()>::Continue(())
    };
    let _ = match statement {
        Statement::Statement(statement) => visit_expressions_mut(statement, visit),
        Statement::CopyTo(copy) => match &mut copy.source {
            CopyToSource::Query(query) => visit_expressions_mut(query, visit),
            CopyToSource::Relation(_) => return,
        },
        Statement::Explain(explain) => return for_each_expression(&mut explain.statement, each),
        _ => return,
    };
}

/// Returns the column's name if the expression is a column.
pub fn column_name(expression: &mut Expr) -> Option<&mut Ident> {
    match expression {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(parts) => parts.last_mut(),
        _ => None,
    }
}

/// Returns the names of the columns in a statement, in lower case unless they are in quotes.
fn exact_names(statement: &Statement) -> Vec<String> {
    let mut names = vec![];
    for_each_expression(&mut statement.clone(), &mut |expression| {
        names.extend(column_name(expression).map(|name| match name.quote_style {
            Some(_) => name.value.clone(),
            None => name.value.to_lowercase(),
        }));
    });
    names
}

/// Rewrites unquoted column names to the case that they have in the files. Returns true if any name changed.
fn as_in_files(statement: &mut Statement, names: &[String]) -> bool {
    let mut by_lower_case = BTreeMap::<String, Option<&String>>::new();
    for name in names {
        // Names that differ only in their case are ambiguous, so they are not rewritten.
        by_lower_case
            .entry(name.to_lowercase())
            .and_modify(|known| *known = known.filter(|known| *known == name))
            .or_insert(Some(name));
    }
    let mut has_changed = false;
    let mut change = |ident: &mut Ident| {
        let name = by_lower_case.get(&ident.value.to_lowercase()).copied().flatten();
        if let Some(name) =
            name.filter(|name| ident.quote_style.is_none() && **name != ident.value.to_lowercase())
        {
            *ident = Ident::with_quote('"', name.as_str());
            has_changed = true;
        }
    };
    for_each_expression(statement, &mut |expression| {
        column_name(expression).into_iter().for_each(&mut change)
    });
    has_changed
}
