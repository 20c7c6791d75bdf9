//! Orders inner joins by greedy operator ordering (Fegaras, 1998): the two inputs whose join is estimated to
//! have the fewest rows are joined, until one is left. DataFusion joins tables in the order of `FROM`.
//!
//! Here a column is identified by its position among the columns of all inputs, since names may repeat.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinSide, JoinType, NullEquality, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExprRef;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::ColumnIndex;
use datafusion::physical_plan::projection::ProjectionExec;

use super::equi_join::{Algorithms, EquiJoin};
use super::estimate::{Domain, column, estimate, join_selectivity, selectivity};
use crate::plan::Plan;

type ColumnId = usize;

/// A tree of inner joins, taken apart.
pub struct JoinGraph {
    inputs: Vec<Input>,
    /// The domain of each column.
    domains: Vec<Domain>,
    /// The pairs of columns that must be equal.
    keys: Vec<(ColumnId, ColumnId)>,
    /// The other conditions, in the order in which the tree has evaluated them.
    filters: Vec<Filter>,
    output: Vec<ColumnId>,
    schema: SchemaRef,
}

/// A leaf of the tree, or the join of some leaves.
struct Input {
    plan: Plan,
    leaves: BTreeSet<usize>,
    columns: Vec<ColumnId>,
    rows: f64,
}

struct Filter {
    condition: PhysicalExprRef,
    /// What the condition's columns refer to.
    columns: Vec<ColumnId>,
    /// The leaves below its join. It waits for all of them, since it might fail on a row that they drop.
    leaves: Range<usize>,
}

impl JoinGraph {
    /// Returns `None` unless `plan` is an inner join whose inputs all have an estimate.
    pub fn of(plan: &Plan) -> Option<Self> {
        inner_join(plan)?;
        let mut graph = JoinGraph {
            inputs: vec![],
            domains: vec![],
            keys: vec![],
            filters: vec![],
            output: vec![],
            schema: plan.schema(),
        };
        graph.output = graph.add(plan)?;
        Some(graph)
    }

    /// Adds a subtree, and returns its columns.
    fn add(&mut self, plan: &Plan) -> Option<Vec<ColumnId>> {
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>()
            && let Some(kept) =
                projection.expr().iter().map(|it| column(&it.expr)).collect::<Option<Vec<_>>>()
        {
            let columns = self.add(projection.input())?;
            return Some(kept.into_iter().map(|at| columns[at]).collect());
        }
        let first_leaf = self.inputs.len();
        let Some(join) = inner_join(plan) else {
            let estimate = estimate(plan)?;
            let columns = Vec::from_iter((self.domains.len()..).take(estimate.columns.len()));
            self.domains.extend(estimate.columns);
            let leaves = [first_leaf].into();
            self.inputs.push(Input {
                plan: plan.clone(),
                leaves,
                columns: columns.clone(),
                rows: estimate.rows,
            });
            return Some(columns);
        };
        let left = self.add(&join.left)?;
        let right = self.add(&join.right)?;
        for key in &join.on {
            self.keys.push((left[column(&key.0)?], right[column(&key.1)?]));
        }
        self.filters.extend(join.filter.map(|filter| {
            let id =
                |it: &ColumnIndex| if it.side == JoinSide::Left { left[it.index] } else { right[it.index] };
            Filter {
                condition: filter.expression().clone(),
                columns: filter.column_indices().iter().map(id).collect(),
                leaves: first_leaf..self.inputs.len(),
            }
        }));
        Some([left, right].concat())
    }

    /// Returns a plan with the same rows and columns as the tree. `rewrite` is applied to each leaf.
    pub fn order(mut self, algorithms: Algorithms, rewrite: impl Fn(Plan) -> Result<Plan>) -> Result<Plan> {
        for input in &mut self.inputs {
            input.plan = rewrite(input.plan.clone())?;
        }
        while let Some((first, second, rows)) = self.smallest_join() {
            let right = self.inputs.remove(second);
            let left = self.inputs.remove(first);
            let joined = self.join(left, right, rows, algorithms)?;
            self.inputs.insert(first, joined);
        }
        let [all] = &self.inputs[..] else { return Err(internal_datafusion_err!("joins without keys")) };
        let names = self.schema.fields().iter().map(|field| field.name().clone());
        let columns = self.output.iter().zip(names).map(|(id, name)| Ok((all.column(*id)?, name)));
        Ok(Arc::new(ProjectionExec::try_new(columns.collect::<Result<Vec<_>>>()?, all.plan.clone())?))
    }

    /// Returns the keys that connect two inputs, each with the column of `left` first.
    fn keys_between(&self, left: &Input, right: &Input) -> Vec<(ColumnId, ColumnId)> {
        let both_ways = self.keys.iter().flat_map(|&(one, other)| [(one, other), (other, one)]);
        both_ways.filter(|(one, other)| left.columns.contains(one) && right.columns.contains(other)).collect()
    }

    /// Returns the positions of the next two inputs to join, in ascending order, and the rows of their join.
    fn smallest_join(&self) -> Option<(usize, usize, f64)> {
        let pairs = (0..self.inputs.len()).flat_map(|second| (0..second).map(move |first| (first, second)));
        let joins = pairs.filter_map(|(first, second)| {
            let [left, right] = [first, second].map(|at| &self.inputs[at]);
            let keys = self.keys_between(left, right).into_iter();
            let keys = Vec::from_iter(keys.map(|(one, other)| (self.domains[one], self.domains[other])));
            (!keys.is_empty()).then(|| (first, second, left.rows * right.rows * join_selectivity(&keys)))
        });
        joins.min_by(|one, other| one.2.total_cmp(&other.2))
    }

    /// Joins two inputs, applies the filters that have waited for them, and drops the columns that are done.
    fn join(&mut self, left: Input, right: Input, rows: f64, algorithms: Algorithms) -> Result<Input> {
        let keys = self.keys_between(&left, &right);
        self.keys.retain(|&(one, other)| !keys.contains(&(one, other)) && !keys.contains(&(other, one)));
        let on = keys.into_iter().map(|(one, other)| Ok((left.column(one)?, right.column(other)?)));
        let join = EquiJoin {
            on: on.collect::<Result<_>>()?,
            left: left.plan,
            right: right.plan,
            filter: None,
            join_type: JoinType::Inner,
            null_equality: NullEquality::NullEqualsNothing,
        };
        let mut joined = Input {
            plan: join.plan(algorithms, left.rows, right.rows)?,
            leaves: &left.leaves | &right.leaves,
            columns: [left.columns, right.columns].concat(),
            rows: rows.max(1.0),
        };
        let leaves = joined.leaves.clone();
        let is_due = |filter: &mut Filter| filter.leaves.clone().all(|leaf| leaves.contains(&leaf));
        for filter in self.filters.extract_if(.., is_due) {
            joined.filter(&filter, &self.domains)?;
        }
        joined.keep(|id| self.is_needed(id))
    }

    fn is_needed(&self, id: ColumnId) -> bool {
        self.output.contains(&id)
            || self.keys.iter().any(|key| key.0 == id || key.1 == id)
            || self.filters.iter().any(|filter| filter.columns.contains(&id))
    }
}

fn inner_join(plan: &Plan) -> Option<EquiJoin> {
    EquiJoin::of(plan).filter(|join| {
        join.join_type == JoinType::Inner
            && join.null_equality == NullEquality::NullEqualsNothing
            && join.on.iter().all(|key| column(&key.0).and(column(&key.1)).is_some())
    })
}

impl Input {
    fn column(&self, id: ColumnId) -> Result<PhysicalExprRef> {
        let at = self.columns.iter().position(|it| *it == id);
        let at = at.ok_or_else(|| internal_datafusion_err!("a join has lost a column"))?;
        Ok(Arc::new(Column::new(self.plan.schema().field(at).name(), at)))
    }

    fn filter(&mut self, filter: &Filter, domains: &[Domain]) -> Result<()> {
        let condition = filter.condition.clone().transform_up(|part| match column(&part) {
            Some(at) => self.column(filter.columns[at]).map(Transformed::yes),
            None => Ok(Transformed::no(part)),
        });
        let domains = Vec::from_iter(filter.columns.iter().map(|id| domains[*id]));
        self.rows = (self.rows * selectivity(&filter.condition, &domains)).max(1.0);
        self.plan = Arc::new(FilterExec::try_new(condition?.data, self.plan.clone())?);
        Ok(())
    }

    fn keep(self, is_needed: impl Fn(ColumnId) -> bool) -> Result<Self> {
        let schema = self.plan.schema();
        let kept = self.columns.iter().zip(schema.fields()).filter(|(id, _)| is_needed(**id));
        let expressions = kept.clone().map(|(id, field)| Ok((self.column(*id)?, field.name().clone())));
        let plan = ProjectionExec::try_new(expressions.collect::<Result<Vec<_>>>()?, self.plan.clone())?;
        Ok(Input { plan: Arc::new(plan), columns: kept.map(|(id, _)| *id).collect(), ..self })
    }
}
