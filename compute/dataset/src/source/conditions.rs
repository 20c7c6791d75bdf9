//! Takes apart the conditions of subqueries.

use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::type_coercion::binary::BinaryTypeCoercer;
use datafusion::logical_expr::utils::{conjunction, disjunction, split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast, lit};

pub fn is_subquery(expression: &Expr) -> bool {
    matches!(
        expression,
        Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) | Expr::ScalarSubquery(_)
    )
}

pub fn has_subquery(expression: &Expr) -> bool {
    expression.exists(|part| Ok(is_subquery(part))).unwrap_or(false)
}

pub fn is_constant_subquery(expression: &Expr) -> bool {
    matches!(expression, Expr::ScalarSubquery(it) if it.outer_ref_columns.is_empty())
}

/// Returns conditions that together equal this one. `(a AND b) OR (a AND c)` gives `a`, and `b OR c`.
pub fn conjuncts(condition: &Expr) -> Vec<Expr> {
    let factored = |part| {
        let alternatives =
            Vec::from_iter(split_binary(part, Operator::Or).into_iter().map(split_conjunction));
        let is_common = |it: &&Expr| !it.is_volatile() && alternatives.iter().all(|all| all.contains(it));
        let rests = alternatives.iter().map(|all| {
            conjunction(all.iter().copied().filter(|it| !is_common(it)).cloned()).unwrap_or(lit(true))
        });
        let rest = disjunction(rests).filter(|rest| *rest != lit(true));
        Vec::from_iter(alternatives[0].iter().copied().filter(is_common).cloned().chain(rest))
    };
    split_conjunction(condition).into_iter().flat_map(factored).collect()
}

/// Returns the inner and the outer operand, if a condition is an equality of such. The inner one has the type
/// in which they are compared, if values of its own type may be equal there, as `'7'` and `'07'` are.
pub fn equality<'a>(condition: &'a Expr, schema: &DFSchema) -> Option<(Expr, &'a Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    let (inner, outer) = [(&**left, &**right), (&**right, &**left)]
        .into_iter()
        .find(|(inner, outer)| !inner.contains_outer() && !outer.any_column_refs())?;
    let narrower_type = || {
        let own = inner.get_type(schema).ok()?;
        let other = outer.get_type(schema).ok()?;
        let (compared, _) = BinaryTypeCoercer::new(&own, &Operator::Eq, &other).get_input_types().ok()?;
        let stays_distinct = own == compared
            || own.is_string() && compared.is_string()
            || own.is_integer() && compared.is_integer();
        (!stays_distinct).then_some(compared)
    };
    Some((narrower_type().into_iter().fold(inner.clone(), cast), outer))
}
