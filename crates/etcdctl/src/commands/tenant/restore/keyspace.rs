//! The keyspace that a restore is for, and the calls that change its state.

use etcd_cli::{Failure, ParsedArgs, quote};
use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_client_core::key_range::with_prefix;
use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::{
    RangeRequest, TenantKeyspaceRequest, TenantListRequest, TenantListResponse,
    TenantUpgradeRequest,
};

use crate::Result;
use crate::past::keys::Keys;
use crate::past::reader::PastReader;
use crate::past::tenant;

pub(super) struct Keyspace {
    pub(super) user: String,
    pub(super) prefix: String,
    /// Whether the user has it already.
    pub(super) is_assigned: bool,
    /// The tenants when the command began.
    pub(super) tenants: TenantListResponse,
}

impl Keyspace {
    /// The keyspace of a user, or that of `--keyspace` if it has none.
    pub(super) async fn find(args: &ParsedArgs, client: &Client, user: &str) -> Result<Keyspace> {
        let tenants = tenant::list(client).await?;
        let assigned = tenant::keyspace_of(&tenants, user).map(str::to_owned);
        let given = args.is_set("keyspace").then(|| args.text("keyspace"));
        let is_assigned = assigned.is_some();
        let prefix = match (assigned, given) {
            (Some(assigned), Some(given)) if assigned != given => {
                let problem = format!("{} has the keyspace {}", quote(user), quote(assigned));
                return Err(Failure::error(format!("{problem}: leave out --keyspace")));
            }
            (Some(assigned), _) => assigned,
            (None, Some(given)) => {
                check_unassigned(&tenants, &given)?;
                given
            }
            (None, None) if args.is_set("from-snapshot") => {
                let problem = tenant::no_keyspace(user);
                return Err(Failure::error(format!("{problem}. --keyspace names a new one")));
            }
            (None, None) => return Err(Failure::error(tenant::no_keyspace(user))),
        };
        Ok(Keyspace { user: user.to_owned(), prefix, is_assigned, tenants })
    }

    /// The real keys of those that the tenant sees with a prefix.
    pub(super) fn keys(&self, prefix: &str) -> Keys {
        let (mut key, mut range_end) = with_prefix(prefix.as_bytes());
        Namespace::new(&self.prefix).prefix_range(&mut key, &mut range_end);
        Keys::range(key, range_end)
    }

    /// Doubts a new keyspace whose prefix has keys. They may be those of a tenant with permissions.
    pub(super) async fn doubt(&self, reader: &PastReader) -> Result<Option<String>> {
        if self.is_assigned || self.exists() {
            return Ok(None);
        }
        let count = count(reader, self.keys("")).await?;
        Ok((count > 0)
            .then(|| format!("{} is no keyspace yet, but has {count} keys", quote(&self.prefix))))
    }

    fn exists(&self) -> bool {
        self.tenants.keyspaces.iter().any(|it| it.prefix == self.prefix)
    }

    /// Closes the keyspace, or creates it closed. Returns the epoch of this closure.
    pub(super) async fn close(&self, client: &Client) -> Result<u64, Error> {
        if !self.exists() {
            client.timed().call(TenantUpgradeRequest { dry_run: false }).await?;
        }
        let request = self.request(Action::Close(true));
        Ok(client.timed().call(request).await?.keyspace.unwrap_or_default().epoch)
    }

    pub(super) async fn change(&self, client: &Client, action: Action) -> Result {
        client.timed().call(self.request(action)).await?;
        Ok(())
    }

    /// Whether no other restore has closed or opened it since the closure with this epoch.
    pub(super) async fn is_closed_by(&self, client: &Client, epoch: u64) -> Result<bool> {
        let list = client.timed().call(TenantListRequest { limits_only: true }).await?;
        let now = list.keyspaces.iter().find(|it| it.prefix == self.prefix);
        Ok(now.is_some_and(|it| !it.is_open && it.epoch == epoch))
    }

    fn request(&self, action: Action) -> TenantKeyspaceRequest {
        TenantKeyspaceRequest { prefix: self.prefix.clone(), action: Some(action) }
    }
}

/// A mistyped `--keyspace` must not replace the keys of another tenant.
fn check_unassigned(tenants: &TenantListResponse, prefix: &str) -> Result {
    if prefix.is_empty() {
        return Err(Failure::bad_arguments("--keyspace is empty"));
    }
    let overlaps = |other: &str| other.starts_with(prefix) || prefix.starts_with(other);
    let mut users = tenants.users.iter().filter(|user| !user.keyspace.is_empty());
    users.find(|user| overlaps(&user.keyspace)).map_or(Ok(()), |user| {
        Err(Failure::error(format!(
            "nothing was written: {} overlaps the keyspace {} of the user {}",
            quote(prefix),
            quote(&user.keyspace),
            quote(&user.name)
        )))
    })
}

/// How many of these keys exist.
pub(super) async fn count(reader: &PastReader, keys: Keys) -> Result<i64> {
    let Keys { key, range_end, .. } = keys;
    let request = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    Ok(reader.range(request).await?.count)
}
