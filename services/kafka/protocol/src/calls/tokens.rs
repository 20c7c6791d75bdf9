//! The calls about delegation tokens, which the cluster does not issue. They are answered as by a broker of
//! Kafka that has no secret key for tokens.

use super::Call;
use crate::code::Code;
use crate::messages::{
    create_delegation_token, describe_delegation_token, expire_delegation_token, renew_delegation_token,
};

const DISABLED: Code = Code::DELEGATION_TOKEN_AUTH_DISABLED;

impl Call<'_> {
    pub(super) async fn create_delegation_token(
        &self,
        _: create_delegation_token::Request,
    ) -> create_delegation_token::Response {
        create_delegation_token::Response { error: DISABLED, ..Default::default() }
    }

    pub(super) async fn renew_delegation_token(
        &self,
        _: renew_delegation_token::Request,
    ) -> renew_delegation_token::Response {
        renew_delegation_token::Response { error: DISABLED, ..Default::default() }
    }

    pub(super) async fn expire_delegation_token(
        &self,
        _: expire_delegation_token::Request,
    ) -> expire_delegation_token::Response {
        expire_delegation_token::Response { error: DISABLED, ..Default::default() }
    }

    pub(super) async fn describe_delegation_token(
        &self,
        _: describe_delegation_token::Request,
    ) -> describe_delegation_token::Response {
        describe_delegation_token::Response { error: DISABLED, ..Default::default() }
    }
}
