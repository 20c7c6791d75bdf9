//! Actions: the methods that run a dataset's steps and return a result to the program.

use std::sync::Arc;

use datafusion::dataframe::DataFrame;
use datafusion::error::DataFusionError;

use crate::dataset::Dataset;
use crate::encode::records;
use crate::error::Error;
use crate::job::Job;
use crate::node::Node;
use crate::row::Row;
use crate::source::table::DatasetTable;
use crate::step::Step;

impl<T: Row> Dataset<T> {
    /// Returns all records, in the order of the partitions. They must fit into memory.
    pub fn collect(&self) -> Result<Vec<T>, Error> {
        Ok(records(self.engine.collect(self.node())?.into_iter().flatten())?)
    }

    /// Returns all records, one list for each partition.
    pub fn collect_partitions(&self) -> Result<Vec<Vec<T>>, Error> {
        self.engine.collect(self.node())?.into_iter().map(|part| Ok(records(part)?)).collect()
    }

    /// Returns the first `count` records. Stops reading when it has them.
    pub fn take(&self, count: usize) -> Result<Vec<T>, Error> {
        let mut records = records(self.engine.take(&self.node(), count)?)?;
        records.truncate(count);
        Ok(records)
    }

    /// Returns DataFusion's physical plan as text. The operator that runs last is at the top.
    pub fn explain(&self) -> Result<String, Error> {
        self.engine.explain(self.node())
    }

    /// Returns the dataset as a DataFusion table with these column names. A tuple is flattened: it has the
    /// columns of all its elements.
    ///
    /// # Errors
    /// Fails if the number of column names differs from the number of columns in a record.
    pub fn to_table(&self, names: &[&str]) -> Result<DataFrame, Error> {
        Ok(self.engine.session.read_table(Arc::new(self.provider(names)?))?)
    }

    /// Lets [`sql`](crate::Context::sql) read the dataset under this name, replacing any table of that name.
    ///
    /// # Errors
    /// Fails if the number of column names differs from the number of columns in a record.
    pub fn register(&self, name: &str, columns: &[&str]) -> Result<(), Error> {
        self.engine.register(name, Arc::new(self.provider(columns)?))
    }

    fn provider(&self, names: &[&str]) -> Result<DatasetTable, DataFusionError> {
        DatasetTable::new(self.node(), T::types(), names)
    }
}

impl<T: 'static> Dataset<T> {
    /// Describes how the dataset is made: the steps of each stage, with their locations in the program.
    pub fn lineage(&self) -> String {
        // This stage is never run; it only carries the steps. It belongs to a throwaway `Job`, because
        // printing the lineage must not change the numbers of the real job's stages.
        let stage = Job::default().stage(self.steps.clone(), <()>::schema(), Arc::new(|_, _, _| Ok(())));
        Arc::new(Node::Stage { stage, inputs: self.inputs.clone(), side: None }).lineage()
    }

    #[track_caller]
    pub fn count(&self) -> Result<u64, Error> {
        let produce = self.produce.clone();
        let counted = self.stage::<u64>(Some(Step::here("count")), move |task, inputs, out| {
            let mut count = 0;
            produce(task, inputs, &mut |_| {
                count += 1;
                Ok(())
            })?;
            out.push(&count)
        });
        Ok(records::<u64>(self.engine.collect(counted)?.into_iter().flatten())?.iter().sum())
    }

    /// Folds each partition with `add`, beginning with `zero`. Then combines the partitions' results with
    /// `merge`, in order.
    #[track_caller]
    pub fn fold<A: Row + Clone + Sync>(
        &self,
        zero: A,
        add: impl Fn(A, T) -> A + Send + Sync + 'static,
        merge: impl Fn(A, A) -> A,
    ) -> Result<A, Error> {
        let (step, produce, start) = (Step::here("fold"), self.produce.clone(), zero.clone());
        let folded = self.stage::<A>(Some(step), move |task, inputs, out| {
            let mut total = start.clone();
            produce(task, inputs, &mut |record| {
                total = step.call(|| add(std::mem::take(&mut total), record));
                Ok(())
            })?;
            out.push(&total)
        });
        Ok(records(self.engine.collect(folded)?.into_iter().flatten())?.into_iter().fold(zero, merge))
    }

    /// Calls `f` with each record, inside the tasks, so on a cluster `f` runs on the executors. If a task is
    /// retried, `f` sees its records again.
    #[track_caller]
    pub fn foreach(&self, f: impl Fn(T) + Send + Sync + 'static) -> Result<(), Error> {
        let (step, produce) = (Step::here("foreach"), self.produce.clone());
        let called = self.stage::<()>(Some(step), move |task, inputs, _| {
            produce(task, inputs, &mut |record| {
                step.call(|| f(record));
                Ok(())
            })
        });
        self.engine.collect(called).map(drop)
    }
}

impl<T: Row> Dataset<T> {
    /// Combines all records into one, if there are any.
    #[track_caller]
    pub fn reduce(&self, f: impl Fn(T, T) -> T + Clone + Send + Sync + 'static) -> Result<Option<T>, Error> {
        let (step, produce, combine) = (Step::here("reduce"), self.produce.clone(), f.clone());
        let reduced = self.stage::<T>(Some(step), move |task, inputs, out| {
            let mut total = None;
            produce(task, inputs, &mut |record| {
                total = Some(match total.take() {
                    Some(total) => step.call(|| combine(total, record)),
                    None => record,
                });
                Ok(())
            })?;
            total.iter().try_for_each(|total| out.push(total))
        });
        Ok(records(self.engine.collect(reduced)?.into_iter().flatten())?.into_iter().reduce(f))
    }
}
