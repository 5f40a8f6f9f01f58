//! Detects changes of authentication, users, roles and limits at the source, which no watch reports.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use etcd_client_core::Client;
use etcd_client_core::error::Error as CallError;
use etcd_migration::load_limits;
use etcd_proto::authpb::{Permission, Role, User};
use etcd_proto::etcdserverpb as pb;
use etcd_storage::{Storage, Table};
use tonic::Code;

use crate::Error;
use crate::source::{REQUEST_TIMEOUT, Source};

/// The auth revision of a state whose users and roles were never changed.
const FIRST_REVISION: u64 = 1;

/// What a snapshot has of authentication.
#[derive(Debug)]
pub(crate) struct AuthState {
    is_enabled: bool,
    revision: u64,
    users: BTreeMap<String, Vec<String>>,
    roles: BTreeMap<String, Vec<Permission>>,
    /// `None` unless they are replicated.
    limits: Option<pb::TenantLimits>,
}

/// How the source differs from a snapshot.
pub(crate) enum AuthChange {
    /// Authentication was enabled or disabled. Enabling it does not raise the auth revision.
    Switched,
    UsersOrRoles,
    Limits,
}

impl AuthState {
    pub(crate) fn load(storage: &Storage) -> Result<AuthState, Error> {
        let revision = storage.get(Table::Auth, b"authRevision")?;
        let revision = revision.and_then(|it| Some(u64::from_be_bytes(*it.first_chunk()?)));
        Ok(AuthState {
            is_enabled: storage.get(Table::Auth, b"authEnabled")?.is_some_and(|it| it[..] == [1]),
            revision: revision.unwrap_or(FIRST_REVISION),
            users: by_name(storage, Table::AuthUsers, |user: User| user.roles)?,
            roles: by_name(storage, Table::AuthRoles, |role: Role| role.key_permission)?,
            limits: load_limits(storage).ok().filter(|limits| limits.is_replicated),
        })
    }

    pub(crate) async fn compare(&self, source: &Source) -> Result<Option<AuthChange>, Error> {
        let status = source.at_one_member(REQUEST_TIMEOUT, async |it| status(&it.client).await);
        let is_same = match status.await? {
            (is_enabled, _) if is_enabled != self.is_enabled => {
                return Ok(Some(AuthChange::Switched));
            }
            (_, Some(revision)) => revision == self.revision,
            (_, None) => self.has_same_grants(source).await?,
        };
        if !is_same {
            return Ok(Some(AuthChange::UsersOrRoles));
        }
        let has_same = source
            .at_one_member(REQUEST_TIMEOUT, async |it| self.has_same_limits(&it.client).await);
        Ok((!has_same.await?).then_some(AuthChange::Limits))
    }

    async fn has_same_limits(&self, client: &Client) -> Result<bool, CallError> {
        match client.call(pb::TenantListRequest { limits_only: true }).await {
            Ok(list) => Ok(list.limits.filter(|it| it.is_replicated) == self.limits),
            // etcd has no limits, and a member shows none to a caller without the certificate that clients need.
            Err(error)
                if matches!(error.code(), Some(Code::Unimplemented | Code::PermissionDenied)) =>
            {
                Ok(true)
            }
            Err(error) => Err(error),
        }
    }

    /// etcd 3.4 reports no auth revision. This sees every change but that of a password.
    async fn has_same_grants(&self, source: &Source) -> Result<bool, Error> {
        let users = source.call(pb::AuthUserListRequest {}).await?.users;
        let roles = source.call(pb::AuthRoleListRequest {}).await?.roles;
        let mut is_same = users.iter().eq(self.users.keys()) && roles.iter().eq(self.roles.keys());
        for (name, roles) in &self.users {
            let user = source.call(pb::AuthUserGetRequest { name: name.clone() });
            is_same = is_same && user.await?.roles == *roles;
        }
        // The role root may do everything, whatever it lists.
        for (name, permissions) in self.roles.iter().filter(|(name, _)| *name != "root") {
            let role = source.call(pb::AuthRoleGetRequest { role: name.clone() });
            is_same = is_same && role.await?.perm == *permissions;
        }
        Ok(is_same)
    }
}

/// Whether authentication is enabled, and the auth revision if the source reports it.
async fn status(client: &Client) -> Result<(bool, Option<u64>), CallError> {
    match client.call(pb::AuthStatusRequest {}).await {
        Ok(status) => Ok((status.enabled, Some(status.auth_revision))),
        Err(error) if error.code() == Some(Code::Unimplemented) => {
            match client.call(pb::AuthenticateRequest::default()).await {
                Err(error) if error.code() == Some(Code::FailedPrecondition) => Ok((false, None)),
                Err(error) if error.code() != Some(Code::InvalidArgument) => Err(error),
                _ => Ok((true, None)),
            }
        }
        Err(error) => Err(error),
    }
}

fn by_name<M: prost::Message + Default, T>(
    storage: &Storage,
    table: Table,
    part: fn(M) -> T,
) -> Result<BTreeMap<String, T>, Error> {
    let mut rows = BTreeMap::new();
    storage.scan(table, &[]..&[], |name, record| {
        let name = String::from_utf8_lossy(name).into_owned();
        rows.insert(name, part(M::decode(record).unwrap_or_default()));
        ControlFlow::Continue(())
    })?;
    Ok(rows)
}
