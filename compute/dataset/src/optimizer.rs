//! The rules for joins that DataFusion's optimizer lacks, and guards against those that give wrong rows.
//!
//! | module | what |
//! |---|---|
//! | `semi_join` | moves `x IN (SELECT …)` below the inner joins |
//! | `estimate` | how many rows a plan yields |
//! | `reduce_groups` | leaves out the groups of a subquery that its join cannot match |
//! | `join_order` | the order of inner joins |
//! | `equi_join` | the algorithm of one join, and the side that it holds in memory |
//! | `fence`, `cross_join`, `join_keys` | the guards |

mod cross_join;
mod equi_join;
mod estimate;
pub mod fence;
mod join_keys;
mod join_order;
mod reduce_groups;
mod semi_join;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::optimizer::{Optimizer, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::replace_children_if_necessary;

use self::cross_join::GuardedCrossJoinElimination;
use self::equi_join::{Algorithms, EquiJoin};
use self::estimate::estimate;
use self::fence::fence_join;
use self::join_keys::GuardedKeyExtraction;
use self::join_order::JoinGraph;
use self::reduce_groups::reduce_groups;
use self::semi_join::PushDownSemiJoin;
use crate::error::Error;
use crate::plan::Plan;

/// Adds the rules to a session.
pub fn install(state: SessionStateBuilder, joins: Arc<PlanJoins>) -> SessionStateBuilder {
    let mut logical = Optimizer::new().rules;
    let guards: [Arc<dyn OptimizerRule + Send + Sync>; 2] =
        [Arc::new(GuardedCrossJoinElimination), Arc::new(GuardedKeyExtraction)];
    for rule in &mut logical {
        if let Some(guard) = guards.iter().find(|guard| guard.name() == rule.name()) {
            *rule = Arc::clone(guard);
        }
    }
    logical.push(Arc::new(PushDownSemiJoin));
    let mut physical = PhysicalOptimizer::new().rules;
    // These confuse columns of one name. The logical plan has pushed its filters as far as our scans take
    // them.
    physical.retain(|rule| !rule.name().starts_with("FilterPushdown"));
    // From that rule on, a plan has the shuffles and sorts that its joins need.
    let at = physical.iter().take_while(|rule| rule.name() != EnsureRequirements::new().name()).count();
    physical.insert(at, joins);
    state.with_optimizer_rules(logical).with_physical_optimizer_rules(physical)
}

/// Orders the joins of a physical plan, and chooses their algorithms.
#[derive(Debug)]
pub struct PlanJoins {
    is_on_cluster: bool,
    /// The number of running actions whose hash joins have exceeded the memory limit.
    short_of_memory: AtomicUsize,
}

/// While it exists, joins are planned as sort-merge joins, which spill to disk.
pub struct WithoutHashJoins<'a>(&'a PlanJoins);

impl Drop for WithoutHashJoins<'_> {
    fn drop(&mut self) {
        self.0.short_of_memory.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns true if a hash join has exceeded the memory limit. From a cluster, only the error's text arrives.
pub fn is_hash_join_too_large(error: &Error) -> bool {
    matches!(error, Error::Memory(cause) | Error::Engine(cause) if cause.contains("for HashJoinInput"))
}

impl PlanJoins {
    pub fn new(is_on_cluster: bool) -> Self {
        PlanJoins { is_on_cluster, short_of_memory: AtomicUsize::new(0) }
    }

    pub fn without_hash_joins(&self) -> WithoutHashJoins<'_> {
        self.short_of_memory.fetch_add(1, Ordering::Relaxed);
        WithoutHashJoins(self)
    }
}

impl PhysicalOptimizerRule for PlanJoins {
    fn name(&self) -> &str {
        "plan_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let algorithms = match () {
            () if self.short_of_memory.load(Ordering::Relaxed) > 0 => Algorithms::SortMerge,
            () if self.is_on_cluster => Algorithms::BroadcastOrSortMerge,
            () if config.optimizer.prefer_hash_join => {
                Algorithms::Hash { partitions: config.execution.target_partitions }
            }
            () => Algorithms::SortMerge,
        };
        let reorders = config.optimizer.join_reordering;
        let plan = if reorders { plan.transform_up(reduce_groups)?.data } else { plan };
        Ok(Pass { algorithms, reorders }.rewrite(plan)?.transform_up(fence_join)?.data)
    }
}

struct Pass {
    algorithms: Algorithms,
    reorders: bool,
}

impl Pass {
    fn rewrite(&self, plan: Plan) -> Result<Plan> {
        if self.reorders
            && let Some(graph) = JoinGraph::of(&plan)
        {
            return graph.order(self.algorithms, |input| self.rewrite(input));
        }
        let inputs = plan.children().into_iter().map(|input| self.rewrite(input.clone()));
        let plan = replace_children_if_necessary(plan.clone(), inputs.collect::<Result<_>>()?)?;
        let Some(join) = EquiJoin::of(&plan) else { return Ok(plan) };
        match estimate(&join.left).zip(estimate(&join.right)) {
            Some((left, right)) if self.reorders => join.plan(self.algorithms, left.rows, right.rows),
            _ if matches!(self.algorithms, Algorithms::Hash { .. }) => Ok(plan),
            _ => join.sort_merge(),
        }
    }
}
