//! Serves the calls about ACLs, quotas and SCRAM credentials. All need the role `root`.
//!
//! Changes also need authentication to be on. Otherwise any client of a Kafka port could set the passwords
//! and rights that hold later, even where etcd's port demands a certificate.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_kv::{Auth, AuthChange, Error};

use super::Call;
use crate::code::{Code, Refusal, report};
use crate::messages::{
    alter_client_quotas, alter_user_scram_credentials, create_acls, delete_acls, describe_acls,
    describe_client_quotas, describe_user_scram_credentials,
};
use crate::rights::Rights;
use crate::security::{Plan, acls, credentials, invalid, quotas};

/// The maximum number of items in a request, and of the changes that it makes.
const MAX_ITEMS: usize = 1_000;

/// How often a plan is made if users, roles or applications change before it is applied.
const MAX_ATTEMPTS: usize = 5;

fn timed_out(why: &str) -> Refusal {
    Refusal::new(Code::REQUEST_TIMED_OUT, why)
}

fn split<T: Default>(result: Result<T, Refusal>) -> (T, Code, Option<String>) {
    match result {
        Ok(value) => (value, Code::NONE, None),
        Err(Refusal { code, message }) => (T::default(), code, Some(message)),
    }
}

impl Call<'_> {
    /// Returns the current users and rights, if the caller administers them.
    async fn administered(&self, needs_authentication: bool) -> Result<Arc<Auth>, Refusal> {
        let check = |rights: &Rights| match rights.auth().filter(|_| rights.is_root()) {
            Some(auth) if auth.is_enabled() || !needs_authentication => Ok(Arc::clone(auth)),
            Some(_) => {
                Err(Refusal::new(Code::SECURITY_DISABLED, "authentication is off: see `quorate auth enable`"))
            }
            None => Err(Refusal::new(Code::CLUSTER_AUTHORIZATION_FAILED, "the call needs the role root")),
        };
        check(&self.rights)?;
        if !self.service.users.confirm_read().await {
            return Err(timed_out("no majority of the members answers"));
        }
        check(&self.connection.rights())
    }

    /// Applies the plan that `decide` makes for a request of `items` items. Returns a result for each.
    async fn change_security<T: Clone>(
        &self,
        items: usize,
        decide: impl Fn(&Auth, &mut Plan) -> Vec<Result<T, Refusal>>,
    ) -> Vec<Result<T, Refusal>> {
        let attempts = async {
            self.administered(true).await?;
            if !self.service.users.can_change() {
                return Err(invalid(
                    "the call needs level 7, which the cluster reaches once all members run release 0.5",
                ));
            }
            let too_many = || invalid("a request can have at most 1,000 items, and make as many changes");
            if items > MAX_ITEMS {
                return Err(too_many());
            }
            let _turn = self.service.security_changes.lock().await;
            for _ in 0..MAX_ATTEMPTS {
                let auth = self.administered(true).await?;
                let mut plan = Plan::default();
                let results = decide(&auth, &mut plan);
                if plan.events.len() > MAX_ITEMS {
                    return Err(too_many());
                }
                if self.apply_plan(plan, auth.revision()).await? {
                    return Ok(results);
                }
            }
            Err(timed_out("users, roles or applications keep changing"))
        };
        attempts.await.unwrap_or_else(|refusal| vec![Err(refusal); items])
    }

    /// Returns false, and changes nothing, if the plan is outdated. It was made at `revision`.
    async fn apply_plan(&self, plan: Plan, revision: u64) -> Result<bool, Refusal> {
        let Plan { users, applications, events } = plan;
        let record = |code| events.iter().for_each(|(action, detail)| self.record(action, detail, code));
        let batch = (!users.is_empty()).then_some(AuthChange::Batch { revision, changes: users });
        let applications = applications.into_iter().map(AuthChange::Application);
        for (done, change) in batch.into_iter().chain(applications).enumerate() {
            let refusal = match self.service.users.change(change).await {
                Some(Ok(())) => continue,
                Some(Err(Error::AuthRevisionOld)) if done == 0 => return Ok(false),
                Some(Err(error)) if done == 0 => return Err(invalid(error.to_string())),
                Some(Err(Error::AuthRevisionOld)) => {
                    timed_out("an application has changed, so only a part of the request was applied")
                }
                Some(Err(error)) => invalid(format!("only a part of the request was applied: {error}")),
                None => timed_out("it is unknown whether the change was made"),
            };
            record(Code::REQUEST_TIMED_OUT);
            return Err(refusal);
        }
        record(Code::NONE);
        Ok(true)
    }

    pub(super) async fn describe_acls(&self, request: describe_acls::Request) -> describe_acls::Response {
        let auth = self.administered(true).await;
        let (resources, error, message) = split(auth.and_then(|auth| acls::describe(&auth, &request)));
        describe_acls::Response { throttle_ms: 0, error, message, resources }
    }

    pub(super) async fn create_acls(&self, request: create_acls::Request) -> create_acls::Response {
        use create_acls::{Response, ResponseResult};
        let decide = |auth: &Auth, plan: &mut Plan| acls::create(auth, &request.creations, plan);
        let results = self.change_security(request.creations.len(), decide).await.into_iter().map(report);
        Response {
            throttle_ms: 0,
            results: results.map(|(error, message)| ResponseResult { error, message }).collect(),
        }
    }

    pub(super) async fn delete_acls(&self, request: delete_acls::Request) -> delete_acls::Response {
        use delete_acls::{Response, ResponseResult};
        let decide = |auth: &Auth, plan: &mut Plan| acls::delete(auth, &request.filters, plan);
        let results = self.change_security(request.filters.len(), decide).await.into_iter().map(split);
        let results = results.map(|(acls, error, message)| {
            // Some clients ignore the errors of single ACLs, so the filter repeats the first one.
            let (error, message) = match acls.iter().find(|it| it.error != Code::NONE) {
                Some(refused) => (refused.error, refused.message.clone()),
                None => (error, message),
            };
            ResponseResult { error, message, acls }
        });
        Response { throttle_ms: 0, results: results.collect() }
    }

    pub(super) async fn describe_client_quotas(
        &self,
        request: describe_client_quotas::Request,
    ) -> describe_client_quotas::Response {
        let auth = self.administered(false).await;
        let (entries, error, message) =
            split(auth.and_then(|auth| quotas::describe(&auth, &request)).map(Some));
        describe_client_quotas::Response { throttle_ms: 0, error, message, entries }
    }

    pub(super) async fn alter_client_quotas(
        &self,
        request: alter_client_quotas::Request,
    ) -> alter_client_quotas::Response {
        use alter_client_quotas::{Response, ResponseEntry};
        let decide = |auth: &Auth, plan: &mut Plan| match request.validate_only {
            true => quotas::alter(auth, &request.entries, &mut Plan::default()),
            false => quotas::alter(auth, &request.entries, plan),
        };
        let results = self.change_security(request.entries.len(), decide).await.into_iter().map(report);
        let entries = results.zip(request.entries).map(|((error, message), it)| ResponseEntry {
            error,
            message,
            entity: it.entity,
        });
        Response { throttle_ms: 0, entries: entries.collect() }
    }

    pub(super) async fn describe_user_scram_credentials(
        &self,
        request: describe_user_scram_credentials::Request,
    ) -> describe_user_scram_credentials::Response {
        let asked = request.users.unwrap_or_default();
        let auth = self.administered(false).await;
        let (results, error, message) = split(auth.map(|auth| credentials::describe(&auth, &asked)));
        describe_user_scram_credentials::Response { throttle_ms: 0, error, message, results }
    }

    pub(super) async fn alter_user_scram_credentials(
        &self,
        request: alter_user_scram_credentials::Request,
    ) -> alter_user_scram_credentials::Response {
        use alter_user_scram_credentials::{Response, ResponseResult};
        let mut users = BTreeSet::from_iter(request.deletions.iter().map(|it| it.name.clone()));
        users.extend(request.upsertions.iter().map(|it| it.name.clone()));
        let decide = |auth: &Auth, plan: &mut Plan| credentials::alter(auth, &request, plan);
        let results = self.change_security(users.len(), decide).await.into_iter().map(report);
        let results =
            results.zip(users).map(|((error, message), user)| ResponseResult { user, error, message });
        Response { throttle_ms: 0, results: results.collect() }
    }
}
