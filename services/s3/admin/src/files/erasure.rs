//! The gRPC service `Erasure`, and the part of the object store's status that concerns erasure coding.

use std::collections::BTreeMap;

use quorate_admin::{Caller, Service, propose};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_api::rpc::RpcResult;
use quorate_files::{CodingReport, CodingTotals, Error, ObjectStore};
use quorate_kv::{Code, Command, Directory, DirectoryChange, ErasureChange, Members, Misfit};
use quorate_node::Cluster;
use tonic::{Request, Response, Status, async_trait};

use super::status::{ProgressStream, with_progress};
use super::{in_object_store, object_store};

/// A member pauses after each page of up to 32 MiB. A lower rate would hold up a page for hours.
const MIN_RATE_BYTES: u64 = 100_000;

pub struct ErasureAdmin(pub Service);

fn command(change: ErasureChange) -> Command {
    Command::Keyspace(DirectoryChange::Erasure(change))
}

async fn check_level(caller: &Caller<'_>) -> Result<(), Status> {
    match caller.cluster().wait_for_level(&command(ErasureChange::Code(None))).await {
        true => Ok(()),
        false => Err(ApiError::NeedsLevel7.into()),
    }
}

/// Returns why the cluster cannot take a code now, and what can be done.
fn refusal(directory: &Directory, members: &[u64], code: Code) -> Option<String> {
    if let Err(misfit) = directory.check_code(code, members) {
        let remedy = match directory.best_code(members) {
            Some(best) => format!("the code {best} fits"),
            None if matches!(misfit, Misfit::Replicas(_)) => "no code fits that many replicas".into(),
            None => "no code fits this cluster".into(),
        };
        return Some(format!("{}; {remedy}", misfit.explain(code)));
    }
    let is_busy = !directory.erasure().can_change_to(Some(code));
    is_busy.then(|| "the data still has two other codes: wait until `quorate files erasure` shows one".into())
}

#[async_trait]
impl pb::erasure_server::Erasure for ErasureAdmin {
    async fn erasure_set(
        &self,
        request: Request<pb::ErasureSetRequest>,
    ) -> RpcResult<pb::ErasureSetResponse> {
        let (caller, pb::ErasureSetRequest { code }) = self.0.admit(request)?;
        let code = (!code.is_empty()).then(|| code.parse::<Code>()).transpose();
        let code = code.map_err(|why| Status::invalid_argument(format!("quorate: {why}")))?;
        check_level(&caller).await?;
        caller.confirm_read().await?;
        let cluster = caller.cluster();
        let check = || {
            let members = Vec::from_iter(cluster.members().full_members());
            let why = code.and_then(|code| refusal(&cluster.directory(), &members, code));
            why.map_or(Ok(()), |why| Err(Status::failed_precondition(format!("quorate: {why}"))))
        };
        check()?;
        // If another change has overtaken this one, the directory's own refusal would not name the cause.
        propose(cluster, command(ErasureChange::Code(code)))
            .await
            .or_else(|error| check().and(Err(error)))?;
        // The leader adds the volumes soon, so a failure here is not an error.
        in_object_store(&caller, |store| async move { _ = store.files.volumes().add_coded_volumes().await })
            .await?;
        Ok(Response::new(pb::ErasureSetResponse {}))
    }

    async fn erasure_limit(
        &self,
        request: Request<pb::ErasureLimitRequest>,
    ) -> RpcResult<pb::ErasureLimitResponse> {
        let (caller, pb::ErasureLimitRequest { rate_bytes }) = self.0.admit(request)?;
        if (1..MIN_RATE_BYTES).contains(&rate_bytes) {
            return Err(Status::invalid_argument("quorate: the rate must be at least 100 kB a second"));
        }
        propose(caller.cluster(), command(ErasureChange::Rate(rate_bytes))).await?;
        Ok(Response::new(pb::ErasureLimitResponse {}))
    }

    type ErasureConvertStream = ProgressStream;

    async fn erasure_convert(
        &self,
        request: Request<pb::ErasureConvertRequest>,
    ) -> RpcResult<ProgressStream> {
        let (caller, pb::ErasureConvertRequest {}) = self.0.admit_stream(request)?;
        check_level(&caller).await?;
        let store = object_store(&caller)?;
        let volumes = store.files.volumes().clone();
        let convert = async move {
            volumes.host().confirm_directory().await?;
            volumes.add_coded_volumes().await?;
            volumes.convert_everywhere().await;
            // Members have counted the pieces of unfinished conversions as missing.
            volumes.repair_all().await;
            Ok(())
        };
        Ok(Response::new(with_progress(caller.cluster(), &store, convert)))
    }

    type ErasureScrubStream = ProgressStream;

    async fn erasure_scrub(&self, request: Request<pb::ErasureScrubRequest>) -> RpcResult<ProgressStream> {
        let (caller, pb::ErasureScrubRequest {}) = self.0.admit_stream(request)?;
        check_level(&caller).await?;
        let store = object_store(&caller)?;
        let volumes = store.files.volumes().clone();
        let scrub = async move {
            volumes.scrub_all_deeply().await;
            // Without a majority, no member can tell which blocks it lacks.
            volumes.host().confirm_directory().await.map_err(Error::from)
        };
        Ok(Response::new(with_progress(caller.cluster(), &store, scrub)))
    }
}

/// Returns the state of erasure coding, or `None` if the cluster has never had a code or a rate.
pub(super) async fn status(
    cluster: &Cluster,
    files: &ObjectStore,
    limit_ms: Option<u64>,
) -> Option<pb::ErasureStatus> {
    if *cluster.directory().erasure() == Default::default() {
        return None;
    }
    let reports = files.volumes().coding_reports(limit_ms).await;
    Some(describe(&cluster.directory(), &cluster.members(), reports))
}

fn describe(
    directory: &Directory,
    members: &Members,
    reports: BTreeMap<u64, CodingReport>,
) -> pb::ErasureStatus {
    let erasure = directory.erasure();
    let CodingTotals { coded_bytes, waiting_bytes, degraded_bytes } = CodingTotals::of(directory, &reports);
    let full_members = Vec::from_iter(members.full_members());
    let misfit = erasure.code.and_then(|code| {
        let misfit = directory.check_code(code, &full_members).err()?;
        let remedy = if matches!(misfit, Misfit::Replicas(_)) { "lower that number" } else { "add members" };
        Some(format!("{}: {remedy}, or set another code", misfit.explain(code)))
    });
    let member = |(id, report): (u64, CodingReport)| pb::ErasureMember {
        id,
        name: members.name_of(id),
        missing: report.fragments.missing.values().fold(0, |sum, count| count.saturating_add(sum)),
        converted: report.converted,
        mismatches: report.mismatches,
        replaced: report.replaced,
        obstacle: report.obstacle.unwrap_or_default(),
    };
    pb::ErasureStatus {
        code: erasure.code.map(|code| code.to_string()).unwrap_or_default(),
        earlier_codes: erasure.retired_codes().iter().map(Code::to_string).collect(),
        rate_bytes: erasure.rate_bytes(),
        coded_bytes,
        waiting_bytes,
        degraded_bytes,
        misfit: misfit.unwrap_or_default(),
        members: reports.into_iter().map(member).collect(),
    }
}
