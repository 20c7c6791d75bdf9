//! The executor's gRPC service, which only lets the scheduler cancel tasks. Ballista's other calls are
//! refused, because the executor polls the scheduler for work and gets its tasks in the replies.

use std::sync::Arc;

use async_trait::async_trait;
use ballista_core::serde::protobuf::executor_grpc_server::ExecutorGrpc;
use ballista_core::serde::protobuf::{
    CancelTasksParams, CancelTasksResult, LaunchMultiTaskParams, LaunchMultiTaskResult, LaunchTaskParams,
    LaunchTaskResult, RemoveJobDataParams, RemoveJobDataResult, StopExecutorParams, StopExecutorResult,
};
use ballista_executor::executor::Executor;
use tonic::{Request, Response, Status};

pub struct ExecutorService(pub Arc<Executor>);

fn not_taken<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("this executor asks for its work"))
}

#[async_trait]
impl ExecutorGrpc for ExecutorService {
    async fn cancel_tasks(
        &self,
        request: Request<CancelTasksParams>,
    ) -> Result<Response<CancelTasksResult>, Status> {
        for task in request.into_inner().task_infos {
            // A task that has ended meanwhile is not an error.
            let _ =
                self.0.cancel_task(task.job_id.into(), task.stage_id as usize, task.task_id as usize).await;
        }
        Ok(Response::new(CancelTasksResult { cancelled: true }))
    }

    async fn launch_task(&self, _: Request<LaunchTaskParams>) -> Result<Response<LaunchTaskResult>, Status> {
        not_taken()
    }

    async fn launch_multi_task(
        &self,
        _: Request<LaunchMultiTaskParams>,
    ) -> Result<Response<LaunchMultiTaskResult>, Status> {
        not_taken()
    }

    async fn stop_executor(
        &self,
        _: Request<StopExecutorParams>,
    ) -> Result<Response<StopExecutorResult>, Status> {
        not_taken()
    }

    async fn remove_job_data(
        &self,
        _: Request<RemoveJobDataParams>,
    ) -> Result<Response<RemoveJobDataResult>, Status> {
        not_taken()
    }
}
