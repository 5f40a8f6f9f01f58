//! Detects changes of authentication, users, roles and limits at the source, which no watch reports.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use etcd_migration::LIMITS_KEY;
use etcd_proto::authpb::{Permission, Role, User};
use etcd_proto::etcdserverpb as pb;
use etcd_proto::etcdserverpb::auth_client::AuthClient;
use etcd_proto::etcdserverpb::tenants_client::TenantsClient;
use etcd_storage::{Storage, Table};
use tonic::{Code, Status};

use crate::Error;
use crate::source::{Connection, REQUEST_TIMEOUT, Source};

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
            limits: storage
                .get(Table::Cluster, LIMITS_KEY)?
                .and_then(|record| prost::Message::decode(record).ok())
                .filter(|limits: &pb::TenantLimits| limits.is_replicated),
        })
    }

    pub(crate) async fn compare(&self, source: &Source) -> Result<Option<AuthChange>, Error> {
        let status = source.call(REQUEST_TIMEOUT, async |connection| status(connection).await);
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
        let has_same = source.call(REQUEST_TIMEOUT, async |it| self.has_same_limits(it).await);
        Ok((!has_same.await?).then_some(AuthChange::Limits))
    }

    async fn has_same_limits(&self, connection: &Connection) -> Result<bool, Status> {
        let request = connection.request(pb::TenantListRequest { limits_only: true });
        match TenantsClient::new(connection.channel.clone()).tenant_list(request).await {
            Ok(list) => Ok(list.into_inner().limits.filter(|it| it.is_replicated) == self.limits),
            // etcd has no limits, and a member shows none to a caller without the certificate that clients need.
            Err(status)
                if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) =>
            {
                Ok(true)
            }
            Err(status) => Err(status),
        }
    }

    /// etcd 3.4 reports no auth revision. This sees every change but that of a password.
    async fn has_same_grants(&self, source: &Source) -> Result<bool, Error> {
        let client = |connection: &Connection| AuthClient::new(connection.channel.clone());
        let names = source.call(REQUEST_TIMEOUT, async |it| {
            let users = client(it).user_list(it.request(pb::AuthUserListRequest {})).await?;
            let roles = client(it).role_list(it.request(pb::AuthRoleListRequest {})).await?;
            Ok(users.get_ref().users.iter().eq(self.users.keys())
                && roles.get_ref().roles.iter().eq(self.roles.keys()))
        });
        let mut is_same = names.await?;
        for (name, roles) in &self.users {
            let user = source.call(REQUEST_TIMEOUT, async |it| {
                client(it).user_get(it.request(pb::AuthUserGetRequest { name: name.clone() })).await
            });
            is_same = is_same && user.await?.get_ref().roles == *roles;
        }
        // The role root may do everything, whatever it lists.
        for (name, permissions) in self.roles.iter().filter(|(name, _)| *name != "root") {
            let role = source.call(REQUEST_TIMEOUT, async |it| {
                client(it).role_get(it.request(pb::AuthRoleGetRequest { role: name.clone() })).await
            });
            is_same = is_same && role.await?.get_ref().perm == *permissions;
        }
        Ok(is_same)
    }
}

/// Whether authentication is enabled, and the auth revision if the source reports it.
async fn status(connection: &Connection) -> Result<(bool, Option<u64>), Status> {
    let mut client = AuthClient::new(connection.channel.clone());
    match client.auth_status(connection.request(pb::AuthStatusRequest {})).await {
        Ok(status) => Ok((status.get_ref().enabled, Some(status.get_ref().auth_revision))),
        Err(status) if status.code() == Code::Unimplemented => {
            match client.authenticate(pb::AuthenticateRequest::default()).await {
                Err(status) if status.code() == Code::FailedPrecondition => Ok((false, None)),
                Err(status) if status.code() != Code::InvalidArgument => Err(status),
                _ => Ok((true, None)),
            }
        }
        Err(status) => Err(status),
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
