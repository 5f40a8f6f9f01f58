//! A user in memory: its stored row, and its access, which is derived from its keyspace or its roles.

use std::sync::{Arc, OnceLock};

use etcd_proto::authpb::User;

use crate::access::Access;
use crate::name_map::NameMap;
use crate::role_row::RoleRow;

/// The user that authentication cannot be enabled without, and the role that has all permissions.
pub const ROOT: &str = "root";

/// A user. It is replaced whenever its row or one of its roles changes, so the derived access is never
/// out of date.
pub(crate) struct Account {
    pub(crate) row: User,
    access: OnceLock<Access>,
}

impl Account {
    pub(crate) fn new(row: User) -> Arc<Account> {
        Arc::new(Account { row, access: OnceLock::new() })
    }

    /// The same user without the derived access, which is then derived again.
    pub(crate) fn without_access(&self) -> Arc<Account> {
        Account::new(self.row.clone())
    }

    /// Whether the user has all permissions. Roles do not count beside a keyspace.
    pub(crate) fn is_admin(&self) -> bool {
        self.keyspace().is_none() && self.has_role(ROOT)
    }

    /// The prefix of the user's keyspace.
    pub(crate) fn keyspace(&self) -> Option<&str> {
        Some(self.row.keyspace.as_str()).filter(|prefix| !prefix.is_empty())
    }

    pub(crate) fn has_role(&self, role: &str) -> bool {
        self.row.roles.binary_search_by(|held| held.as_str().cmp(role)).is_ok()
    }

    pub(crate) fn has_password(&self) -> bool {
        !self.row.options.is_some_and(|options| options.no_password)
    }

    /// The access that the user's keyspace grants, or else its roles. It is derived by the first call.
    pub(crate) fn access(&self, roles: &NameMap<Arc<RoleRow>>) -> &Access {
        self.access.get_or_init(|| {
            if let Some(prefix) = self.keyspace() {
                return Access::of_keyspace(prefix);
            }
            let held = self.row.roles.iter().filter_map(|name| roles.get(name));
            Access::of(held.map(|role| &**role))
        })
    }
}
