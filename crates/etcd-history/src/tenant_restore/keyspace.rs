//! The keyspace that a restore is for, and the calls that change its state.

use etcd_cli::{Failure, ParsedArgs, quote};
use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_client_core::key_range::with_prefix;
use etcd_console::Result;
use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::{
    self, KeyspaceClosure, RangeRequest, TenantKeyspaceRequest, TenantListResponse,
    TenantUpgradeRequest,
};

use crate::past::keys::Keys;
use crate::past::reader::PastReader;
use crate::past::tenant;

pub(super) struct Keyspace {
    pub(super) user: String,
    pub(super) prefix: String,
    /// Only the keys with this prefix are restored, as the user sees them.
    pub(super) key_prefix: String,
    /// Whether the user has it already.
    pub(super) is_assigned: bool,
    /// The tenants when the command began.
    pub(super) tenants: TenantListResponse,
}

impl Keyspace {
    /// The keyspace of a user, or that of `--keyspace` if it has none.
    pub(super) async fn find(args: &ParsedArgs, client: &Client, user: &str) -> Result<Keyspace> {
        let tenants = tenant::list(client).await?;
        let assigned = tenant::user_with_keyspace(&tenants, user).map(|it| it.keyspace.clone());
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
        let key_prefix = args.text("prefix");
        Ok(Keyspace { user: user.to_owned(), prefix, key_prefix, is_assigned, tenants })
    }

    /// The real keys of those that the tenant sees with a prefix.
    pub(super) fn keys(&self, prefix: &str) -> Keys {
        let (mut key, mut range_end) = with_prefix(prefix.as_bytes());
        Namespace::new(&self.prefix).prefix_range(&mut key, &mut range_end);
        Keys::range(key, range_end)
    }

    /// Doubts a keyspace that the user is yet to get, or whose row is missing, if it may have the keys of another tenant.
    pub(super) async fn doubt_owner(&self, reader: &PastReader) -> Result<Option<String>> {
        let reserved_for = self.reserved_for();
        if self.stored().is_some_and(|it| self.is_own(it.id)) {
            return Ok(None);
        }
        let prefix = quote(&self.prefix);
        if !reserved_for.is_empty() {
            return Ok(Some(format!("{prefix} has the keys of the user {}", quote(reserved_for))));
        }
        let mut foreign = count(reader, self.keys("")).await?;
        if self.is_assigned {
            // The cluster was restored to a time before this tenant, so only the keys that stay can do harm.
            foreign -= count(reader, self.keys(&self.key_prefix)).await?;
        }
        Ok((foreign > 0)
            .then(|| format!("{prefix} has {foreign} keys, which may be another tenant's")))
    }

    /// Doubts a restore that would open the keyspace, although it covers only a part of an unfinished one.
    pub(super) fn doubt_narrower_prefix(&self) -> Option<String> {
        let unfinished = &self.stored().filter(|it| !it.is_open)?.restored_prefix;
        (!unfinished.starts_with(&self.key_prefix)).then(|| {
            format!(
                "the restore of the prefix {} is unfinished, and this one would leave some of its keys half restored",
                quote(unfinished)
            )
        })
    }

    /// Doubts a revision within the last restore.
    pub(super) fn doubt_revision(&self, revision: i64) -> Option<String> {
        let stored = self.stored()?;
        let had_ended = stored.is_open && revision >= stored.open_revision;
        (revision > stored.close_revision && !had_ended).then(|| {
            "the keyspace was closed for a restore at that time, so its keys may be half restored".to_owned()
        })
    }

    /// Doubts a snapshot that is not this keyspace's. Any may fill a keyspace that is new, or whose migration is unfinished.
    pub(super) fn doubt_foreign_file(&self) -> Option<String> {
        let was_never_open = self.stored().is_some_and(|it| it.create_revision == 0);
        (self.is_assigned && !was_never_open).then(|| tenant::foreign_file(&self.user))
    }

    /// Zero if the keyspace is yet to be created.
    pub(super) fn id(&self) -> u64 {
        let of_user = || self.tenants.users.iter().find(|it| it.name == self.user);
        self.stored().map_or_else(|| of_user().map_or(0, |it| it.keyspace_id), |it| it.id)
    }

    /// Whether this is the id of the keyspace, and that is the user's or reserved for it.
    pub(super) fn is_own(&self, id: u64) -> bool {
        id == self.id() && (self.is_assigned || self.reserved_for() == self.user)
    }

    fn reserved_for(&self) -> &str {
        self.stored().map_or("", |it| it.reserved_for.as_str())
    }

    fn stored(&self) -> Option<&etcdserverpb::Keyspace> {
        self.tenants.keyspaces.iter().find(|it| it.prefix == self.prefix)
    }

    /// Closes the keyspace, or creates it closed. Returns the epoch of this closure.
    pub(super) async fn close(&self, client: &Client) -> Result<u64, Error> {
        if self.stored().is_none() {
            client.timed().call(TenantUpgradeRequest { dry_run: false }).await?;
        }
        let closure = KeyspaceClosure {
            user: self.user.clone(),
            key_prefix: self.key_prefix.clone(),
            id: Some(self.id()),
        };
        let request = self.request(Action::Close(closure));
        Ok(client.timed().call(request).await?.keyspace.unwrap_or_default().epoch)
    }

    pub(super) async fn change(&self, client: &Client, action: Action) -> Result {
        client.timed().call(self.request(action)).await?;
        Ok(())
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
